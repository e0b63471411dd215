#![expect(
    unsafe_code,
    reason = "nix has no wrapper for setting a thread's scheduling policy"
)]
//! Helps the arbiter defend the disk on time, with locked memory, a pre-faulted stack and real-time
//! priority.
//!
//! These measures are best effort. If the host denies one, the arbiter reports the denial once and
//! continues. Safety does not depend on them, because the arbiter measures its delays and an owner
//! that is too late stops itself.
//!
//! Pages are locked when first touched (MCL_ONFAULT), so that large mappings are not loaded in
//! full. The priority is SCHED_FIFO, with a nice value as the fallback. Children do not inherit it.
//!
//! Invariant: a real-time thread always sleeps again within a few milliseconds. While it runs, no
//! ordinary thread can use its processor, so two real-time threads can stall a whole host. Threads
//! that scan processes therefore get only a nice value (`make_thread_preferred`). If the network or
//! the kernel can give a thread unlimited work, that thread sleeps periodically
//! (`throttle_if_busy`).

use nix::errno::Errno;
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use nix::time::ClockId;
use scsi::host::places::has_capability;
use std::cell::Cell;
use std::hint::black_box;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

/// The SCHED_FIFO priority, which is below that of the kernel's own real-time threads (50).
const PRIORITY: libc::c_int = 20;

/// The nice value to use if real-time priority is denied.
const FALLBACK_NICE_VALUE: libc::c_int = -15;

/// Stack size of every arbiter thread, in bytes. A reservation check needs only a small part of the
/// stack.
pub(crate) const STACK_BYTES: usize = 512 * 1024;

/// Number of stack bytes to pre-fault.
const PREFAULT_BYTES: usize = 64 * 1024;

/// The bit of CAP_IPC_LOCK in a capability set.
const CAP_IPC_LOCK: u32 = 14;

/// A request that the host denied for lack of a privilege.
#[derive(Debug)]
pub(crate) struct MissingPrivilege {
    pub(crate) what: &'static str,
    /// The reason, and which privilege is needed.
    pub(crate) why: String,
}

/// Locks the process's current and future pages as they are touched. Needed only once per process.
pub(crate) fn lock_memory() -> Result<(), MissingPrivilege> {
    let refused = |why: String| MissingPrivilege {
        what: "locked memory",
        why,
    };
    let unlimited = raise_memlock_limit().unwrap_or(false);
    // If locked memory is limited, MCL_FUTURE could make a later mapping fail in the middle of a
    // reservation check.
    let is_exempt = has_capability(CAP_IPC_LOCK) && is_in_initial_user_namespace();
    if !unlimited && !is_exempt {
        return Err(refused(String::from(
            "requires CAP_IPC_LOCK or an unlimited RLIMIT_MEMLOCK (LimitMEMLOCK=infinity)",
        )));
    }
    let on_fault = MlockAllFlags::from_bits_retain(libc::MCL_ONFAULT);
    let flags = MlockAllFlags::MCL_CURRENT | MlockAllFlags::MCL_FUTURE | on_fault;
    mlockall(flags).map_err(|errno| refused(errno.to_string()))
}

/// Returns whether capabilities apply to the host. Those of an unprivileged container do not lift
/// the limit on locked memory.
fn is_in_initial_user_namespace() -> bool {
    /// The kernel's fixed inode number for that namespace.
    const INITIAL_INODE: u64 = 0xEFFF_FFFD;
    !std::fs::metadata("/proc/self/ns/user").is_ok_and(|own| own.ino() != INITIAL_INODE)
}

/// Raises the soft limit on locked memory to the hard limit, and returns whether it is now
/// unlimited.
fn raise_memlock_limit() -> nix::Result<bool> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_MEMLOCK)?;
    if soft != hard {
        setrlimit(Resource::RLIMIT_MEMLOCK, hard, hard)?;
    }
    Ok(hard == RLIM_INFINITY)
}

