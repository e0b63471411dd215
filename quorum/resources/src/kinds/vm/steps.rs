//! The steps of a live migration. Each step runs as a worker. The worker comes online once it knows
//! the step's outcome (the verdict), and reports that outcome in its status message.

use super::Machine;
use super::census::GuestUuidCache;
use super::move_obstacle::MoveObstacle;
use super::notes::Holder;
use super::storage::{self, Access, Medium};
use super::virsh::{LOCAL_URI, REPLY_TIMEOUT, STDIN_PATH, can_compare_cpus};
use super::xml::Element;
use crate::kinds::standby::tool;
use crate::kinds::{Kind, Outcome, Trouble};
use quorum_core::guest::NETWORK;
use quorum_core::migration::{ADDRESS, Step, TARGET, Verdict};
use std::net::Ipv6Addr;
use std::path::Path;

pub(super) struct Worker {
    machine: Machine,
    step: Step,
    verdict: Option<Verdict>,
}

impl Machine {
    /// Returns the migration's log position, which its endpoints use as their assignment.
    pub(super) fn migration_id(&self) -> &str {
        &self.place.assignment
    }

    pub(super) fn parameter(&self, name: &str) -> &str {
        self.place.parameters.get(name).map_or("", String::as_str)
    }

    /// The target, as the host of a URI.
    pub(super) fn target_address(&self) -> String {
        let address = self.parameter(ADDRESS);
        match address.parse::<Ipv6Addr>() {
            Ok(_) => format!("[{address}]"),
            Err(_) => address.to_owned(),
        }
    }

    /// Returns the URI of libvirt on the target.
    pub(super) fn target_uri(&self) -> String {
        let uri = self.settings.uri.replace("{node}", self.parameter(TARGET));
        uri.replace("{address}", &self.target_address())
    }

    /// Prepares the target node. Takes control of the guest on this host, and removes any leftover
    /// guest process.
    fn prepare_to_receive(&self) -> Outcome {
        let own = Holder::Copy(self.migration_id().to_owned());
        let _lock = self.notes.lock()?;
        let holder = self.notes.holder();
        // This migration step started late, and the guest is already running on this node.
        if holder.is_some_and(|holder| holder.position() > own.position())
            && self.qemu.pid().is_some()
        {
            return Ok(());
        }
        if let Some(foreign) = GuestUuidCache::take().describe_foreign_process(self) {
            return Err(Trouble(foreign));
        }
        self.check_prerequisites()?;
        self.can_hand_over_tpm()?;
        self.notes.set_holder(&own)?;
        self.make_room()
    }

    /// Checks that the TPM can be migrated. Older versions of swtpm keep the shared TPM state
    /// locked. Without this check, the migration would fail only after other resources had stopped.
    fn can_hand_over_tpm(&self) -> Outcome {
        if !self.settings.definition.has_tpm() {
            return Ok(());
        }
        let features =
            tool::run_short(tool::command("swtpm").args(["socket", "--print-capabilities"]))?;
        if features.contains("cmdarg-migration") {
            return Ok(());
        }
        Err(Trouble(
            "live migration of a guest with a TPM requires swtpm 0.8 or later: upgrade swtpm, or set live=no".into(),
        ))
    }

