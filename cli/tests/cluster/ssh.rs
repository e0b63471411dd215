//! `qctl --ssh`, through a real sshd on the loopback.

use crate::world::{World, until};
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use test_support::KilledOnDrop;

const SSHD: &str = "/usr/sbin/sshd";

/// An sshd with its own keys. The client configuration maps every host name to it.
pub(crate) struct Sshd {
    _process: KilledOnDrop,
    client_settings: PathBuf,
}

impl Sshd {
    pub(crate) fn start(world: &World) -> Self {
        let directory = world.file("ssh");
        fs::create_dir_all(&directory).unwrap();
        for key in ["host", "user"] {
            let mut keygen = Command::new("ssh-keygen");
            keygen
                .args(["-q", "-t", "ed25519", "-N", "", "-f"])
                .arg(directory.join(key));
            assert!(keygen.status().unwrap().success());
        }
        if nix::unistd::geteuid().is_root() {
            // Under systemd, sshd's unit would create this directory.
            fs::create_dir_all("/run/sshd").unwrap();
        }
        let address = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        let (port, at) = (address.port(), directory.display());
        let server = format!(
            "ListenAddress {address}\nHostKey {at}/host\nAuthorizedKeysFile {at}/user.pub\nPidFile none\n\
             StrictModes no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nLogLevel ERROR\n"
        );
        let client = format!(
            "HostName 127.0.0.1\nPort {port}\nIdentityFile {at}/user\nIdentitiesOnly yes\nIdentityAgent none\n\
             HostKeyAlias node\nUserKnownHostsFile {at}/known\nBatchMode yes\nKexAlgorithms curve25519-sha256\n"
        );
        let host_key = fs::read_to_string(directory.join("host.pub")).unwrap();
        fs::write(directory.join("known"), format!("node {host_key}")).unwrap();
        fs::write(directory.join("server"), server).unwrap();
        fs::write(directory.join("client"), client).unwrap();
        let mut sshd = Command::new(SSHD);
        sshd.args(["-D", "-e", "-f"]).arg(directory.join("server"));
        let sshd = Self {
            _process: KilledOnDrop(
                sshd.stdin(Stdio::null())
                    .stderr(Stdio::null())
                    .spawn()
                    .unwrap(),
            ),
            client_settings: directory.join("client"),
        };
        until("sshd to listen", || TcpStream::connect(address).ok());
        sshd
    }

    /// Returns the value for `QCTL_SSH_COMMAND`.
    pub(crate) fn command(&self) -> String {
        format!("ssh -F {}", self.client_settings.display())
    }

    /// Builds the command `qctl --ssh HOST`, as run from a workstation.
    fn qctl(&self, world: &World, host: &str, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
        command.args(["--json", "--ssh", host]).args(args);
        command.env("QCTL_SSH_COMMAND", self.command());
        command.env("QCTL_HOST_FILES", world.file(host));
        command
    }
}

fn run(mut command: Command) -> (i32, Value) {
    let output = command.output().unwrap();
    let document = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    (output.status.code().unwrap(), document)
}

#[test]
fn commands_reach_a_node_through_ssh_and_ssh_ends_with_them() {
    if !Path::new(SSHD).exists() {
        return test_support::skip("needs the package openssh-server");
    }
    let world = World::cluster(&["a"]);
    let sshd = Sshd::start(&world);
    let (code, set) = run(sshd.qctl(&world, "a", &["config", "set", "apps/x=1"]));
    assert_eq!((code, &set["changed"]), (0, &true.into()), "{set}");

    for list in [&["witness", "list"][..], &["cluster", "disk", "list"]] {
        assert_eq!(run(sshd.qctl(&world, "a", list)).0, 0);
    }

    let mut watch = sshd.qctl(&world, "a", &["config", "watch", "apps"]);
    let mut watch = watch.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().contains("apps/x"));
    let ssh = fs::read_to_string(format!("/proc/{0}/task/{0}/children", watch.id())).unwrap();
    let arguments = || fs::read(format!("/proc/{}/cmdline", ssh.trim())).unwrap_or_default();
    assert!(arguments().starts_with(b"ssh"));
    watch.kill().unwrap();
    watch.wait().unwrap();
    until("ssh to end", || arguments().is_empty().then_some(()));

    let (code, none) = run(sshd.qctl(&world, "b", &["status"]));
    assert_eq!(
        (code, &none["error"]["next"]),
        (2, &"ssh b qctl status".into()),
        "{none}"
    );

    // The service's socket is reachable locally, but `qctl` must not fall back to it when ssh
    // fails.
    let unreachable = sshd.qctl(&world, "a", &["status"]);
    drop(sshd);
    let (code, failed) = run(unreachable);
    assert_eq!(code, 35, "{failed}");
}

#[test]
fn local_only_command_suggests_the_equivalent_ssh_line() {
    let next = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_qctl"));
        command
            .args(args)
            .arg("--json")
            .env("QCTL_SSH_COMMAND", "false");
        let (code, refused) = run(command);
        assert_eq!(code, 1, "{refused}");
        refused["error"]["next"].as_str().unwrap().to_owned()
    };
    assert_eq!(
        next(&["--ssh", "b", "disk", "list"]),
        "ssh b qctl disk list --json"
    );
    assert_eq!(
        next(&["cluster", "start", "--ssh=b"]),
        "ssh b qctl cluster start --json"
    );
    assert!(next(&["--ssh=b", "node", "leave", "--shutdown"]).contains("leave --shutdown"));
    assert!(next(&["--ssh=b", "disk", "show", "a b"]).contains(r#""'a b'""#));
    assert!(next(&["--ssh=-v", "status"]).contains("USER@HOST"));
}

#[test]
fn the_default_destination_applies_only_outside_a_cluster_and_to_forwarded_commands() {
    let world = World::cluster(&["a"]);
    let code = |host, line| {
        let mut command = world.text_command(host, line);
        command
            .env("QCTL_SSH", "a")
            .env("QCTL_SSH_COMMAND", "false");
        run(command).0
    };
    assert_eq!(code("b", "--json node list"), 35);
    assert_eq!(code("b", "--json version"), 0);
    assert_eq!(code("a", "--json node list"), 0);
}
