//! Tests a disk that stays unresponsive for so long that its owner self-stops. The process keeps
//! running, because a cluster node does not exit when its term ends.

use super::{Owner, World};
use quorum::arbiter::{Arbiter, ArbiterEvent, LockError, StartError};
use quorum_protocol::arbitration::{BarrierKind, Event, KeyParts, Stopped};
use scsi::reservation::{Capabilities, Exchange, Verb};
use scsi::reservations::Reservations;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// A link to a disk. While it is stalled, every command blocks regardless of its timeout, and is
/// executed afterwards.
#[derive(Clone, Default)]
struct Link(Arc<(Mutex<bool>, Condvar)>);

impl Link {
    fn set_stalled(&self, stalled: bool) {
        let (state, changed) = &*self.0;
        *state.lock().unwrap() = stalled;
        changed.notify_all();
    }

    fn path(&self, world: &World) -> Box<dyn Reservations> {
        Box::new(StallablePath {
            disk: world.disk("n1"),
            link: self.clone(),
        })
    }
}

struct StallablePath {
    disk: Box<dyn Reservations>,
    link: Link,
}

impl Reservations for StallablePath {
    fn capabilities(&self) -> Capabilities {
        self.disk.capabilities()
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        let (state, changed) = &*self.link.0;
        let stalled = state.lock().unwrap();
        drop(changed.wait_while(stalled, |stalled| *stalled).unwrap());
        self.disk.perform(verb, bound)
    }
}

#[test]
#[ignore = "slow"]
fn process_retakes_its_disk_as_reborn_holder_after_an_outage() {
    let world = World::new();
    let link = Link::default();
    let start = || Arbiter::start(vec![link.path(&world)], world.settings(1));

    let mut first = Owner::start_feeding(start().unwrap());
    let old = first.wait_until_owner();
    let before = first.ownership();
    link.set_stalled(true);
    let stopped = first.wait_until_stopped();
    assert!(matches!(stopped, Stopped::SelfStop { .. }), "{stopped:?}");
    drop(first.stop_feeding());
    assert!(before.check().is_err());

    // The last command is still outstanding, and may yet reach the disk.
    let refused = start().unwrap_err();
    let StartError::Lock(LockError::Taken { pid, .. }) = refused else {
        panic!("{refused}");
    };
    assert_eq!(pid, Some(std::process::id()));
    link.set_stalled(false);
    let again = loop {
        match start() {
            Ok(again) => break again,
            Err(StartError::Lock(LockError::Taken { .. })) => std::thread::yield_now(),
            Err(other) => panic!("{other}"),
        }
    };

    let mut again = Owner::start_feeding(again);
    let found = again.wait_for_notice("Reborn", |what| match what {
        ArbiterEvent::Arbitration(Event::Reborn { old, was_holder }) => Some((*old, *was_holder)),
        _ => None,
    });
    assert_eq!(found, (old, true));
    let barrier = again.wait_for_notice("a barrier", |what| match what {
        ArbiterEvent::Arbitration(Event::Barrier(kind)) => Some(*kind),
        _ => None,
    });
    assert_eq!(barrier, BarrierKind::LunReset);
    let new = again.wait_until_owner();
    let serial = |key| KeyParts::decode(key).unwrap().serial;
    assert!(serial(new) > serial(old), "every key is a new one");
    assert!(world.state().is_held_by(new));

    // The previous term may have granted rights to other nodes. Their expiry is counted from a time
    // after that term's last proof of ownership.
    let ownership = again.ownership();
    assert!(ownership.earlier_owner_until() > before.last_proof());
    assert!(ownership.last_proof() > before.last_proof());
    assert!(!ownership.was_handed_over());
}
