//! An address in a network namespace of its own, for a server in the kernel.
//!
//! The namespace has one ipvlan interface, which shares the MAC of the host's interface. The
//! network therefore sees the same as for a plain address, and the host's interface can probe and
//! announce. The namespace is bound to a file, so that any process can take its interface down.

use super::{Address, link};
use crate::kinds::note::Stage;
use crate::kinds::{Outcome, Place, Trouble};
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::net::if_::if_nametoindex;
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::statfs::{NSFS_MAGIC, fstatfs};
use quorum_arbiter::process::threads::run_and_wait;
use quorum_host::address::rtnetlink::{self, Route};
use quorum_host::address::{Interface, Network};
use scsi::host::files::{create_dirs, write_public};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The name of the interface inside the namespace.
const LINK: &str = "clients";

pub(in crate::kinds) struct IsolatedAddress {
    /// Chooses the host's interface. Its note is `Applied` while clients may reach the address.
    on_host: Address,
    gateway: Option<IpAddr>,
    /// The file to which the namespace is bound.
    path: PathBuf,
}

impl IsolatedAddress {
    /// Reads the parameters `address` and `interface`, and ignores the others.
    pub(in crate::kinds) fn new(
        place: &Place,
        gateway: Option<IpAddr>,
        path: PathBuf,
    ) -> Result<Self, Trouble> {
        let mut place = place.clone();
        let is_own = |name: &str| ["address", "interface"].contains(&name);
        place.parameters.retain(|name, _| is_own(name));
        Ok(Self {
            on_host: Address::new(place)?,
            gateway,
            path,
        })
    }

    pub(in crate::kinds) const fn ip(&self) -> IpAddr {
        self.on_host.floating.network().address
    }

    /// Checks that the host has a working interface for the address.
    pub(in crate::kinds) fn fits(&self) -> Outcome {
        self.parent().map(drop)
    }

    fn parent(&self) -> Result<Interface, Trouble> {
        self.on_host.floating.free_interface()
    }

    /// Creates the namespace, in which only the loopback interface is up.
    pub(in crate::kinds) fn create(&self) -> Outcome {
        let parent = self.parent()?;
        self.on_host.note.put(Stage::Inspecting, "")?;
        let namespace = self.create_namespace();
        let namespace = namespace.map_err(|error| self.error("get a namespace", &error))?;
        link::add_ipvlan(LINK, parent.index(), namespace.as_fd()).map_err(|error| {
            Trouble(format!(
                "cannot add an ipvlan interface to {}: {error}; it must be an Ethernet interface \
                 that has no macvlan and is not a port of a bridge",
                parent.name
            ))
        })
    }

    fn create_namespace(&self) -> io::Result<File> {
        self.path.parent().map_or(Ok(()), create_dirs)?;
        write_public(&self.path, "")?;
        run_and_wait("namespace", || {
            unshare(CloneFlags::CLONE_NEWNET)?;
            let (own, nothing) = (Some("/proc/thread-self/ns/net"), None::<&str>);
            mount(own, &self.path, nothing, MsFlags::MS_BIND, nothing)?;
            // The namespace must not acquire further addresses. The host may lack IPv6.
            let _absent = fs::write("/proc/sys/net/ipv6/conf/default/autoconf", "0");
            link::bring_up("lo")
        })??;
        File::open(&self.path)
    }

    /// Runs `work` on a new thread in the namespace. Returns `None` if there is no namespace.
    pub(in crate::kinds) fn enter_if_created<T: Send>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<Option<T>> {
        enter_if_created(&self.path, work)
    }

