//! `qctl target serve`: a file as a shared disk over iSCSI, until SIGTERM or SIGINT.

use crate::common::Context;
use crate::common::exit::{Exit, Failure};
use crate::common::output::Report;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use schemars::JsonSchema;
use scsi::device::schedule::Schedule;
use scsi::hash::fnv1a64;
use scsi::iscsi::keyring::Keyring;
use scsi::iscsi::name::check_name;
use scsi::iscsi::target::{
    Backend, FileStore, Quirk, ServeError, Server, Settings, StoreError, is_valid_serial,
};
use scsi::logical_unit::{Behaviour, Config};
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

/// The port that is assigned to iSCSI.
const PORT: u16 = 3260;

/// The default target name. Its domain cannot be registered (RFC 6762).
const DEFAULT_TARGET_NAME: &str = "iqn.2026-01.local.qctl:disk";

/// `qctl target serve`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Without --chap-file, the target listens only on loopback, and admits only root
and the user who runs it.

Each line of a CHAP file has a role, a name and a secret. The file must be
accessible only to its owner (chmod 600):
  initiator node-1 the-secret-of-node-1
  target    disk   the-secret-of-the-target
Initiators give their name in the URL: iscsi://node-1@HOST/NAME/0. With a target
line, they also reject a target that does not know that secret.

Registrations made with APTPL are stored in FILE.aptpl and always persist. The
others are lost when the target stops, as on a disk that loses power.
A new file gets a random serial number, and so a WWID, which FILE.serial keeps.
Without that file, the number is derived from the path.

Examples:
  qctl target serve --file /var/tmp/quorum.img --size 64MiB
  qctl target serve --file q.img --size 64MiB --listen 192.0.2.1 \\
      --chap-file /etc/qctl/chap")]
pub(crate) struct Args {
    /// The file with the disk's blocks; created as a sparse file if missing
    #[arg(long, value_name = "FILE")]
    file: PathBuf,
    /// The size of the disk, with its unit (64MiB, 1GiB); needed when the file is made
    #[arg(long, value_name = "SIZE", value_parser = crate::common::args::parse_size)]
    size: Option<u64>,
    /// Where to listen: an address, with a port if it is not 3260; may be repeated
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1", value_parser = parse_address)]
    listen: Vec<SocketAddr>,
    /// The target's name
    #[arg(long, value_name = "NAME", default_value = DEFAULT_TARGET_NAME, value_parser = parse_iqn)]
    iqn: String,
    /// The disk's behaviour: standard, lio, tgt or hostile; optionally followed by comma-separated
    /// quirks of real arrays: redirects, one-algorithm, ends-silent, standby, one-registration,
    /// preempt-spares, no-reset, no-abort, no-barrier, host-multipath, no-wwid, slow-changes,
    /// alua-transition
    #[arg(long, value_name = "NAME", default_value = "standard", value_parser = crate::common::named::behaviour_parser(parse_behaviour_spec), hide_possible_values = true)]
    behaviour: BehaviourSpec,
    /// The seed for the random choices of `hostile`
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    seed: u64,
    /// The unit's serial number; by default the one in FILE.serial
    #[arg(long, value_name = "TEXT", value_parser = parse_serial)]
    serial: Option<String>,
    /// Use real-time priority if permitted, because host load would not slow down a real disk
    #[arg(long, hide = true)]
    urgent: bool,
    /// Let only this initiator in; may be repeated
    #[arg(long, value_name = "IQN", value_parser = parse_iqn)]
    allow: Vec<String>,
    /// Without --chap-file, let anyone who reaches the target read and overwrite the file
    #[arg(long, env = "QCTL_ACCEPT_NO_AUTHENTICATION", value_parser = clap::builder::BoolishValueParser::new())]
    accept_no_authentication: bool,
}

fn parse_address(text: &str) -> Result<SocketAddr, String> {
    text.parse()
        .or_else(|_| text.parse().map(|ip: IpAddr| SocketAddr::new(ip, PORT)))
        .map_err(|_| {
            "expected an address such as 127.0.0.1, 127.0.0.1:3260, ::1 or [::1]:3260".to_owned()
        })
}

fn parse_iqn(text: &str) -> Result<String, String> {
    check_name(text).map(|()| text.to_owned())
}

/// The logical unit's behaviour and the target's quirks.
#[derive(Clone, Debug)]
struct BehaviourSpec {
    unit: Behaviour,
    quirks: Vec<Quirk>,
}

