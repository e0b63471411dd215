//! Tests file system resources on loop devices, with an emulated disk for fencing. The tests need
//! root, a loop device and mkfs.ext4. If any is missing, they report that they are skipped, and
//! pass.

#![cfg(feature = "cluster")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod hung_fs;

use hung_fs::HungFs;
use quorum_arbiter::block::{in_use, partitions};
use quorum_resources::kinds::{Kind, Place, filesystem};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;
use test_support::KilledOnDrop;
use test_support::Scratch;

/// An empty loop device, a mount point, and a disk that can be reserved.
struct World {
    dir: Scratch,
    device: String,
    others: Vec<String>,
    /// A lock that keeps other tests from starting a process in a new mount namespace. The new
    /// namespace would keep this test's mount alive.
    _mount_lock: File,
}

impl World {
    fn new() -> Option<Self> {
        let dir = Scratch::dir();
        let exclusive = test_support::lock_for_mounting();
        let has_mkfs = run("mkfs.ext4", &["-V"]).is_some();
        let device = has_mkfs.then(|| loop_device(&dir.join("image")));
        let Some(device) = device.flatten() else {
            test_support::skip("it needs root, a loop device and mkfs.ext4");
            return None;
        };
        Some(Self {
            dir,
            device,
            others: Vec::new(),
            _mount_lock: exclusive,
        })
    }

    /// Attaches another empty loop device.
    fn attach_loop_device(&mut self, name: &str) -> String {
        let device = loop_device(&self.dir.join(name)).unwrap();
        self.others.push(device.clone());
        device
    }

    fn mount_point(&self) -> PathBuf {
        self.dir.join("srv/web")
    }

    fn disk(&self, nexus: &str) -> String {
        format!(
            "emu:{}?nexus={nexus}&size=1M",
            self.dir.join("disk").display()
        )
    }

    /// Creates the file system resource for this assignment, on a node that reaches the disk
    /// through `nexus`.
    fn file_system_resource(
        &self,
        nexus: &str,
        assignment: &str,
        more: &[(&str, &str)],
    ) -> Box<dyn Kind> {
        filesystem::new(self.place(nexus, assignment, more)).unwrap()
    }

    fn place(&self, nexus: &str, assignment: &str, more: &[(&str, &str)]) -> Place {
        let mut place = Place::default();
        place.cluster = "alpha".to_owned();
        place.node = nexus.to_owned();
        place.group = "web".to_owned();
        place.assignment = assignment.to_owned();
        let (at, fence) = (self.mount_point().display().to_string(), self.disk(nexus));
        let usual = [
            ("disk", self.device.as_str()),
            ("at", &at),
            ("fence", &fence),
        ];
        for (name, value) in usual.iter().chain(more) {
            let (name, value) = ((*name).to_owned(), (*value).to_owned());
            place.parameters.insert(name, value);
        }
        place
    }

    /// Starts a process whose working directory is in the file system.
    fn spawn_occupant(&self) -> Occupant {
        Occupant::start(&[], &self.mount_point())
    }
}

/// A process that keeps a directory in use as its working directory, until this value is dropped.
struct Occupant(KilledOnDrop);

impl Occupant {
    /// Starts the process through the wrapper command `by`, such as `unshare` with its arguments.
    fn start(by: &[&str], dir: &Path) -> Self {
        let line = ["sh", "-c", "echo in; exec sleep 1000"];
        let words = [by, &line].concat();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(dir);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut out = [0; 2];
        std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut out).unwrap();
        // The tests expect a process named `sleep`, so wait until the shell has called exec.
        let name = format!("/proc/{}/comm", child.id());
        while fs::read_to_string(&name).unwrap() != "sleep\n" {
            assert!(child.try_wait().unwrap().is_none(), "sleep did not start");
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        Self(KilledOnDrop(child))
    }

    fn is_alive(&mut self) -> bool {
        self.0.try_wait().unwrap().is_none()
    }