    /// Runs `work` on a new thread in the namespace.
    pub(in crate::kinds) fn enter<T: Send>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send,
    ) -> io::Result<T> {
        enter(&self.path, work)
    }

    /// Probes for the address, makes it reachable and announces it.
    pub(in crate::kinds) fn raise(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let parent = self.parent()?;
        let routes = self.routes(&parent);
        let Address { floating, note, .. } = &mut self.on_host;
        let (wanted, path) = (floating.network(), &self.path);
        let add = || {
            let routes = routes?;
            let noted = note.put(Stage::Applied, &parent.name);
            noted.map_err(io::Error::other)?;
            enter(path, || {
                link::bring_up(LINK)?;
                let interface = usize::try_from(if_nametoindex(LINK)?).map_err(io::Error::other)?;
                rtnetlink::add(interface, wanted)?;
                let add = |route: &Route| {
                    rtnetlink::add_any_route(&Route {
                        interface,
                        ..*route
                    })
                };
                routes.iter().try_for_each(add)
            })
        };
        let outcome = floating.take_behind(&parent, report, add);
        if outcome.is_err() {
            let _best_effort = self.silence();
        }
        outcome
    }

    /// Returns the routes for the namespace: those of the host's interface, and the gateway.
    fn routes(&self, parent: &Interface) -> io::Result<Vec<Route>> {
        let mut routes = rtnetlink::list_routes()?;
        routes.retain(|route| {
            route.interface == parent.index()
                && route.network.address.is_ipv4() == self.ip().is_ipv4()
                && (route.network.prefix > 0 || self.gateway.is_none())
        });
        routes.iter_mut().for_each(|route| route.source = None);
        routes.extend(self.gateway.map(|gateway| Route {
            interface: parent.index(),
            network: Network {
                address: match gateway {
                    IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                    IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
                },
                prefix: 0,
            },
            source: None,
            gateway: Some(gateway),
            metric: 0,
        }));
        Ok(routes)
    }

    /// Checks that clients can reach the address.
    pub(in crate::kinds) fn check(&self) -> Outcome {
        self.fits()?;
        let inside = self.enter(|| Ok(Interface::all()));
        let inside = inside.map_err(|error| self.error("be checked", &error))??;
        match inside.iter().find(|known| known.find(self.ip()).is_some()) {
            Some(interface) if interface.fault().is_none() => Ok(()),
            Some(_) | None => Err(Trouble(format!(
                "the interface of {} was taken down or removed outside the cluster's control",
                self.ip()
            ))),
        }
    }

    /// Stops all traffic until [`Self::restore`]. Connections stay open, so clients wait.
    pub(in crate::kinds) fn silence(&mut self) -> Outcome {
        if self.on_host.note.stage() == Some(Stage::Applied) {
            // Take the interface down even if recording fails.
            let _noted = self.on_host.note.put(Stage::Hidden, "");
        }
        self.take_down()
    }

    /// Undoes [`Self::silence`], unless the server has not started yet or is stopping. Fails if the
    /// silence may have lasted longer than `longest`.
    pub(in crate::kinds) fn restore(&mut self, longest: Duration) -> Outcome {
        let note = &self.on_host.note;
        if !note.may_have_added_object() {
            return Ok(());
        }
        if note.stage() == Some(Stage::Hidden) && note.age().is_none_or(|age| age > longest) {
            let ip = self.ip();
            return Err(Trouble(format!("{ip} was silent for over {longest:?}")));
        }
        self.raise(&mut |_| {})
    }

    /// Stops all traffic for good.
    pub(in crate::kinds) fn withdraw(&mut self) -> Outcome {
        self.on_host.note.remove();
        self.take_down()
    }

    fn take_down(&mut self) -> Outcome {
        self.on_host.floating.stop_guarding();
        let done = self.enter_if_created(|| link::take_down(LINK));
        done.map(drop)
            .map_err(|error| self.error("be withdrawn", &error))
    }

    /// Removes the namespace.
    pub(in crate::kinds) fn remove(&self) -> Outcome {
        let remove = || {
            // The kernel frees a namespace in the background, and the address only with it.
            self.enter_if_created(|| link::delete(LINK))?;
            match umount2(&self.path, MntFlags::MNT_DETACH) {
                Err(Errno::ENOENT) => Ok(()),
                // Unlinking also detaches the copies in other mount namespaces.
                Ok(()) | Err(Errno::EINVAL) => fs::remove_file(&self.path),
                Err(errno) => Err(errno.into()),
            }
        };
        remove().map_err(|error| self.error("be removed", &error))
    }

    fn error(&self, what: &str, error: &io::Error) -> Trouble {
        Trouble(format!("{} cannot {what}: {error}", self.ip()))
    }
}

fn enter_if_created<T: Send>(
    path: &Path,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<Option<T>> {
    let namespace = match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    if fstatfs(&namespace)?.filesystem_type() != NSFS_MAGIC {
        return Ok(None);
    }
    run_and_wait("namespace", || {
        setns(&namespace, CloneFlags::CLONE_NEWNET)?;
        work().map(Some)
    })?
}

fn enter<T: Send>(path: &Path, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    let done = enter_if_created(path, work)?;
    done.ok_or_else(|| io::Error::other("its network namespace is gone"))
}
