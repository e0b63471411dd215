//! Crosses every way to a disk with every hazard that the served disk can play. No way is given an
//! option that names a risk.

use super::world::{Hosts, RunningProcess, own_target_name};
use quorum::election::{Election, State, StateError};
use quorum_arbiter::arbiter::{Arbiter, ArbiterEvent, Settings};
use quorum_protocol::arbitration::{Config, Event, Mode, NodeNumber};
use quorum_protocol::times::Profile;
use scsi::disk::{Options, Purpose};
use scsi::reservation::{Key, ReservationType};
use scsi::{Access, SharedDisk};
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use std::process::{Command, Stdio};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    Arbitrate,
    Retime,
    QuorumDisk,
    Election,
    Arbiter,
    Cluster,
    SharedDisk,
    FenceAgent,
}

const WAYS: [Way; 8] = [
    Way::Arbitrate,
    Way::Retime,
    Way::QuorumDisk,
    Way::Election,
    Way::Arbiter,
    Way::Cluster,
    Way::SharedDisk,
    Way::FenceAgent,
];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Hazard {
    None,
    OnlyScsi2,
    NoAptpl,
    NoBarrier,
    /// Other cluster software writes to the disk without a key.
    SharedContent,
    /// Other software has reserved the disk.
    ForeignOwner,
    /// The name has led to another disk before.
    OtherDisk,
}

#[derive(Debug)]
enum Cell {
    /// The way uses the disk, which is safe.
    Works,
    /// The way fails, with these words in its cause or its next step.
    Refused(&'static str),
    /// The cell needs running services, so `scenarios` has it.
    InScenarios,
}

const fn expected(hazard: Hazard, way: Way) -> Cell {
    use Cell::{InScenarios, Refused, Works};
    match (hazard, way) {
        (Hazard::None | Hazard::OtherDisk, Way::Cluster) => InScenarios,
        (Hazard::None, _) => Works,

        (Hazard::OnlyScsi2, Way::Arbitrate | Way::Retime | Way::Cluster) => Refused("--mode scsi2"),
        (Hazard::OnlyScsi2, Way::QuorumDisk) => Refused("mode=scsi2"),
        (Hazard::OnlyScsi2, Way::Election) => Refused("qctl disk check"),
        (Hazard::OnlyScsi2, Way::Arbiter) => Refused("persistent reservations"),
        (Hazard::OnlyScsi2, Way::SharedDisk | Way::FenceAgent) => Refused("support"),

        (Hazard::NoAptpl, Way::Arbitrate | Way::Retime | Way::Cluster) => {
            Refused("--accept-no-aptpl")
        }
        (Hazard::NoAptpl, Way::Arbiter) => Refused("power loss"),
        (Hazard::NoAptpl, _) => Refused("accept_no_aptpl"),

        (Hazard::NoBarrier, Way::Arbitrate | Way::Retime | Way::Cluster) => {
            Refused("--accept-no-barrier")
        }
        (Hazard::NoBarrier, Way::QuorumDisk | Way::Election) => Refused("accept_no_barrier"),
        (Hazard::NoBarrier, Way::Arbiter) => Refused("no barrier"),
        (Hazard::NoBarrier, Way::SharedDisk | Way::FenceAgent) => Refused("switch the victim off"),

        // These two admit every host that has a key, and exist to fence such file systems.
        (Hazard::SharedContent, Way::SharedDisk | Way::FenceAgent) => Works,
        // The disk begins with the log, so the signature is only the log's data.
        (Hazard::SharedContent, Way::Retime) => Works,
        (Hazard::SharedContent, _) => Refused("VMFS"),

        (Hazard::ForeignOwner, Way::Cluster | Way::SharedDisk | Way::FenceAgent) => {
            Refused("qctl disk show")
        }
        (Hazard::ForeignOwner, _) => Refused("abc"),

        // These two start nothing, and fence only a key that they find on the disk.
        (Hazard::OtherDisk, Way::SharedDisk | Way::FenceAgent) => Works,
        (Hazard::OtherDisk, _) => Refused("this host has used it as"),
    }
}

#[test]
fn every_way_works_on_a_sound_disk() {
    cross(Hazard::None);
}

#[test]
fn a_disk_with_only_scsi2() {
    cross(Hazard::OnlyScsi2);
}

#[test]
fn a_disk_without_aptpl() {
    cross(Hazard::NoAptpl);
}

#[test]
fn a_disk_without_a_barrier() {
    cross(Hazard::NoBarrier);
}

#[test]
#[ignore = "slow"]
fn a_disk_with_shared_content() {
    cross(Hazard::SharedContent);
}

#[test]
fn a_disk_with_a_foreign_owner() {
    cross(Hazard::ForeignOwner);
}

#[test]
#[ignore = "slow"]
fn a_name_that_leads_to_another_disk() {
    cross(Hazard::OtherDisk);
}

fn cross(hazard: Hazard) {
    let mismatches = std::thread::scope(|scope| {
        let ways = WAYS
            .into_iter()
            .filter(|way| cfg!(feature = "cluster") || *way != Way::Cluster);
        let threads = Vec::from_iter(ways.map(|way| scope.spawn(move || mismatch(hazard, way))));
        Vec::from_iter(threads.into_iter().filter_map(|it| it.join().unwrap()))
    });
    assert!(mismatches.is_empty(), "{mismatches:#?}");
}

fn mismatch(hazard: Hazard, way: Way) -> Option<String> {
    let words = match expected(hazard, way) {
        Cell::InScenarios => return None,
        Cell::Works => None,
        Cell::Refused(words) => Some(words),
    };
    let hosts = Hosts::new();
    let mut portal = "127.0.0.1:0".to_owned();
    if hazard == Hazard::OtherDisk {
        let earlier = Scene::new(&hosts, "earlier", &portal, Hazard::None, way);
        earlier.take(way).unwrap();
        portal = earlier.url.split('/').nth(2).unwrap().to_owned();
    }
    match (
        words,
        Scene::new(&hosts, "disk", &portal, hazard, way).take(way),
    ) {
        (None, Ok(())) => None,
        (Some(words), Err(text)) if text.contains(words) => None,
        (_, found) => Some(format!("{way:?}: expected {words:?}, found {found:?}")),
    }
}

/// A served disk with one hazard.
struct Scene<'a> {
    hosts: &'a Hosts,
    url: String,
    _server: RunningProcess,
}

