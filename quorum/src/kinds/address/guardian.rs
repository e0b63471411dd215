//! Keeps an address on this host, on a thread of its own: announces it, puts it back at once when somebody takes it away, and notices
//! when a neighbour has it, too.
//!
//! Tools that set up interfaces remove every address that they have not made, such as `networkctl reconfigure` and `netplan apply`.
//! Its monitor takes it away as well, when its group has to stand still, and notes that before.

use super::contest::{Contest, Say};
use super::frames::Mac;
use super::host::Interface;
use super::neighbours::{Wire, is_one_of};
use super::{Changes, Network, netlink};
use crate::host::now;
use crate::kinds::note::{Note, Stage};
use crate::kinds::{Outcome, Ring, Trouble};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use quorum_core::Instant;
use std::io::{self, PipeReader, PipeWriter, pipe};
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// Whoever takes it away so often in this time means it.
const REMOVED_MAX: usize = 20;
const REMOVED_WITHIN: Duration = Duration::from_secs(10);

/// What is noted of an address that a neighbour had, who answered late.
pub(super) const LATE: &str = "late";

/// What there is to guard.
pub(super) struct Post {
    pub(super) address: IpAddr,
    /// The interface's name.
    pub(super) on: String,
    /// The network to which the host finds only with this address.
    pub(super) network: Option<Network>,
    /// Whether it has to be here at this moment.
    pub(super) note: Note,
    /// The machines that the cluster has lost.
    pub(super) silent: Vec<IpAddr>,
}

/// Guards it until it is dropped. From then on nothing is sent or changed.
pub(super) struct Guardian {
    shared: Arc<Shared>,
    /// Its end wakes the thread.
    _life: PipeWriter,
}

struct Shared {
    /// None for one that only announces.
    post: Option<Post>,
    state: Mutex<State>,
}

struct State {
    is_over: bool,
    contest: Contest,
    /// When it was put back.
    removed_at: Vec<Instant>,
    /// Why this host does not have it any more.
    lost: Option<String>,
}

impl Guardian {
    /// Announces an address again for a while, which has just been announced on this wire. A machine that the cluster has `lost` may
    /// answer for it.
    pub(super) fn announce(wire: Option<Wire>, lost: Option<Mac>) -> io::Result<Self> {
        Self::start(None, wire, lost, None)
    }

    /// Keeps it here. It rings when that is over.
    pub(super) fn keep(
        post: Post,
        wire: Option<Wire>,
        lost: Option<Mac>,
        ring: Option<Ring>,
    ) -> io::Result<Self> {
        Self::start(Some(post), wire, lost, ring)
    }

    fn start(
        post: Option<Post>,
        wire: Option<Wire>,
        lost: Option<Mac>,
        ring: Option<Ring>,
    ) -> io::Result<Self> {
        let changes = post.as_ref().map(|_| Changes::listen()).transpose()?;
        wire.as_ref().map_or(Ok(()), Wire::listen)?;
        let (end, life) = pipe()?;
        let shared = Arc::new(Shared {
            post,
            state: Mutex::new(State {
                is_over: false,
                contest: Contest::new(now(), lost),
                removed_at: Vec::new(),
                lost: None,
            }),
        });
        let watch = Watch {
            shared: Arc::clone(&shared),
            wire,
            changes,
            end,
            ring,
        };
        thread::Builder::new()
            .name("guardian".into())
            .spawn(move || watch.run())?;
        Ok(Self {
            shared,
            _life: life,
        })
    }

    /// Is it here? If not, it is put back.
    pub(super) fn look(&self) -> Outcome {
        let mut state = self.shared.lock();
        if let Some(why) = &state.lost {
            return Err(Trouble(why.clone()));
        }
        let post = self.shared.post.as_ref();
        post.map_or(Ok(()), |post| post.put_back(&mut state).map(drop))
    }

