//! Clusters on disks that accept a reservation without enforcing it.

use crate::fixtures::admission::{ANY_PORT, create_line, wait_for_owner, words};
use crate::fixtures::checking::findings_about;
use crate::world::{Target, World, until, use_default_profile};
use qlog::Storage as _;
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::lun::Lun;
use quorum_core::arbitration::Mode;
use quorum_core::times::Profile;
use quorum_service::membership::founding;
use quorum_service::membership::founding::{Founding, FoundingError, LocalNode, Overwrite};
use scsi::disk::Options;
use std::net::SocketAddr;
use std::time::Duration;

const IGNORES_RESERVE: &str = "--fault=RESERVE: lie";
const TIMEOUT: Duration = Duration::from_secs(60);
const NOT_ENFORCED: &str = "does not enforce";

fn machine(world: &World, host: &str) -> (Places, LocalNode) {
    // It never starts, so it needs only an address that no other node has.
    let mut address: SocketAddr = world.address("c").parse().unwrap();
    address.set_port(address.port() + 10);
    let mut node = LocalNode::new(host.to_owned(), vec![address]);
    node.initiator = Some(format!("iqn.2026-01.org.example:{host}"));
    (Places::under(&world.file(host)), node)
}

fn wait_for_finding(world: &World, text: &str, is_good: bool) {
    until(text, || {
        let check = world.run("a", &words("cluster check"));
        let mut findings = findings_about(&check, "disk").into_iter();
        findings
            .any(|one| one["text"].as_str().unwrap().contains(text) && one["good"] == is_good)
            .then_some(())
    });
}

#[test]
fn a_disk_that_ignores_reserve_is_refused_unless_the_cluster_exists() {
    // This test waits for several takeovers under SCSI-2.
    use_default_profile();
    let world = World::new();
    let serve =
        |address: &str, options: &[&str]| Target::serve_with(&world.file("weak"), address, options);
    let target = serve(ANY_PORT, &[IGNORES_RESERVE]);
    let (address, create) = (
        target.address().to_owned(),
        create_line(&world, &[&target.disk]) + " --mode scsi2",
    );
    world.run("a", &words(&create)).refused(9, NOT_ENFORCED);
    drop(target);

    let target = serve(&address, &[]);
    world.run("a", &words(&create)).done();
    world.join("b", "b", &world.invite("a", &[])).done();
    wait_for_finding(&world, "shuts out b", true);
    world.kill_host("b");
    world.kill_host("a");
    drop(target);

    let _target = serve(&address, &[IGNORES_RESERVE]);
    world.run("a", &words("cluster start")).done();
    wait_for_owner(&world, "a");
    world.run("b", &words("cluster start")).done();
    wait_for_finding(&world, "does not refuse b", false);
    until("the condition", || {
        world
            .text("a", "status")
            .contains(NOT_ENFORCED)
            .then_some(())
    });
    let joined = world.join("c", "c", &world.invite("a", &[]));
    assert_eq!(joined.code, 9, "{:#}", joined.document);

    let (places, node) = machine(&world, "d");
    let token = world.invite("a", &[]).trim().parse().unwrap();
    let joined = founding::join(&places, &token, &node, None, TIMEOUT);
    assert!(
        matches!(joined, Err(FoundingError::NotExclusive(_))),
        "{joined:?}"
    );
}

#[test]
fn check_proves_that_a_persistent_reservation_refuses_members() {
    wait_for_finding(&World::cluster(&["a", "b"]), "shuts out b", true);
}

#[test]
fn the_library_founds_only_on_a_disk_that_enforces_reserve() {
    for options in [&[IGNORES_RESERVE][..], &[]] {
        let world = World::new();
        let target = Target::serve_with(&world.file("tested"), ANY_PORT, options);
        let (places, node) = machine(&world, "a");
        let login = Options {
            initiator: node.initiator.as_deref(),
            ..Options::default()
        };
        let disk = scsi::disk::open(&target.disk, &login).unwrap();
        let new =
            Founding::new(&places, "alpha", Mode::Spc2, Profile::Default, node.clone()).unwrap();
        let log = founding::prepare_disk(disk, new.label(), Overwrite::Nothing, &mut |_, _| {});
        match (new.finish(&log.unwrap()), options) {
            (Ok(_), []) | (Err(FoundingError::NotExclusive(_)), [_]) => {}
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn yes_alone_does_not_overwrite_other_cluster_software() {
    let world = World::new();
    let name = format!("emu:{}?nexus=a", world.file("sbd").display());
    {
        let mut disk = scsi::disk::open(&name, &Options::default()).unwrap();
        let storage = Lun::on_disk(&mut disk, TIMEOUT).unwrap().unfenced();
        storage.write_at(0, &b"SBD_SBD_".repeat(512)).unwrap();
        storage.flush().unwrap();
    }
    let create = |options: &str| world.run("a", &words(&(create_line(&world, &[&name]) + options)));
    create(" --yes").refused(107, "an SBD device");
    create(" --accept-shared-content").refused(107, "an SBD device");
    create(" --yes --accept-shared-content").done();
}
