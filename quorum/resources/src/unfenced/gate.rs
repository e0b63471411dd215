//! The gate: a BPF program that drops this host's packets to storage servers after a deadline.
//!
//! It is attached to the root cgroup, so it also covers the kernel's own sockets. The link and the
//! maps are pinned, so they outlive every process.

use super::program::{self, DEADLINE_MAP, DROP, PASS, PROGRAM, RULES_MAP, RuleKey};
use super::servers::Destination;
use aya::Ebpf;
use aya::maps::lpm_trie::{Key, LpmTrie};
use aya::maps::{Array, Map, MapData};
use aya::programs::links::FdLink;
use aya::programs::{CgroupAttachMode, CgroupSkb, CgroupSkbAttachType};
use nix::sys::statfs::{BPF_FS_MAGIC, statfs};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_arbiter::keeper::Cgroup;
use quorum_core::Instant;
use quorum_core::fencing::FLUSH_TIME;
use quorum_host::files::ignore_missing;
use scsi::host::files::create_dirs;
use std::collections::BTreeSet;
use std::error::Error;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const BPF_FILE_SYSTEM: &str = "/sys/fs/bpf";
/// The name of the pinned link. It is pinned last, so it marks a complete gate.
const LINK: &str = "link";
/// The deadline of a new gate, until it is given a lease.
const NO_DEADLINE: u64 = u64::MAX;

/// A handle to one group's gate. Dropping it leaves the gate as it is.
pub struct Gate {
    deadline: Array<MapData, u64>,
    rules: LpmTrie<MapData, RuleKey, u8>,
}

impl Gate {
    /// Returns the group's gate, if it has one.
    ///
    /// # Errors
    /// Fails if the gate exists but cannot be accessed.
    pub fn find(run_dir: &Path, group: &str) -> io::Result<Option<Self>> {
        let pins = pin_directory(group);
        if root_cgroup(run_dir).is_none() || !pins.join(LINK).exists() {
            return Ok(None);
        }
        Self::from_pins(&pins).map(Some).map_err(io::Error::other)
    }

    fn from_pins(pins: &Path) -> Result<Self, aya::maps::MapError> {
        Ok(Self {
            deadline: Map::Array(MapData::from_pin(pins.join(DEADLINE_MAP))?).try_into()?,
            rules: Map::LpmTrie(MapData::from_pin(pins.join(RULES_MAP))?).try_into()?,
        })
    }

    /// Attaches a gate without rules or a deadline. The error says why this host cannot have one.
    pub(super) fn install(run_dir: &Path, group: &str) -> Result<Self, String> {
        let root = root_cgroup(run_dir).ok_or(
            "this node runs in a container, in a directory of its own, or without cgroup2",
        )?;
        if !statfs(BPF_FILE_SYSTEM).is_ok_and(|found| found.filesystem_type() == BPF_FS_MAGIC) {
            return Err(format!("{BPF_FILE_SYSTEM} is not mounted"));
        }
        Self::attach(&root, &pin_directory(group)).map_err(|why| {
            let _best_effort = remove_pins(&pin_directory(group));
            let cause = why.source().unwrap_or(why.as_ref());
            format!("the kernel refused the BPF program: {cause}")
        })
    }

    fn attach(cgroup: &Cgroup, pins: &Path) -> Result<Self, Box<dyn Error>> {
        remove_pins(pins)?;
        create_dirs(pins)?;
        let mut loaded = Ebpf::load(&program::object_file()?)?;
        for (name, map) in loaded.maps() {
            map.pin(pins.join(name))?;
        }
        let mut gate = Self::from_pins(pins)?;
        gate.set_deadline(NO_DEADLINE)?;
        let program = loaded.program_mut(PROGRAM).ok_or("it is missing")?;
        let program: &mut CgroupSkb = program.try_into()?;
        program.load()?;
        // A link takes no flags, and always coexists with the cgroup's other programs.
        let link = program.attach(
            File::open(cgroup.directory())?,
            CgroupSkbAttachType::Egress,
            CgroupAttachMode::Single,
        )?;
        FdLink::try_from(program.take_link(link)?)?.pin(pins.join(LINK))?;
        Ok(gate)
    }

    /// Detaches the group's gate, if it has one.
    pub(super) fn remove(run_dir: &Path, group: &str) -> io::Result<()> {
        root_cgroup(run_dir).map_or(Ok(()), |_| remove_pins(&pin_directory(group)))
    }

    /// Adds rules for the `servers` to block, except those that are `exempt`.
    pub(super) fn add_rules(
        &mut self,
        servers: &BTreeSet<Destination>,
        exempt: &BTreeSet<Destination>,
    ) -> io::Result<()> {
        let blocked = servers.difference(exempt).map(|one| (one, DROP));
        for (destination, verdict) in exempt.iter().map(|one| (one, PASS)).chain(blocked) {
            let (bits, key) = destination.rule_key();
            let added = self.rules.insert(&Key::new(bits.into(), key), &verdict, 0);
            added.map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Returns whether the deadline has passed.
    ///
    /// # Errors
    /// Fails if the kernel refuses to read the map.
    pub fn is_closed(&self) -> io::Result<bool> {
        let at = nanoseconds(now());
        Ok(at >= self.read_deadline()?)
    }

    /// Lets packets pass until shortly after `lease_end`, even if the gate is closed.
    ///
    /// # Errors
    /// Fails if the kernel refuses to update the map.
    pub fn open_until(&mut self, lease_end: Instant) -> io::Result<()> {
        self.set_deadline(nanoseconds(lease_end + FLUSH_TIME))
    }

    /// Closes the gate now.
    ///
    /// # Errors
    /// Fails if the kernel refuses to update the map.
    pub fn close(&mut self) -> io::Result<()> {
        self.set_deadline(0)
    }

    /// Gives a new gate its first lease, and leaves any other gate unchanged.
    pub(super) fn ensure_deadline(&mut self, lease_end: Instant) -> io::Result<()> {
        if self.read_deadline()? == NO_DEADLINE {
            self.open_until(lease_end)?;
        }
        Ok(())
    }

    fn read_deadline(&self) -> io::Result<u64> {
        self.deadline.get(&0, 0).map_err(io::Error::other)
    }

    fn set_deadline(&mut self, deadline: u64) -> io::Result<()> {
        self.deadline.set(0, &deadline, 0).map_err(io::Error::other)
    }
}

/// Returns the kernel's root cgroup, if this node is the whole host. A gate affects every process
/// of the machine, so a node in a container or a test must not attach one.
fn root_cgroup(run_dir: &Path) -> Option<Cgroup> {
    let network = |process| fs::read_link(format!("/proc/{process}/ns/net")).ok();
    if run_dir != Places::of_host().run || network("self")? != network("1")? {
        return None;
    }
    // The root of a cgroup namespace has this file, but the real root does not.
    Cgroup::root()
        .ok()?
        .filter(|root| !root.directory().join("cgroup.type").exists())
}

fn pin_directory(group: &str) -> PathBuf {
    // The BPF file system allows no dots in names.
    [BPF_FILE_SYSTEM, "qctl", &group.replace('.', "%")]
        .iter()
        .collect()
}

fn remove_pins(pins: &Path) -> io::Result<()> {
    ignore_missing(fs::remove_file(pins.join(LINK)))?;
    ignore_missing(fs::remove_dir_all(pins))
}

fn nanoseconds(at: Instant) -> u64 {
    u64::try_from(at.elapsed_since_zero().as_nanos()).unwrap_or(0)
}
