//! Opens an `iscsi://…` URL as a disk. Each portal gets its own session, path and nexus.

use super::device::{IscsiDevice, Nexus, Options as SessionOptions};
use super::identify::{Connected, Detail, Login};
use super::reconnect::{BackgroundLogin, SessionCount};
use super::url::{Url, split_session};
use super::{arbiter_isid, lun_isid, os, own_isid, verbs_isid};
use crate::disk::attempt::{Progress, gather, timeout_error};
use crate::disk::paths::path_from_handles;
use crate::disk::same_unit::SameUnit;
use crate::disk::{
    AccessMethod, ArbiterPreview, Disk, Identity, OpenError, Options, Path, PlannedSession,
    Purpose, Remarks, Wait, has_name,
};
use crate::iscsi::keyring::Keyring;
use crate::iscsi::name::check_name;
use crate::iscsi::negotiation::Preferences;
use crate::iscsi::pdu::{Isid, Lun};
use crate::reservation::NexusId;
use crate::wire::transport_id::TransportId;
use std::time::{Duration, Instant};

/// Opens a URL by logging in through all portals in parallel. If one works, a portal that fails is
/// skipped, or with [`Wait::OnePath`] kept for a later login.
#[expect(clippy::disallowed_methods, reason = "opening takes real time")]
pub(crate) fn open_disk(
    name: &str,
    options: &Options<'_>,
    wait: Wait,
    patience: Duration,
) -> Result<Disk, OpenError> {
    let (sessions, keyring) = plan_sessions(name, options)?;
    let (_, number) = split_session(name).map_err(|why| bad_name(name, why))?;
    let began = Instant::now();
    let results = log_in(&sessions, options, wait);
    let identity = common_identity(name, &results)?;
    let wwid = identity.as_ref().and_then(|identity| identity.wwid.clone());
    // A later login needs the WWID to verify that it has reached the same disk.
    let logs_in_later = wait != Wait::AllPaths && sessions.len() > 1 && wwid.is_some();

    let (mut paths, mut late_paths, mut errors) = (Vec::new(), Vec::new(), Vec::new());
    let count = SessionCount::default();
    for (index, (session, result)) in sessions.into_iter().zip(results).enumerate() {
        let mut login = BackgroundLogin::new(count.clone());
        errors.push(match result {
            Progress::Done(Ok(Connected { mut nexus, .. }))
                if nexus.wwid.is_some() == wwid.is_some() =>
            {
                nexus.wwid.clone_from(&wwid);
                nexus.patience = patience;
                nexus.background = logs_in_later.then_some(login);
                nexus.count_session();
                paths.push(build_path(*nexus, number, index, options)?);
                continue;
            }
            Progress::Done(Ok(_)) => OpenError::Transport {
                name: session.path_name(),
                why: "the portal did not report the disk's WWID".to_owned(),
            },
            Progress::Done(Err(error)) => error,
            Progress::Running(attempt) => {
                login.continue_with(attempt);
                timeout_error(&session.path_name(), began.elapsed())
            }
        });
        if logs_in_later {
            let nexus = Nexus {
                wwid: wwid.clone(),
                background: Some(login),
                patience,
                ..Nexus::new(session)
            };
            late_paths.push(build_path(nexus, number, index, options)?);
        }
    }
    let Some(identity) = identity else {
        // A target's refusal says more than an unreachable portal.
        let error = errors.into_iter().min_by_key(is_unreachable);
        return Err(error.unwrap_or_else(|| bad_name(name, "the URL has no portal".to_owned())));
    };
    paths.append(&mut late_paths);
    let mut remarks = Remarks {
        all: remarks(options.purpose, &keyring),
        ..Remarks::default()
    };
    for error in &errors {
        if logs_in_later {
            remarks.retry_path(error);
        } else {
            remarks.omit_path(error);
        }
    }
    Ok(Disk {
        name: name.to_owned(),
        identity,
        paths,
        usages: Vec::new(),
        attached: Vec::new(),
        remarks: remarks.all,
        unopened_paths: remarks.unopened_paths,
    })
}

/// Identifies a disk through sessions with random ISIDs, and plans those of its arbiter.
pub(crate) fn preview_arbiter(
    name: &str,
    options: &Options<'_>,
) -> Result<ArbiterPreview, OpenError> {
    let [separate, arbiter] = [Purpose::Verb, Purpose::Arbitrate].map(|purpose| Options {
        purpose,
        ..*options
    });
    let (_, number) = split_session(name).map_err(|why| bad_name(name, why))?;
    let (planned, _) = plan_sessions(name, &arbiter)?;
    let mut disk = open_disk(name, &separate, Wait::AnyPath, Duration::ZERO)?;
    let mut sessions = Vec::new();
    for (index, session) in planned.iter().enumerate() {
        let names = lock_names(session, number, index);
        let path_name = session.path_name();
        for path in disk.paths.iter_mut().filter(|path| path.name == path_name) {
            path.lock_names.clone_from(&names);
        }
        sessions.push(PlannedSession {
            target: format!("{}/{}", session.portal, session.target),
            nexus: nexus_id(session, session.isid).to_string(),
            former_nexus: former_nexus(session, number, index),
        });
    }
    Ok(ArbiterPreview { disk, sessions })
}

