//! The thread that operates the watchdog. Every open, pet and close calls the device's kernel
//! driver, which may wait for hardware. The defender must never block on such a call.
//!
//! ```text
//!   order    action                                             the caller
//!   Arm      opens, configures and pets; returns the result     waits with a timeout
//!   Pet      pets the device, if it would still fire in time    never waits
//!   Disarm   writes the magic 'V'                               waits with a timeout
//! ```
//!
//! Invariants:
//! * Whether a pet is still allowed is decided when it is executed, not when it is requested.
//! * A watchdog that is armed after the caller has timed out is disarmed at once.
//! * Dropping the last handle without disarming deliberately leaves the watchdog armed, as a crash
//!   would.

use super::notice::{ArbiterEvent, Notices};
use crate::host::now;
use crate::host::realtime::{STACK_BYTES, make_thread_urgent};
use crate::host::watchdog::{Watchdog, WatchdogError, WatchdogOptions};
use quorum_protocol::Instant;
use quorum_protocol::times::Times;
use std::io;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::Duration;

/// Capacity of the command queue, which never fills while the device responds.
const ORDERS_MAX: usize = 8;

/// How long `disarm` waits for the magic 'V' to be written.
const DISARM_TIMEOUT: Duration = Duration::from_secs(2);

enum WatchdogOrder {
    Arm(SyncSender<Result<(), WatchdogError>>),
    Pet { proved_until: Instant },
    Disarm(SyncSender<()>),
}

/// A handle to the watchdog thread.
#[derive(Clone, Debug)]
pub(super) struct WatchdogFeeder {
    orders: SyncSender<WatchdogOrder>,
    options: WatchdogOptions,
    notices: Notices,
}

impl WatchdogFeeder {
    /// Starts the thread without opening the device.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub(super) fn start(
        options: WatchdogOptions,
        times: Times,
        notices: Notices,
    ) -> io::Result<Self> {
        let (orders, orders_in) = sync_channel(ORDERS_MAX);
        let feeder = Self {
            orders,
            options: options.clone(),
            notices: notices.clone(),
        };
        let work = Worker {
            options,
            times,
            notices,
            armed: None,
            petting_failed: false,
        };
        std::thread::Builder::new()
            .name(String::from("watchdog"))
            .stack_size(STACK_BYTES)
            .spawn(move || {
                // Ignore a failure to raise the priority. The driver thread reports that failure
                // for all threads.
                let _reported_by_driver = make_thread_urgent();
                work.run(&orders_in);
            })?;
        Ok(feeder)
    }

    /// Arms the watchdog, waiting at most `timeout`. A failure is also reported as a notice.
    ///
    /// # Errors
    /// Fails if arming fails or times out.
    pub(super) fn arm(&self, timeout: Duration) -> Result<(), NotArmed> {
        let (armed, is_armed) = sync_channel(1);
        self.send_order(WatchdogOrder::Arm(armed));
        let why = match is_armed.recv_timeout(timeout) {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => {
                // Undo the arming in case it completes later.
                self.send_order(WatchdogOrder::Disarm(sync_channel(1).0));
                format!("arming timed out after {timeout:?}")
            }
        };
        self.report_failure(why);
        Err(NotArmed)
    }

    /// Pets the watchdog after a successful reservation check. Never blocks.
    pub(super) fn pet(&self, proved_until: Instant) {
        self.send_order(WatchdogOrder::Pet { proved_until });
    }

    /// Disarms the watchdog once the guarded workload has stopped. Waits briefly for the device,
    /// and reports the outcome as a notice.
    pub(super) fn disarm(&self) {
        let (done, is_done) = sync_channel(1);
        self.send_order(WatchdogOrder::Disarm(done));
        if is_done.recv_timeout(DISARM_TIMEOUT).is_err() {
            self.report_failure(
                "the driver is not responding, so the watchdog may stay armed and reset this machine".to_owned(),
            );
        }
    }

    fn send_order(&self, order: WatchdogOrder) {
        match self.orders.try_send(order) {
            // Both errors can be ignored. A full queue means that the watchdog device is stuck and
            // should not be petted. The receiving thread cannot exit while a handle exists.
            Ok(()) | Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => {}
        }
    }

    fn report_failure(&self, why: String) {
        self.notices.emit(failure_notice(&self.options, why));
    }
}

