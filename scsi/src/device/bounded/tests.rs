//! Tests that a hung device does not hang its caller. Each command blocks until the test releases
//! it, so the results do not depend on a clock.

use super::*;
use crate::device::scripted::ScriptedDevice;
use crate::device::{Completion, Data, Device, DeviceError, ResetError};
use crate::reservation::{
    Answer, Attention, Capabilities, Exchange, Reply, ResetScope, Support, Uncertainty, Unsent,
    Verb,
};
use crate::reservations::Reservations;
use crate::wire::cdb::Cdb;
use std::convert::Infallible;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

const SHORT_TIMEOUT: Duration = Duration::from_millis(20);
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// A device whose commands block until the test releases them through the `gate` channel.
struct GatedDevice<T> {
    inner: T,
    gate: Receiver<()>,
}

/// Wraps a device, and returns the sender that releases its blocked commands. Dropping the sender
/// releases all commands from then on.
fn gated_device<T>(inner: T) -> (GatedDevice<T>, Sender<()>) {
    let (open, gate) = channel();
    (GatedDevice { inner, gate }, open)
}

impl<T: Device> Device for GatedDevice<T> {
    fn execute(
        &mut self,
        cdb: &Cdb,
        data: Data<'_>,
        bound: Duration,
    ) -> Result<Completion, DeviceError> {
        let _open = self.gate.recv();
        self.inner.execute(cdb, data, bound)
    }

    fn reset(
        &mut self,
        scope: ResetScope,
        escalate: bool,
        bound: Duration,
    ) -> Result<(), ResetError> {
        let _open = self.gate.recv();
        self.inner.reset(scope, escalate, bound)
    }
}

fn start(device: impl Device + 'static) -> BoundedDevice {
    BoundedDevice::start("test", Box::new(device)).unwrap()
}

fn read(device: &mut BoundedDevice, bound: Duration) -> Result<Vec<u8>, DeviceError> {
    let mut buffer = [0; 8];
    let cdb = Cdb::new(&[0x28, 0, 0, 0, 0, 0, 0, 0, 1, 0]).unwrap();
    let done = device.execute(&cdb, Data::In(&mut buffer), bound)?;
    Ok(buffer[..done.transferred].to_vec())
}

#[test]
fn timely_command_returns_its_data() {
    let mut device = start(ScriptedDevice::always_good(b"hello"));
    assert_eq!(read(&mut device, LONG_TIMEOUT).unwrap(), b"hello");
    assert_eq!(device.reset(ResetScope::Lun, false, LONG_TIMEOUT), Ok(()));
}

#[test]
fn path_is_busy_after_a_timeout_until_the_command_returns() {
    let (hanging, gate) = gated_device(ScriptedDevice::always_good(b"hello"));
    let mut device = start(hanging);
    assert_eq!(read(&mut device, SHORT_TIMEOUT), Err(DeviceError::TimedOut));
    assert_eq!(
        read(&mut device, LONG_TIMEOUT),
        Err(DeviceError::NotSent(Unsent::Busy))
    );
    assert_eq!(
        device.reset(ResetScope::Lun, false, LONG_TIMEOUT),
        Err(DeviceError::NotSent(Unsent::Busy).into())
    );
    drop(gate);
    // The stuck command returns once its thread gets to run. Until then, every new call fails
    // immediately because the device is busy.
    let answer = loop {
        match read(&mut device, LONG_TIMEOUT) {
            Err(DeviceError::NotSent(Unsent::Busy)) => std::thread::yield_now(),
            answer => break answer,
        }
    };
    assert_eq!(answer.unwrap(), b"hello");
}

#[test]
fn dropping_does_not_wait_for_a_stuck_command() {
    let (hanging, gate) = gated_device(ScriptedDevice::always_good(b""));
    let mut device = start(hanging);
    assert_eq!(read(&mut device, SHORT_TIMEOUT), Err(DeviceError::TimedOut));
    drop(device);
    // If the drop joined the thread, this line would never be reached.
    drop(gate);
}

#[test]
fn opening_times_out() {
    let (gate, opened) = channel::<()>();
    let started = within("test", SHORT_TIMEOUT, move || {
        let _never = opened.recv();
        Ok::<_, Infallible>(())
    });
    assert!(matches!(started, Err(StartError::TimedOut)));
    drop(gate);
}

