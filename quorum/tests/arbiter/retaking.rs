//! What an ownership reports while its arbiter retakes the disk after a power loss.

use super::{Owner, TIMEOUT, World};
use quorum::arbiter::Arbiter;
use scsi::emulated;
use scsi::reservation::{Answer, Capabilities, Exchange, Key, RegisterOptions, Verb};
use scsi::reservations::Reservations;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use test_support::wait_until;

/// A path that sends RESERVE only while the gate is free.
struct GatedReserve {
    inner: Box<dyn Reservations>,
    gate: Arc<Mutex<()>>,
}

impl Reservations for GatedReserve {
    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        if matches!(verb, Verb::Reserve { .. }) {
            drop(self.gate.lock());
        }
        self.inner.perform(verb, bound)
    }
}

#[test]
fn ownership_is_fenced_only_until_the_disk_is_retaken() {
    let (world, gate) = (World::new(), Arc::new(Mutex::new(())));
    let path = GatedReserve {
        inner: world.disk("n1"),
        gate: Arc::clone(&gate),
    };
    let arbiter = Arbiter::start(vec![Box::new(path)], world.settings(1)).unwrap();
    let mut owner = Owner::start_feeding(arbiter);
    let ownership = owner.wait_until_held();
    let (key, closed) = (ownership.key(), gate.lock().unwrap());

    // A program that registers without APTPL disables it for the whole unit.
    let register = Verb::Register {
        existing: None,
        new: Key::new(0x77),
        options: RegisterOptions::default(),
    };
    let mut stranger = world.disk("stranger");
    let name = format!("emu:{}?nexus=stranger", world.0.join("disk").display());
    let mut unit = emulated::open(&name, TIMEOUT).unwrap();
    // The owner may enable APTPL again before the power fails.
    wait_until("progress", || {
        wait_until("progress", || {
            matches!(stranger.perform(&register, TIMEOUT).answer, Answer::Done(_))
        });
        unit.power_cycle(TIMEOUT).unwrap();
        let _attention = world.disk("onlooker").perform(&Verb::ReadState, TIMEOUT);
        world
            .state()
            .registrations
            .iter()
            .all(|it| Some(it.key) != key)
    });

    wait_until("progress", || ownership.check().is_err());
    assert!(ownership.check().unwrap_err().retaking);
    assert!(ownership.check_before_write().unwrap_err().retaking);
    drop(closed);
    wait_until("progress", || {
        let checked = ownership.check();
        assert!(checked.err().is_none_or(|it| it.retaking), "{checked:?}");
        checked.is_ok()
    });
    ownership.check_before_write().unwrap();
}