/// Arming failed. The reason has already been reported as a notice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct NotArmed;

fn failure_notice(options: &WatchdogOptions, why: String) -> ArbiterEvent {
    ArbiterEvent::WatchdogFailed {
        path: options.path.clone(),
        why,
    }
}

/// The state of the watchdog thread.
struct Worker {
    options: WatchdogOptions,
    times: Times,
    notices: Notices,
    armed: Option<Watchdog>,
    petting_failed: bool,
}

impl Worker {
    fn run(mut self, orders: &Receiver<WatchdogOrder>) {
        while let Ok(order) = orders.recv() {
            match order {
                WatchdogOrder::Arm(answer) => self.arm(&answer),
                WatchdogOrder::Pet { proved_until } => self.pet(proved_until),
                WatchdogOrder::Disarm(done) => {
                    self.disarm();
                    let _nobody_waits = done.try_send(());
                }
            }
        }
    }

    fn arm(&mut self, answer: &SyncSender<Result<(), WatchdogError>>) {
        let outcome = match Watchdog::arm(&self.options, &self.times) {
            Ok(watchdog) => {
                self.notices.emit(ArbiterEvent::WatchdogArmed {
                    path: self.options.path.clone(),
                    timeout: watchdog.timeout,
                    no_way_out: watchdog.no_way_out,
                });
                self.armed = Some(watchdog);
                Ok(())
            }
            Err(error) => Err(error),
        };
        let _nobody_waits = answer.try_send(outcome);
    }

    fn pet(&mut self, proved_until: Instant) {
        let petted = match &mut self.armed {
            Some(armed) if armed.may_be_petted(now(), proved_until, &self.times) => armed.pet(),
            Some(_) | None => Ok(()),
        };
        if let Err(error) = petted
            && !std::mem::replace(&mut self.petting_failed, true)
        {
            self.notices
                .emit(failure_notice(&self.options, error.to_string()));
        }
    }

    /// Disarms the watchdog if it is armed.
    fn disarm(&mut self) {
        let Some(armed) = self.armed.take() else {
            return;
        };
        let no_way_out = armed.no_way_out;
        let why = match armed.disarm() {
            Ok(()) if no_way_out => {
                "nowayout is set, so the watchdog stays armed and will reset this machine"
                    .to_owned()
            }
            Ok(()) => return self.notices.emit(ArbiterEvent::WatchdogDisarmed),
            Err(error) => format!("{error}; the watchdog stays armed and will reset this machine"),
        };
        self.notices.emit(failure_notice(&self.options, why));
    }
}

#[cfg(test)]
mod tests {
    use super::{NotArmed, WatchdogFeeder, WatchdogOrder};
    use crate::arbiter::notice::{ArbiterEvent, Notices};
    use crate::host::WatchdogOptions;
    use crate::host::now;
    use std::sync::mpsc::sync_channel;
    use std::time::Duration;

    #[test]
    fn unresponsive_device_does_not_block_the_caller() {
        // Simulates a thread that never receives a command, as if blocked in open(2).
        let (orders, _never_taken) = sync_channel::<WatchdogOrder>(super::ORDERS_MAX);
        let notices = Notices::new();
        let feeder = WatchdogFeeder {
            orders,
            options: WatchdogOptions {
                path: "/nonexistent".into(),
                accept_no_way_out: false,
            },
            notices: notices.clone(),
        };
        assert_eq!(feeder.arm(Duration::from_millis(1)), Err(NotArmed));
        assert!(matches!(
            notices.next().unwrap().what,
            ArbiterEvent::WatchdogFailed { .. }
        ));
        for _ in 0..100 {
            feeder.pet(now());
        }
    }
}