    /// Checks that the guest runs, that libvirt on the target responds, and that the target
    /// supports the guest's current CPU.
    fn check_can_migrate(&self) -> Outcome {
        let job = match self.qemu.status() {
            Some(status) if status.state == "running" => status.job,
            Some(status) => {
                return Err(Trouble(format!(
                    "the guest is {} ({})",
                    status.state, status.reason
                )));
            }
            None => return Err(Trouble("the guest is not running".into())),
        };
        self.can_hand_over_tpm()?;
        let (name, uri) = (self.settings.definition.name(), self.target_uri());
        if self.parameter(ADDRESS).is_empty() {
            let (to, network) = (self.parameter(TARGET), self.parameter(NETWORK));
            return Err(Trouble(format!(
                "{to} has no address in the network {network}: qctl node set {to} addresses=…"
            )));
        }
        let snapshot = self.virsh.snapshots()?.into_iter().next();
        if let Some(obstacle) = snapshot
            .map(MoveObstacle::Snapshot)
            .or(job.map(MoveObstacle::Job))
        {
            return Err(Trouble(obstacle.describe(name)));
        }
        // Use a plain dump, which lists the CPU features that the guest actually sees. With
        // `--migratable`, the dump would list the features in the guest's definition.
        let domain = Element::parse(&self.virsh.run_on_guest("dumpxml", &[])?)?;
        check_files_exist(&domain)?;
        let compared = match domain.get_at("cpu", "mode") {
            Some("custom") => self.virsh.check_cpu_support(&uri, &domain),
            Some("host-passthrough") if can_compare_cpus(&domain) => {
                let host = self
                    .virsh
                    .run(LOCAL_URI, &["capabilities"], "", REPLY_TIMEOUT)?;
                let arguments = ["cpu-compare", STDIN_PATH, "--error"];
                self.virsh
                    .run(&uri, &arguments, &host, REPLY_TIMEOUT)
                    .map(drop)
            }
            _ => self.virsh.check_machine_type(&uri, &domain),
        };
        compared.map_err(|why| Trouble(format!("{uri}: {why}")))
    }
}

/// Checks that the guest's files, such as installation media, still exist. The source node keeps a
/// deleted file open, but the target node cannot open it.
fn check_files_exist(domain: &Element) -> Outcome {
    let disks = domain
        .at("devices")
        .into_iter()
        .flat_map(|all| all.children_named("disk"));
    let missing = disks.flat_map(storage::of_disk).find(|one| {
        one.medium == Medium::File
            && one.access != Access::Optional
            && matches!(Path::new(&one.name).try_exists(), Ok(false))
    });
    missing.map_or(Ok(()), |one| {
        Err(Trouble(format!(
            "the guest uses {}, which was deleted: eject it with virsh change-media, or save it with virsh blockcopy --pivot",
            one.name
        )))
    })
}

impl Worker {
    pub(super) const fn new(machine: Machine, step: Step) -> Self {
        Self {
            machine,
            step,
            verdict: None,
        }
    }

    /// Returns whether this migration created the local guest and the `vm` resource has not yet
    /// taken it over.
    fn has_copy(&self) -> bool {
        let own = Holder::Copy(self.machine.migration_id().to_owned());
        self.step == Step::Receive && self.machine.notes.is_held_by(&own)
    }
}

impl Kind for Worker {
    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let machine = &self.machine;
        let checked = |outcome: Outcome| {
            outcome.map_or_else(|why| Verdict::Refused(why.0), |()| Verdict::Ready)
        };
        self.verdict = Some(match self.step {
            Step::Receive => checked(machine.prepare_to_receive()),
            Step::Check => checked(machine.check_can_migrate()),
            Step::Quiet => Verdict::Ready,
            Step::Send => machine.send_guest(report)?,
            Step::Cancel => machine
                .notes
                .cancel(machine.migration_id())
                .map(|()| Verdict::Ready)?,
            Step::Resume => machine.resume_in_place()?,
        });
        Ok(())
    }

    fn check(&mut self, _: bool) -> Outcome {
        Ok(())
    }

    fn remark(&self) -> Option<String> {
        self.verdict.as_ref().map(Verdict::to_string)
    }

    fn stop(&mut self, _: &mut dyn FnMut(&str)) -> Outcome {
        Ok(())
    }

    fn silence(&mut self) -> Outcome {
        if !self.has_copy() {
            return Ok(());
        }
        self.machine.qemu.freeze()
    }

    fn restore(&mut self) -> Outcome {
        if !self.has_copy() {
            return Ok(());
        }
        self.machine.qemu.thaw()
    }

    fn clear(&mut self) -> Outcome {
        if !self.has_copy() {
            return Ok(());
        }
        let _lock = self.machine.notes.lock()?;
        // The resource may have taken over the guest in the meantime.
        if self.has_copy() {
            self.machine.remove()?;
            self.machine.notes.release();
        }
        Ok(())
    }
}