impl<'a> Scene<'a> {
    fn new(hosts: &'a Hosts, name: &str, portal: &str, hazard: Hazard, way: Way) -> Self {
        let file = hosts.file(name);
        let mut serve = hosts.qctl(0, &["target", "serve", "--size=8MiB", "--listen", portal]);
        serve.arg(own_target_name()).arg("--file").arg(&file);
        serve.arg(match hazard {
            Hazard::OnlyScsi2 => "--fault=PR-IN: sense 05/20/00; PR-OUT: sense 05/20/00",
            Hazard::NoAptpl => "--behaviour=tgt",
            Hazard::NoBarrier => "--behaviour=no-barrier",
            Hazard::None | Hazard::SharedContent | Hazard::ForeignOwner | Hazard::OtherDisk => {
                "--behaviour=standard"
            }
        });
        let mut _server = RunningProcess::spawn(serve);
        let url = _server.until_listening();
        let scene = Self {
            hosts,
            url,
            _server,
        };
        if way == Way::Retime {
            scene
                .qctl("log create DISK --profile=default --yes")
                .unwrap();
        }
        if hazard == Hazard::SharedContent {
            let file = std::fs::File::options().write(true).open(file).unwrap();
            file.write_all_at(b"\x0d\xd0\x01\xc0", 1 << 20).unwrap();
        }
        if hazard == Hazard::ForeignOwner {
            let stranger = SharedDisk::open(&scene.url, &scene.access(3)).unwrap();
            let mut stranger = stranger.register(Key::new(0xabc).unwrap()).unwrap();
            stranger.reserve(ReservationType::WriteExclusive).unwrap();
        }
        scene
    }

    /// Takes the disk as host 1, and fences host 2 if the way does that.
    fn take(&self, way: Way) -> Result<(), String> {
        match way {
            Way::Arbitrate => self.qctl("arbitrate DISK --node=1 --profile=medium -- true"),
            Way::Retime => self.qctl("log retime DISK --node=1 --profile=medium --yes"),
            Way::QuorumDisk => self.quorum_disk("start").and(self.quorum_disk("stop")),
            Way::Election => self.election().map_err(|error| error.to_string()),
            Way::Arbiter => self.arbiter(),
            Way::Cluster => {
                let free = TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
                let address = free.unwrap();
                self.qctl(&format!(
                    "cluster create alpha --name=a --address={address} --disk DISK --yes"
                ))
            }
            Way::SharedDisk => self.shared_disk().map_err(|error| error.to_string()),
            Way::FenceAgent => {
                self.fence_agent(1, "action=on\nplug=a")?;
                self.fence_agent(2, "action=on\nplug=b")?;
                self.fence_agent(1, "action=off\nplug=b")
            }
        }
    }

