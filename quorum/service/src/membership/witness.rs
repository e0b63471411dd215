//! A witness: a machine that hosts a quorum disk for a cluster and has no other role in it.
//!
//! A witness has no replica of the database. It stores its own key, a [`WitnessSeat`] and the
//! newest list of nodes that it has received. These are in `witness` subdirectories of the usual
//! directories, so the machine can also be a node of another cluster.
//!
//! A witness is released by deleting these files. Its server ends at the next status request.

use crate::base::ServeError;
use crate::disks::hosting::witnesses::{WitnessAdmission, WitnessRequest};
use crate::membership::founding::FoundingError;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::process::threads::lock;
use quorum_core::arbitration::Mode;
use quorum_core::times::Profile;
use quorum_net::hosted::roster::Roster;
use quorum_net::hosted::server::Server;
use quorum_net::hosted::unit::{HostedUnit, Label};
use quorum_net::hosted::{DiskName, HostKind};
use quorum_net::identity::{Fingerprint, Identity};
use quorum_net::invite::Token;
use quorum_net::invited_key::{self, InvitedKey};
use quorum_net::listen::is_missing;
use quorum_net::seat::Seat;
use quorum_net::version::WithBuild;
use quorum_net::{comms, files};
use schemars::JsonSchema;
use scsi::host::files::create_dirs;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

const SEAT_FILE: &str = "witness.json";
const ROSTER_FILE: &str = "nodes.json";
const SOCKET: &str = "witness.sock";

/// Maximum size of a witness's JSON files and of its status.
const BYTES_MAX: u64 = 512 * 1024;

/// Time without a probe after which a node counts as out of contact. Nodes probe every second.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(5);

/// A witness's membership record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WitnessSeat {
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id.
    pub id: String,
    /// The cluster's timing profile.
    pub profile: String,
    /// The witness's name.
    pub name: String,
    /// The witness's TCP listen addresses.
    pub listen: Vec<SocketAddr>,
}

impl WitnessSeat {
    /// Reads the witness's membership record from the machine's directories. Returns `None` if the
    /// machine is not a witness.
    ///
    /// # Errors
    /// When the file cannot be read or is damaged.
    pub fn read(places: &Places) -> io::Result<Option<Self>> {
        read(&folders(places).state.join(SEAT_FILE))
    }
}