/// Returns a device for each portal, whose first command logs in to the disk `wwid`.
#[cfg(feature = "linux")]
pub(crate) fn portal_probes(
    name: &str,
    wwid: &str,
    options: &Options<'_>,
) -> Result<Vec<(super::Portal, IscsiDevice)>, OpenError> {
    // This purpose has random ISIDs, which end no other session.
    let options = Options {
        purpose: Purpose::Verb,
        ..*options
    };
    let devices = plan_sessions(name, &options)?.0.into_iter().map(|session| {
        let (portal, wwid) = (session.portal.clone(), Some(wwid.to_owned()));
        Ok((
            portal,
            start_device(Nexus {
                wwid,
                ..Nexus::new(session)
            })?,
        ))
    });
    devices.collect()
}

pub(super) fn bad_name(name: &str, why: String) -> OpenError {
    OpenError::BadName {
        name: Url::redact_for_display(name),
        why,
    }
}

/// Returns the options of each portal's session, and the secrets that they were taken from.
fn plan_sessions(
    name: &str,
    options: &Options<'_>,
) -> Result<(Vec<SessionOptions>, Keyring), OpenError> {
    let bad = |why| bad_name(name, why);
    let url = Url::parse(name).map_err(bad)?;
    let (_, number) = split_session(name).map_err(bad)?;
    plan_sessions_of(name, &url, number, options)
}

/// Like [`plan_sessions`], for a name that has been parsed into `url` and a session's `number`.
pub(super) fn plan_sessions_of(
    name: &str,
    url: &Url,
    number: Option<u8>,
    options: &Options<'_>,
) -> Result<(Vec<SessionOptions>, Keyring), OpenError> {
    let bad = |why| bad_name(name, why);
    let initiator = options.initiator.ok_or_else(|| {
        bad("an initiator name is required: use --initiator IQN, or set QCTL_INITIATOR".to_owned())
    })?;
    check_name(initiator).map_err(|why| bad(format!("--initiator: {why}")))?;
    let keyring = load_keyring(url, options)?;
    let chosen = options
        .chap_file
        .map(|_| keyring.choose(url.user.as_deref()));
    let credentials = chosen.transpose().map_err(|why| OpenError::CannotOpen {
        name: url.of_portal(&url.portals[0]),
        why: format!("cannot use the CHAP file: {why}"),
    })?;
    let mut sessions = Vec::new();
    for (index, portal) in url.portals.iter().enumerate() {
        sessions.push(SessionOptions {
            portal: portal.clone(),
            target: url.target.clone(),
            lun: url.lun,
            initiator: initiator.to_owned(),
            isid: isid(options.purpose, url.lun, number, index)?,
            credentials: credentials.cloned(),
            target_credentials: keyring.target.clone(),
            wishes: Preferences::default(),
        });
    }
    Ok((sessions, keyring))
}

fn log_in(
    sessions: &[SessionOptions],
    options: &Options<'_>,
    wait: Wait,
) -> Vec<Progress<Connected>> {
    let detail = match options.purpose {
        _ if wait == Wait::AnyPath => Detail::Name,
        Purpose::Arbitrate => Detail::Name,
        Purpose::Verb | Purpose::Change | Purpose::Look => Detail::Full,
    };
    let attempts = sessions.iter().map(|session| {
        Login::new(Nexus::new(session.clone()), options.wrap_device).start(detail, options.bound)
    });
    let bound = detail.duration_max(options.bound);
    gather(attempts.collect(), bound, wait, |one| {
        one.identity.wwid.is_some()
    })
}

/// Returns the identity on which the open portals agree, or `None` if no portal is open.
fn common_identity(
    name: &str,
    results: &[Progress<Connected>],
) -> Result<Option<Identity>, OpenError> {
    let mut open = results.iter().filter_map(|result| match result {
        Progress::Done(result) => result.as_ref().ok(),
        Progress::Running(_) => None,
    });
    let named = Vec::from_iter(open.clone().filter(|one| one.identity.wwid.is_some()));
    let other_than = |first: &Connected| {
        let wwid = first.identity.wwid.as_deref()?;
        named.iter().find(|one| !has_name(&one.identity, wwid))
    };
    // While an array's controllers are upgraded in turn, only one may report a further name.
    let common = named.iter().find(|one| other_than(one).is_none());
    let Some(first) = common.or(named.first()).copied().or_else(|| open.next()) else {
        return Ok(None);
    };
    if let Some(other) = other_than(first) {
        let (other, first) = (&other.nexus.options.portal, &first.nexus.options.portal);
        return Err(bad_name(
            name,
            format!("{other} and {first} serve different disks"),
        ));
    }
    let mut identity = first.identity.clone();
    for name in named.iter().flat_map(|one| &one.identity.names) {
        if !has_name(&identity, name) {
            identity.names.push(name.clone());
        }
    }
    Ok(Some(identity))
}

