//! Tests of file systems on loop devices as resources, fenced on an emulated disk. Without root, a
//! loop device or mkfs.ext4, the tests report that they are skipped, and pass.

#![cfg(feature = "cluster")]
#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod deaf;

use deaf::Deaf;
use quorum::block::{in_use, partitions};
use quorum::kinds::{Kind, Place, filesystem};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::channel;

/// An empty loop device, a mount point, and a disk that can be reserved.
struct World {
    folder: PathBuf,
    device: String,
    others: Vec<String>,
    /// A lock against tests that start a process in a new mount namespace, which would keep our
    /// mount alive.
    _alone: File,
}

impl World {
    fn new() -> Option<Self> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("quorum-kinds-disk-{}-{number}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        fs::create_dir(&folder).unwrap();
        let alone = test_support::lock_for_mounting();
        let has_mkfs = run("mkfs.ext4", &["-V"]).is_some();
        let device = has_mkfs.then(|| loop_device(&folder.join("image")));
        let Some(device) = device.flatten() else {
            test_support::skip("it needs root, a loop device and mkfs.ext4");
            fs::remove_dir_all(folder).unwrap();
            return None;
        };
        Some(Self {
            folder,
            device,
            others: Vec::new(),
            _alone: alone,
        })
    }

    /// Attaches another empty loop device.
    fn attach(&mut self, name: &str) -> String {
        let device = loop_device(&self.folder.join(name)).unwrap();
        self.others.push(device.clone());
        device
    }

    fn at(&self) -> PathBuf {
        self.folder.join("srv/web")
    }

    fn disk(&self, nexus: &str) -> String {
        format!(
            "emu:{}?nexus={nexus}&size=1M",
            self.folder.join("disk").display()
        )
    }

    /// Creates the file system resource for this assignment, on a node that is the given nexus of
    /// the disk.
    fn kind(&self, nexus: &str, assignment: &str, more: &[(&str, &str)]) -> Box<dyn Kind> {
        filesystem::new(self.place(nexus, assignment, more)).unwrap()
    }

    fn place(&self, nexus: &str, assignment: &str, more: &[(&str, &str)]) -> Place {
        let mut place = Place::default();
        place.cluster = "alpha".to_owned();
        place.node = nexus.to_owned();
        place.group = "web".to_owned();
        place.assignment = assignment.to_owned();
        let (at, fence) = (self.at().display().to_string(), self.disk(nexus));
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
    fn keeper(&self) -> Keeper {
        Keeper::start(&[], &self.at())
    }
}

/// A process that stays in a directory until it is dropped.
struct Keeper(Child);

impl Keeper {
    /// Starts the process through the wrapper command `by`, such as `unshare` with its arguments.
    fn start(by: &[&str], folder: &Path) -> Self {
        let line = ["sh", "-c", "echo in; exec sleep 1000"];
        let words = [by, &line].concat();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(folder);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut said = [0; 2];
        std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut said).unwrap();
        // Tests expect the name `sleep`, which the shell has only after its exec.
        let name = format!("/proc/{}/comm", child.id());
        while fs::read_to_string(&name).unwrap() != "sleep\n" {
            assert!(child.try_wait().unwrap().is_none(), "sleep did not start");
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        Self(child)
    }

    fn lives(&mut self) -> bool {
        self.0.try_wait().unwrap().is_none()
    }

