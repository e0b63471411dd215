#![expect(
    unsafe_code,
    reason = "nix has no call for a thread's scheduling policy"
)]
//! What makes the defender punctual: locked memory, a warm stack, priority over ordinary threads.
//!
//! All of it is best effort: what the host refuses is told once, and the arbiter goes on. Lateness is
//! measured anyway, and an owner that is too late stops itself, so none of this is needed for safety.
//!
//! Memory is locked as it is touched (MCL_ONFAULT), not all at once: a program with large mappings
//! would otherwise pull everything in. Priority is SCHED_FIFO, and where that is refused a nice value;
//! it is not inherited by children.
//!
//! Invariant: a thread with real-time priority sleeps again after a few milliseconds, whatever others do. While it runs no ordinary
//! thread does on its processor, and two of them can stop a whole host. So one that looks at processes is only
//! preferred (`make_thread_preferred`), and one to which a network or the kernel gives work without end rests now and then
//! (`rest_if_long_at_work`).

use nix::errno::Errno;
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use nix::time::ClockId;
use std::cell::Cell;
use std::hint::black_box;
use std::time::{Duration, Instant};

/// Above ordinary threads, below the kernel's own real-time threads (50).
const PRIORITY: libc::c_int = 20;

/// Where real time is refused.
const NICE: libc::c_int = -15;

/// The stack of every thread of the arbiter; a round needs a small part of it.
pub(crate) const STACK_BYTES: usize = 512 * 1024;

/// How much of the stack is touched before it is needed.
const PREFAULT_BYTES: usize = 64 * 1024;

/// The bit of CAP_IPC_LOCK in a capability set.
const CAP_IPC_LOCK: u32 = 14;

/// The host refused something that needs a privilege.
#[derive(Debug)]
pub(crate) struct Unprivileged {
    pub(crate) what: &'static str,
    /// The reason, and which privilege is needed.
    pub(crate) why: String,
}

/// Locks what the process has mapped and will map, as it is touched. Once a process.
pub(crate) fn lock_memory() -> Result<(), Unprivileged> {
    let refused = |why: String| Unprivileged {
        what: "locked memory",
        why,
    };
    let unlimited = raise_limit().unwrap_or(false);
    // Under a limit MCL_FUTURE would make a later mapping fail, in the middle of a defence.
    if !unlimited && !has_capability(CAP_IPC_LOCK) {
        return Err(refused(String::from(
            "it takes CAP_IPC_LOCK, or an unlimited RLIMIT_MEMLOCK (LimitMEMLOCK=infinity)",
        )));
    }
    let on_fault = MlockAllFlags::from_bits_retain(libc::MCL_ONFAULT);
    let flags = MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE | on_fault;
    mlockall(flags).map_err(|errno| refused(errno.to_string()))
}

/// Raises the soft limit on locked memory to the hard one; is it unlimited now?
fn raise_limit() -> nix::Result<bool> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_MEMLOCK)?;
    if soft != hard {
        setrlimit(Resource::RLIMIT_MEMLOCK, hard, hard)?;
    }
    Ok(hard == RLIM_INFINITY)
}

/// Does the process have this capability in its effective set? False where /proc does not tell.
pub(crate) fn has_capability(bit: u32) -> bool {
    let Ok(status) = std::fs::read_to_string("/proc/self/status") else {
        return false;
    };
    status
        .lines()
        .find_map(|line| line.strip_prefix("CapEff:"))
        .and_then(|set| u64::from_str_radix(set.trim(), 16).ok())
        .is_some_and(|set| set >> bit & 1 == 1)
}

/// Puts the calling thread above ordinary ones, and touches its stack; threads and processes that it starts are ordinary
/// again. For the thread that feeds an arbiter, beside the arbiter's own, and for no thread that may work for more than a few
/// milliseconds without a sleep.
///
/// # Errors
/// What was refused, and what it takes.
pub(crate) fn make_thread_urgent() -> Result<(), Unprivileged> {
    prefault_stack();
    let Err(errno) = set_policy(libc::SCHED_FIFO, PRIORITY) else {
        return Ok(());
    };
    let nice = make_thread_preferred();
    Err(Unprivileged {
        what: "real-time priority",
        why: match nice {
            Ok(()) => {
                format!("{errno}; it runs with nice {NICE} instead (CAP_SYS_NICE, LimitRTPRIO=)")
            }
            Err(_) => format!("{errno} (it takes CAP_SYS_NICE, or LimitRTPRIO={PRIORITY})"),
        },
    })
}

