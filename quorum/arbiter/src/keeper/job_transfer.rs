//! Passes a job to a forked keeper, which cannot get it through its command line.
//!
//! The descriptors come first, then a length, then the fields. Each field is a tag, a value and a
//! NUL. Both ends are the same program file, so the format has no version.

use super::keep::Extras;
use super::keep::{DeadlineAction, KeeperArgs};
use super::kept::Job;
use super::message::nanoseconds;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg};
use nix::unistd::{dup2_stderr, dup2_stdout};
use quorum_host::process::pre_exec::take_inherited_fd;
use std::ffi::OsStr;
use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::os::fd::{AsRawFd, IntoRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::time::Duration;

const UNTIL_NS: u8 = b'u';
const ARGUMENT: u8 = b'a';
const VARIABLE_NAME: u8 = b'n';
const VARIABLE_VALUE: u8 = b'v';
const DIRECTORY: u8 = b'd';
const CGROUP: u8 = b'c';
// Each of these fields stands for the next descriptor.
const DEADLINE: u8 = b'D';
const TIMER: u8 = b'T';
const OUTPUT: u8 = b'O';
const LOCK: u8 = b'L';

/// Maximum number of descriptors in a job. A monitor sends four.
const DESCRIPTORS_MAX: usize = 8;

/// The lowest descriptor for a lock. Shell scripts reuse lower ones, which would close it.
const FIRST_LOCK_FD: RawFd = 32;

/// Sends a job. Fails for one that the format cannot express, such as one of more than 64 KiB.
pub(super) fn send_job(mut channel: &UnixStream, job: &Job) -> io::Result<()> {
    let until = nanoseconds(job.until.elapsed_since_zero()).to_string();
    let mut fields = vec![(UNTIL_NS, OsStr::new(&until))];
    fields.extend(job.command.iter().map(|one| (ARGUMENT, one.as_os_str())));
    for (name, value) in &job.environment {
        fields.push((VARIABLE_NAME, name.as_os_str()));
        fields.push((VARIABLE_VALUE, value.as_os_str()));
    }
    fields.extend(job.directory.iter().map(|one| (DIRECTORY, one.as_os_str())));
    if let Some(cgroup) = &job.cgroup {
        fields.push((CGROUP, cgroup.directory().as_os_str()));
    }
    let mut descriptors = Vec::new();
    for (tag, files) in [
        (DEADLINE, job.deadline.as_slice()),
        (TIMER, job.timer.as_slice()),
        (OUTPUT, job.output.as_slice()),
        (LOCK, job.locks.as_slice()),
    ] {
        fields.extend(files.iter().map(|_| (tag, OsStr::new(""))));
        descriptors.extend(files.iter().map(AsRawFd::as_raw_fd));
    }
    let has_nul = fields.iter().any(|(_, one)| one.as_bytes().contains(&0));
    if has_nul || descriptors.len() > DESCRIPTORS_MAX || job.at_the_end != DeadlineAction::Freeze {
        return Err(Errno::EINVAL.into());
    }
    let mut bytes = Vec::new();
    for (tag, value) in fields {
        bytes.push(tag);
        bytes.extend_from_slice(value.as_bytes());
        bytes.push(0);
    }
    let length = u16::try_from(bytes.len()).map_err(io::Error::other)?;
    send_descriptors(channel, &descriptors)?;
    channel.write_all(&length.to_be_bytes())?;
    channel.write_all(&bytes)
}

/// Receives a job, and installs its output and locks in this process. Returns the rest.
pub(super) fn receive_job(mut channel: UnixStream) -> io::Result<(KeeperArgs, Extras)> {
    let mut descriptors = receive_descriptors(&channel)?.into_iter();
    let mut next_descriptor = || descriptors.next().ok_or(Errno::EBADF);
    let mut length = [0; 2];
    channel.read_exact(&mut length)?;
    let mut bytes = vec![0_u8; usize::from(u16::from_be_bytes(length))];
    channel.read_exact(&mut bytes)?;
    let mut job = KeeperArgs {
        channel: channel.into_raw_fd(),
        until: Duration::ZERO,
        deadline: None,
        at_the_end: DeadlineAction::Freeze,
        directory: None,
        cgroup: None,
        command: Vec::new(),
    };
    let (mut names, mut values) = (Vec::new(), Vec::new());
    let mut timer = None;
    let fields = bytes.split(|byte| *byte == 0);
    for (tag, value) in fields.filter_map(<[u8]>::split_first) {
        let value = OsStr::from_bytes(value).to_owned();
        match *tag {
            UNTIL_NS => {
                let until = value.to_string_lossy().parse::<u64>();
                job.until = Duration::from_nanos(until.map_err(io::Error::other)?);
            }
            ARGUMENT => job.command.push(value),
            VARIABLE_NAME => names.push(value),
            VARIABLE_VALUE => values.push(value),
            DIRECTORY => job.directory = Some(value.into()),
            CGROUP => job.cgroup = Some(value.into()),
            DEADLINE => job.deadline = Some(next_descriptor()?.into_raw_fd()),
            TIMER => timer = Some(next_descriptor()?),
            OUTPUT => {
                let output = next_descriptor()?;
                dup2_stdout(&output)?;
                dup2_stderr(&output)?;
            }
            LOCK => {
                // The duplicate is never closed, and the command inherits it.
                fcntl(next_descriptor()?, FcntlArg::F_DUPFD(FIRST_LOCK_FD))?;
            }
            _ => return Err(Errno::EINVAL.into()),
        }
    }
    let environment = names.into_iter().zip(values).collect();
    Ok((job, Extras { environment, timer }))
}

/// Sends descriptors, attached to one byte.
pub(super) fn send_descriptors(socket: &UnixStream, descriptors: &[RawFd]) -> io::Result<()> {
    let (byte, rights) = ([IoSlice::new(&[0])], ControlMessage::ScmRights(descriptors));
    let flags = MsgFlags::MSG_NOSIGNAL;
    sendmsg::<()>(socket.as_raw_fd(), &byte, &[rights], flags, None)?;
    Ok(())
}

/// Receives what [`send_descriptors`] has sent. A closed socket gives no descriptors.
pub(super) fn receive_descriptors(socket: &UnixStream) -> io::Result<Vec<OwnedFd>> {
    let (mut byte, mut space) = ([0_u8], nix::cmsg_space!([RawFd; DESCRIPTORS_MAX]));
    let (mut buffers, flags) = ([IoSliceMut::new(&mut byte)], MsgFlags::empty());
    let message = recvmsg::<()>(
        socket.as_raw_fd(),
        &mut buffers,
        Some(&mut space[..]),
        flags,
    )?;
    let mut descriptors = Vec::new();
    if let Some(ControlMessageOwned::ScmRights(numbers)) = message.cmsgs()?.next() {
        for number in numbers {
            descriptors.push(take_inherited_fd(number)?);
        }
    }
    Ok(descriptors)
}
