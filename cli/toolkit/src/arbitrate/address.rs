//! `--address`: a floating address that this host has only while its command may run.
//!
//! | if | the address is removed by |
//! |---|---|
//! | the command exits or is frozen | the main loop, before the disk is given up |
//! | the proof of ownership expires | a thread that follows the proofs |
//! | `qctl` is killed, or is stopped beyond that deadline | the guard |
//! | the guard is killed too | `--clean-up`, or the next start |
//!
//! Invariant: the marker and the guard's cover exist from before the address is added until after
//! it is removed.

use super::setup::simulated_host_dir;
use crate::common::exit::{Exit, Failure};
use quorum_arbiter::arbiter::{Ownership, make_thread_urgent, now};
use quorum_arbiter::host::runtime_dir;
use quorum_arbiter::keeper::guard::{Cover, Guard};
use quorum_arbiter::process::threads::{self, lock};
use quorum_host::address::marker::{self, Marker};
use quorum_host::address::{Floating, Network, Record, Settings};
use quorum_host::{Outcome, Trouble};
use quorum_protocol::Instant;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The options for the address.
#[derive(clap::Args, Debug)]
pub(super) struct AddressArgs {
    /// Give this host an IP address, such as 10.0.0.50/24, while CMD runs and is not frozen
    #[arg(long, value_name = "IP/PREFIX", requires = "command")]
    address: Option<Network>,
    /// The network interface for --address [default: the one on the same subnet]
    #[arg(long, value_name = "NAME", requires = "address")]
    interface: Option<String>,
    /// Only remove the addresses that a killed qctl has left on this host, and exit
    #[arg(long)]
    pub(super) clean_up: bool,
}

/// Removes the addresses of processes that were killed together with their guard.
pub(super) fn clean_up(args: &super::Args) -> Result<(), Failure> {
    marker::clear_abandoned(&directory(args)).map_err(|why| {
        let message = format!("a killed qctl has left an address on this host: {why}");
        Failure::new(Exit::Unsafe, message, "run the same command as root")
    })
}

fn directory(args: &super::Args) -> PathBuf {
    simulated_host_dir(args).map_or_else(runtime_dir, |host| host.join("run"))
}

/// Returns the failure for an address that this host cannot take.
pub(super) fn unusable_error(why: &Trouble) -> Failure {
    Failure::new(
        Exit::Unsafe,
        format!("cannot take the address: {why}"),
        "compare --address with `ip address`, and run as root. If a former owner still has the \
         address, start qctl there again, or switch that host off",
    )
}

/// A handle to the address.
#[derive(Clone)]
pub(super) struct Address {
    /// Locked before the record, and for the whole of each change.
    floating: Arc<Mutex<Floating>>,
    record: Arc<TermRecord>,
    pub(super) ip: IpAddr,
}

struct TermRecord {
    directory: PathBuf,
    taken: Mutex<Option<Taken>>,
}

/// One period in which this host may have the address.
struct Taken {
    since: Instant,
    ownership: Ownership,
    marker: Marker,
    cover: Cover,
}

impl Address {
    /// Returns the address of these arguments, without touching the host.
    pub(super) fn of(args: &super::Args) -> Result<Option<Self>, Failure> {
        let Some(wanted) = args.floating.address else {
            return Ok(None);
        };
        let settings = Settings {
            wanted,
            interface: args.floating.interface.clone(),
            interface_option: "--interface",
            // Hosts do not know each other, so a reply may be that of any machine.
            lost_nodes: Vec::new(),
        };
        let record = Arc::new(TermRecord {
            directory: directory(args),
            taken: Mutex::default(),
        });
        let floating = Floating::new(settings, Arc::<TermRecord>::clone(&record))
            .map_err(|why| Failure::usage(why.0, "list the interfaces with `ip link`"))?;
        Ok(Some(Self {
            floating: Arc::new(Mutex::new(floating)),
            record,
            ip: wanted.address,
        }))
    }

    /// Checks that this host could take the address, unless it has it.
    pub(super) fn rehearse(&self) -> Outcome {
        let floating = lock(&self.floating);
        if lock(&self.record.taken).is_some() {
            return Ok(());
        }
        floating.rehearse()
    }

