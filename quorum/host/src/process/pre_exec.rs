#![expect(
    unsafe_code,
    reason = "sets up a child between fork and exec, and prepares this process to spawn children"
)]
//! Hooks that prepare a child between fork and exec, and signal setup for the parent.

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl, open};
use nix::sys::resource::{Resource, rlim_t, setrlimit};
use nix::sys::signal::{SigHandler, SigSet, Signal, signal};
use nix::sys::stat::Mode;
use nix::sys::wait::waitpid;
use nix::unistd::{Pid, getppid, setsid, write};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::OnceLock;

/// Makes the kernel kill the child when the spawning thread exits for any reason. Spawn the child
/// from a thread that lives long enough, such as the main thread.
pub fn die_with_parent(child: &mut Command) {
    let parent = Pid::this();
    let hook = move || {
        nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
        // The parent may have died before the line above took effect.
        if getppid() == parent {
            Ok(())
        } else {
            Err(Errno::ESRCH.into())
        }
    };
    // SAFETY: the hook makes two system calls between fork and exec, and neither allocates nor
    // locks.
    unsafe { child.pre_exec(hook) };
}

/// Restores the default action for SIGCHLD. An ignored SIGCHLD is inherited from the parent, and
/// would make the kernel reap our children and discard their status.
///
/// # Errors
/// Never fails on Linux.
pub fn default_sigchld() -> nix::Result<()> {
    // SAFETY: the default action runs no code of ours.
    unsafe { signal(Signal::SIGCHLD, SigHandler::SigDfl) }.map(|_before| ())
}

/// Blocks each signal that this process ignores, and restores its default action. The signal still
/// has no effect here, but [`unblock_signals`] now gives it back to a child. SIGPIPE stays ignored,
/// because [`Command`] restores it. Call this before any thread starts.
pub fn block_ignored_signals() {
    for number in (1..=libc::SIGRTMAX()).filter(|number| *number != libc::SIGPIPE) {
        // SAFETY: the struct is plain data, for which all zeros are valid.
        let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
        // SAFETY: the call changes nothing, and writes only to the live struct. It fails for the
        // signals that the C library reserves, which leaves the struct as it is.
        unsafe { libc::sigaction(number, std::ptr::null(), &raw mut action) };
        if action.sa_sigaction != libc::SIG_IGN {
            continue;
        }
        // `SigSet` cannot name real-time signals.
        let mut set: libc::sigset_t = *SigSet::empty().as_ref();
        // SAFETY: the call writes only to the live set.
        unsafe { libc::sigaddset(&raw mut set, number) };
        // SAFETY: the call only reads the live set.
        unsafe { libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, std::ptr::null_mut()) };
        // SAFETY: the default action runs no code of ours.
        unsafe { libc::signal(number, libc::SIG_DFL) };
    }
}