#[test]
fn result_of_opening_is_passed_on() {
    let started = within("test", LONG_TIMEOUT, || Err::<(), _>("no such disk"));
    assert!(matches!(started, Err(StartError::Open("no such disk"))));
    assert!(matches!(
        within("test", LONG_TIMEOUT, || Ok::<_, Infallible>(7)),
        Ok(7)
    ));
}

#[test]
fn a_thread_that_dies_is_an_unknown_outcome() {
    struct PanickingDevice;
    impl Device for PanickingDevice {
        fn execute(
            &mut self,
            _: &Cdb,
            _: Data<'_>,
            _: Duration,
        ) -> Result<Completion, DeviceError> {
            panic!("on purpose: a broken invariant in the device")
        }
        fn reset(&mut self, _: ResetScope, _: bool, _: Duration) -> Result<(), ResetError> {
            Ok(())
        }
    }
    let mut device = start(PanickingDevice);
    assert!(matches!(
        read(&mut device, LONG_TIMEOUT),
        Err(DeviceError::Transport(_))
    ));
    assert!(matches!(
        read(&mut device, LONG_TIMEOUT),
        Err(DeviceError::Transport(_))
    ));
}

/// A handle that blocks each operation until the test releases it. It reports a unit attention with
/// each operation, and discovers a capability.
struct GatedHandle {
    gate: Receiver<()>,
    performed: u8,
}

impl Reservations for GatedHandle {
    fn capabilities(&self) -> Capabilities {
        let spc2 = if self.performed > 0 {
            Support::Yes
        } else {
            Support::Unknown
        };
        Capabilities {
            spc2,
            ..Capabilities::default()
        }
    }

    fn perform(&mut self, _: &Verb, _: Duration) -> Exchange {
        let _open = self.gate.recv();
        self.performed += 1;
        Exchange {
            answer: Answer::Done(Reply::Good),
            attentions: vec![Attention::new(0x29, self.performed)],
        }
    }
}

#[test]
fn attentions_of_a_late_answer_come_with_the_next_exchange() {
    let (gate, gated) = channel::<()>();
    let handle = GatedHandle {
        gate: gated,
        performed: 0,
    };
    let mut disk = BoundedReservations::start("test", Box::new(handle)).unwrap();
    assert_eq!(disk.capabilities().spc2, Support::Unknown);
    assert_eq!(
        disk.perform(&Verb::ReadState, SHORT_TIMEOUT).answer,
        Answer::OutcomeUnknown(Uncertainty::TimedOut)
    );
    drop(gate);
    let next = loop {
        let exchange = disk.perform(&Verb::TestUnitReady, LONG_TIMEOUT);
        if exchange.answer != Answer::NotSent(Unsent::Busy) {
            break exchange;
        }
        std::thread::yield_now();
    };
    assert_eq!(next.answer, Answer::Done(Reply::Good));
    assert_eq!(
        next.attentions,
        [Attention::new(0x29, 1), Attention::new(0x29, 2)]
    );
    assert_eq!(disk.capabilities().spc2, Support::Yes);
}

/// Creates a path with `N` handles, each of which blocks until the test opens its gate.
fn path_with_gated_handles<const N: usize>() -> (BoundedReservations, [Sender<()>; N]) {
    let mut verbs: Vec<Box<dyn Reservations>> = Vec::new();
    let gates = std::array::from_fn(|_| {
        let (open, gate) = channel();
        verbs.push(Box::new(GatedHandle { gate, performed: 0 }));
        open
    });
    let path = BoundedReservations::over_handles("test", verbs).unwrap();
    (path, gates)
}

fn answer(path: &mut BoundedReservations, verb: &Verb) -> Answer {
    path.perform(verb, SHORT_TIMEOUT).answer
}

fn timed_out() -> Answer {
    Answer::OutcomeUnknown(Uncertainty::TimedOut)
}

fn busy() -> Answer {
    Answer::NotSent(Unsent::Busy)
}

