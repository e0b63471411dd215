//! `qctl cluster invite` and `join`: adds a machine to the cluster.

use super::create::local_node;
use crate::client::host::{Host, QUERY_TIMEOUT};
use crate::node::admission::{
    KeyChange, admission_notice, founding_failure, is_refused_as, read_token,
};
use crate::node::listen::{ListenArgs, require_own_address};
use crate::node::local_seat::{self, LEAVE_HINT, MembershipState, already_member_error};
use crate::node::service;
use crate::status::quorum_disks::{sole_voter, write_warning};
use qctl_toolkit::common::Context;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use qctl_toolkit::common::output::{HEALTHY_STYLE, Report, SlowNotice};
use qctl_toolkit::disk::exclusion::require_for_joiner;
use qctl_toolkit::disk::opening::{absolute_name, open, reject_missing_disk};
use quorum_api::documents::Status;
use quorum_api::requests::{Invitation, Invite, InviteWitness, Reseat, SetConfig, Terms};
use quorum_core::arbitration::Mode;
use quorum_core::conditions::Kind;
use quorum_core::database::RefusalKind;
use quorum_core::times::text::whole_ms;
use quorum_net::hosted::DiskName;
use quorum_net::invite::Token;
use quorum_net::seat::Seat;
use quorum_service::disks::DiskNames;
use quorum_service::membership::founding::{
    check_cluster_log, is_wwid, present_key, profile_in_force, request_admission,
};
use schemars::JsonSchema;
use scsi::disk::{Options, has_name};
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::time::{Duration, Instant};

/// Timeout for joining the cluster. Like any other change, admitting a node may have to wait until
/// the cluster has a new owner.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// `qctl cluster invite`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Only the token is printed on standard output, so it can be piped:
  qctl cluster invite | ssh b qctl cluster join
Anyone who has the token can join, once, until it expires. It is never logged.")]
pub(crate) struct InviteArgs {
    /// How long the token is valid
    #[arg(long = "for", value_name = "DURATION", default_value = "15m", value_parser = qctl_toolkit::common::args::parse_positive_duration)]
    open_for: Duration,
    /// The new machine replaces this node, which is permanently gone
    #[arg(long, value_name = "NODE")]
    replaces: Option<String>,
    /// For a witness, which joins with `qctl witness join`
    #[arg(long, conflicts_with = "replaces")]
    witness: bool,
    #[command(flatten)]
    host: Host,
}

impl InviteArgs {
    /// Prints the token.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let for_ms = whole_ms(self.open_for);
        let invite = Invite {
            for_ms,
            replaces: self.replaces,
        };
        let invitation = if self.witness {
            self.host.ask(&InviteWitness { for_ms }, QUERY_TIMEOUT)?
        } else {
            self.host.ask(&invite, QUERY_TIMEOUT)?
        };
        context.output.report(&InvitationReport(invitation))?;
        Ok(Exit::Done)
    }
}

struct InvitationReport(Invitation);

impl Report for InvitationReport {
    fn schema(&self) -> &'static str {
        "cluster-invite"
    }

    fn json(&self) -> Value {
        json!(self.0)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(page, "{}", self.0.token)
    }
}

/// `qctl cluster join`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Examples:
  qctl cluster invite | ssh b qctl cluster join
  qctl cluster join < token")]
pub(crate) struct Join {
    #[command(flatten)]
    listen: ListenArgs,
    /// The quorum disk, if this host has a different name for it; with several disks, each as
    /// WWN=DISK
    #[arg(long = "disk", value_name = "[WWN=]DISK")]
    disks: Vec<String>,
    /// This machine has no path to the quorum disk: it runs groups, but never becomes the owner
    #[arg(long, conflicts_with = "disks")]
    no_disk: bool,
    #[command(flatten)]
    host: Host,
}