/// Gives the calling thread real-time priority, and pre-faults its stack. Threads and processes
/// that it starts have ordinary priority.
///
/// Use this for an arbiter's own threads and for the thread that feeds the arbiter. Never use it
/// for a thread that may run for more than a few milliseconds without sleeping.
///
/// # Errors
/// Returns the denied facility and the privilege needed.
pub(crate) fn make_thread_urgent() -> Result<(), MissingPrivilege> {
    prefault_stack();
    let Err(errno) = set_policy(libc::SCHED_FIFO, PRIORITY) else {
        return Ok(());
    };
    let nice = make_thread_preferred();
    Err(MissingPrivilege {
        what: "real-time priority",
        why: match nice {
            Ok(()) => {
                format!(
                    "{errno}; using nice {FALLBACK_NICE_VALUE} instead (see CAP_SYS_NICE, LimitRTPRIO=)"
                )
            }
            Err(_) => format!("{errno} (requires CAP_SYS_NICE or LimitRTPRIO={PRIORITY})"),
        },
    })
}

/// Raises the calling thread's priority without starving ordinary threads. Threads and processes
/// that it starts have ordinary priority.
///
/// Use it for a thread that must be on time but whose amount of work depends on other processes.
///
/// # Errors
/// Fails if the process lacks the privilege.
pub fn make_thread_preferred() -> nix::Result<()> {
    set_policy(libc::SCHED_OTHER, 0)?;
    set_nice()
}

/// The window over which a real-time thread's processor use is measured.
const BUSY_WINDOW: Duration = Duration::from_millis(3);

/// How long a real-time thread sleeps after a busy window, so that ordinary threads can run.
const THROTTLE_SLEEP: Duration = Duration::from_millis(1);

thread_local! {
    /// The start of this thread's current window, and its processor time at that point.
    static STINT_BEGAN: Cell<(Instant, Duration)> = Cell::new((Instant::now(), thread_cpu_time()));
}

/// Sleeps briefly if the calling thread has recently been busy almost without pause. Returns
/// whether this call slept. Call this from real-time threads that may get unlimited work.
pub fn throttle_if_busy() -> bool {
    let (began, worked_before) = STINT_BEGAN.get();
    let lasts = began.elapsed();
    if lasts < BUSY_WINDOW {
        return false;
    }
    let worked = thread_cpu_time();
    let is_long = worked.saturating_sub(worked_before) > lasts * 3 / 4;
    if is_long {
        std::thread::sleep(THROTTLE_SLEEP);
    }
    STINT_BEGAN.set((Instant::now(), worked));
    is_long
}

/// Returns the processor time used by this thread.
fn thread_cpu_time() -> Duration {
    // Every kernel has this clock. Without it, the thread is simply never throttled.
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
    // SAFETY: the pointer refers to a live `sched_param` in this stack frame, which the call only
    // reads. PID zero means the calling thread.
    let result = unsafe { libc::sched_setscheduler(0, policy, &raw const parameter) };
    Errno::result(result).map(drop)
}

fn set_nice() -> nix::Result<()> {
    // SAFETY: the call takes only integers. On Linux, "process" zero means the calling thread.
    let result = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, FALLBACK_NICE_VALUE) };
    Errno::result(result).map(drop)
}

#[cfg(test)]
mod tests {
    use super::{
        BUSY_WINDOW, MissingPrivilege, has_capability, make_thread_preferred, make_thread_urgent,
        thread_cpu_time, throttle_if_busy,
    };
    use std::process::Command;

    #[test]
    fn denied_real_time_priority_names_the_needed_capability() {
        let refused = std::thread::spawn(make_thread_urgent).join().unwrap();
        if let Err(MissingPrivilege { why, .. }) = refused {
            assert!(why.contains("CAP_SYS_NICE"), "{why}");
        }
    }

    #[test]
    fn unknown_capability_is_absent() {
        assert!(!has_capability(63));
    }

    #[test]
    fn busy_thread_is_throttled() {
        let works = || {
            let mut rests = 0;
            while rests < 3 {
                rests += usize::from(throttle_if_busy());
                assert!(thread_cpu_time() < 3000 * BUSY_WINDOW, "it does not rest");
            }
        };
        std::thread::spawn(works).join().unwrap();
    }

    #[test]
    fn sleeping_thread_is_not_throttled() {
        let sleeps = || {
            throttle_if_busy();
            std::thread::sleep(2 * BUSY_WINDOW);
            throttle_if_busy()
        };
        assert!(!std::thread::spawn(sleeps).join().unwrap());
    }

    #[test]
    fn child_of_a_preferred_thread_has_normal_priority() {
        let starts = || {
            let _refused = make_thread_preferred();
            Command::new("nice").output().unwrap().stdout
        };
        let nice = std::thread::spawn(starts).join().unwrap();
        assert_eq!(nice, Command::new("nice").output().unwrap().stdout);
    }
}