#[test]
fn next_command_uses_another_handle_while_a_reply_is_outstanding() {
    let (mut path, [stuck, free]) = path_with_gated_handles();
    assert_eq!(answer(&mut path, &Verb::ReadState), timed_out());
    drop(free);
    let exchange = path.perform(&Verb::ReadState, LONG_TIMEOUT);
    assert_eq!(exchange.answer, Answer::Done(Reply::Good));
    // The exchange contains nothing from the stuck command's reply.
    assert_eq!(exchange.attentions, [Attention::new(0x29, 1)]);
    drop(stuck);
}

#[test]
fn path_is_busy_only_while_every_handle_is_stuck() {
    let (mut path, [first, second, third, fourth]) = path_with_gated_handles();
    for _ in 0..HANDLES_MAX {
        assert_eq!(answer(&mut path, &Verb::ReadState), timed_out());
    }
    assert_eq!(answer(&mut path, &Verb::ReadState), busy());
    drop(third);
    while path.perform(&Verb::ReadState, LONG_TIMEOUT).answer == busy() {
        std::thread::yield_now();
    }
    drop((first, second, fourth));
}

#[test]
fn no_change_overtakes_a_stuck_change_of_another_kind() {
    let key = crate::reservation::Key::new(7).unwrap();
    let preempt = Verb::Preempt {
        key,
        victim: crate::reservation::Key::new(8),
        kind: crate::reservation::ReservationType::WriteExclusive,
        abort: true,
    };
    let (mut path, [first, second, third]) = path_with_gated_handles();
    assert_eq!(answer(&mut path, &Verb::Spc2Release), timed_out());
    assert_eq!(answer(&mut path, &Verb::Spc2Release), busy());
    assert_eq!(answer(&mut path, &preempt), busy());
    assert_eq!(answer(&mut path, &Verb::ReadState), timed_out());
    drop((first, second, third));

    let (mut path, [first, second, third]) = path_with_gated_handles();
    assert_eq!(answer(&mut path, &preempt), timed_out());
    assert_eq!(answer(&mut path, &preempt), timed_out());
    assert_eq!(answer(&mut path, &Verb::Spc2Release), busy());
    assert_eq!(answer(&mut path, &Verb::ReadState), timed_out());
    drop((first, second, third));
}

/// Sends a signal when it is dropped.
struct DropSignal(Sender<()>);

impl Drop for DropSignal {
    fn drop(&mut self) {
        let _the_test_may_be_over = self.0.send(());
    }
}

#[test]
fn each_thread_keeps_its_companion_until_its_last_command_returns() {
    let (mut path, [stuck, free]) = path_with_gated_handles();
    let (made, is_made) = channel();
    let (dropped, is_dropped) = channel();
    path.accompany(std::sync::Arc::new(move || {
        made.send(std::thread::current().id()).unwrap();
        Box::new(DropSignal(dropped.clone()))
    }));
    assert_eq!(answer(&mut path, &Verb::ReadState), timed_out());
    drop(free);
    assert_eq!(
        path.perform(&Verb::ReadState, LONG_TIMEOUT).answer,
        Answer::Done(Reply::Good)
    );
    let (first, second) = (is_made.recv().unwrap(), is_made.recv().unwrap());
    assert_ne!(first, second, "one each, that of a later thread too");

    drop(path);
    is_dropped.recv().unwrap();
    assert!(is_dropped.try_recv().is_err(), "one command is still out");
    drop(stuck);
    is_dropped.recv().unwrap();
}

#[cfg(feature = "linux")]
#[test]
fn a_stuck_read_is_overtaken_and_a_stuck_write_is_not() {
    let cdb = Cdb::new(&[0; 6]).unwrap();
    let next_after_stuck = |data: Data<'_>| {
        let (hanging, _gate) = gated_device(ScriptedDevice::always_good(b""));
        let handles = vec![start(hanging), start(ScriptedDevice::always_good(b""))];
        let mut device = OvertakingDevice::new(handles).unwrap();
        let stuck = device.execute(&cdb, data, SHORT_TIMEOUT);
        assert_eq!(stuck, Err(DeviceError::TimedOut));
        device.execute(&cdb, Data::None, LONG_TIMEOUT).map(drop)
    };
    assert_eq!(next_after_stuck(Data::In(&mut [0])), Ok(()));
    let busy = DeviceError::NotSent(Unsent::Busy);
    assert_eq!(next_after_stuck(Data::Out(&[0])), Err(busy));
}