    /// Waits for the process's imminent exit, and returns whether it was killed.
    fn was_killed(mut self) -> bool {
        !self.0.wait().unwrap().success()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        for at in ["srv/web/below", "srv/web", "other-srv"] {
            let at = self.dir.join(at);
            let _was_not_mounted = run("umount", &[at.to_str().unwrap()]);
        }
        for device in self.others.iter().chain([&self.device]) {
            let _gone = run("losetup", &["--detach", device]);
        }
    }
}

fn loop_device(image: &Path) -> Option<String> {
    File::create(image).unwrap().set_len(16 << 20).unwrap();
    run("losetup", &["--find", "--show", image.to_str()?])
}

fn run(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    let out = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    output.status.success().then_some(out)
}

/// Starts the resource. If the start fails, forces a cleanup of the resource, as a monitor would.
fn start(kind: &mut dyn Kind) -> Result<Vec<String>, String> {
    let mut progress = Vec::new();
    let started = kind.start(&mut |words| progress.push(words.to_owned()));
    if started.is_err() {
        kind.clear().unwrap();
    }
    started.map(|()| progress).map_err(|trouble| trouble.0)
}

/// Stops the resource, but gives up after a limit. A blocked stop would otherwise wait forever,
/// reporting the cause once a second.
fn stop(kind: &mut dyn Kind) -> Result<(), String> {
    let mut reports = 0;
    let stopped = kind.stop(&mut |why| {
        reports += 1;
        assert!(reports < 30, "it waits for ever: {why}");
    });
    stopped.map_err(|trouble| trouble.0)
}

fn is_mounted(world: &World) -> bool {
    is_mounted_on(&world.mount_point())
}

fn is_mounted_on(at: &Path) -> bool {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    mounts.contains(at.to_str().unwrap())
}

/// Returns whether the device's file system is neither mounted anywhere nor otherwise still in use.
fn is_free(device: &str) -> bool {
    !in_use::is_claimed(Path::new(device)).unwrap()
}

#[test]
fn an_empty_disk_gets_a_file_system_once_and_moves_with_its_files() {
    let Some(world) = World::new() else { return };
    let refused = start(&mut *world.file_system_resource("a", "1.7", &[])).unwrap_err();
    assert!(refused.contains("is empty; set format=ext4"), "{refused}");

    let mut a =
        world.file_system_resource("a", "1.7", &[("format", "ext4"), ("options", "noatime")]);
    let progress = start(&mut *a).unwrap();
    let on_its_way = format!("formatting {} as ext4", world.device);
    assert_eq!(progress, [&*on_its_way, ""], "and that is over");
    assert_eq!(start(&mut *a).unwrap(), [""; 0], "it runs");
    a.check(true).unwrap();
    fs::write(world.mount_point().join("page"), "hello").unwrap();
    stop(&mut *a).unwrap();
    stop(&mut *a).unwrap();
    assert!(!is_mounted(&world));
    assert!(
        a.check(false)
            .unwrap_err()
            .0
            .contains("is no longer mounted")
    );

    let mut b = world.file_system_resource("b", "1.9", &[("format", "ext4")]);
    assert_eq!(start(&mut *b).unwrap(), [""; 0], "nothing is made anew");
    assert_eq!(
        fs::read_to_string(world.mount_point().join("page")).unwrap(),
        "hello"
    );
    b.restore().unwrap();
    b.clear().unwrap();
    b.clear().unwrap();
    assert!(!is_mounted(&world));

    let refused =
        start(&mut *world.file_system_resource("a", "1.11", &[("format", "xfs")])).unwrap_err();
    assert!(
        refused.contains("not xfs; check that this is the right disk"),
        "{refused}"
    );
}

