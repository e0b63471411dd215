//! Reservation operations through the kernel's `IOC_PR_*` ioctls on a block device. Used for whole
//! multipath maps, and by processes that lack permission to send SCSI commands.
//!
//! | operation | ioctl | note |
//! |---|---|---|
//! | READ STATE | `READ_KEYS`, `READ_RESERVATION` | Linux 6.19; no nexuses, no APTPL |
//! | REGISTER | `REGISTER` | on SCSI the kernel always requests APTPL |
//! | REGISTER AND IGNORE | `REGISTER`, `PR_FL_IGNORE_KEY` | |
//! | RESERVE, RELEASE, CLEAR | same name | |
//! | PREEMPT | `PREEMPT`, `PREEMPT_ABORT` | `old_key` is **ours**, `new_key` the **victim's** |
//! | everything else | | unsupported |
//!
//! Invariants:
//! * A positive result is a status (`PR_STS_*`), never success.
//! * A read returns the complete state of one generation, or an error.
//! * Each mutating operation is a single ioctl.
//!
//! Unit attentions are not visible, because the kernel's retries consume them.

mod blocks;
mod calls;
#[cfg(test)]
mod tests;

pub(super) use blocks::{MapBlocks, PathBlocks};
pub(super) use calls::BlockNode;

use super::abi::{
    PR_FL_IGNORE_KEY, PrClear, PrPreempt, PrReadKeys, PrReadReservation, PrRegistration,
    PrReservation,
};
use super::errno;
use crate::reservation::{
    Answer, Capabilities, Exchange, Key, PersistentState, Refusal, RegisterOptions, Registration,
    Reply, Reservation, ReservationType, Support, Uncertainty, Unsent, Verb,
};
use crate::reservations::Reservations;
use nix::errno::Errno;
use std::time::Duration;

/// Abstracts the ioctls, so that result handling can be tested without a disk.
pub(super) trait Calls: Send {
    /// `IOC_PR_REGISTER`.
    fn register(&mut self, argument: &PrRegistration) -> Result<i32, Errno>;
    /// `IOC_PR_RESERVE`.
    fn reserve(&mut self, argument: &PrReservation) -> Result<i32, Errno>;
    /// `IOC_PR_RELEASE`.
    fn release(&mut self, argument: &PrReservation) -> Result<i32, Errno>;
    /// `IOC_PR_PREEMPT` and `IOC_PR_PREEMPT_ABORT`.
    fn preempt(&mut self, argument: &PrPreempt, abort: bool) -> Result<i32, Errno>;
    /// `IOC_PR_CLEAR`.
    fn clear(&mut self, argument: &PrClear) -> Result<i32, Errno>;
    /// `IOC_PR_READ_KEYS`.
    fn read_keys(&mut self, keys: &mut [u64]) -> Result<(i32, PrReadKeys), Errno>;
    /// `IOC_PR_READ_RESERVATION`.
    fn read_reservation(&mut self) -> Result<(i32, PrReadReservation), Errno>;
}

/// Initial capacity of the buffer for reading keys. It is large enough for a cluster.
const INITIAL_KEY_CAPACITY: usize = 64;
/// `PR_KEYS_MAX` of the kernel.
const KEYS_MAX: usize = 65_536;
/// Maximum number of read attempts while the state keeps changing.
const READ_ATTEMPTS_MAX: usize = 3;

/// The status codes of `<linux/pr.h>` (`enum pr_status`).
mod status {
    pub(super) const SUCCESS: i32 = 0x0;
    pub(super) const IOERR: i32 = 0x2;
    pub(super) const RESERVATION_CONFLICT: i32 = 0x18;
    pub(super) const RETRY_PATH_FAILURE: i32 = 0xe_0000;
    pub(super) const PATH_FAST_FAILED: i32 = 0xf_0000;
    pub(super) const PATH_FAILED: i32 = 0x1_0000;
    /// The NVMe status for a reservation conflict. Kernels before 6.4 return it untranslated.
    pub(super) const NVME_CONFLICT: i32 = 0x83;
}

/// A block node accessed through `IOC_PR_*`.
pub(super) struct IocPr<C = BlockNode> {
    calls: C,
    name: String,
    /// Fallback for reading the state on kernels without the read ioctls.
    reader: Option<Box<dyn Reservations>>,
    capabilities: Capabilities,
}

impl IocPr<BlockNode> {
    /// Creates a backend for this device node. On kernels before 6.19, the backend uses `reader` to
    /// read the reservation state.
    pub(super) fn new(
        node: BlockNode,
        name: String,
        reader: Option<Box<dyn Reservations>>,
    ) -> Self {
        Self::with_calls(node, name, reader)
    }
}