/// Parses a behaviour, quirks, or both. The default behaviour is `standard`.
fn parse_behaviour_spec(text: &str) -> Result<BehaviourSpec, String> {
    let (unit, quirks) = match text.split_once(',') {
        _ if Quirk::from_name(text.split(',').next().unwrap_or(text)).is_some() => {
            (Some(Behaviour::Standard), text)
        }
        Some((unit, quirks)) => (Behaviour::from_name(unit), quirks),
        None => (Behaviour::from_name(text), ""),
    };
    let unit = unit.ok_or_else(|| {
        let names = Behaviour::ALL.map(Behaviour::name);
        format!("expected one of {}", names.join(", "))
    })?;
    let quirks = quirks
        .split(',')
        .filter(|name| !name.is_empty())
        .map(|name| {
            Quirk::from_name(name).ok_or_else(|| {
                let names: Vec<&str> = Quirk::ALL.iter().map(|quirk| quirk.name()).collect();
                format!("unknown quirk {name:?}; valid quirks: {}", names.join(", "))
            })
        })
        .collect::<Result<_, _>>()?;
    Ok(BehaviourSpec { unit, quirks })
}

fn parse_serial(text: &str) -> Result<String, String> {
    if is_valid_serial(text) {
        Ok(text.to_owned())
    } else {
        Err(format!(
            "a serial number must have 1 to {} letters and digits",
            scsi::logical_unit::SERIAL_MAX
        ))
    }
}

/// Derives a serial number from the path, for a file that has none stored.
fn serial_of(path: &Path) -> String {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let hash = fnv1a64(path.as_os_str().as_encoded_bytes());
    format!("Q{hash:016X}")
}

impl Args {
    /// Serves the disk until SIGTERM or SIGINT.
    pub(crate) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let stop = block_stop_signals()?;
        crate::disk::opening::refuse_new_device(&self.file)?;
        let schedule = schedule(context)?;
        let keyring = keyring(context)?;
        let has_chap = !keyring.initiators.is_empty();
        let is_local_only = !has_chap && !self.accept_no_authentication;
        let is_remote = |portal: &&SocketAddr| !portal.ip().to_canonical().is_loopback();
        if let Some(portal) = self.listen.iter().find(is_remote).filter(|_| is_local_only) {
            return Err(Failure::usage(
                format!("anyone who reaches {portal} could read and overwrite the file"),
                "add --chap-file (see `qctl target serve --help`), or --accept-no-authentication",
            ));
        }
        let backend = self.backend(schedule)?;
        let settings = Settings {
            name: self.iqn.clone(),
            allowed: self.allow.clone(),
            keyring,
            wishes: Settings::negotiation_preferences(),
        };
        let mut server = Server::listen(&self.listen, settings, backend)
            .map_err(serve_failure)?
            .with_quirks(&self.behaviour.quirks);
        if is_local_only {
            server = server.admitting(super::local_user::is_root_or_own);
        }
        let listening = ListeningEvent {
            addresses: server.addresses().to_owned(),
            args: &self,
            chap: has_chap,
        };
        context.output.event(&listening)?;
        if self.urgent {
            // Best effort: the caller only reports that priority was requested. If the request
            // fails, the effect shows in the caller's measurements.
            let _best_effort = quorum_arbiter::arbiter::make_thread_urgent();
        }
        server.serve(&stop).map_err(serve_failure)?;
        Ok(Exit::Done)
    }

    fn backend(&self, schedule: Schedule) -> Result<Backend<FileStore>, Failure> {
        let store =
            FileStore::open(&self.file, self.size).map_err(|error| store_failure(&error))?;
        let stored = store.serial().map_err(|error| store_failure(&error))?;
        let serial = self.serial.clone().or(stored);
        let config = Config {
            behaviour: self.behaviour.unit,
            seed: self.seed,
            blocks: store.blocks().map_err(|error| store_failure(&error))?,
            target_ports: 1,
            serial: serial.unwrap_or_else(|| serial_of(&self.file)),
        };
        let unit = store.unit(config).map_err(|error| store_failure(&error))?;
        Ok(Backend::new(unit, store, schedule))
    }
}

/// Blocks SIGTERM and SIGINT and returns a signalfd for them. Must be called before any thread is
/// spawned.
fn block_stop_signals() -> Result<SignalFd, Failure> {
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGTERM);
    signals.add(Signal::SIGINT);
    signals
        .thread_block()
        .and_then(|()| SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC))
        .map_err(|error| {
            Failure::new(
                Exit::CannotOpen,
                format!("cannot wait for signals: {error}"),
                "see `ulimit -n`",
            )
        })
}

fn schedule(context: &Context) -> Result<Schedule, Failure> {
    let text = context.global.fault.as_deref().unwrap_or_default();
    text.parse()
        .map_err(|error| Failure::usage(format!("--fault: {error}"), "correct the fault schedule"))
}