#[test]
fn fenced_node_notices_and_cannot_take_the_disk_back() {
    let Some(mut world) = World::new() else {
        return;
    };
    let mut a = world.file_system_resource("a", "1.7", &[("format", "ext4")]);
    start(&mut *a).unwrap();
    // A second loop device simulates the other node, which would have its own kernel and its own
    // view of the disk.
    let (device, at) = (
        world.attach_loop_device("other"),
        world.dir.join("other-srv"),
    );
    let other = [
        ("disk", device.as_str()),
        ("at", at.to_str().unwrap()),
        ("format", "ext4"),
    ];
    let mut b = world.file_system_resource("b", "2.8", &other);
    start(&mut *b).unwrap();

    for lost in [a.check(true), a.restore()] {
        let lost = lost.unwrap_err().0;
        let by = "(key of the later assignment 8, registered by iqn.2026-01.invalid.emulated:b";
        assert!(
            lost.contains("was taken over by") && lost.contains(by),
            "{lost}"
        );
    }
    a.clear().unwrap();
    let refused = start(&mut *a).unwrap_err();
    assert!(refused.contains("is in use by"), "{refused}");
    b.check(true).unwrap();
    stop(&mut *b).unwrap();
}

#[test]
fn aborted_file_system_fails_its_check_and_can_restart() {
    let Some(world) = World::new() else {
        return;
    };
    let mut a = world.file_system_resource("a", "1.7", &[("format", "ext4")]);
    start(&mut *a).unwrap();
    let mut page = File::create(world.mount_point().join("page")).unwrap();
    std::io::Write::write_all(&mut page, b"kept").unwrap();
    page.sync_all().unwrap();
    drop(page);
    a.check(false).unwrap();
    // Simulate a refused journal write. Some kernels still show the file system as writable.
    run(
        "mount",
        &["-o", "remount,abort", world.mount_point().to_str().unwrap()],
    )
    .unwrap();
    for thorough in [false, true] {
        let failed = a.check(thorough).unwrap_err().0;
        assert!(failed.contains("is no longer writable"), "{failed}");
    }
    a.clear().unwrap();
    start(&mut *a).unwrap();
    a.check(true).unwrap();
    assert_eq!(fs::read(world.mount_point().join("page")).unwrap(), b"kept");
    stop(&mut *a).unwrap();
}

#[test]
#[ignore = "slow"]
fn stop_names_the_blocking_process_and_clear_kills_it() {
    let Some(world) = World::new() else { return };
    let mut a = world.file_system_resource("a", "1.7", &[("format", "ext4")]);
    start(&mut *a).unwrap();
    let occupant = world.spawn_occupant();
    let (out, progress) = channel();
    let stopping = std::thread::spawn(move || {
        a.stop(&mut |words| out.send(words.to_owned()).unwrap())
            .unwrap();
    });
    let progress = progress.recv().unwrap();
    let name = format!(
        "process {} (sleep) has its working directory on the device",
        occupant.0.id()
    );
    assert!(
        progress.contains("is still in use") && progress.contains(&name),
        "{progress}"
    );
    assert!(is_mounted(&world), "never by halves");
    // The stop times out.
    world.file_system_resource("a", "1.7", &[]).clear().unwrap();
    assert!(!is_mounted(&world));
    assert!(occupant.was_killed());
    stopping.join().unwrap();
}

#[test]
#[ignore = "slow"]
fn stop_does_not_wait_for_a_killed_process_stuck_in_the_kernel() {
    let Some(world) = World::new() else { return };
    let mut kind = world.file_system_resource("a", "1.7", &[("format", "ext4")]);
    start(&mut *kind).unwrap();
    let Some(hung_fs) = HungFs::mount(&world.dir.join("deaf")) else {
        return stop(&mut *kind).unwrap();
    };
    let mut stuck = Command::new("stat")
        .arg(hung_fs.mount_point().join("file"))
        .current_dir(world.mount_point())
        .spawn()
        .unwrap();
    hung_fs.wait_for_request();
    stuck.kill().unwrap();

    let why = stop(&mut *kind).unwrap_err();
    assert!(why.contains("in use") && why.contains("stat"), "{why}");
    drop(hung_fs);
    stuck.wait().unwrap();
    kind.clear().unwrap();
    assert!(!is_mounted(&world));
}