impl<C: Calls> IocPr<C> {
    fn with_calls(calls: C, name: String, reader: Option<Box<dyn Reservations>>) -> Self {
        let capabilities = Capabilities {
            spc2: Support::No,
            all_target_ports: Support::No,
            specify_initiator_ports: Support::No,
            replace_lost: Support::No,
            full_status: Support::No,
            registers_several: true,
            clear_task_set: Support::No,
            attentions: Support::No,
            resets: crate::reservation::ResetSupport {
                lun: Support::No,
                target: Support::No,
                bus: Support::No,
                host: Support::No,
            },
            ..Capabilities::default()
        };
        Self {
            calls,
            name,
            reader,
            capabilities,
        }
    }

    fn read_state(&mut self, bound: Duration) -> Exchange {
        match self.read_consistent_state() {
            Ok(state) => {
                self.capabilities.persistent = Support::Yes;
                Answer::Done(Reply::State(state)).into()
            }
            Err(Answer::Unsupported) => match &mut self.reader {
                Some(reader) => reader.perform(&Verb::ReadState, bound),
                None => Answer::NotSent(Unsent::NotPermitted(format!(
                    "{}: CAP_SYS_RAWIO (this kernel cannot read reservations without it; Linux 6.19 can)",
                    self.name
                )))
                .into(),
            },
            Err(answer) => answer.into(),
        }
    }

    /// Reads the keys and the reservation, and ensures that both have the same PRGENERATION.
    fn read_consistent_state(&mut self) -> Result<PersistentState, Answer> {
        let mut last = Err(Answer::Refused(Refusal::Malformed(
            "the reservation state kept changing while it was being read".to_owned(),
        )));
        for _ in 0..READ_ATTEMPTS_MAX {
            let (generation, keys) = self.read_keys()?;
            let (result, held) = self
                .calls
                .read_reservation()
                .map_err(|error| self.read_errno_answer(error))?;
            self.check_status(result)?;
            let reservation = reservation_of(&held)?;
            let state = PersistentState {
                generation,
                registrations: keys.into_iter().filter_map(registration_of).collect(),
                reservation,
            };
            // Some targets report no generation if nothing is reserved.
            if reservation.is_none() || held.generation == generation {
                last = Ok(state);
                break;
            }
        }
        last
    }

    fn read_keys(&mut self) -> Result<(u32, Vec<u64>), Answer> {
        let mut room = INITIAL_KEY_CAPACITY;
        for _ in 0..READ_ATTEMPTS_MAX {
            let mut keys = vec![0; room];
            let (result, header) = self
                .calls
                .read_keys(&mut keys)
                .map_err(|error| self.read_errno_answer(error))?;
            self.check_status(result)?;
            let key_count = usize::try_from(header.num_keys).unwrap_or(usize::MAX);
            if key_count <= room {
                keys.truncate(key_count);
                return Ok((header.generation, keys));
            }
            if key_count > KEYS_MAX {
                return Err(Answer::Refused(Refusal::Malformed(format!(
                    "the disk reports {key_count} registered keys, but at most {KEYS_MAX} can be read"
                ))));
            }
            room = key_count;
        }
        Err(Answer::Refused(Refusal::Malformed(
            "the number of registered keys kept changing while they were being read".to_owned(),
        )))
    }

    fn check_status(&self, result: i32) -> Result<(), Answer> {
        match status_answer(result, &self.name) {
            Answer::Done(_) => Ok(()),
            answer @ (Answer::Conflict { .. }
            | Answer::Attention(_)
            | Answer::Refused(_)
            | Answer::Unsupported
            | Answer::OutcomeUnknown(_)
            | Answer::NotSent(_)) => Err(answer),
        }
    }

    /// Maps the error of a read ioctl. The arguments are always valid, so EINVAL means that the
    /// ioctl is unknown. The sd driver in Linux 6.1 returns EINVAL where other drivers return
    /// ENOTTY.
    fn read_errno_answer(&self, error: Errno) -> Answer {
        if error == Errno::EINVAL {
            return Answer::Unsupported;
        }
        self.errno_answer(error)
    }

    fn errno_answer(&self, error: Errno) -> Answer {
        error_answer(error, &self.name)
    }

    fn exchange_from_result(&mut self, called: Result<i32, Errno>) -> Exchange {
        let answer = match called {
            Ok(result) => status_answer(result, &self.name),
            Err(error) => self.errno_answer(error),
        };
        if matches!(answer, Answer::Done(_) | Answer::Conflict { .. }) {
            self.capabilities.persistent = Support::Yes;
        }
        answer.into()
    }

    fn register(
        &mut self,
        existing: Option<Key>,
        new: Option<Key>,
        flags: u32,
        options: &RegisterOptions,
    ) -> Exchange {
        if options.all_target_ports || !options.also.is_empty() {
            return Answer::Unsupported.into();
        }
        let called = self.calls.register(&PrRegistration {
            old_key: Key::to_wire(existing),
            new_key: Key::to_wire(new),
            flags,
            pad: 0,
        });
        self.exchange_from_result(called)
    }
}

fn registration_of(key: u64) -> Option<Registration> {
    Some(Registration {
        key: Key::new(key)?,
        nexus: None,
        holder: None,
        all_target_ports: false,
    })
}