    /// Checks that clients can reach the address.
    pub(super) fn check(&self) -> Outcome {
        lock(&self.floating).check()
    }

    /// Returns a warning about a neighbour that claims the address too.
    pub(super) fn conflict_warning(&self) -> Option<String> {
        lock(&self.floating).conflict_warning()
    }

    /// Takes the address for as long as `ownership` is proved, after a probe of `within`. Returns
    /// whether this host lacked it. `on_lapse` gets the result of the withdrawal at that deadline.
    pub(super) fn take(
        &self,
        (guard, ownership): (&Guard, Ownership),
        within: Duration,
        on_lapse: impl FnOnce(Result<bool, Trouble>) + Send + 'static,
    ) -> Result<bool, Trouble> {
        let mut floating = lock(&self.floating);
        let is_current = |it: &Taken| it.ownership.term() == ownership.term();
        if lock(&self.record.taken).as_ref().is_some_and(is_current) {
            return Ok(false);
        }
        self.withdraw_locked(&mut floating)?;
        // The guard would remove even an address that belongs to the host.
        floating.free_interface()?;
        let marker = Marker::create(&self.record.directory, self.ip)?;
        let Some(cover) = Cover::new(guard, marker.path(), ownership.proved_until()) else {
            marker.remove();
            return Err(Trouble("the guard process cannot watch it".to_owned()));
        };
        let (since, this) = (now(), self.clone());
        *lock(&self.record.taken) = Some(Taken {
            since,
            ownership: ownership.clone(),
            marker,
            cover,
        });
        let follow = move || on_lapse(this.follow(since, &ownership));
        let taken = threads::spawn("address", follow)
            .map_err(|error| Trouble(format!("cannot start a thread: {error}")))
            .and_then(|_thread| floating.take(within, &mut |_| {}, None));
        if taken.is_err() {
            self.withdraw_locked(&mut floating)?;
        }
        taken.map(|()| true)
    }

    /// Passes each proof to the guard, and withdraws the address after the last.
    fn follow(&self, since: Instant, ownership: &Ownership) -> Result<bool, Trouble> {
        // After a pause of the host, a successor may already answer for the address.
        let _reported_by_arbiter = make_thread_urgent();
        let is_own = |it: &&Taken| it.since == since;
        let mut until = Instant::ZERO;
        while let Ok(further) = ownership.wait_for_proof_beyond(until) {
            until = further;
            match lock(&self.record.taken).as_ref().filter(is_own) {
                Some(taken) => taken.cover.prolong(until),
                None => return Ok(false),
            }
        }
        let mut floating = lock(&self.floating);
        if lock(&self.record.taken).as_ref().filter(is_own).is_none() {
            return Ok(false);
        }
        self.withdraw_locked(&mut floating)
    }

    /// Removes the address, and returns whether this host had it. After a failure the guard still
    /// covers it.
    pub(super) fn withdraw(&self) -> Result<bool, Trouble> {
        self.withdraw_locked(&mut lock(&self.floating))
    }

    fn withdraw_locked(&self, floating: &mut Floating) -> Result<bool, Trouble> {
        floating.stop_guarding();
        let mut taken = lock(&self.record.taken);
        if taken.is_some() {
            quorum_host::address::withdraw(self.ip)?;
        }
        Ok(taken.take().map(|it| it.marker.remove()).is_some())
    }
}

impl Record for TermRecord {
    fn may_have_added(&self) -> bool {
        lock(&self.taken).is_some()
    }

    fn is_wanted(&self) -> bool {
        (lock(&self.taken).as_ref()).is_some_and(|it| it.ownership.check().is_ok())
    }

    fn before_adding(&self, _interface: &str) -> Outcome {
        let lapsed = || Trouble("ownership of the disk is not confirmed".to_owned());
        self.is_wanted().then_some(()).ok_or_else(lapsed)
    }

    fn on_absent(&self, _was_late: bool) -> Outcome {
        Ok(())
    }

    fn user_of(&self, address: IpAddr) -> Option<String> {
        let is_marked = marker::path_of(&self.directory, address).exists();
        is_marked.then(|| "another qctl arbitrate".to_owned())
    }
}