impl Join {
    /// Joins the cluster and starts this machine's service.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        // Validate the input before this machine discards any state.
        self.listen.check()?;
        let names = self.disk_names(context)?;
        let token = read_token(context)?;
        if !names.is_empty() {
            let state = self.host.places().state;
            let kept = DiskNames::read(&state).and_then(|mut kept| {
                kept.0.extend(names);
                kept.write(&state)
            });
            kept.map_err(|why| local_seat::unreadable_seat_error(&why))?;
        }
        let (mut former, mut kept) = (None, None);
        if let Some(seat) = local_seat::read_seat(&self.host)? {
            match local_seat::membership_state(context, &self.host, &seat)? {
                MembershipState::Member(status) => {
                    return self.confirm_existing(context, seat, &status, &token);
                }
                MembershipState::Removed(was) => former = Some(was),
                MembershipState::Isolated(why) => kept = Some((seat, why)),
            }
        }
        let host = self.host.clone();
        let joined = self.join(context, &token, kept);
        if let Some(former) = former.filter(|former| !former.is_rejoined(&host)) {
            former.restore_or_forget(context);
        }
        joined
    }

    /// Applies `--no-disk` to `node`, which has joined. Returns whether that changed anything.
    fn apply_no_disk(&self, node: &str) -> Result<bool, Failure> {
        if !self.no_disk {
            return Ok(false);
        }
        let entries = [(format!("nodes/{node}/disk"), "no".to_owned())].into();
        let reply =
            self.host
                .client()
                .change(&SetConfig { entries }, &Terms::default(), JOIN_TIMEOUT);
        reply.map(|reply| reply.changed).map_err(|why| {
            let failure = self.host.request_failure(why);
            Failure {
                message: format!(
                    "{node} has joined, but --no-disk failed: {}",
                    failure.message
                ),
                next: format!("qctl node set {node} disk=no"),
                ..failure
            }
        })
    }

    /// Extends a failure that ends the command after the admission, but before `--no-disk` applies.
    fn with_no_disk_reminder(&self, mut failure: Failure, node: &str) -> Failure {
        if self.no_disk {
            failure.next = format!("{}; then: qctl node set {node} disk=no", failure.next);
        }
        failure
    }

    /// Returns the `--disk` value that was given without a `WWN=` prefix.
    fn disk(&self) -> Option<&String> {
        self.disks.iter().find(|text| split_wwid(text).is_none())
    }

    /// Returns the `WWN=DISK` values, after checking each against the disk itself.
    fn disk_names(&self, context: &Context) -> Result<Vec<(String, String)>, Failure> {
        if self
            .disks
            .iter()
            .filter(|text| split_wwid(text).is_none())
            .count()
            > 1
        {
            let next = "qctl cluster disk list --json   (on a node; shows the world-wide names)";
            return Err(Failure::usage(
                "with multiple disks, specify each as --disk WWN=DISK",
                next,
            ));
        }
        let named = self.disks.iter().filter_map(|text| split_wwid(text));
        let checked = named.map(|(wanted, disk)| {
            let digits = |wwid: &str| wwid.rsplit(['.', 'x']).next().map(str::to_ascii_lowercase);
            let found = super::disk::wwid_of(context, disk, |name| digits(name) == digits(wanted))?;
            if digits(&found) != digits(wanted) {
                let message = format!("{disk} is the disk {found}, not {wanted}");
                return Err(Failure::new(Exit::Unsafe, message, "qctl disk list"));
            }
            Ok((found, absolute_name(disk)))
        });
        checked.collect()
    }

    /// Handles a machine that is already a node. Succeeds if its cluster and settings match the
    /// request.
    fn confirm_existing(
        &self,
        context: &mut Context,
        seat: Seat,
        status: &Status,
        token: &Token,
    ) -> Result<Exit, Failure> {
        let cluster = &seat.name;
        let nodes = self.host.config("nodes")?;
        let inviter = token.fingerprint().to_string();
        let invites =
            |(key, value): (&String, &String)| key.ends_with("/fingerprint") && *value == inviter;
        if !nodes.iter().any(invites) {
            return Err(already_member_error(cluster, "", LEAVE_HINT));
        }
        if let Some(differs) = self.listen.difference_from_seat(&status.seen_by, &seat)? {
            return Err(already_member_error(
                cluster,
                &differs.detail,
                &differs.next,
            ));
        }
        let is_another = |disk: &String| {
            *disk != seat.disk && !local_seat::disk_has_wwid(context, disk, &status.disk.wwid)
        };
        if self.disk().is_some_and(is_another) {
            let but = format!(", with the quorum disk {}", seat.disk);
            return Err(already_member_error(cluster, &but, "qctl status"));
        }
        context.output.report(&JoinReport {
            changed: self.apply_no_disk(&seat.own_name)?,
            seat,
            key: KeyChange::Kept,
            sole_voter: None,
        })?;
        Ok(Exit::Done)
    }

    /// Requests admission to the cluster and installs the new membership record (seat). If this
    /// machine has an old seat that no longer works, `kept` holds that seat and its error. The old
    /// seat's settings serve as defaults.
    fn join(
        self,
        context: &mut Context,
        token: &Token,
        kept: Option<(Seat, Failure)>,
    ) -> Result<Exit, Failure> {
        let places = self.host.places();
        let (kept, apart) = kept.unzip();
        let name = match &kept {
            Some(seat) if !self.listen.has_name() => seat.own_name.clone(),
            Some(_) | None => self.listen.name()?,
        };
        let addresses = match &kept {
            Some(seat) if !self.listen.has_addresses() && require_own_address(seat).is_ok() => {
                seat.listen.clone()
            }
            Some(seat) if service::is_running(&self.host) => self
                .listen
                .joiner_addresses(token.addresses(), &seat.listen)?,
            Some(_) | None => self.listen.joiner_addresses(token.addresses(), &[])?,
        };
        let node = local_node(context, name.clone(), addresses);
        context.output.progress("requesting to join the cluster");
        let notice = admission_notice(token);
        // An initiator name that this machine will not use may be anybody's.
        let is_unused = self.no_disk || self.disk().is_some_and(|disk| disk.starts_with('/'));
        let mut applicant = node.clone();
        applicant.initiator.take_if(|_| is_unused);
        let former_key = present_key(&places.config);
        let answer = request_admission(&places, token, &applicant, kept.as_ref(), JOIN_TIMEOUT);
        drop(notice);
        context.output.progress("");
        let admission = answer.map_err(|why| {
            let refused = founding_failure(&why);
            match apart {
                // The machine must first leave its old cluster, so explain how to leave.
                Some(apart) if is_refused_as(&why, RefusalKind::OtherCluster) => Failure {
                    next: apart.next,
                    ..refused
                },
                Some(_) | None => refused,
            }
        })?;
        let known = kept.as_ref().map(|seat| seat.disk.clone());
        let known = known.filter(|disk| DiskName::parse(disk).is_none());
        let known =
            known.filter(|disk| disk_warning(context, disk, &admission.wwid, None).is_none());
        let wwid = admission.wwid.clone();
        // Warn only when the second node joins. With a third, or with a witness, the quorum set is
        // about to grow to three disks.
        let is_second = admission.nodes.len() == 1;
        let named = DiskNames::read(&places.state)
            .unwrap_or_default()
            .0
            .remove(&wwid);
        let given = self.disk().map(|disk| absolute_name(disk));
        let seat = node.seat(admission, given.or(named).or(known));
        if !self.no_disk && kept.is_none() {
            require_exclusion(context, &places.state, &seat, &wwid)?;
        }
        let key = KeyChange::since(former_key.as_deref(), &places.config);
        let reseat = Reseat {
            seat: seat.clone(),
            // The old replica does not list a new key.
            anew: kept.is_some_and(|kept| kept.node != seat.node || key != KeyChange::Kept),
            moved: false,
        };
        local_seat::take_new_seat(&self.host, &reseat)?;
        if !self.no_disk
            && let Some(remark) = disk_warning(context, &seat.disk, &wwid, Some(&seat))
        {
            context.output.message(&remark);
        }
        service::ensure_service_running(&self.host)
            .and_then(|()| wait_for_membership(context, &self.host))
            .map_err(|failure| self.with_no_disk_reminder(failure, &seat.own_name))?;
        self.apply_no_disk(&seat.own_name)?;
        let lacks_witness = || {
            self.host
                .config("witnesses")
                .is_ok_and(|keys| keys.is_empty())
        };
        context.output.report(&JoinReport {
            seat,
            changed: true,
            key,
            sole_voter: sole_voter(&self.host).filter(|_| is_second && lacks_witness()),
        })?;
        Ok(Exit::Done)
    }
}