fn keyring(context: &Context) -> Result<Keyring, Failure> {
    let Some(path) = &context.global.chap_file else {
        return Ok(Keyring::default());
    };
    let keyring = scsi::iscsi::read_keyring(path)
        .map_err(|why| Failure::new(Exit::CannotOpen, why, "see `qctl target serve --help`"))?;
    if keyring.initiators.is_empty() {
        return Err(Failure::new(
            Exit::Usage,
            format!(
                "{} has no `initiator` line, so anyone could log in",
                path.display()
            ),
            "see `qctl target serve --help`",
        ));
    }
    Ok(keyring)
}

fn store_failure(error: &StoreError) -> Failure {
    let (exit, next) = match error {
        StoreError::Io { .. } => (Exit::CannotOpen, "check the path and its permissions"),
        StoreError::InUse { .. } => (
            Exit::CannotOpen,
            "stop the other target, or specify another file",
        ),
        StoreError::Size { .. } | StoreError::NoSize { .. } => (Exit::Usage, "correct --size"),
        StoreError::State { .. } | StoreError::OtherUnit { .. } => (
            Exit::CannotOpen,
            "nothing was changed; back up the state file before you remove it",
        ),
    };
    Failure::new(exit, error.to_string(), next)
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn serve_failure(error: ServeError) -> Failure {
    let next = match error {
        ServeError::Listen { .. } => "choose another address or port with --listen",
        ServeError::System(_) => "check `ulimit -n` and the free disk space",
    };
    Failure::new(Exit::CannotOpen, error.to_string(), next)
}

/// The event that reports the served disk and its addresses.
struct ListeningEvent<'a> {
    addresses: Vec<SocketAddr>,
    args: &'a Args,
    chap: bool,
}

impl ListeningEvent<'_> {
    fn url(&self) -> String {
        let portals: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        format!("iscsi://{}/{}/0", portals.join(","), self.args.iqn)
    }
}

/// The line that `qctl --json target serve` prints when initiators can log in.
#[derive(Serialize, JsonSchema)]
pub(crate) struct ListeningDocument<'a> {
    #[schemars(extend("const" = "listening"))]
    event: &'a str,
    /// The URL for initiators.
    #[schemars(pattern("^iscsi://"))]
    url: String,
    /// The file with the disk's blocks.
    file: String,
    #[schemars(extend("enum" = Behaviour::ALL.map(Behaviour::name)))]
    behaviour: &'a str,
    /// Whether initiators must authenticate.
    chap: bool,
    /// The initiators that may log in. An empty list allows all of them.
    allowed: &'a [String],
}

impl Report for ListeningEvent<'_> {
    fn schema(&self) -> &'static str {
        "target-serve"
    }

    fn json(&self) -> Value {
        let document = ListeningDocument {
            event: "listening",
            url: self.url(),
            file: self.args.file.display().to_string(),
            behaviour: self.args.behaviour.unit.name(),
            chap: self.chap,
            allowed: &self.args.allow,
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        writeln!(
            page,
            "serving {} (behaviour {}) at {}",
            self.args.file.display(),
            self.args.behaviour.unit,
            self.url()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_leave_out_the_port() {
        assert_eq!(parse_address("127.0.0.1").unwrap().port(), PORT);
        assert_eq!(parse_address("[::1]:1").unwrap().port(), 1);
        assert_eq!(parse_address("::1").unwrap().port(), PORT);
        assert!(parse_address("localhost").is_err());
    }

    #[test]
    fn quirks_parse_with_or_without_a_behaviour() {
        let lio = parse_behaviour_spec("lio,redirects,standby").unwrap();
        assert_eq!(lio.unit, Behaviour::Lio);
        assert_eq!(lio.quirks, [Quirk::Redirects, Quirk::Standby]);
        let alone = parse_behaviour_spec("ends-silent").unwrap();
        assert_eq!(alone.unit, Behaviour::Standard);
        assert_eq!(alone.quirks, [Quirk::EndsSilent]);
        assert!(parse_behaviour_spec("tgt").unwrap().quirks.is_empty());
        assert!(
            parse_behaviour_spec("odd")
                .unwrap_err()
                .contains("standard")
        );
        assert!(
            parse_behaviour_spec("lio,odd")
                .unwrap_err()
                .contains("redirects")
        );
    }

    #[test]
    fn the_serial_number_of_a_path_stays_the_same() {
        assert_eq!(serial_of(Path::new("/nowhere/a")), "QAD42AC61061ACB94");
        assert_ne!(
            serial_of(Path::new("/nowhere/b")),
            serial_of(Path::new("/nowhere/a"))
        );
    }
}
