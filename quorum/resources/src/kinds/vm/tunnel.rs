//! Encrypts a migration by carrying the guest's memory through ssh, with the login of libvirt's URI.
//!
//! libvirt's own tunnel works only in peer-to-peer migrations, which continue after `virsh` has
//! ended. The verdict on a migration relies on the opposite.

use crate::kinds::subprocess::{Activity, Subprocess, TimeoutAction, last_line};
use crate::kinds::{Place, Trouble};
use std::ffi::OsStr;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

/// The last of libvirt's ports for migrations, on which SELinux lets QEMU listen.
const PORT: u16 = 49215;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Its output shows that the tunnel is ready. After its end, ssh exits with the tunnel's last
/// connection, so no tunnel outlives a killed worker for long.
const REMOTE_COMMAND: &str = "echo; exec sleep 120";

/// A login to the target.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Tunnel {
    program: String,
    arguments: Vec<String>,
}

impl Tunnel {
    /// Returns `None` unless `uri` makes libvirt run ssh.
    pub(super) fn of(uri: &str) -> Option<Self> {
        let (place, query) = uri.split_once('?').unwrap_or((uri, ""));
        let login = place.strip_prefix("qemu+ssh://")?.split('/').next()?;
        let (mut program, mut arguments) = ("ssh", Vec::new());
        for pair in query
            .split(['&', ';'])
            .filter_map(|one| one.split_once('='))
        {
            match pair {
                ("command", other) => program = other,
                ("keyfile", file) => arguments.extend(["-i".to_owned(), file.to_owned()]),
                ("no_verify", "1") => arguments.push("-oStrictHostKeyChecking=no".to_owned()),
                _ => {}
            }
        }
        arguments.push(format!("ssh://{login}"));
        let program = program.to_owned();
        Some(Self { program, arguments })
    }

    /// Runs `work` while an address on this host leads to the same address on the target. That is a
    /// loopback address derived from `name`, so that migrations can run side by side.
    pub(super) fn carry<T>(
        &self,
        place: &Place,
        name: &str,
        work: impl FnOnce(SocketAddrV4) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        let [_, a, b, c] = crc32fast::hash(name.as_bytes()).to_be_bytes();
        let end = SocketAddrV4::new(Ipv4Addr::new(127, a | 1, b, c & !1), PORT);
        let mut ssh = Subprocess::new(OsStr::new(&self.program), place, LOGIN_TIMEOUT);
        ssh.command()
            .args(["-T", "-oBatchMode=yes", "-oControlPath=none"])
            .args(["-oExitOnForwardFailure=yes", "-L", &format!("{end}:{end}")])
            .args(&self.arguments)
            .arg(REMOTE_COMMAND);
        let (mut work, mut result) = (Some(work), None);
        let ended = ssh.run(&mut |activity| {
            let Some(work) = work.take_if(|_| matches!(activity, Activity::Output(_))) else {
                return Ok(TimeoutAction::Keep);
            };
            result = Some(work(end));
            Err(Trouble("the tunnel is no longer needed".into()))
        });
        let with_context =
            |Trouble(why)| Trouble(format!("{why} (in a tunnel, which sshd must allow)"));
        let failure = || {
            let errors = ended?.errors;
            let why = last_line(&errors).unwrap_or("ssh has ended");
            Err(Trouble(why.to_owned()))
        };
        result.unwrap_or_else(failure).map_err(with_context)
    }
}

#[cfg(test)]
mod tests {
    use super::Tunnel;

    #[test]
    fn a_tunnel_logs_in_as_libvirt_does() {
        let uri = "qemu+ssh://virt@[fd00::2]:2222/system?no_tty=1&keyfile=/etc/key&no_verify=1";
        let tunnel = Tunnel::of(uri).unwrap();
        assert_eq!(
            format!("{} {}", tunnel.program, tunnel.arguments.join(" ")),
            "ssh -i /etc/key -oStrictHostKeyChecking=no ssh://virt@[fd00::2]:2222"
        );
        assert_eq!(Tunnel::of("qemu+tls://b/system"), None);
    }
}
