#![expect(
    unsafe_code,
    reason = "prepares a child between fork and exec, and this process for having children"
)]
//! What a child of ours is given before it becomes another program, and how a process hears of its end.

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, fcntl};
use nix::sys::resource::{Resource, rlim_t, setrlimit};
use nix::sys::signal::{SigHandler, SigSet, Signal, signal};
use nix::sys::wait::waitpid;
use nix::unistd::{Pid, getppid, setsid, write};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::OnceLock;

/// The kernel kills this child when the thread that started it ends, however that comes. To be started by a
/// thread that lives as long as the child shall, such as the main thread.
pub fn die_with_parent(child: &mut Command) {
    let parent = Pid::this();
    let ask = move || {
        nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
        // The parent may have died before the line above took effect.
        if getppid() == parent {
            Ok(())
        } else {
            Err(Errno::ESRCH.into())
        }
    };
    // SAFETY: between fork and exec it makes two system calls and neither allocates nor locks.
    unsafe { child.pre_exec(ask) };
}

/// A parent that ignores SIGCHLD hands that on: the kernel would reap our children, and nobody hear their status.
///
/// # Errors
/// Never on Linux.
pub fn default_sigchld() -> nix::Result<()> {
    // SAFETY: the default action runs no code of ours.
    unsafe { signal(Signal::SIGCHLD, SigHandler::SigDfl) }.map(|_before| ())
}

/// Written to by the handler of TERM.
static TERM_BELL: OnceLock<UnixStream> = OnceLock::new();

extern "C" fn ring(_term: libc::c_int) {
    let errno = Errno::last_raw();
    if let Some(mut bell) = TERM_BELL.get() {
        // A full one rings already.
        let _full = bell.write(&[0]);
    }
    Errno::set_raw(errno);
}

/// From now on TERM does not end this process: it brings a byte to this stream. A blocked signal would do that too, and stay
/// blocked in every program that is started here; a handler ends with exec.
///
/// # Errors
/// When it was asked for before, or the system has no sockets.
pub fn hear_term() -> io::Result<UnixStream> {
    let (ear, bell) = UnixStream::pair()?;
    bell.set_nonblocking(true)?;
    let is_first = TERM_BELL.set(bell).is_ok();
    if !is_first {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    // SAFETY: the handler makes one system call, neither allocates nor locks, and leaves errno as it was.
    unsafe { signal(Signal::SIGTERM, SigHandler::Handler(ring)) }?;
    Ok(ear)
}

/// How many files this process was to have open when it was started, if it may have more now: the soft limit and the hard one.
static FILES_BEFORE: OnceLock<(rlim_t, rlim_t)> = OnceLock::new();

/// From now on this process may have as many files open as the system allows it. What it starts has the limit from before: programs that
/// wait with `select` break where the numbers of files are large.
#[cfg(feature = "cluster")]
pub(crate) fn open_many_files() {
    // Whoever cannot has room for a few hundred commands.
    if let Ok((soft, hard)) = nix::sys::resource::getrlimit(Resource::RLIMIT_NOFILE)
        && setrlimit(Resource::RLIMIT_NOFILE, hard, hard).is_ok()
    {
        let _known = FILES_BEFORE.set((soft, hard));
    }
}

/// This child has the limit from before [`open_many_files`].
pub(crate) fn open_few_files(child: &mut Command) {
    if let Some((soft, hard)) = FILES_BEFORE.get().copied() {
        let limit = move || Ok(setrlimit(Resource::RLIMIT_NOFILE, soft, hard)?);
        // SAFETY: between fork and exec it makes one system call and neither allocates nor locks.
        unsafe { child.pre_exec(limit) };
    }
}

/// This child hears every signal: a blocked one, such as our TERM, would stay blocked across exec.
pub fn unblock_signals(child: &mut Command) {
    let unblock = || Ok(SigSet::empty().thread_set_mask()?);
    // SAFETY: between fork and exec it makes one system call and neither allocates nor locks.
    unsafe { child.pre_exec(unblock) };
}

/// This child, and all that it starts, has these descriptors open under the numbers that they have here. No other child
/// gets them, whoever starts one at this moment.
pub(crate) fn hand_down(child: &mut Command, descriptors: Vec<OwnedFd>) {
    let keep_open = move || {
        for descriptor in &descriptors {
            fcntl(descriptor, FcntlArg::F_SETFD(FdFlag::empty()))?;
        }
        Ok(())
    };
    // SAFETY: between fork and exec it makes system calls and neither allocates nor locks.
    unsafe { child.pre_exec(keep_open) };
}

/// The descriptor that a parent has handed down under this number.
pub(crate) fn inherited(number: RawFd) -> nix::Result<OwnedFd> {
    // SAFETY: the parent opened this descriptor for us, left it open across exec, and nobody else here has it.
    let descriptor = unsafe { OwnedFd::from_raw_fd(number) };
    fcntl(&descriptor, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC))?;
    Ok(descriptor)
}