#[test]
fn manually_mounted_file_system_stays_mounted() {
    let Some(world) = World::new() else { return };
    run("mkfs.ext4", &["-q", &world.device]).unwrap();
    fs::create_dir_all(world.mount_point()).unwrap();
    run(
        "mount",
        &[&world.device, world.mount_point().to_str().unwrap()],
    )
    .unwrap();
    let refused = start(&mut *world.file_system_resource("a", "1.7", &[])).unwrap_err();
    assert!(
        refused.contains("is already mounted on") && refused.contains("not by this group"),
        "{refused}"
    );
    assert!(is_mounted(&world));
}

#[test]
#[ignore = "slow"]
fn unfenced_disk_requires_an_explicit_option() {
    let Some(world) = World::new() else { return };
    let format = ("format", "ext4");
    let itself = ("fence", world.device.as_str());
    let refused =
        start(&mut *world.file_system_resource("a", "1.7", &[format, itself])).unwrap_err();
    assert!(refused.contains("fence=none"), "{refused}");
    let mut exclusive = world.file_system_resource("a", "1.7", &[format, ("fence", "none")]);
    start(&mut *exclusive).unwrap();
    exclusive.check(true).unwrap();
    stop(&mut *exclusive).unwrap();
}

#[test]
fn existing_data_is_never_overwritten() {
    let Some(world) = World::new() else { return };
    fs::write(
        world.dir.join("image"),
        [&[7; 512][..], &vec![0; 16 << 20]].concat(),
    )
    .unwrap();
    let refused =
        start(&mut *world.file_system_resource("a", "1.7", &[("format", "ext4")])).unwrap_err();
    assert!(
        refused.contains("contains bytes that are not recognised"),
        "{refused}"
    );
    let image = fs::read(world.dir.join("image")).unwrap();
    assert_eq!(image[..512], [7; 512]);
}

#[test]
fn kernel_finds_the_partition_after_the_log() {
    let Some(mut world) = World::new() else {
        return;
    };
    let image = world.dir.join("quorum");
    let layout = partitions::lay_out(7, 100 << 20, 512, 64 << 20).unwrap();
    let file = File::create(&image).unwrap();
    file.set_len(100 << 20).unwrap();
    let attach = ["--find", "--show", "--partscan", image.to_str().unwrap()];
    let disk = run("losetup", &attach).unwrap();
    world.others.push(disk.clone());
    assert_eq!(
        partitions::data_partition_device(Path::new(&disk)).unwrap(),
        None
    );
    for (at, part) in layout.table {
        file.write_all_at(&part, at).unwrap();
    }
    file.sync_all().unwrap();
    // The partition table was written without going through this device, as if by another node.
    run("blockdev", &["--flushbufs", &disk]).unwrap();
    let found = partitions::data_partition_device(Path::new(&disk)).unwrap();
    assert_eq!(found, Some(PathBuf::from(format!("{disk}p2"))));
}

#[test]
#[ignore = "slow"]
fn refused_start_does_not_disturb_other_users_of_the_disk() {
    let Some(world) = World::new() else { return };
    run("mkfs.ext4", &["-q", &world.device]).unwrap();
    let elsewhere = world.dir.join("other-srv");
    fs::create_dir(&elsewhere).unwrap();
    run("mount", &[&world.device, elsewhere.to_str().unwrap()]).unwrap();
    let mut bystander = Occupant::start(&[], &elsewhere);
    for fence in ["none", &world.disk("a")] {
        let kind =
            || world.file_system_resource("a", "1.7", &[("fence", fence), ("format", "ext4")]);
        let unfit = kind().fits().unwrap_err().0;
        assert!(unfit.contains("not by this group"), "{unfit}");
        let refused = kind().start(&mut |_| {}).unwrap_err().0;
        assert!(
            refused.contains("is still in use on this host"),
            "{refused}"
        );
        // Simulate a forced cleanup of the resource by another process, and a second one by a later
        // monitor.
        kind().clear().unwrap();
        kind().clear().unwrap();
    }
    assert!(bystander.is_alive() && is_mounted_on(&elsewhere));
    // The refused start has not reserved the disk either.
    let free = ("at", elsewhere.to_str().unwrap());
    let refused = world
        .file_system_resource("b", "1.6", &[free])
        .restore()
        .unwrap_err()
        .0;
    assert!(refused.contains("is no longer reserved"), "{refused}");
}