    fn qctl(&self, line: &str) -> Result<(), String> {
        let mut qctl = Command::new(env!("CARGO_BIN_EXE_qctl"));
        self.run(1, qctl.args(line.replace("DISK", &self.url).split(' ')), "")
    }

    fn quorum_disk(&self, action: &str) -> Result<(), String> {
        let mut agent = Command::new(env!("CARGO_BIN_EXE_qctl"));
        agent.args(["pacemaker", "quorum-disk", action]);
        agent.env("OCF_RESKEY_disk", &self.url);
        self.run(1, agent.env("OCF_RESKEY_profile", "medium"), "")
    }

    fn fence_agent(&self, host: u8, lines: &str) -> Result<(), String> {
        let mut agent = Command::new(env!("CARGO_BIN_EXE_qctl"));
        // The agent must not find this machine's `crm_node`.
        agent.args(["pacemaker", "fence"]).env("PATH", "/nowhere");
        let input = format!("devices={}\nnodes=a,b\n{lines}\n", self.url);
        self.run(host, &mut agent, &input)
    }

    fn run(&self, host: u8, command: &mut Command, input: &str) -> Result<(), String> {
        command.env("QCTL_INITIATOR", initiator(host));
        command.env("QCTL_HOST_FILES", self.hosts.file(&format!("host-{host}")));
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        stdin.write_all(input.as_bytes()).unwrap();
        drop(stdin);
        let output = child.wait_with_output().unwrap();
        if output.status.success() {
            return Ok(());
        }
        let text = String::from_utf8_lossy(&output.stderr);
        Err(Vec::from_iter(text.split_whitespace()).join(" "))
    }

    fn access(&self, host: u8) -> Access {
        let locks = self.hosts.file(&format!("locks-{host}"));
        Access::new().initiator(initiator(host)).lock_dir(locks)
    }

    fn election(&self) -> Result<(), quorum::election::Error> {
        let builder = Election::builder(&self.url, "jobs", 1).access(self.access(1));
        let builder = builder.profile_named("medium").create_log_if_blank();
        builder.open::<Empty>()?.campaign().wait()?.resign().wait()
    }

    fn arbiter(&self) -> Result<(), String> {
        let initiator = initiator(1);
        let options = Options {
            purpose: Purpose::Arbitrate,
            initiator: Some(&initiator),
            ..Options::default()
        };
        let disk = scsi::disk::open(&self.url, &options).unwrap();
        let times = Profile::Medium.times(Mode::Persistent);
        let settings = Settings {
            config: Config::new(Mode::Persistent, "alpha", NodeNumber(1), times),
            wwid: disk.identity.wwid.clone().unwrap(),
            nexuses: Vec::new(),
            state_dir: self.hosts.file("state"),
            runtime_dir: self.hosts.file("run"),
            watchdog: None,
        };
        let arbiter = Arbiter::start_on_disk(disk, None, settings).map_err(|it| it.to_string())?;
        let is_held = |what| matches!(what, ArbiterEvent::Arbitration(Event::Held { .. }));
        if arbiter.notices().any(|notice| is_held(notice.what)) {
            return Ok(());
        }
        Err(arbiter.join().unwrap().to_string())
    }

    fn shared_disk(&self) -> Result<(), scsi::DiskError> {
        let key = |host| Key::new(u64::from(host)).unwrap();
        let join = |host| SharedDisk::open(&self.url, &self.access(host))?.register(key(host));
        let mut own = join(1)?;
        own.reserve(ReservationType::WriteExclusiveRegistrantsOnly)?;
        let _victim = join(2)?;
        own.fence(key(2)).map(drop)
    }
}

fn initiator(host: u8) -> String {
    format!("iqn.2026-01.test:host-{host}")
}

#[derive(Default)]
pub(super) struct Empty;

impl State for Empty {
    fn apply(&mut self, _record: &[u8]) -> Result<(), StateError> {
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(_snapshot: &[u8]) -> Result<Self, StateError> {
        Ok(Self)
    }
}