/// This child is in a control group from its first instruction on: `entrance` is the group's `cgroup.procs`.
pub(crate) fn begin_in(child: &mut Command, entrance: File) {
    let enter = move || Ok(write(&entrance, b"0").map(drop)?);
    // SAFETY: between fork and exec it makes one system call and neither allocates nor locks.
    unsafe { child.pre_exec(enter) };
}

/// Starts this child in the control group with this directory. It is born there, whereas a process that moves into a group waits
/// until every processor of the host has noticed, which takes ten milliseconds and more. None where the kernel cannot do it.
///
/// Only for a process with one thread: until the child becomes the other program it is a copy of this one, which may need
/// what another thread holds.
pub(crate) fn be_born_in(child: &mut Command, group: &File) -> io::Result<Option<Pid>> {
    /// Since Linux 5.7.
    const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;
    /// `struct clone_args`, in 64-bit words: the flags, the signal of the end, the group.
    const WORDS: usize = 11;
    const EXIT_SIGNAL: usize = 4;
    const CGROUP: usize = 10;
    let mut arguments = [0_u64; WORDS];
    arguments[0] = CLONE_INTO_CGROUP;
    arguments[EXIT_SIGNAL] = Signal::SIGCHLD as u64;
    arguments[CGROUP] = u64::try_from(group.as_raw_fd()).map_err(io::Error::other)?;
    let (mut ours, mut theirs) = UnixStream::pair()?;
    // SAFETY: the call only reads the live array, whose size it is told. Like fork it gives the child its own copy of this
    // process, which has no other thread.
    let pid = unsafe {
        libc::syscall(
            libc::SYS_clone3,
            &raw const arguments,
            size_of_val(&arguments),
        )
    };
    match i32::try_from(pid) {
        Ok(0) => {
            let errno = child.exec().raw_os_error().unwrap_or(libc::EIO);
            let _unheard = theirs.write_all(&errno.to_be_bytes());
            // SAFETY: it ends the child at once, and runs nothing of this program any more.
            unsafe { libc::_exit(127) }
        }
        Ok(pid) if pid > 0 => {
            drop(theirs);
            let mut errno = [0; 4];
            if ours.read_exact(&mut errno).is_err() {
                // The other program has closed it.
                return Ok(Some(Pid::from_raw(pid)));
            }
            let _status = waitpid(Pid::from_raw(pid), None);
            Err(io::Error::from_raw_os_error(i32::from_be_bytes(errno)))
        }
        Ok(_) | Err(_) => Ok(None),
    }
}

/// This child leads a session of its own, so that the end of ours does not reach it.
pub fn begin_session(child: &mut Command) {
    let lead = || Ok(setsid().map(drop)?);
    // SAFETY: between fork and exec it makes one system call and neither allocates nor locks.
    unsafe { child.pre_exec(lead) };
}
