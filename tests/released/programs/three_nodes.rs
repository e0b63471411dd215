//! A test that runs a cluster of three nodes in one process. A node starts the executable again, so
//! the test needs its own `main`. Copy this file to `tests/`, and add to `Cargo.toml`:
//!
//! ```toml
//! [[test]]
//! name = "three_nodes"
//! harness = false
//! ```
//!
//! The disk is emulated, unless `TEST_DISKS` has two or three names of a blank one, each with its
//! own nexus.

use quorum::node::{ErrorKind, Kind, LocalNode, Member, Node, Outcome, Place, Profile, Program};
use quorum::service::requests::GetStatus;
use std::net::SocketAddr;
use std::{env, error::Error, fs, process, sync::Arc, thread, time::Duration};

/// A resource with two bugs, which must not harm the cluster: it panics without its parameter, and
/// when node c checks its prerequisites.
struct Shard(Place);

impl Kind for Shard {
    fn fits(&mut self) -> Outcome {
        assert_ne!(self.0.node, "c", "on purpose");
        Ok(())
    }

    fn start(&mut self, _progress: &mut dyn FnMut(&str)) -> Outcome {
        Ok(())
    }

    fn check(&mut self, _thorough: bool) -> Outcome {
        Ok(())
    }

    fn stop(&mut self, _progress: &mut dyn FnMut(&str)) -> Outcome {
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let program = Program::new().resource_type("shard", |place| {
        assert!(!place.parameters["table"].is_empty());
        Ok(Shard(place))
    });
    let mut builder = program.run_helper_role()?;
    let dir = env::temp_dir().join(format!("three-nodes-{}", process::id()));
    fs::create_dir(&dir)?;
    let names = ["a", "b", "c"];
    let mut disks = Vec::from(names.map(|name| format!("emu:{}/disk?nexus={name}", dir.display())));
    if let Ok(real) = env::var("TEST_DISKS") {
        disks = real.split(' ').map(Into::into).collect();
        builder = builder.profile(Profile::Classic).accept_no_aptpl(true);
    }

    // Each run has its own loopback address, so that its ports are free.
    let [_, x, y, z] = process::id().to_be_bytes();
    let mut nodes = Vec::<Arc<Node>>::new();
    for ((name, disk), port) in names.into_iter().zip(&disks).zip([4000, 4002, 4004]) {
        let me = LocalNode::new(
            name.into(),
            vec![SocketAddr::from(([127, 128 + x, y, z], port))],
        );
        let builder = builder.clone().directory(dir.join(name));
        nodes.push(Arc::new(match nodes.first() {
            None => builder.found("test", &me, disk)?,
            Some(first) => builder.join(&first.invite()?, &me, Some(disk))?,
        }));
    }
    // Groups outlive their node's process, so stop the nodes even after a failed assertion.
    let outcome = thread::scope(|scope| scope.spawn(|| test(&nodes)).join());
    let stopped = Vec::from_iter(nodes.iter().map(|node| node.shut_down()));
    fs::remove_dir_all(dir)?;
    outcome.map_err(|_| "the test has failed")??;
    Ok(stopped.into_iter().collect::<Result<(), _>>()?)
}

fn test(nodes: &[Arc<Node>]) -> Result<(), quorum::node::Error> {
    let (a, b, lock) = (&nodes[0], &nodes[1], "apps/test/lock");
    assert!(a.compare_and_set(lock, None, Some("a"))?);
    assert!(!b.compare_and_set(lock, None, Some("b"))?);
    assert!(b.compare_and_set(lock, Some("a"), Some("b"))?);
    assert!(!a.compare_and_set(lock, Some("a"), None)?);

    let refusal = a.create_group("orders", "shard", &[]).expect_err("a bug");
    assert_eq!(refusal.kind(), ErrorKind::Refused, "{refusal}");
    a.create_group("orders", "shard", &[("table", "orders")])?;
    let is_unfit = |node: &str| {
        let status = a.client().ask(&GetStatus {}, Duration::from_mins(1));
        let obstacle = status.expect("a service").groups[0].obstacles.remove(node);
        obstacle.is_some_and(|why| why.contains("panicked"))
    };
    while nodes.len() == 3 && !is_unfit("c") {
        thread::sleep(Duration::from_millis(100));
    }

    let is_successor = |member: &Member| member.owner && member.name != "a";
    let mut members = b.watch_members().flatten();
    assert!(members.any(|all| all.iter().any(|it| it.owner)));
    a.shut_down()?;
    assert!(members.any(|all| all.iter().any(is_successor)));
    assert_eq!(b.get(lock)?.as_deref(), Some("b"));
    b.delete(lock)?;
    assert_eq!(b.get(lock)?, None);
    Ok(())
}