#[test]
fn clear_leaves_a_later_manual_mount_alone() {
    let Some(world) = World::new() else { return };
    let mut a = world.file_system_resource("a", "1.7", &[("format", "ext4"), ("fence", "none")]);
    start(&mut *a).unwrap();
    // An administrator unmounts the file system by hand, and mounts it elsewhere.
    let elsewhere = world.dir.join("other-srv");
    fs::create_dir(&elsewhere).unwrap();
    run("umount", &[world.mount_point().to_str().unwrap()]).unwrap();
    run("mount", &[&world.device, elsewhere.to_str().unwrap()]).unwrap();
    let mut bystander = Occupant::start(&[], &elsewhere);
    let left = world
        .file_system_resource("a", "1.7", &[])
        .clear()
        .unwrap_err()
        .0;
    let name = format!("process {} (sleep)", bystander.0.id());
    assert!(
        left.contains("is still in use") && left.contains(&name),
        "{left}"
    );
    assert!(bystander.is_alive() && is_mounted_on(&elsewhere));
    drop(bystander);
    run("umount", &[elsewhere.to_str().unwrap()]).unwrap();
    world.file_system_resource("a", "1.7", &[]).clear().unwrap();
}

#[test]
#[ignore = "slow"]
fn stop_unmounts_the_file_system_everywhere() {
    let Some(world) = World::new() else { return };
    let mut a = world.file_system_resource("a", "1.7", &[("format", "ext4")]);
    start(&mut *a).unwrap();
    let (below, bound) = (
        world.mount_point().join("below"),
        world.dir.join("other-srv"),
    );
    for dir in [&below, &bound] {
        fs::create_dir(dir).unwrap();
    }
    let names =
        [&world.mount_point(), &below, &bound].map(|path| path.to_str().unwrap().to_owned());
    run("mount", &["-t", "tmpfs", "none", &names[1]]).unwrap();
    run("mount", &["--bind", &names[0], &names[2]]).unwrap();
    let apart = ["unshare", "--mount", "--propagation", "private"];
    let mut apart = Occupant::start(&apart, Path::new("/"));
    stop(&mut *a).unwrap();
    assert!(is_free(&world.device) && !is_mounted(&world));
    assert!(apart.is_alive(), "it has only lost sight of it");
}

#[test]
fn process_with_a_locked_but_unused_mount_is_not_killed() {
    let Some(world) = World::new() else { return };
    let can = run("unshare", &["--user", "--map-root-user", "--mount", "true"]);
    if can.is_none() {
        return test_support::skip("it needs user namespaces");
    }
    let mut a = world.file_system_resource("a", "1.7", &[("format", "ext4")]);
    start(&mut *a).unwrap();
    // A user namespace cannot remove the mounts that it has inherited, because the kernel locks
    // them.
    let locked = ["unshare", "--user", "--map-root-user", "--mount"];
    let mut bystander = Occupant::start(&locked, Path::new("/"));
    let user = Occupant::start(&locked, &world.mount_point());
    world.file_system_resource("a", "1.7", &[]).clear().unwrap();
    assert!(!is_mounted(&world) && user.was_killed() && bystander.is_alive());
    let read_only = |table: String| {
        let mut lines = table.lines().filter(|line| line.contains(&world.device));
        lines.next().is_some_and(|line| line.contains(" ro")) && lines.next().is_none()
    };
    let mounts = format!("/proc/{}/mountinfo", bystander.0.id());
    assert!(read_only(fs::read_to_string(mounts).unwrap()));
    // The remaining mount's cache would be stale if another node had written to the disk.
    let refused = start(&mut *world.file_system_resource("a", "1.9", &[])).unwrap_err();
    assert!(
        refused.contains("is still in use on this host"),
        "{refused}"
    );
    assert!(bystander.is_alive());
    drop(bystander);
    start(&mut *world.file_system_resource("a", "1.11", &[])).unwrap();
    stop(&mut *world.file_system_resource("a", "1.11", &[])).unwrap();
    assert!(is_free(&world.device));
}