/// Returns the witness's subdirectories of the machine's directories.
#[must_use]
pub fn folders(places: &Places) -> Places {
    Places {
        config: places.config.join("witness"),
        state: places.state.join("witness"),
        run: places.run.join("witness"),
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let read = files::read(path, BYTES_MAX).and_then(|bytes| {
        let parsed = bytes.map(|bytes| serde_json::from_slice(&bytes));
        Ok(parsed.transpose()?)
    });
    read.map_err(|why| io::Error::other(format!("{}: {why}", path.display())))
}

fn write(path: &Path, value: &impl Serialize) -> io::Result<()> {
    files::replace(path, 0o644, &serde_json::to_vec_pretty(value)?)
}

/// Makes this machine a witness of the cluster that issued the token, with a new key. A witness that
/// the cluster still lists may join again, for example with different addresses, and keeps its key.
/// Its server must then be restarted. The server of any other witness ends.
///
/// # Errors
/// When the cluster does not admit it within the time, or its files cannot be written.
pub fn join(
    places: &Places,
    token: &Token,
    name: &str,
    listen: &[SocketAddr],
    within: Duration,
) -> Result<WitnessSeat, FoundingError> {
    let own = folders(places);
    let unusable = |source| FoundingError::State {
        folder: own.state.clone(),
        source,
    };
    create_dirs(&own.state).map_err(unusable)?;
    let key = InvitedKey::open(&own.config, token)?;
    let former = WitnessSeat::read(places).map_err(unusable)?;
    let node = Seat::read(&places.state).map_err(unusable)?;
    let request = WitnessRequest {
        witness: name.to_owned(),
        addresses: listen.to_vec(),
        belongs_to: former.map(|seat| seat.id),
        node_of: node.map(|seat| seat.cluster),
        former_keys: key.former_keys(),
    };
    let request = serde_json::to_vec(&WithBuild::own(request)).unwrap_or_default();
    let answer = comms::join(key.identity(), token, &request, within)?;
    let admission: WitnessAdmission =
        serde_json::from_slice(&answer).map_err(|why| FoundingError::BadAnswer(why.to_string()))?;
    let listed = admission.key.as_deref();
    if !key.is_kept(listed) {
        // The old disk belongs to the old key.
        leave_and_wait(places).map_err(unusable)?;
        create_dirs(&own.state).map_err(unusable)?;
    }
    key.install(listed)?;
    let seat = WitnessSeat {
        cluster: admission.cluster,
        id: admission.id,
        profile: admission.profile,
        name: name.to_owned(),
        listen: listen.to_vec(),
    };
    // A running server writes the roster itself.
    if status(places).is_err() {
        write(&own.state.join(ROSTER_FILE), &admission.roster).map_err(unusable)?;
    }
    write(&own.state.join(SEAT_FILE), &seat).map_err(unusable)?;
    Ok(seat)
}

/// Deletes the witness's disk and records, and retires its key.
fn delete_files(own: &Places) -> io::Result<()> {
    // Without its membership record the machine is no witness, whatever else remains.
    let seat = own.state.join(SEAT_FILE);
    if seat.try_exists()? {
        std::fs::remove_file(&seat)?;
        files::sync_parent_dir(&seat)?;
    }
    if own.state.try_exists()? {
        std::fs::remove_dir_all(&own.state)?;
    }
    invited_key::retire(&own.config)
}

/// Makes this machine stop being a witness, and waits until its server has closed its ports.
///
/// # Errors
/// When the files cannot be deleted, or the server keeps running.
pub fn leave_and_wait(places: &Places) -> io::Result<()> {
    let seat = WitnessSeat::read(places).ok().flatten();
    let listen = seat.map(|seat| seat.listen).unwrap_or_default();
    delete_files(&folders(places))?;
    if status(places).is_ok() {
        let why = "an earlier version still serves the disk; run: systemctl stop qctl-witness";
        return Err(io::Error::other(why));
    }
    let is_in_use = |address| {
        TcpListener::bind(address).is_err_and(|why| why.kind() == io::ErrorKind::AddrInUse)
    };
    let until = Instant::now() + CONTACT_TIMEOUT;
    while listen.iter().copied().any(is_in_use) && Instant::now() < until {
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// What a running witness reports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct WitnessStatus {
    /// The cluster's name.
    pub cluster: String,
    /// The witness's name.
    pub witness: String,
    /// The name of the witness's disk.
    pub disk: String,
    /// Whether the disk belongs to the voting set, as the nodes last reported.
    pub votes: bool,
    /// Whether the cluster uses shared quorum disks, as the nodes last reported.
    #[serde(default)]
    pub on_shared_disks: bool,
    /// Each node by name, and whether it has been in contact in the last seconds.
    pub nodes: BTreeMap<String, bool>,
    /// What needs attention.
    pub problems: Vec<String>,
}

/// Queries the status of the witness that runs with these directories.
///
/// # Errors
/// When no witness is running.
pub fn status(places: &Places) -> io::Result<WitnessStatus> {
    let stream = UnixStream::connect(folders(places).run.join(SOCKET))?;
    stream.set_read_timeout(Some(CONTACT_TIMEOUT))?;
    Ok(serde_json::from_reader(io::BufReader::new(
        stream.take(BYTES_MAX),
    ))?)
}

/// A witness that serves its disk until it is dropped.
pub struct Witness {
    seat: WitnessSeat,
    seat_file: PathBuf,
    unit: Arc<HostedUnit>,
    last_contact: Arc<Mutex<BTreeMap<Fingerprint, Instant>>>,
    socket: UnixListener,
    _server: Server,
}

impl std::fmt::Debug for Witness {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the witness {} of {}", self.seat.name, self.seat.cluster)
    }
}

impl Witness {
    /// Opens the hosted disk and starts serving it. `report` receives operator messages about the
    /// disk's backing file.
    ///
    /// # Errors
    /// When the machine is not a witness, or its key, its files or its addresses cannot be used.
    pub fn open(
        places: &Places,
        report: impl Fn(String) + Send + Sync + 'static,
    ) -> Result<Self, ServeError> {
        let own = folders(places);
        let seat = WitnessSeat::read(places)?.ok_or(ServeError::NoCluster)?;
        let identity = Identity::open(&own.config)?.ok_or(ServeError::NoKey)?;
        let (Ok(id), Some(profile)) = (seat.id.parse(), Profile::from_name(&seat.profile)) else {
            let why = format!("{SEAT_FILE} has no valid cluster id or profile");
            return Err(io::Error::other(why).into());
        };
        let label = Label {
            cluster: seat.cluster.clone(),
            id,
            times: profile.times(Mode::Persistent),
            host: identity.fingerprint(),
        };
        let path = own.state.join(ROSTER_FILE);
        let missing = || io::Error::other(format!("{} is missing", path.display()));
        let roster = read(&path)?.ok_or_else(missing)?;
        let unit = Arc::new(HostedUnit::open(&own, label, roster, report)?);
        let last_contact = Arc::new(Mutex::new(BTreeMap::new()));
        let (disk, contacts) = (Arc::clone(&unit), Arc::clone(&last_contact));
        let dirs = own.clone();
        let on_roster = move |node, roster: Roster| {
            // The lock also serializes roster updates from different nodes.
            let mut contacts = lock(&contacts);
            if roster.is_destroyed {
                let deleted = delete_files(&dirs);
                let _wakes_the_server = UnixStream::connect(dirs.run.join(SOCKET));
                return deleted;
            }
            contacts.insert(node, Instant::now());
            let known = disk.roster();
            if roster.position > known.position && !roster.nodes.is_empty() {
                if roster.differs_from(&known) {
                    write(&path, &roster)?;
                }
                disk.set_roster(roster);
            }
            Ok(())
        };
        let server = Server::start(&identity, &seat.listen, Arc::clone(&unit), on_roster)?;
        // This process holds the hosted disk's lock, so any existing socket was left by a process
        // that has exited.
        let path = own.run.join(SOCKET);
        let _missing = std::fs::remove_file(&path);
        let socket = UnixListener::bind(&path)?;
        std::fs::set_permissions(&path, Permissions::from_mode(0o666))?;
        Ok(Self {
            seat,
            seat_file: own.state.join(SEAT_FILE),
            unit,
            last_contact,
            socket,
            _server: server,
        })
    }

    /// Serves [`status`] requests, and ends the process once the machine is no longer a witness.
    /// Everything acknowledged is durable, so the process may be terminated at any time.
    pub fn run(&self) -> ! {
        quorum_arbiter::host::panics::abort_on_panic();
        loop {
            let answered = self.socket.accept().and_then(|(mut stream, _)| {
                if matches!(self.seat_file.try_exists(), Ok(false)) {
                    // Wait for a deletion that is in progress.
                    let _deleted = lock(&self.last_contact);
                    std::process::exit(0);
                }
                stream.set_write_timeout(Some(CONTACT_TIMEOUT))?;
                stream.write_all(&serde_json::to_vec(&self.status())?)
            });
            if answered.is_err() {
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }

    /// Notifies the nodes of a clean shutdown, so that they send no alert for it. Blocks for two
    /// seconds, during which the disk is still served.
    pub fn announce_stop(&self) {
        self.unit.announce_stop();
    }

    /// Returns the witness's current status.
    #[must_use]
    pub fn status(&self) -> WitnessStatus {
        let (seat, roster, last_contact) = (
            &self.seat,
            self.unit.roster(),
            lock(&self.last_contact).clone(),
        );
        let nodes = roster.nodes.into_iter().map(|node| {
            let last = node.fingerprint.parse().ok();
            let last = last.and_then(|key: Fingerprint| last_contact.get(&key));
            (
                node.name,
                last.is_some_and(|at| at.elapsed() < CONTACT_TIMEOUT),
            )
        });
        let nodes: BTreeMap<String, bool> = nodes.collect();
        let absent = nodes.iter().filter(|(_, is_reachable)| !**is_reachable);
        let absent = absent.map(|(node, _)| format!("{node} is not in contact with this witness"));
        let missing = seat.listen.iter().filter(|one| is_missing(**one));
        let missing = missing.map(|one| format!("this machine lacks its address {}", one.ip()));
        let failure = self.unit.failure().map(str::to_owned);
        let key = self.unit.label().host;
        WitnessStatus {
            cluster: seat.cluster.clone(),
            witness: seat.name.clone(),
            disk: DiskName::new(HostKind::Witness, &seat.name, &seat.listen, key).to_string(),
            votes: roster.votes,
            on_shared_disks: roster.on_shared_disks,
            problems: failure.into_iter().chain(missing).chain(absent).collect(),
            nodes,
        }
    }
}