/// Checks that the owner's SCSI-2 reservation refuses this machine. Only the admission names the
/// disk, so a refusal leaves a node to evict.
fn require_exclusion(
    context: &Context,
    state: &std::path::Path,
    seat: &Seat,
    wwid: &str,
) -> Result<(), Failure> {
    let profile = profile_in_force(state, seat);
    let (Some(mode @ Mode::Spc2), Some(profile)) = (seat.mode(), profile) else {
        return Ok(());
    };
    let disk = reject_missing_disk(&seat.disk)
        .and_then(|()| open(&seat.disk, &context.global, &Options::default()));
    // `disk_warning` reports a disk that is missing, and the service probes it once it appears.
    let Some(disk) = disk.ok().filter(|disk| has_name(&disk.identity, wwid)) else {
        return Ok(());
    };
    require_for_joiner(disk, profile.times(mode).defend_interval).map_err(|mut failure| {
        failure.next += &format!(
            "\nqctl node evict {} --yes   (on a node; removes the unfinished join)",
            seat.own_name
        );
        failure.outcome(Outcome::Done)
    })
}

/// Splits `WWN=DISK`. A disk name may also contain `=`, but only after a slash or a colon.
fn split_wwid(text: &str) -> Option<(&str, &str)> {
    let pair = text.split_once('=');
    pair.filter(|(wwid, _)| !wwid.contains(['/', ':']))
}