fn reservation_of(held: &PrReadReservation) -> Result<Option<Reservation>, Answer> {
    if held.kind == 0 {
        return Ok(None);
    }
    let kind = u8::try_from(held.kind)
        .ok()
        .and_then(ReservationType::from_nvme_code)
        .ok_or_else(|| {
            Answer::Refused(Refusal::Malformed(format!(
                "the kernel reports unknown reservation type {}",
                held.kind
            )))
        })?;
    // For All Registrants types, SCSI reports the holder's key as zero, and NVMe reports the key of
    // some registrant. Neither value identifies a single holder.
    let key = Key::new(held.key).filter(|_| !kind.all_registrants());
    Ok(Some(Reservation { key, kind }))
}

fn status_answer(result: i32, name: &str) -> Answer {
    match result {
        status::SUCCESS => Answer::Done(Reply::Good),
        status::RESERVATION_CONFLICT | status::NVME_CONFLICT => Answer::Conflict { holder: None },
        // CHECK CONDITION. The sense data goes only to the kernel log.
        status::IOERR => Answer::Refused(Refusal::Status(0x02)),
        status::RETRY_PATH_FAILURE | status::PATH_FAST_FAILED | status::PATH_FAILED => {
            Answer::OutcomeUnknown(Uncertainty::Transport(format!("{name}: the path failed")))
        }
        other => Answer::OutcomeUnknown(Uncertainty::Transport(format!(
            "{name}: the ioctl returned {other:#x}"
        ))),
    }
}

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "errno values are open-ended, and an unknown one means an unknown outcome"
)]
fn error_answer(error: Errno, name: &str) -> Answer {
    match error {
        Errno::EPERM | Errno::EACCES => Answer::NotSent(Unsent::NotPermitted(format!(
            "{name}: CAP_SYS_ADMIN, or write access to the device node"
        ))),
        Errno::ENOTTY | Errno::EOPNOTSUPP => Answer::Unsupported,
        Errno::EBADE => Answer::Conflict { holder: None },
        Errno::ENXIO | Errno::ENODEV | Errno::ENOENT | Errno::EBUSY => Answer::NotSent(
            Unsent::NoPath(format!("{name}: {}", errno::describe(error))),
        ),
        Errno::ETIMEDOUT => Answer::OutcomeUnknown(Uncertainty::TimedOut),
        other => Answer::OutcomeUnknown(Uncertainty::Transport(format!(
            "{name}: {}",
            errno::describe(other)
        ))),
    }
}

/// Returns the kernel's code for a reservation type.
fn kernel_type_code(kind: ReservationType) -> u32 {
    u32::from(kind.nvme_code())
}

impl<C: Calls> Reservations for IocPr<C> {
    fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    fn perform(&mut self, verb: &Verb, bound: Duration) -> Exchange {
        match verb {
            Verb::ReadState => self.read_state(bound),
            Verb::ReadCapabilities => {
                // The only capability that can be probed is whether the read ioctl works. Calling
                // that ioctl has no side effects.
                if let Answer::Done(_) = self.read_state(bound).answer {
                    self.capabilities.persistent = Support::Yes;
                }
                Answer::Done(Reply::Capabilities(self.capabilities)).into()
            }
            Verb::Register {
                existing,
                new,
                options,
            } => self.register(*existing, *new, 0, options),
            Verb::RegisterIgnoringExisting { new, options } => {
                self.register(None, *new, PR_FL_IGNORE_KEY, options)
            }
            Verb::Reserve { key, kind } => {
                let called = self.calls.reserve(&PrReservation {
                    key: key.get(),
                    kind: kernel_type_code(*kind),
                    flags: 0,
                });
                self.exchange_from_result(called)
            }
            Verb::Release { key, kind } => {
                let called = self.calls.release(&PrReservation {
                    key: key.get(),
                    kind: kernel_type_code(*kind),
                    flags: 0,
                });
                self.exchange_from_result(called)
            }
            Verb::Clear { key } => {
                let called = self.calls.clear(&PrClear {
                    key: key.get(),
                    flags: 0,
                    pad: 0,
                });
                self.exchange_from_result(called)
            }
            Verb::Preempt {
                key,
                victim,
                kind,
                abort,
            } => {
                let called = self.calls.preempt(
                    &PrPreempt {
                        old_key: key.get(),
                        new_key: Key::to_wire(*victim),
                        kind: kernel_type_code(*kind),
                        flags: 0,
                    },
                    *abort,
                );
                let exchange = self.exchange_from_result(called);
                if *abort && matches!(exchange.answer, Answer::Done(_)) {
                    self.capabilities.preempt_and_abort = Support::Yes;
                }
                exchange
            }
            Verb::TestUnitReady
            | Verb::Spc2Reserve
            | Verb::Spc2Release
            | Verb::Move { .. }
            | Verb::ReplaceLost { .. }
            | Verb::ClearTaskSet
            | Verb::Reset { .. } => Answer::Unsupported.into(),
        }
    }
}
