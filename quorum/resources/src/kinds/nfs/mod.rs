//! `nfs`: a kernel NFS server for one group.
//!
//! ```text
//!   start     namespaces ─► nfsdcld ─► exports ─► rpc.mountd ─► threads ─► a request ─► address
//!   stop      the reverse
//!   silence   the address goes down, and clients wait
//! ```
//!
//! The kernel keeps one server for each network namespace, with its own clients and grace period.
//! The address comes last and goes first, because a server without its exports or its disk replies
//! with errors that reach applications.
//!
//! A client reclaims its locks after a move if three things are the same: the server's scope, which
//! is derived from its address; the client records, which are on the group's disk; and each `fsid`.
//!
//! | file | purpose |
//! |---|---|
//! | `declaration` | what the rest of the program knows of this type |
//! | `prerequisites` | the modules and programs that a node needs |
//! | `sandbox` | the server's mount and UTS namespaces |
//! | `daemon` | `nfsdcld` and `rpc.mountd` |
//! | `nfsd` | the kernel's control files |
//! | `exports` | the tree that clients see, and who may use it |
//! | `reserve` | space for the client records on a full disk |
//! | `faults` | how the service learns of what a restart would not cure |
//! | `updates` | how changed exports reach a running worker |
//! | `client`, `rpc` | the requests of a check |

mod client;
mod daemon;
mod declaration;
mod exports;
mod faults;
mod nfsd;
mod prerequisites;
mod reserve;
mod rpc;
mod sandbox;
mod updates;

pub(super) use declaration::DECLARATION;

use super::address::{IsolatedAddress, PeerFilter};
use super::{CheckTrigger, Kind, Outcome, Place, Trouble, spelling};
use daemon::Daemon;
use exports::Tree;
use faults::NfsSymptom;
use nfsd::Grace;
use quorum_arbiter::host::confined_runtime_dir;
use quorum_core::nfs::{EXPORT_PREFIX, Settings};
use quorum_core::views::Prefix;
use sandbox::Sandbox;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let known = DECLARATION.parameters;
    let known = Vec::from_iter(known.iter().map(|one| one.name));
    let is_known = |name: &&String| name.starts_with(EXPORT_PREFIX) || known.contains(&&name[..]);
    if let Some(name) = place.parameters.keys().find(|name| !is_known(name)) {
        let advice = spelling::advice(&place.kind, name, &known);
        return Err(Trouble(format!("unknown parameter {name:?}; {advice}")));
    }
    let settings = Settings::parse(&place.parameters).map_err(Trouble)?;
    let name = format!("{}/{}/{}", place.cluster, place.group, place.resource);
    let directory = confined_runtime_dir().join("nfs").join(name);
    Ok(Box::new(Server {
        address: IsolatedAddress::new(&place, settings.gateway, directory.join("net"))?,
        directory,
        settings,
        place,
        ring: Arc::new(|| {}),
        running: None,
        is_unfit: false,
    }))
}

struct Server {
    place: Place,
    settings: Settings,
    address: IsolatedAddress,
    /// The server's directory on this host.
    directory: PathBuf,
    ring: CheckTrigger,
    running: Option<Running>,
    is_unfit: bool,
}

/// What the worker holds. The kernel stops the server when all of this is gone, so a server does
/// not outlive the processes of its group.
struct Running {
    daemons: [Daemon; 2],
    tree: Tree,
    /// The host's firewall does not see the server's traffic.
    filter: PeerFilter,
    grace: Grace,
    /// The faults that the service has been told.
    symptoms: Vec<NfsSymptom>,
    sandbox: Sandbox,
}

impl Server {
    fn launch(&self) -> io::Result<Running> {
        updates::watch(&self.place, Arc::clone(&self.ring))?;
        let mut tree = Tree::open(&self.settings)?;
        // The kernel takes the scope from the host name of whoever starts its threads.
        let scope = format!("qctl-{}", self.address.ip());
        let sandbox = self.address.enter(|| Sandbox::create(&scope))?;
        let (daemons, filter, grace) = self.address.enter(|| {
            let mut filter = PeerFilter::install().map_err(about("cannot add routing rules"))?;
            filter.admit(&clients(&self.settings))?;
            sandbox.join()?;
            tree.mount()?;
            let tracker = Daemon::tracker(&self.ring)?;
            tree.remember_records();
            tree.apply(&self.settings.exports)?;
            let mountd = Daemon::mountd(&self.ring)?;
            nfsd::start(&self.settings)?;
            client::look_up(tree.exported())?;
            let grace = Grace::watch(Arc::clone(&self.ring))?;
            Ok(([tracker, mountd], filter, grace))
        })?;
        Ok(Running {
            daemons,
            tree,
            filter,
            grace,
            symptoms: Vec::new(),
            sandbox,
        })
    }