const fn is_unreachable(error: &OpenError) -> bool {
    matches!(
        error,
        OpenError::Transport { .. } | OpenError::TimedOut { .. }
    )
}

/// Loads the CHAP secrets, if a file was given.
fn load_keyring(url: &Url, options: &Options<'_>) -> Result<Keyring, OpenError> {
    match (options.chap_file, &url.user) {
        (Some(file), _) => os::read_keyring(file).map_err(|why| OpenError::CannotOpen {
            name: file.display().to_string(),
            why,
        }),
        (None, Some(user)) => Err(OpenError::BadName {
            name: url.of_portal(&url.portals[0]),
            why: format!(
                "the user {user} needs a secret: use --chap-file FILE, or set QCTL_CHAP_FILE"
            ),
        }),
        (None, None) => Ok(Keyring::default()),
    }
}

fn portal_byte(index: usize) -> u8 {
    // `PORTALS_MAX` is far below `u8::MAX`.
    u8::try_from(index).unwrap_or(u8::MAX)
}

fn isid(purpose: Purpose, lun: Lun, session: Option<u8>, portal: usize) -> Result<Isid, OpenError> {
    let (portal, number) = (portal_byte(portal), session.unwrap_or(0));
    let numbered = |Isid([a, b, c, d, _, portal])| Isid([a, b, c, d, number, portal]);
    match purpose {
        Purpose::Arbitrate if session.is_none() => Ok(lun_isid(lun, portal)),
        Purpose::Arbitrate => Ok(numbered(arbiter_isid(portal))),
        Purpose::Change => Ok(numbered(verbs_isid(portal))),
        Purpose::Verb | Purpose::Look => own_isid().map_err(|error| OpenError::CannotOpen {
            name: "/dev/urandom".to_owned(),
            why: error.to_string(),
        }),
    }
}

fn remarks(purpose: Purpose, keyring: &Keyring) -> Vec<String> {
    let session = match purpose {
        Purpose::Arbitrate => None,
        Purpose::Verb | Purpose::Look => Some("using a separate session"),
        Purpose::Change => Some("using this host's session for manual changes"),
    };
    let mut remarks: Vec<String> = session
        .map(|session| {
            format!(
                "{session}; any arbiter on this host has its own session, which is not affected"
            )
        })
        .into_iter()
        .collect();
    if keyring.has_short_secret() {
        remarks.push(
            "a CHAP secret is shorter than 12 characters, so an eavesdropper could crack it"
                .to_owned(),
        );
    }
    remarks
}

fn start_device(nexus: Nexus) -> Result<IscsiDevice, OpenError> {
    let name = nexus.options.path_name();
    IscsiDevice::from_nexus(nexus).map_err(|error| OpenError::CannotOpen {
        name,
        why: error.to_string(),
    })
}

fn nexus_id(session: &SessionOptions, isid: Isid) -> NexusId {
    NexusId::Scsi {
        initiator: TransportId::Iscsi {
            // Two spellings of a name are one nexus to most targets, and so share their locks.
            name: session.initiator.to_ascii_lowercase(),
            isid: Some(isid.0),
        },
        relative_target_port: None,
    }
}

/// Returns the nexus that an arbiter of version 0.1.5 has with the same URL, if that differs.
fn former_nexus(session: &SessionOptions, number: Option<u8>, portal: usize) -> Option<String> {
    let former = nexus_id(session, arbiter_isid(portal_byte(portal)));
    number.is_none().then(|| former.to_string())
}

/// Returns the names that an arbiter locks for a session. They also exclude one of version 0.1.5.
fn lock_names(session: &SessionOptions, number: Option<u8>, portal: usize) -> Vec<String> {
    let mut names = vec![nexus_id(session, session.isid).to_string()];
    names.extend(former_nexus(session, number, portal));
    names
}

/// Builds a path. Its two handles share one session, because a second login with the same ISID
/// would terminate the first session.
fn build_path(
    nexus: Nexus,
    session: Option<u8>,
    portal: usize,
    options: &Options<'_>,
) -> Result<Path, OpenError> {
    let name = nexus.options.path_name();
    let nexus_isid = match options.purpose {
        Purpose::Look => isid(Purpose::Change, nexus.options.lun, session, portal)?,
        Purpose::Verb | Purpose::Change | Purpose::Arbitrate => nexus.options.isid,
    };
    let check = (nexus.wwid.as_ref()).map(|wwid| SameUnit::of_session(&name, wwid));
    let id = nexus_id(&nexus.options, nexus_isid);
    let names = match options.purpose {
        Purpose::Arbitrate => lock_names(&nexus.options, session, portal),
        Purpose::Verb | Purpose::Change | Purpose::Look => vec![id.to_string()],
    };
    let device = start_device(nexus)?;
    let named = (Some(id), names);
    let observer = check.clone();
    let open = move || Ok(SameUnit::guard(check.as_ref(), device.clone()));
    let handles = (open()?, open()?);
    let path = path_from_handles(&name, AccessMethod::Iscsi, named, options, handles, open)?;
    Ok(SameUnit::observe(observer, path))
}
