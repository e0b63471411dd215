//! Tests the resource agent against the OCF contract, with an emulated disk.

use super::world::{World, depose_owner, until};
use crate::lateness::retry_if_late;
use std::process::{Command, Output};

impl World {
    fn run_agent(&self, node: u8, action: &str, disk: Option<&str>) -> Output {
        self.agent(node, action, disk).output().unwrap()
    }

    /// Returns the command that runs the agent on `node` through its `QuorumDisk` link.
    fn agent(&self, node: u8, action: &str, disk: Option<&str>) -> Command {
        let link = self.file("QuorumDisk");
        if !link.exists() {
            std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_qctl"), &link).unwrap();
        }
        let mut agent = Command::new(link);
        agent
            .arg(action)
            .env("OCF_RESOURCE_INSTANCE", format!("q{node}"))
            .env("OCF_RESKEY_CRM_meta_on_node_uuid", node.to_string())
            .env("QCTL_HOST_FILES", self.directory());
        if let Some(disk) = disk {
            agent.env("OCF_RESKEY_disk", disk);
        }
        agent
    }

    fn agent_exit_code(&self, node: u8, action: &str) -> i32 {
        let output = self.run_agent(node, action, Some(&self.disk(node)));
        output.status.code().unwrap()
    }
}

#[test]
fn the_agent_starts_stops_and_knows_whether_it_runs() {
    retry_if_late(|| {
        let world = World::new();
        assert_eq!(world.agent_exit_code(1, "monitor"), 7);
        assert_eq!(
            world.agent_exit_code(1, "stop"),
            0,
            "a stop of what does not run is a success"
        );
        assert_eq!(world.agent_exit_code(1, "start"), 0);
        assert_eq!(
            world.agent_exit_code(1, "start"),
            0,
            "and so is a start of what runs"
        );
        assert_eq!(world.agent_exit_code(1, "monitor"), 0);
        assert_eq!(world.agent_exit_code(2, "monitor"), 7);
        assert_eq!(world.registrations(), 1);
        assert_eq!(world.agent_exit_code(1, "stop"), 0);
        assert_eq!(world.agent_exit_code(1, "monitor"), 7);
        assert_eq!(world.registrations(), 0);
    });
}

#[test]
fn a_successor_leaves_the_disk_reserved_and_the_next_node_starts() {
    retry_if_late(|| {
        let world = World::new();
        let mut lost = world.start(3, &[], &[]);
        lost.until("owner");
        drop(lost);
        for node in [1, 2] {
            assert_eq!(world.agent_exit_code(node, "start"), 0);
            assert_eq!(world.agent_exit_code(node, "stop"), 0);
            assert_eq!(world.agent_exit_code(node, "monitor"), 7);
            assert_eq!(world.registrations(), 1);
        }
    });
}

#[test]
fn monitor_reports_not_running_after_disk_loss() {
    retry_if_late(|| {
        let world = World::new();
        assert_eq!(world.agent_exit_code(1, "start"), 0);
        depose_owner(&world);
        until("the loss to be seen", || {
            (world.agent_exit_code(1, "monitor") == 7).then_some(())
        });
        assert_eq!(world.agent_exit_code(1, "stop"), 0);
    });
}

#[test]
fn configuration_errors_use_ocf_exit_codes() {
    let world = World::new();
    assert_eq!(world.run_agent(1, "start", None).status.code(), Some(6));
    assert_eq!(world.run_agent(1, "promote", None).status.code(), Some(3));
    let metadata = world.run_agent(1, "meta-data", None);
    assert_eq!(metadata.status.code(), Some(0));
    assert!(metadata.stdout.starts_with(b"<?xml"));
}

#[test]
fn the_parameter_mode_chooses_the_protocol() {
    retry_if_late(|| {
        let world = World::new();
        let run = |action, mode| {
            let mut agent = world.agent(1, action, Some(&world.disk(1)));
            let output = agent.env("OCF_RESKEY_mode", mode).output().unwrap();
            output.status.code()
        };
        assert_eq!(run("validate-all", "scsi3"), Some(6));
        for (mode, registrations) in [("pr", 1), ("scsi2", 0)] {
            assert_eq!(run("start", mode), Some(0));
            assert_eq!(world.registrations(), registrations);
            assert_eq!(run("stop", mode), Some(0));
        }
    });
}