/// Puts the calling thread before ordinary ones, and lets them run all the same. Threads and processes that it starts are ordinary
/// again. For a thread that has to be punctual, and whose work others can make long.
///
/// # Errors
/// When this process may not.
pub(crate) fn make_thread_preferred() -> nix::Result<()> {
    set_policy(libc::SCHED_OTHER, 0)?;
    set_nice()
}

/// An urgent thread that was at work for this long, and hardly slept…
const STINT: Duration = Duration::from_millis(3);

/// …lets ordinary threads run for this long.
const REST: Duration = Duration::from_millis(1);

thread_local! {
    /// When the present stint of this thread began, and how much processor time the thread had had by then.
    static STINT_BEGAN: Cell<(Instant, Duration)> = Cell::new((Instant::now(), worked()));
}

/// For an urgent thread to which others can give work without end: sleeps for a moment when it has hardly slept of late. Was that
/// so?
pub(crate) fn rest_if_long_at_work() -> bool {
    let (began, worked_before) = STINT_BEGAN.get();
    let lasts = began.elapsed();
    if lasts < STINT {
        return false;
    }
    let worked = worked();
    let is_long = worked.saturating_sub(worked_before) > lasts * 3 / 4;
    if is_long {
        std::thread::sleep(REST);
    }
    STINT_BEGAN.set((Instant::now(), worked));
    is_long
}

/// The processor time that this thread has had.
fn worked() -> Duration {
    // Every kernel has this clock. Without it a thread never rests, as before.
    let clock = ClockId::CLOCK_THREAD_CPUTIME_ID;
    clock.now().map(Duration::from).unwrap_or_default()
}

#[inline(never)]
fn prefault_stack() {
    black_box([0_u8; PREFAULT_BYTES]);
}

fn set_policy(policy: libc::c_int, priority: libc::c_int) -> nix::Result<()> {
    let parameter = libc::sched_param {
        sched_priority: priority,
    };
    let policy = policy | libc::SCHED_RESET_ON_FORK;
    // SAFETY: the pointer is to a live `sched_param` of this frame, which the call only reads; process
    // zero is the calling thread.
    let result = unsafe { libc::sched_setscheduler(0, policy, &raw const parameter) };
    Errno::result(result).map(drop)
}

fn set_nice() -> nix::Result<()> {
    // SAFETY: the call takes plain numbers; on Linux "process" zero is the calling thread.
    let result = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, NICE) };
    Errno::result(result).map(drop)
}

#[cfg(test)]
mod tests {
    use super::{
        STINT, Unprivileged, has_capability, make_thread_preferred, make_thread_urgent,
        rest_if_long_at_work, worked,
    };
    use std::process::Command;

    #[test]
    fn an_urgent_thread_is_urgent_or_the_refusal_names_what_it_takes() {
        let refused = std::thread::spawn(make_thread_urgent).join().unwrap();
        if let Err(Unprivileged { why, .. }) = refused {
            assert!(why.contains("CAP_SYS_NICE"), "{why}");
        }
    }

    #[test]
    fn a_capability_that_does_not_exist_is_not_had() {
        assert!(!has_capability(63));
    }

    #[test]
    fn a_thread_that_always_has_work_rests_all_the_same() {
        let works = || {
            let mut rests = 0;
            while rests < 3 {
                rests += usize::from(rest_if_long_at_work());
                assert!(worked() < 3000 * STINT, "it does not rest");
            }
        };
        std::thread::spawn(works).join().unwrap();
    }

    #[test]
    fn a_thread_that_sleeps_by_itself_does_not_rest() {
        let sleeps = || {
            rest_if_long_at_work();
            std::thread::sleep(2 * STINT);
            rest_if_long_at_work()
        };
        assert!(!std::thread::spawn(sleeps).join().unwrap());
    }

    #[test]
    fn what_a_preferred_thread_starts_is_ordinary() {
        let starts = || {
            let _refused = make_thread_preferred();
            Command::new("nice").output().unwrap().stdout
        };
        let nice = std::thread::spawn(starts).join().unwrap();
        assert_eq!(nice, Command::new("nice").output().unwrap().stdout);
    }
}