    /// What people should know about it.
    pub(super) fn remark(&self) -> Option<String> {
        let address = self.shared.post.as_ref()?.address;
        let contest = &self.shared.lock().contest;
        if let Some(mac) = contest.lost() {
            return Some(taken_from(address, mac));
        }
        let mac = words(contest.rival(now())?);
        Some(format!(
            "{mac} answers for {address} as well, so clients may be led there: take the address away there, or choose another"
        ))
    }
}

impl Drop for Guardian {
    fn drop(&mut self) {
        self.shared.lock().is_over = true;
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The thread's own.
struct Watch {
    shared: Arc<Shared>,
    wire: Option<Wire>,
    changes: Option<Changes>,
    end: PipeReader,
    ring: Option<Ring>,
}

impl Watch {
    fn run(mut self) {
        loop {
            let due = self.shared.lock().contest.due();
            if !self.wait(due) {
                return;
            }
            let shared = Arc::clone(&self.shared);
            let mut state = shared.lock();
            if state.is_over || state.lost.is_some() {
                return;
            }
            let has_changed = self.changes.as_ref().is_some_and(Changes::forget);
            if let Some(post) = shared.post.as_ref().filter(|_| has_changed) {
                // One that cannot come back is missed by the next look.
                let is_back = post.put_back(&mut state) == Ok(true);
                self.follow(post, is_back);
            }
            let had_rival = state.contest.rival(now()).is_some();
            let holder = self.hear(&mut state, has_changed);
            if !had_rival && state.contest.rival(now()).is_some() {
                // It is reported.
                self.ring();
            }
            while let Some(say) = state.contest.act(now()) {
                let said = self.wire.as_ref().map(|wire| match say {
                    Say::Here => wire.announce(),
                    Say::Who => wire.question(),
                });
                // The next time may do better.
                let _lost = said;
            }
            drop(state);
            if let Some(mac) = holder {
                self.has_holder(mac);
            }
        }
    }

    /// Waits until then, or until something happens. Is it still needed?
    fn wait(&self, due: Option<Instant>) -> bool {
        let timeout = due.map_or(PollTimeout::NONE, |due| {
            // Rounded up: a wait of nothing would turn in circles.
            let left = due.saturating_since(now()) + Duration::from_millis(1);
            PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX)
        });
        let sources = [
            Some(self.end.as_fd()),
            self.changes.as_ref().map(AsFd::as_fd),
            // Whoever only announces need not know what others say.
            self.wire
                .as_ref()
                .filter(|_| self.changes.is_some())
                .map(AsFd::as_fd),
        ];
        let sources = sources.into_iter().flatten();
        let mut polled: Vec<PollFd<'_>> = sources
            .map(|source| PollFd::new(source, PollFlags::POLLIN))
            .collect();
        let _interrupted = poll(&mut polled, timeout);
        // The other end is closed when nobody needs it.
        polled.first().is_some_and(|end| end.any() != Some(true))
    }

    /// It may be on another interface of the same name by now.
    fn follow(&mut self, post: &Post, is_back: bool) {
        let interfaces = Interface::all().unwrap_or_default();
        let Some(interface) = interfaces.iter().find(|known| known.name == post.on) else {
            return;
        };
        if self.wire.as_ref().map(|wire| wire.index) != Some(interface.index()) {
            self.wire = Wire::open(interface, post.address).ok().flatten();
            let _heard_or_not = self.wire.as_ref().map(Wire::listen);
        }
        if is_back && let Some(wire) = &self.wire {
            // Who has asked meanwhile has heard nothing.
            let _lost = wire.announce();
        }
    }

    /// Takes what the neighbours say. Who had the address before this host? What they said before a change here may be about a time
    /// when it was away, so they are asked again.
    fn hear(&self, state: &mut State, has_changed: bool) -> Option<Mac> {
        let wire = self.wire.as_ref().filter(|_| self.changes.is_some())?;
        if has_changed {
            while wire.next_holder().is_some() {
                state.contest.has_ignored(now());
            }
        }
        let mut own = None;
        while let Some(mac) = wire.next_holder() {
            // Another interface of this host may answer for it as well.
            let own = own.get_or_insert_with(|| {
                let interfaces = Interface::all().unwrap_or_default();
                let macs = interfaces.iter().filter_map(Interface::mac);
                macs.collect::<Vec<Mac>>()
            });
            if !own.contains(&mac) && state.contest.hear(now(), mac) {
                return Some(mac);
            }
        }
        None
    }

    /// A neighbour has it, and had it before. If that is a machine that the cluster has lost it is outdone, else it keeps it.
    fn has_holder(&self, mac: Mac) {
        let Some(post) = &self.shared.post else {
            return;
        };
        let interfaces = Interface::all().unwrap_or_default();
        let interface = interfaces.iter().find(|known| known.name == post.on);
        let is_lost = interface
            .is_some_and(|known| is_one_of(known, mac, &post.silent).is_ok_and(|is_lost| is_lost));
        let mut state = self.shared.lock();
        if state.is_over {
            return;
        }
        if is_lost {
            return state.contest.is_lost(now(), mac);
        }
        state.lost = Some(in_use(post.address, mac, &post.on).0);
        // Whoever cleans up has nothing to do.
        let _noted = post.note.put(Stage::Looks, LATE);
        let _gone = post.remove();
        // The neighbours have been told that it is here.
        let _lost = self.wire.as_ref().map(|wire| wire.announce_for(mac));
        drop(state);
        self.ring();
    }

    fn ring(&self) {
        if let Some(ring) = &self.ring {
            ring();
        }
    }
}

impl Post {
    /// Puts it back if it is away, and should not be. True when it was.
    fn put_back(&self, state: &mut State) -> Result<bool, Trouble> {
        let (address, on) = (self.address, &self.on);
        let interfaces = Interface::all()?;
        if interfaces.iter().any(|known| known.find(address).is_some()) {
            return Ok(false);
        }
        let Some(interface) = interfaces.iter().find(|known| known.name == *on) else {
            return Err(Trouble(format!("{on} is gone, and {address} with it")));
        };
        let at = now();
        state.removed_at.retain(|one| at < *one + REMOVED_WITHIN);
        let may_be_here = || self.note.stage() == Some(Stage::Acts);
        if !may_be_here() || state.removed_at.len() >= REMOVED_MAX {
            return Err(Trouble(format!("somebody has taken {address} off {on}")));
        }
        state.removed_at.push(at);
        let added = add(interface, address, self.network);
        added.map_err(|error| super::trouble(interface, "be put back on", address, &error))?;
        if !may_be_here() {
            // Its group stands still from this moment on.
            self.remove()?;
            return Err(Trouble(format!(
                "{address} is away while its group stands still"
            )));
        }
        Ok(true)
    }

    fn remove(&self) -> Outcome {
        super::remove(self.address, Network::is_single)
    }
}

/// Adds an address alone, and if need be the route to its network.
pub(super) fn add(
    interface: &Interface,
    address: IpAddr,
    network: Option<Network>,
) -> io::Result<()> {
    netlink::add(interface.index(), Network::single(address))?;
    network.map_or(Ok(()), |network| {
        netlink::add_route(interface.index(), network)
    })
}

/// Why an address cannot be here.
pub(super) fn in_use(address: IpAddr, mac: Mac, on: &str) -> Trouble {
    Trouble(format!(
        "{address} is in use: {} answers for it on {on}. Take it away there, or choose another",
        words(mac)
    ))
}

/// As `02:00:00:00:00:01`.
fn words(mac: Mac) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}

/// What people should know when a lost machine has answered.
pub(super) fn taken_from(address: IpAddr, mac: Mac) -> String {
    format!(
        "taken from {}, a machine that the cluster has lost and whose kernel still answered for {address}: switch it off",
        words(mac)
    )
}