/// Prevents children from getting the descriptors that this process has inherited, except for the
/// three standard streams. Without `/proc`, nothing changes.
pub fn withhold_inherited_descriptors() {
    let entries = std::fs::read_dir("/proc/self/fd").into_iter().flatten();
    let numbers = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    for number in numbers.filter(|number: &RawFd| *number > libc::STDERR_FILENO) {
        // SAFETY: the call only sets a flag, and fails if the descriptor has been closed.
        unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
}

/// The socket to which the SIGTERM handler writes.
static SIGTERM_SOCKET: OnceLock<UnixStream> = OnceLock::new();

extern "C" fn handle_sigterm(_term: libc::c_int) {
    let errno = Errno::last_raw();
    if let Some(mut writer) = SIGTERM_SOCKET.get() {
        // If the socket is full, a wake-up is already pending.
        let _full = writer.write(&[0]);
    }
    Errno::set_raw(errno);
}

/// Makes SIGTERM write a byte to the returned stream instead of terminating this process. This uses
/// a handler because exec resets handlers, whereas a blocked signal would stay blocked in every
/// child.
///
/// # Errors
/// Fails on a second call, or if the socket pair cannot be created.
pub fn catch_sigterm() -> io::Result<UnixStream> {
    let (reader, writer) = UnixStream::pair()?;
    writer.set_nonblocking(true)?;
    let is_first = SIGTERM_SOCKET.set(writer).is_ok();
    if !is_first {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    // SAFETY: the handler makes one system call, neither allocates nor locks, and leaves errno as
    // it was.
    unsafe { signal(Signal::SIGTERM, SigHandler::Handler(handle_sigterm)) }?;
    Ok(reader)
}

/// The original soft and hard limits on open files, if this process has raised its limit.
static ORIGINAL_FILE_LIMITS: OnceLock<(rlim_t, rlim_t)> = OnceLock::new();

/// Raises the limit on open files to the hard limit. Children get the original limit, because
/// programs that use `select` break on large descriptor numbers.
pub fn raise_file_limit() {
    // If this fails, the limit still suffices for a few hundred commands.
    if let Ok((soft, hard)) = nix::sys::resource::getrlimit(Resource::RLIMIT_NOFILE)
        && setrlimit(Resource::RLIMIT_NOFILE, hard, hard).is_ok()
    {
        let _known = ORIGINAL_FILE_LIMITS.set((soft, hard));
    }
}

/// Gives the child the limit that applied before [`raise_file_limit`].
pub(super) fn restore_file_limit(child: &mut Command) {
    if let Some((soft, hard)) = ORIGINAL_FILE_LIMITS.get().copied() {
        let limit = move || Ok(setrlimit(Resource::RLIMIT_NOFILE, soft, hard)?);
        // SAFETY: the hook makes one system call between fork and exec, and neither allocates nor
        // locks.
        unsafe { child.pre_exec(limit) };
    }
}

/// Sets the child's OOM score adjustment, if the child may do so.
pub(super) fn set_oom_adjustment(child: &mut Command, adjustment: &'static str) {
    let adjust = move || {
        let file = open(super::oom::OWN_FILE, OFlag::O_WRONLY, Mode::empty());
        let _denied = file.and_then(|file| write(&file, adjustment.as_bytes()));
        Ok(())
    };
    // SAFETY: the hook only makes system calls between fork and exec, and neither allocates nor
    // locks. A short path is copied to the stack.
    unsafe { child.pre_exec(adjust) };
}

/// Unblocks all signals in the child. A blocked signal, such as our SIGTERM, would stay blocked
/// across exec.
pub fn unblock_signals(child: &mut Command) {
    let unblock = || Ok(SigSet::empty().thread_set_mask()?);
    // SAFETY: the hook makes one system call between fork and exec, and neither allocates nor
    // locks.
    unsafe { child.pre_exec(unblock) };
}

/// Lets the child and its descendants inherit `descriptors` under their current numbers. No other
/// child gets them, even if it is spawned concurrently.
pub fn pass_descriptors(child: &mut Command, descriptors: Vec<OwnedFd>) {
    let keep_open = move || {
        for descriptor in &descriptors {
            fcntl(descriptor, FcntlArg::F_SETFD(FdFlag::empty()))?;
        }
        Ok(())
    };
    // SAFETY: the hook only makes system calls between fork and exec, and neither allocates nor
    // locks.
    unsafe { child.pre_exec(keep_open) };
}

/// Takes ownership of a descriptor that was inherited or received from the parent.
pub fn take_inherited_fd(number: RawFd) -> nix::Result<OwnedFd> {
    // SAFETY: the parent has passed this descriptor across exec or over a socket, and nothing else
    // in this process owns it.
    let descriptor = unsafe { OwnedFd::from_raw_fd(number) };
    fcntl(&descriptor, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
    Ok(descriptor)
}

/// Moves the child into a cgroup before exec. `procs_file` is the cgroup's `cgroup.procs`.
pub fn enter_cgroup(child: &mut Command, procs_file: File) {
    let enter = move || Ok(write(&procs_file, b"0").map(drop)?);
    // SAFETY: the hook makes one system call between fork and exec, and neither allocates nor
    // locks.
    unsafe { child.pre_exec(enter) };
}

/// Spawns the child directly in the cgroup whose directory is `group`. Moving a process into a
/// cgroup instead waits for every CPU of the host, which takes ten milliseconds or more. Returns
/// `None` if the kernel lacks support.
///
/// The caller must be single-threaded: until exec the child is a copy of this process, and might
/// need a lock that another thread holds.
pub fn spawn_in_cgroup(child: &mut Command, group: &File) -> io::Result<Option<Pid>> {
    /// Since Linux 5.7.
    const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;
    let cgroup = u64::try_from(group.as_raw_fd()).map_err(io::Error::other)?;
    let (mut ours, mut theirs) = UnixStream::pair()?;
    match clone_process(CLONE_INTO_CGROUP, Signal::SIGCHLD as u64, cgroup) {
        Some(0) => {
            let errno = child.exec().raw_os_error().unwrap_or(libc::EIO);
            let _ignored = theirs.write_all(&errno.to_be_bytes());
            // SAFETY: `_exit` terminates the child at once, without running more of this program.
            unsafe { libc::_exit(127) }
        }
        Some(pid) => {
            drop(theirs);
            let mut errno = [0; 4];
            if ours.read_exact(&mut errno).is_err() {
                // A successful exec closed the socket.
                return Ok(Some(Pid::from_raw(pid)));
            }
            let _status = waitpid(Pid::from_raw(pid), None);
            Err(io::Error::from_raw_os_error(i32::from_be_bytes(errno)))
        }
        None => Ok(None),
    }
}

/// Forks this single-threaded process, and makes the copy a child of this process's parent. Returns
/// zero in the copy and its PID in the caller, or `None` if the kernel refuses.
pub fn fork_sibling() -> Option<i32> {
    // The copy inherits the exit signal.
    clone_process(libc::CLONE_PARENT.cast_unsigned().into(), 0, 0)
}

/// Returns zero in the new process and its PID in the caller, or `None` if the kernel refuses.
fn clone_process(flags: u64, exit_signal: u64, cgroup: u64) -> Option<i32> {
    /// Size of `struct clone_args` in 64-bit words. Only the flags, exit signal and cgroup are set.
    const CLONE_ARGS_WORDS: usize = 11;
    const EXIT_SIGNAL_INDEX: usize = 4;
    const CGROUP_INDEX: usize = 10;
    let mut arguments = [0_u64; CLONE_ARGS_WORDS];
    arguments[0] = flags;
    arguments[EXIT_SIGNAL_INDEX] = exit_signal;
    arguments[CGROUP_INDEX] = cgroup;
    // SAFETY: the call only reads the live array, whose size is passed with it. Like fork, it gives
    // the child its own copy of this process, which has no other thread.
    let pid = unsafe {
        libc::syscall(
            libc::SYS_clone3,
            &raw const arguments,
            size_of_val(&arguments),
        )
    };
    i32::try_from(pid).ok().filter(|pid| *pid >= 0)
}

/// Makes the child a session leader, so that the end of our session does not affect it.
pub fn begin_session(child: &mut Command) {
    let lead = || Ok(setsid().map(drop)?);
    // SAFETY: the hook makes one system call between fork and exec, and neither allocates nor
    // locks.
    unsafe { child.pre_exec(lead) };
}