/// Returns a warning if this host cannot see the quorum disk. Such a node is a normal member, but
/// cannot become the owner. A disk without a WWID is checked for the log of `seat`, if given.
fn disk_warning(context: &Context, disk: &str, wwid: &str, seat: Option<&Seat>) -> Option<String> {
    // Skip a hosted disk, because only the service can open it. If it does not respond,
    // `qctl status` reports that.
    if DiskName::parse(disk).is_some() {
        return None;
    }
    let found =
        reject_missing_disk(disk).and_then(|()| open(disk, &context.global, &Options::default()));
    let next = "this node cannot become the owner until it sees the disk (specify it with --disk)";
    match found {
        Ok(found) if has_name(&found.identity, wwid) => None,
        Ok(found) if !is_wwid(wwid) => {
            let why = check_cluster_log(found, seat?).err()?;
            Some(format!("{why}; {next}"))
        }
        Ok(found) => {
            let found = found.identity.wwid.unwrap_or_else(|| "unknown".into());
            Some(format!(
                "on this machine, {disk} is the disk {found}, not {wwid}; {next}"
            ))
        }
        Err(why) => Some(format!("{disk}: {}; {next}", why.message)),
    }
}

pub(crate) fn wait_for_membership(context: &mut Context, host: &Host) -> Result<(), Failure> {
    let text = "waiting for the other nodes; check that both UDP ports (3343 and 3344 by default) are open";
    let failure = Failure::new(
        Exit::TimedOut,
        "this machine has joined the cluster, but cannot reach any other node yet",
        "qctl events   (shows the cause); UDP ports 3343 and 3344 must be open",
    );
    wait_for_owner(context, host, JOIN_TIMEOUT, text, failure)
}

/// Waits until this node has an owner and its database. Shows `notice` if that takes long, and
/// returns `failure` after `timeout`.
pub(super) fn wait_for_owner(
    context: &mut Context,
    host: &Host,
    timeout: Duration,
    notice: &str,
    failure: Failure,
) -> Result<(), Failure> {
    let until = Instant::now() + timeout;
    let _notice = SlowNotice::new(notice.to_owned());
    loop {
        // The service is briefly unresponsive while it restarts as a new incarnation.
        let status = host.status();
        if let Ok(status) = &status
            && matches!(status.role.as_str(), "member" | "owner")
            && !status.nodes.is_empty()
        {
            host.wait_for_catch_up();
            context.output.progress("");
            return Ok(());
        }
        refuse_twin(host)?;
        if Instant::now() >= until {
            status?;
            return Err(failure);
        }
        context
            .output
            .progress("waiting for the cluster's database");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Fails if this machine has withdrawn, because another copy of its node is running.
fn refuse_twin(host: &Host) -> Result<(), Failure> {
    let reply = crate::status::health::fetch(host).ok();
    let mut conditions = reply.map(|reply| reply.conditions).into_iter().flatten();
    match conditions.find(|one| one.kind == Kind::Withdrawn.name()) {
        Some(twin) => Err(Failure::new(Exit::Unsafe, twin.text, "systemctl stop qctl")),
        None => Ok(()),
    }
}

struct JoinReport {
    seat: Seat,
    changed: bool,
    key: KeyChange,
    /// The machine that hosts the cluster's only voting quorum disk.
    sole_voter: Option<String>,
}

/// A machine that has joined.
#[derive(Serialize, JsonSchema)]
pub(crate) struct JoinDocument<'a> {
    /// The cluster's name.
    cluster: &'a str,
    #[schemars(pattern("^[0-9a-f]{32}$"))]
    id: &'a str,
    /// This machine's name in the cluster.
    node: &'a str,
    #[schemars(range(min = 1))]
    number: u8,
    /// The quorum disk, as this machine names it.
    disk: &'a str,
    /// False if nothing had to change.
    changed: bool,
    /// What has happened to this machine's key.
    key: KeyChange,
}

impl Report for JoinReport {
    fn schema(&self) -> &'static str {
        "cluster-join"
    }

    fn json(&self) -> Value {
        let document = JoinDocument {
            cluster: &self.seat.name,
            id: &self.seat.cluster,
            node: &self.seat.own_name,
            number: self.seat.node,
            disk: &self.seat.disk,
            changed: self.changed,
            key: self.key,
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        let Seat { name, own_name, .. } = &self.seat;
        let word = if self.changed { "joined" } else { "unchanged" };
        writeln!(
            page,
            "{HEALTHY_STYLE}{word:<9}{HEALTHY_STYLE:#} {own_name} is a node of {name}"
        )?;
        let renewal = "run qctl cluster upgrade and qctl node leave, and join again";
        self.key.write(page, renewal)?;
        let alone = self.sole_voter.as_deref();
        alone.map_or(Ok(()), |host| write_warning(page, "note", host))
    }
}