    /// Waits for the process's imminent exit, and returns whether it was killed.
    fn was_killed(mut self) -> bool {
        !self.0.wait().unwrap().success()
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        let _gone = self.0.kill();
        let _status = self.0.wait();
    }
}

impl Drop for World {
    fn drop(&mut self) {
        for at in ["srv/web/below", "srv/web", "other-srv"] {
            let at = self.folder.join(at);
            let _was_not_mounted = run("umount", &[at.to_str().unwrap()]);
        }
        for device in self.others.iter().chain([&self.device]) {
            let _gone = run("losetup", &["--detach", device]);
        }
        let _gone = fs::remove_dir_all(&self.folder);
    }
}

fn loop_device(image: &Path) -> Option<String> {
    File::create(image).unwrap().set_len(16 << 20).unwrap();
    run("losetup", &["--find", "--show", image.to_str()?])
}

fn run(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    let said = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    output.status.success().then_some(said)
}

/// Starts the resource and, like a monitor, clears it if the start fails.
fn start(kind: &mut dyn Kind) -> Result<Vec<String>, String> {
    let mut told = Vec::new();
    let started = kind.start(&mut |words| told.push(words.to_owned()));
    if started.is_err() {
        kind.clear().unwrap();
    }
    started.map(|()| told).map_err(|trouble| trouble.0)
}

/// Stops the resource, with a limit: a stop would wait forever, reporting once a second what blocks
/// it.
fn stop(kind: &mut dyn Kind) -> Result<(), String> {
    let mut reports = 0;
    let stopped = kind.stop(&mut |why| {
        reports += 1;
        assert!(reports < 30, "it waits for ever: {why}");
    });
    stopped.map_err(|trouble| trouble.0)
}

fn is_mounted(world: &World) -> bool {
    is_mounted_on(&world.at())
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
    let refused = start(&mut *world.kind("a", "1.7", &[])).unwrap_err();
    assert!(refused.contains("is empty: with format=ext4"), "{refused}");

    let mut a = world.kind("a", "1.7", &[("format", "ext4"), ("options", "noatime")]);
    let told = start(&mut *a).unwrap();
    let on_its_way = format!("makes ext4 on {}", world.device);
    assert_eq!(told, [&*on_its_way, ""], "and that is over");
    assert_eq!(start(&mut *a).unwrap(), [""; 0], "it runs");
    a.check(true).unwrap();
    fs::write(world.at().join("page"), "hello").unwrap();
    stop(&mut *a).unwrap();
    stop(&mut *a).unwrap();
    assert!(!is_mounted(&world));
    assert!(
        a.check(false)
            .unwrap_err()
            .0
            .contains("is not mounted any more")
    );

    let mut b = world.kind("b", "1.9", &[("format", "ext4")]);
    assert_eq!(start(&mut *b).unwrap(), [""; 0], "nothing is made anew");
    assert_eq!(
        fs::read_to_string(world.at().join("page")).unwrap(),
        "hello"
    );
    b.restore().unwrap();
    b.clear().unwrap();
    b.clear().unwrap();
    assert!(!is_mounted(&world));

    let refused = start(&mut *world.kind("a", "1.11", &[("format", "xfs")])).unwrap_err();
    assert!(
        refused.contains("not xfs: is it the right disk?"),
        "{refused}"
    );
}

#[test]
fn whoever_has_lost_the_disk_notices_and_cannot_take_it_back() {
    let Some(mut world) = World::new() else {
        return;
    };
    let mut a = world.kind("a", "1.7", &[("format", "ext4")]);
    start(&mut *a).unwrap();
    // A second device stands in for the other node's own kernel and view of the disk.
    let (device, at) = (world.attach("other"), world.folder.join("other-srv"));
    let other = [
        ("disk", device.as_str()),
        ("at", at.to_str().unwrap()),
        ("format", "ext4"),
    ];
    let mut b = world.kind("b", "2.8", &other);
    start(&mut *b).unwrap();

    for lost in [a.check(true), a.restore()] {
        let lost = lost.unwrap_err().0;
        let by = "(that of the later assignment 8, registered by iqn.2026-01.invalid.emulated:b";
        assert!(
            lost.contains("was taken away by") && lost.contains(by),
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
fn a_file_system_that_takes_no_writes_after_an_error_has_failed_and_starts_again() {
    let Some(world) = World::new() else {
        return;
    };
    let mut a = world.kind("a", "1.7", &[("format", "ext4")]);
    start(&mut *a).unwrap();
    let mut page = File::create(world.at().join("page")).unwrap();
    std::io::Write::write_all(&mut page, b"kept").unwrap();
    page.sync_all().unwrap();
    drop(page);
    a.check(false).unwrap();
    // Simulate a refused journal write. Some kernels still show the file system as writable.
    run(
        "mount",
        &["-o", "remount,abort", world.at().to_str().unwrap()],
    )
    .unwrap();
    for thorough in [false, true] {
        let failed = a.check(thorough).unwrap_err().0;
        assert!(failed.contains("takes no writes any more"), "{failed}");
    }
    a.clear().unwrap();
    start(&mut *a).unwrap();
    a.check(true).unwrap();
    assert_eq!(fs::read(world.at().join("page")).unwrap(), b"kept");
    stop(&mut *a).unwrap();
}

#[test]
fn a_stop_names_whoever_is_in_the_way_and_a_clear_ends_it() {
    let Some(world) = World::new() else { return };
    let mut a = world.kind("a", "1.7", &[("format", "ext4")]);
    start(&mut *a).unwrap();
    let keeper = world.keeper();
    let (said, told) = channel();
    let stopping = std::thread::spawn(move || {
        a.stop(&mut |words| said.send(words.to_owned()).unwrap())
            .unwrap();
    });
    let told = told.recv().unwrap();
    let name = format!(
        "process {} (sleep) has its working directory in it",
        keeper.0.id()
    );
    assert!(
        told.contains("is still in use") && told.contains(&name),
        "{told}"
    );
    assert!(is_mounted(&world), "never by halves");
    // The stop times out.
    world.kind("a", "1.7", &[]).clear().unwrap();
    assert!(!is_mounted(&world));
    assert!(keeper.was_killed());
    stopping.join().unwrap();
}

#[test]
fn a_stop_does_not_wait_for_what_was_killed_and_hangs_in_the_kernel() {
    let Some(world) = World::new() else { return };
    let mut kind = world.kind("a", "1.7", &[("format", "ext4")]);
    start(&mut *kind).unwrap();
    let Some(deaf) = Deaf::mount(&world.folder.join("deaf")) else {
        return stop(&mut *kind).unwrap();
    };
    let mut stuck = Command::new("stat")
        .arg(deaf.at().join("file"))
        .current_dir(world.at())
        .spawn()
        .unwrap();
    deaf.wait_for_question();
    stuck.kill().unwrap();

    let why = stop(&mut *kind).unwrap_err();
    assert!(why.contains("in use") && why.contains("stat"), "{why}");
    drop(deaf);
    stuck.wait().unwrap();
    kind.clear().unwrap();
    assert!(!is_mounted(&world));
}

#[test]
fn what_an_administrator_has_mounted_stays_mounted() {
    let Some(world) = World::new() else { return };
    run("mkfs.ext4", &["-q", &world.device]).unwrap();
    fs::create_dir_all(world.at()).unwrap();
    run("mount", &[&world.device, world.at().to_str().unwrap()]).unwrap();
    let refused = start(&mut *world.kind("a", "1.7", &[])).unwrap_err();
    assert!(
        refused.contains("is mounted on") && refused.contains("not by this group"),
        "{refused}"
    );
    assert!(is_mounted(&world));
}

#[test]
fn what_is_not_fenced_has_to_be_asked_for() {
    let Some(world) = World::new() else { return };
    let format = ("format", "ext4");
    let itself = ("fence", world.device.as_str());
    let refused = start(&mut *world.kind("a", "1.7", &[format, itself])).unwrap_err();
    assert!(refused.contains("fence=none"), "{refused}");
    let mut alone = world.kind("a", "1.7", &[format, ("fence", "none")]);
    start(&mut *alone).unwrap();
    alone.check(true).unwrap();
    stop(&mut *alone).unwrap();
}

#[test]
fn what_is_on_a_disk_is_never_overwritten() {
    let Some(world) = World::new() else { return };
    fs::write(
        world.folder.join("image"),
        [&[7; 512][..], &vec![0; 16 << 20]].concat(),
    )
    .unwrap();
    let refused = start(&mut *world.kind("a", "1.7", &[("format", "ext4")])).unwrap_err();
    assert!(
        refused.contains("carries bytes that are not recognised"),
        "{refused}"
    );
    let image = fs::read(world.folder.join("image")).unwrap();
    assert_eq!(image[..512], [7; 512]);
}

#[test]
fn the_kernel_finds_the_room_behind_the_log() {
    let Some(mut world) = World::new() else {
        return;
    };
    let image = world.folder.join("quorum");
    let layout = partitions::lay_out(7, 100 << 20, 512, 64 << 20).unwrap();
    let file = File::create(&image).unwrap();
    file.set_len(100 << 20).unwrap();
    let attach = ["--find", "--show", "--partscan", image.to_str().unwrap()];
    let disk = run("losetup", &attach).unwrap();
    world.others.push(disk.clone());
    assert_eq!(partitions::rest_of(Path::new(&disk)).unwrap(), None);
    for (at, part) in layout.table {
        file.write_all_at(&part, at).unwrap();
    }
    file.sync_all().unwrap();
    // The table was written bypassing the device, as another node would write it.
    run("blockdev", &["--flushbufs", &disk]).unwrap();
    let found = partitions::rest_of(Path::new(&disk)).unwrap();
    assert_eq!(found, Some(PathBuf::from(format!("{disk}p2"))));
}

#[test]
fn a_start_that_is_refused_harms_nobody_who_uses_the_disk() {
    let Some(world) = World::new() else { return };
    run("mkfs.ext4", &["-q", &world.device]).unwrap();
    let elsewhere = world.folder.join("other-srv");
    fs::create_dir(&elsewhere).unwrap();
    run("mount", &[&world.device, elsewhere.to_str().unwrap()]).unwrap();
    let mut bystander = Keeper::start(&[], &elsewhere);
    for fence in ["none", &world.disk("a")] {
        let kind = || world.kind("a", "1.7", &[("fence", fence), ("format", "ext4")]);
        let unfit = kind().fits().unwrap_err().0;
        assert!(unfit.contains("not by this group"), "{unfit}");
        let refused = kind().start(&mut |_| {}).unwrap_err().0;
        assert!(
            refused.contains("is still in use on this host"),
            "{refused}"
        );
        // Another process clears the resource, and a later monitor does so again.
        kind().clear().unwrap();
        kind().clear().unwrap();
    }
    assert!(bystander.lives() && is_mounted_on(&elsewhere));
    // The refused start has not reserved the disk either.
    let free = ("at", elsewhere.to_str().unwrap());
    let refused = world.kind("b", "1.6", &[free]).restore().unwrap_err().0;
    assert!(refused.contains("is not reserved"), "{refused}");
}

#[test]
fn what_somebody_else_has_mounted_since_is_left_alone() {
    let Some(world) = World::new() else { return };
    let mut a = world.kind("a", "1.7", &[("format", "ext4"), ("fence", "none")]);
    start(&mut *a).unwrap();
    // An administrator unmounts the file system by hand, and mounts it elsewhere.
    let elsewhere = world.folder.join("other-srv");
    fs::create_dir(&elsewhere).unwrap();
    run("umount", &[world.at().to_str().unwrap()]).unwrap();
    run("mount", &[&world.device, elsewhere.to_str().unwrap()]).unwrap();
    let mut bystander = Keeper::start(&[], &elsewhere);
    let left = world.kind("a", "1.7", &[]).clear().unwrap_err().0;
    let name = format!("process {} (sleep)", bystander.0.id());
    assert!(
        left.contains("somebody else") && left.contains(&name),
        "{left}"
    );
    assert!(bystander.lives() && is_mounted_on(&elsewhere));
    drop(bystander);
    run("umount", &[elsewhere.to_str().unwrap()]).unwrap();
    world.kind("a", "1.7", &[]).clear().unwrap();
}

#[test]
fn it_leaves_every_place_where_it_is_mounted_by_then() {
    let Some(world) = World::new() else { return };
    let mut a = world.kind("a", "1.7", &[("format", "ext4")]);
    start(&mut *a).unwrap();
    let (below, bound) = (world.at().join("below"), world.folder.join("other-srv"));
    for folder in [&below, &bound] {
        fs::create_dir(folder).unwrap();
    }
    let names = [&world.at(), &below, &bound].map(|path| path.to_str().unwrap().to_owned());
    run("mount", &["-t", "tmpfs", "none", &names[1]]).unwrap();
    run("mount", &["--bind", &names[0], &names[2]]).unwrap();
    let apart = ["unshare", "--mount", "--propagation", "private"];
    let mut apart = Keeper::start(&apart, Path::new("/"));
    stop(&mut *a).unwrap();
    assert!(is_free(&world.device) && !is_mounted(&world));
    assert!(apart.lives(), "it has only lost sight of it");
}

#[test]
fn who_cannot_let_it_go_and_does_not_use_it_lives_on() {
    let Some(world) = World::new() else { return };
    let can = run("unshare", &["--user", "--map-root-user", "--mount", "true"]);
    if can.is_none() {
        return test_support::skip("it needs user namespaces");
    }
    let mut a = world.kind("a", "1.7", &[("format", "ext4")]);
    start(&mut *a).unwrap();
    // Mounts that a user namespace has inherited are locked, and cannot be removed from it.
    let locked = ["unshare", "--user", "--map-root-user", "--mount"];
    let mut bystander = Keeper::start(&locked, Path::new("/"));
    let user = Keeper::start(&locked, &world.at());
    world.kind("a", "1.7", &[]).clear().unwrap();
    assert!(!is_mounted(&world) && user.was_killed() && bystander.lives());
    let read_only = |table: String| {
        let mut lines = table.lines().filter(|line| line.contains(&world.device));
        lines.next().is_some_and(|line| line.contains(" ro")) && lines.next().is_none()
    };
    let mounts = format!("/proc/{}/mountinfo", bystander.0.id());
    assert!(read_only(fs::read_to_string(mounts).unwrap()));
    // The remaining mount's cache would be stale if another node had written to the disk.
    let refused = start(&mut *world.kind("a", "1.9", &[])).unwrap_err();
    assert!(
        refused.contains("is still in use on this host"),
        "{refused}"
    );
    assert!(bystander.lives());
    drop(bystander);
    start(&mut *world.kind("a", "1.11", &[])).unwrap();
    stop(&mut *world.kind("a", "1.11", &[])).unwrap();
    assert!(is_free(&world.device));
}

#[test]
fn two_resources_of_a_group_can_have_one_file_system() {
    let Some(world) = World::new() else { return };
    let elsewhere = world.folder.join("other-srv");
    let mut a = world.kind("a", "1.7", &[("format", "ext4")]);
    let second = || {
        let mut place = world.place("a", "1.7", &[("at", elsewhere.to_str().unwrap())]);
        place.resource = "second".to_owned();
        filesystem::new(place).unwrap()
    };
    start(&mut *a).unwrap();
    second().fits().unwrap();
    start(&mut *second()).unwrap();
    fs::write(elsewhere.join("page"), "both").unwrap();
    assert_eq!(fs::read(world.at().join("page")).unwrap(), b"both");
    let mut of_second = Keeper::start(&[], &elsewhere);
    let of_first = world.keeper();
    world.kind("a", "1.7", &[]).clear().unwrap();
    assert!(of_first.was_killed() && !is_mounted(&world));
    assert!(of_second.lives());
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
fn options_are_those_of_mount() {
    let Some(world) = World::new() else { return };
    let options = "defaults,nofail,_netdev,user,exec,x-systemd.device-timeout=9,nosymfollow,iversion,data=ordered,errors=remount-ro";
    let parameters = [("format", "ext4"), ("options", options)];
    let mut a = world.kind("a", "1.7", &parameters);
    start(&mut *a).unwrap();
    a.check(true).unwrap();
    stop(&mut *a).unwrap();
    let refused = start(&mut *world.kind("a", "1.7", &[("options", "colour")])).unwrap_err();
    assert!(refused.contains("bad option"), "{refused}");
    assert!(is_free(&world.device));
}

#[test]
fn ntfs_is_mounted_by_what_there_is_also_after_a_crash() {
    let Some(world) = World::new() else { return };
    let mut a = world.kind("a", "1.7", &[("format", "ntfs")]);
    if run("mkfs.ntfs", &["--version"]).is_none() {
        // Either nothing is created because it could not be mounted, or the error names the missing
        // program.
        let missing = start(&mut *a).unwrap_err();
        assert!(missing.contains("ntfs-3g"), "{missing}");
        return test_support::skip("it needs mkfs.ntfs");
    }
    start(&mut *a).unwrap();
    a.check(true).unwrap();
    let page = world.at().join("page");
    fs::write(&page, "kept").unwrap();
    File::open(&page).unwrap().sync_all().unwrap();
    fs::write(world.at().join("late"), "perhaps").unwrap();
    // Capture the disk as a power loss of its node would leave it.
    let crashed = world.folder.join("crashed");
    fs::copy(world.folder.join("image"), &crashed).unwrap();
    stop(&mut *a).unwrap();
    assert!(is_free(&world.device));
    fs::copy(&crashed, world.folder.join("image")).unwrap();
    run("blockdev", &["--flushbufs", &world.device]).unwrap();
    start(&mut *a).unwrap();
    a.check(true).unwrap();
    assert_eq!(fs::read(&page).unwrap(), b"kept");
    stop(&mut *a).unwrap();
}