    fn check_server(&mut self, thorough: bool) -> io::Result<()> {
        let Some(running) = &mut self.running else {
            return Err(io::Error::other("it has not been started"));
        };
        running.daemons.iter().try_for_each(Daemon::check)?;
        if let Some(exports) = updates::read(&self.place)? {
            self.settings.exports = exports;
        }
        let wanted = &self.settings.exports;
        let has_work = !running.tree.has_applied(wanted);
        self.address.enter(|| {
            if has_work {
                running.sandbox.join()?;
                running.tree.apply(wanted)?;
            }
            running.filter.admit(&clients(&self.settings))?;
            match thorough {
                true => client::look_up(running.tree.exported()),
                false => client::ping(),
            }
        })?;
        self.report_faults()
    }

    fn report_faults(&mut self) -> io::Result<()> {
        let Some(running) = &mut self.running else {
            return Ok(());
        };
        let _a_client_may_be_faster = reserve::refill(&self.settings.state);
        let (mut symptoms, path) = (running.tree.symptoms(), self.settings.mounts[0].clone());
        if reserve::is_full(&path).map_err(about(path.display()))? {
            symptoms.push(NfsSymptom::Full { path });
        }
        if symptoms != running.symptoms {
            faults::publish(&self.place, &symptoms)?;
            running.symptoms = symptoms;
        }
        Ok(())
    }

    /// Starts an `nfsdcld` without records for a server whose worker is dead. Otherwise the kernel's
    /// stop would wait 30 s for each client whose lease has run out.
    fn start_stand_in(&self) -> io::Result<Option<(Daemon, Sandbox)>> {
        self.address.enter_if_created(|| {
            let sandbox = Sandbox::create("qctl")?;
            Ok((Daemon::tracker(&self.ring)?, sandbox))
        })
    }
}

impl Kind for Server {
    fn fits(&mut self) -> Outcome {
        prerequisites::check()?;
        self.address.fits()
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        self.clear()?;
        let created = self.fits().and_then(|()| self.address.create());
        self.is_unfit = created.is_err();
        created?;
        let cannot = |error| Trouble(format!("cannot start the NFS server: {error}"));
        self.running = Some(self.launch().map_err(cannot)?);
        self.address.raise(report)?;
        // The first check reports the faults.
        (self.ring)();
        Ok(())
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        let checked = self.check_server(thorough).map_err(|error| {
            let mut text = format!("the NFS server has failed: {error}");
            if self
                .running
                .as_ref()
                .is_some_and(|one| one.tree.has_lost_records())
            {
                text += "; its records were replaced or deleted, so clients lose their locks";
            }
            Trouble(text)
        });
        let checked = checked.and_then(|()| self.address.check());
        if checked.is_err() {
            // The cleanup follows, and reports what is left.
            let _best_effort = self.address.withdraw();
        }
        checked
    }

    fn listen(&mut self, ring: CheckTrigger) {
        self.ring = ring;
    }

    fn remark(&self) -> Option<String> {
        let running = self.running.as_ref()?;
        running.grace.is_on().then(|| {
            format!(
                "in its grace period: new opens and locks wait until all clients have reclaimed \
                 theirs, or for about {} s",
                self.settings.grace_s
            )
        })
    }

    fn cannot_run_here(&self) -> bool {
        self.is_unfit
    }

    fn stop(&mut self, _report: &mut dyn FnMut(&str)) -> Outcome {
        self.clear()
    }

    fn silence(&mut self) -> Outcome {
        self.address.silence()
    }

    fn restore(&mut self) -> Outcome {
        // The clients' leases run out during a silence. Only a restart lets them reclaim.
        let longest = Duration::from_secs((self.settings.lease_s / 3).into());
        self.address.restore(longest)
    }

    fn clear(&mut self) -> Outcome {
        self.address.withdraw()?;
        // The threads stop before the daemons, whose replies they may be waiting for.
        let stand_in = self.running.is_none().then(|| self.start_stand_in());
        let control = self.directory.join("nfsd");
        let stopped = self.address.enter_if_created(|| nfsd::stop(&control));
        let stopped = stopped.and_then(|_| faults::publish(&self.place, &[]));
        stopped.map_err(|error| Trouble(format!("cannot stop the NFS server: {error}")))?;
        drop((stand_in, self.running.take()));
        self.address.remove()?;
        let _never_created = std::fs::remove_dir(&self.directory);
        Ok(())
    }
}

/// Returns the clients of all exports.
fn clients(settings: &Settings) -> BTreeSet<Prefix> {
    let all = settings.exports.iter().flat_map(|one| &one.clients);
    all.copied().collect()
}

/// Returns a function that adds a subject, such as a path, to an error.
fn about<E: Into<io::Error>>(subject: impl std::fmt::Display) -> impl FnOnce(E) -> io::Error {
    move |error| {
        let error = error.into();
        io::Error::new(error.kind(), format!("{subject}: {error}"))
    }
}