#[test]
#[ignore = "slow"]
fn two_resources_of_a_group_can_have_one_file_system() {
    let Some(world) = World::new() else { return };
    let elsewhere = world.dir.join("other-srv");
    let mut a = world.file_system_resource("a", "1.7", &[("format", "ext4")]);
    let second = || {
        let mut place = world.place("a", "1.7", &[("at", elsewhere.to_str().unwrap())]);
        place.resource = "second".to_owned();
        filesystem::new(place).unwrap()
    };
    start(&mut *a).unwrap();
    second().fits().unwrap();
    start(&mut *second()).unwrap();
    fs::write(elsewhere.join("page"), "both").unwrap();
    assert_eq!(fs::read(world.mount_point().join("page")).unwrap(), b"both");
    let mut of_second = Occupant::start(&[], &elsewhere);
    let of_first = world.spawn_occupant();
    world.file_system_resource("a", "1.7", &[]).clear().unwrap();
    assert!(of_first.was_killed() && !is_mounted(&world));
    assert!(of_second.is_alive());
    second().check(true).unwrap();

    start(&mut *a).unwrap();
    stop(&mut *a).unwrap();
    second().check(true).unwrap();
    drop(of_second);
    stop(&mut *second()).unwrap();
    assert!(is_free(&world.device));
    let other_group = || {
        let mut place = world.place("a", "1.7", &[("at", elsewhere.to_str().unwrap())]);
        place.group = "other".to_owned();
        place
            .parameters
            .insert("fence".to_owned(), "none".to_owned());
        filesystem::new(place).unwrap()
    };
    start(&mut *a).unwrap();
    let refused = start(&mut *other_group()).unwrap_err();
    assert!(
        refused.contains("is still in use on this host"),
        "{refused}"
    );
    a.check(true).unwrap();
    stop(&mut *a).unwrap();
}

#[test]
fn mount_options_are_parsed_and_unsafe_ones_rejected() {
    let Some(world) = World::new() else { return };
    let options = "defaults,nofail,_netdev,user,exec,x-systemd.device-timeout=9,nosymfollow,iversion,data=ordered,errors=remount-ro";
    let parameters = [("format", "ext4"), ("options", options)];
    let mut a = world.file_system_resource("a", "1.7", &parameters);
    start(&mut *a).unwrap();
    a.check(true).unwrap();
    stop(&mut *a).unwrap();
    let refused =
        start(&mut *world.file_system_resource("a", "1.7", &[("options", "colour")])).unwrap_err();
    assert!(refused.contains("bad option"), "{refused}");
    assert!(is_free(&world.device));
}

#[test]
fn ntfs_mounts_with_the_available_driver_even_after_a_crash() {
    let Some(world) = World::new() else { return };
    let mut a = world.file_system_resource("a", "1.7", &[("format", "ntfs")]);
    if run("mkfs.ntfs", &["--version"]).is_none() {
        // There are two valid outcomes. Either the file system is not created, because it could not
        // be mounted, or the error names the missing program.
        let missing = start(&mut *a).unwrap_err();
        assert!(missing.contains("ntfs-3g"), "{missing}");
        return test_support::skip("it needs mkfs.ntfs");
    }
    start(&mut *a).unwrap();
    a.check(true).unwrap();
    let page = world.mount_point().join("page");
    fs::write(&page, "kept").unwrap();
    File::open(&page).unwrap().sync_all().unwrap();
    fs::write(world.mount_point().join("late"), "perhaps").unwrap();
    // Copy the disk in the state that it would have if its node lost power now.
    let crashed = world.dir.join("crashed");
    fs::copy(world.dir.join("image"), &crashed).unwrap();
    stop(&mut *a).unwrap();
    assert!(is_free(&world.device));
    fs::copy(&crashed, world.dir.join("image")).unwrap();
    run("blockdev", &["--flushbufs", &world.device]).unwrap();
    start(&mut *a).unwrap();
    a.check(true).unwrap();
    assert_eq!(fs::read(&page).unwrap(), b"kept");
    stop(&mut *a).unwrap();
}
