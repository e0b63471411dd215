//! Elections on the disk of `quorum::testing`, with real threads and the real clock.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod errors;
mod following;
mod gated;
mod hangs;
mod key_values;
mod settling;

use qlog::{Cluster, Format, Storage};
use quorum::election::{
    Election, Error, ErrorKind, Leader, Pending, Profile, Rejection, State, StateError, Takeover,
};
use quorum::lun::{Lun, LunStorage};
use quorum::testing::Disk;
use quorum_arbiter::host::presence;
use quorum_arbiter::host::presence::Program;
use std::os::unix::fs::FileExt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(60);

/// The number of records, each of which must begin with `SIGN`.
#[derive(Default)]
struct Count<const SIGN: u8 = b'+'>(u64);

impl<const SIGN: u8> State for Count<SIGN> {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        // Counted first, so that a rejection has something to undo.
        self.0 += 1;
        assert_ne!(record, b"panic", "on purpose");
        record.strip_prefix(&[SIGN]).ok_or("unknown record")?;
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().into()
    }

    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        Ok(Self(u64::from_le_bytes(bytes.try_into()?)))
    }
}

struct Wakeups(Sender<()>);

impl Wake for Wakeups {
    fn wake(self: Arc<Self>) {
        let _done = self.0.send(());
    }
}

/// Polls only after a wake-up, so that a lost one fails the test.
#[track_caller]
fn block_on<T>(future: impl Future<Output = T> + Send) -> T {
    let (sender, wakeups) = channel();
    let waker = Waker::from(Arc::new(Wakeups(sender)));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => return result,
            Poll::Pending => wakeups.recv_timeout(TIMEOUT).unwrap(),
        }
    }
}

#[track_caller]
fn ok<T: Send>(pending: Pending<Result<T, Error>>) -> T {
    block_on(pending).unwrap()
}

#[track_caller]
fn failure<T: Send>(pending: Pending<Result<T, Error>>) -> ErrorKind {
    block_on(pending).err().unwrap().kind()
}

fn node(disk: &Disk, number: u8) -> Election<Count> {
    disk.election(number).open().unwrap()
}

fn add(leader: &Leader<Count>) -> Pending<Result<u64, Error>> {
    leader.commit("+", |count| count.0)
}

fn raw(disk: &Disk) -> LunStorage {
    let device = scsi::emulated::open(&disk.name(), TIMEOUT).unwrap();
    Lun::open(Box::new(device), TIMEOUT).unwrap().unfenced()
}

#[track_caller]
fn wait_until_listed(disk: &Disk, number: u8, states: &[&str]) {
    let (dir, began) = (disk.host_files(number).join("run"), Instant::now());
    let listed = || presence::list(&dir, Program::Election).into_iter();
    while Vec::from_iter(listed().map(|it| it.state)) != states {
        assert!(began.elapsed() < TIMEOUT);
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn state_survives_checkpoints_and_hand_overs() {
    let disk = Disk::new().unwrap();
    let (first, second) = (node(&disk, 1), node(&disk, 2));
    assert_eq!(ok(second.leader()), None);
    let observed = second.observe(None);
    let leader = ok(first.campaign());
    assert_eq!(ok(observed), Some(1));
    wait_until_listed(&disk, 1, &["owner"]);
    // Together these are larger than the disk.
    let record = |n: u64| vec![b'+'; if n.is_multiple_of(10) { 200_000 } else { 500 }];
    let commits = Vec::from_iter((0..250).map(|n| leader.commit(record(n), |count| count.0)));
    assert!(commits.into_iter().map(ok).eq(1..=250));
    for (record, why) in [
        (vec![b'-'], Rejection::ByState),
        (vec![b'+'; 2 << 20], Rejection::RecordTooLarge),
    ] {
        let error = block_on(leader.commit(record, |_| ())).unwrap_err();
        assert_eq!(
            (error.kind(), error.rejection()),
            (ErrorKind::Rejected, Some(why))
        );
    }
    drop(add(&leader));
    assert_eq!(
        block_on(async { leader.read(|count| count.0).await }).unwrap(),
        251
    );

    let (earlier, waiting) = (leader.fencing_number(), second.campaign());
    ok(leader.resign());
    second.notify_handover();
    let leader = ok(waiting);
    assert!(leader.fencing_number() > earlier);
    assert_eq!(ok(add(&leader)), 252);
    ok(leader.resign());
    assert_eq!(ok(first.leader()), None);
    let other_program = disk.election(3).open::<Count<b'-'>>();
    assert_eq!(other_program.unwrap_err().kind(), ErrorKind::BadLog);
    let other_times = disk.election(4).profile(Profile::Classic).open::<Count>();
    assert_eq!(other_times.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[test]
fn profile_is_chosen_by_name_and_reports_what_it_means() {
    let disk = Disk::new().unwrap();
    let medium = disk.election(1).profile_named("medium");
    let timing = medium.timing().unwrap();
    let spans = [timing.longest_pause, timing.stop_time, timing.takeover];
    assert_eq!(spans.map(|span| span.as_millis()), [1450, 1000, 7200]);
    let election = medium.open::<Count>().unwrap();
    assert_eq!(election.timing(), timing);
    let _leader = ok(election.campaign());

    let other = disk.election(2).takeover(Duration::from_secs(10));
    let refusal = other.open::<Count>().unwrap_err().to_string();
    let difference = "the log has the profile medium, but this node has a takeover time of 10 s";
    assert!(refusal.starts_with(difference), "{refusal}");
    let unknown = disk.election(2).profile_named("slow").open::<Count>();
    assert_eq!(unknown.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[test]
fn leader_repairs_a_bad_sector_before_its_successor_needs_it() {
    let (disk, (sender, events)) = (Disk::new().unwrap(), channel());
    let first = disk
        .election(1)
        .on_event(move |event| drop(sender.send(event.to_string())));
    let first = first.open::<Count>().unwrap();
    let leader = ok(first.campaign());
    ok(leader.commit(vec![b'+'; 20_000], |_| ()));
    ok(add(&leader));
    let path = disk.host_files(1).with_file_name("disk");
    let image = std::fs::read(&path).unwrap();
    let sector = image
        .chunks(4096)
        .position(|it| it == [b'+'; 4096])
        .unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[0xdb; 512], sector as u64 * 4096)
        .unwrap();
    while !events.recv_timeout(TIMEOUT).unwrap().contains("repaired") {}
    ok(leader.resign());
    let second = node(&disk, 2);
    assert_eq!(ok(add(&ok(second.campaign()))), 3);
}

#[test]
fn waiting_candidate_emits_its_verdict() {
    let (disk, (sender, verdicts)) = (Disk::new().unwrap(), channel());
    let first = node(&disk, 1);
    let _leader = ok(first.campaign());
    let second = disk.election(2).on_event(move |event| {
        let _test_is_over = event.takeover().map(|it| sender.send(it.clone()));
    });
    let second = second.open::<Count>().unwrap();
    let _campaign = second.campaign();
    assert_eq!(verdicts.recv_timeout(TIMEOUT), Ok(Takeover::Ready));
}

/// All records since the last empty one.
#[derive(Default)]
struct Joined(Vec<u8>);

impl State for Joined {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        if record.is_empty() {
            self.0.clear();
        }
        self.0.extend(record);
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        Ok(Self(bytes.into()))
    }
}

#[test]
fn full_log_warns_refuses_growth_and_can_be_shrunk() {
    let disk = Disk::new().unwrap();
    let (sender, events) = channel();
    let lead = |number| {
        let sender = sender.clone();
        let builder = disk
            .election(number)
            .log_bytes(1 << 20)
            .on_event(move |event| drop(sender.send(event.to_string())));
        ok(builder.open::<Joined>().unwrap().campaign())
    };
    let leader = lead(1);
    let grow = || block_on(leader.commit(vec![1; 10_000], |_| ()));
    (0..9).for_each(|_| grow().unwrap());
    while !events
        .recv_timeout(TIMEOUT)
        .unwrap()
        .contains("nearly full")
    {}
    assert_eq!(grow().unwrap_err().rejection(), Some(Rejection::LogFull));
    assert_eq!(ok(leader.usage()).state_bytes, 90_000);
    ok(leader.commit("", |_| ()));
    ok(leader.commit("b", |_| ()));
    ok(leader.resign());
    assert_eq!(ok(lead(2).read(Joined::snapshot)), b"b");
}

#[test]
fn commits_continue_exactly_once_after_a_cut_path() {
    let disk = Arc::new(Disk::with_paths(2).unwrap());
    let leader = ok(node(&disk, 1).campaign());
    let cutter = Arc::clone(&disk);
    let interrupted = leader.commit("+", move |_| cutter.cut(1, 0));
    assert_eq!(ok(add(&leader)), 2);
    ok(interrupted);
    assert_eq!(ok(add(&leader)), 3, "the replayed state agrees");
}

#[test]
#[ignore = "slow"]
fn leader_that_cannot_write_steps_down() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    assert_eq!(ok(add(&leader)), 1);
    let waiting = node(&disk, 2).campaign();
    disk.fail_writes(1);
    assert!(block_on(add(&leader)).is_err());
    let successor = ok(waiting);
    assert!(leader.check().is_err());
    assert_eq!(failure(add(&leader)), ErrorKind::NotLeader);
    assert_eq!(ok(add(&successor)), 2);
}

#[test]
#[ignore = "slow"]
fn campaign_outlasts_a_power_loss() {
    let disk = Arc::new(Disk::new().unwrap());
    let election = node(&disk, 1);
    let leader = ok(election.campaign());
    assert_eq!(ok(add(&leader)), 1);
    let switch = Arc::clone(&disk);
    let interrupted = leader.commit("+", move |_| switch.power_off());
    let again = election.campaign();
    assert_eq!(failure(interrupted), ErrorKind::OutcomeUnknown);
    assert_eq!(failure(leader.read(|_| ())), ErrorKind::NotLeader);
    disk.power_on().unwrap();
    assert_eq!(ok(add(&ok(again))), 2);
    let why = block_on(leader.lost()).to_string();
    assert_eq!(block_on(leader.resign()).unwrap_err().to_string(), why);
}

#[test]
fn dropped_campaign_withdraws_even_if_it_has_won() {
    let disk = Disk::new().unwrap();
    let won = node(&disk, 1).campaign();
    wait_until_listed(&disk, 1, &["owner"]);
    let waiting = node(&disk, 2).campaign();
    wait_until_listed(&disk, 2, &["contending"]);
    drop(waiting);
    wait_until_listed(&disk, 2, &[]);
    drop(won);
    wait_until_listed(&disk, 1, &[]);
    let mut opened = scsi::disk::open(&disk.name(), &Default::default()).unwrap();
    let state = scsi::procedures::read_state(&mut opened.paths, TIMEOUT).unwrap();
    assert_eq!(state.registrations, []);
}

#[test]
#[ignore = "slow"]
fn dropped_leader_that_found_the_disk_reserved_leaves_it_so() {
    let disk = Disk::new().unwrap();
    ok(ok(node(&disk, 1).campaign()).resign());
    let (sender, events) = channel();
    let second = disk
        .election(2)
        .on_event(move |event| drop(sender.send(event.to_string())));
    drop(ok(second.open::<Count>().unwrap().campaign()));
    while !events
        .recv_timeout(TIMEOUT)
        .unwrap()
        .contains("stays reserved")
    {}
    let mut opened = scsi::disk::open(&disk.name(), &Default::default()).unwrap();
    let state = scsi::procedures::read_state(&mut opened.paths, TIMEOUT).unwrap();
    assert!(state.reservation.is_some());
    assert_eq!(ok(add(&ok(node(&disk, 3).campaign()))), 1);
}

#[test]
#[ignore = "slow"]
fn leader_that_is_not_fed_or_whose_state_panics_loses_the_lead() {
    let disks = [Disk::new().unwrap(), Disk::new().unwrap()];
    let watched = disks[0]
        .election(1)
        .health_timeout(Duration::from_millis(1));
    let unfed = watched.open::<Count>().unwrap().campaign();
    let leader = ok(node(&disks[1], 1).campaign());
    assert!(block_on(leader.commit("panic", |_| ())).is_err());
    assert_eq!(block_on(leader.lost()).kind(), ErrorKind::Host);
    let leader = ok(unfed);
    assert_eq!(block_on(leader.lost()).kind(), ErrorKind::NotLeader);
}

#[test]
fn only_a_blank_disk_or_the_own_log_is_accepted() {
    let disk = Disk::new().unwrap();
    let refusal = |name: &str, number| {
        let opened = Election::builder(disk.name(), name, number).open::<Count>();
        opened.unwrap_err().kind()
    };
    assert_eq!(refusal("test", 1), ErrorKind::NoLog);
    for (name, number) in [("test", 0), ("", 1), ("a b", 1), (&"x".repeat(49), 1)] {
        assert_eq!(refusal(name, number), ErrorKind::InvalidInput);
    }
    let (opened_while_blank, storage) = (node(&disk, 1), raw(&disk));
    storage.write_at(2 << 20, &[1; 512]).unwrap();
    assert_eq!(failure(opened_while_blank.campaign()), ErrorKind::InUse);
    let of_cluster = quorum_protocol::arbitration::log_name_with_id("test", 7);
    for name in ["", "test", "election:other", &of_cluster] {
        let format = Format::for_region(storage.region_bytes(), 512).unwrap();
        let label = Cluster {
            name: name.to_owned(),
            times: Vec::new(),
        };
        qlog::create(&storage, format, label, &mut |_| {}).unwrap();
        let opened = disk.election(1).open::<Count>();
        assert_eq!(opened.unwrap_err().kind(), ErrorKind::InUse, "{name}");
    }
}

#[test]
fn other_cluster_software_beside_the_log_needs_consent() {
    let disk = Disk::new().unwrap();
    let mut block = [0; 512];
    block[..4].copy_from_slice(b"\x10\x20\x21\x12");
    raw(&disk).write_at(2 << 20, &block).unwrap();
    let builder = disk.election(1).log_bytes(1 << 20);
    let error = builder.clone().open::<Count>().unwrap_err();
    assert!(error.to_string().contains("sanlock"), "{error}");
    builder.accept_shared_content().open::<Count>().unwrap();
}

#[test]
#[ignore = "slow"]
fn log_that_has_vanished_is_not_created_again() {
    let disk = Disk::new().unwrap();
    let creator = node(&disk, 1);
    let leader = ok(creator.campaign());
    wait_until_listed(&disk, 1, &["owner"]);
    drop(leader);
    wait_until_listed(&disk, 1, &[]);
    let (latecomer, storage) = (node(&disk, 2), raw(&disk));
    storage.write_at(0, &vec![0; 4 << 20]).unwrap();
    for election in [creator, latecomer] {
        assert_eq!(failure(election.campaign()), ErrorKind::NoLog);
    }
    // Neither does a new process, whether its host has led or only followed.
    for host in [1, 2] {
        let error = disk.election(host).open::<Count>().unwrap_err();
        assert!(error.to_string().contains("has lost its log"), "{error}");
    }
    let format = Format::for_region(storage.region_bytes(), 512).unwrap();
    let label = Cluster {
        name: "election:test".to_owned(),
        times: Vec::new(),
    };
    qlog::create(&storage, format, label, &mut |_| {}).unwrap();
    assert!(ok(node(&disk, 2).campaign()).fencing_number() > 1);
}

#[test]
fn leader_stops_when_another_holder_claims_its_log() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    let name = disk.name();
    let of_leader = format!("{}=node1-path0", name.rsplit_once('=').unwrap().0);
    let mut opened = scsi::disk::open(&of_leader, &scsi::disk::Options::default()).unwrap();
    let lun = Lun::on_disk(&mut opened, Duration::from_secs(30)).unwrap();
    let mut found = qlog::open(lun.unfenced(), &mut ()).unwrap();
    let claimant = qlog::maintenance::Claimant {
        term_id: 9,
        node: 9,
        host: "rival".to_owned(),
        wall_ms: 0,
    };
    let observed = qlog::maintenance::Observations::default();
    qlog::maintenance::record_term(&mut found, claimant, observed, &[]);
    let claim = qlog::Claim::new(qlog::Owner { node: 9, key: 9 }, qlog::Fencing::Unfenced);
    found.claim(claim).unwrap();
    let error = block_on(leader.lost());
    assert!(error.to_string().contains("(node 9)"), "{error}");
}

#[test]
fn campaign_on_the_nexus_of_another_node_fails() {
    let disk = Disk::new().unwrap();
    ok(ok(node(&disk, 1).campaign()).resign());
    let name = disk.name();
    let of_second = format!("{}=node2-path0", name.rsplit_once('=').unwrap().0);
    let mut shared = scsi::SharedDisk::open(&of_second, &scsi::Access::new()).unwrap();
    let key_of_first = shared.state().unwrap().registrations[0].key;
    drop(shared.register(key_of_first).unwrap());
    assert_eq!(failure(node(&disk, 2).campaign()), ErrorKind::InUse);
}

#[test]
fn observers_share_one_connection() {
    let disk = Disk::new().unwrap();
    let election = node(&disk, 1);
    let observers = Vec::from_iter((0..100).map(|_| election.observe(None)));
    assert_eq!(ok(election.leader()), None);
    let file = disk
        .host_files(1)
        .with_file_name("disk")
        .canonicalize()
        .unwrap();
    let open = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    let to_disk = open.filter(|fd| fd.path().read_link().is_ok_and(|to| to == file));
    assert!((1..5).contains(&to_disk.count()));
    disk.power_off();
    for observer in observers {
        assert_eq!(failure(observer), ErrorKind::Unavailable);
    }
}

#[test]
#[ignore = "slow"]
fn closures_fail_alone_and_a_resignation_stores_all_earlier_commits() {
    let disk = Disk::new().unwrap();
    let leader = Arc::new(ok(node(&disk, 1).campaign()));
    let panics = |count: &Count| assert_eq!(count.0, 99, "on purpose");
    assert_eq!(failure(leader.read(panics)), ErrorKind::Host);
    assert_eq!(
        failure(leader.commit("+", panics)),
        ErrorKind::OutcomeUnknown
    );
    let inner = Arc::clone(&leader);
    let nested = ok(leader.read(move |_| (add(&inner).wait(), failure(inner.usage()))));
    assert_eq!(nested.0.unwrap_err().kind(), ErrorKind::OutcomeUnknown);
    assert_eq!(nested.1, ErrorKind::InvalidInput);

    let (resume, paused) = channel::<()>();
    drop(leader.read(move |_| paused.recv()));
    (0..300).for_each(|_| drop(add(&leader)));
    let resigned = [leader.hand_over(), leader.hand_over()];
    assert_eq!(failure(add(&leader)), ErrorKind::NotLeader);
    drop((leader, resume));
    resigned.into_iter().for_each(ok);

    let leader = ok(node(&disk, 2).campaign());
    assert_eq!(ok(leader.read(|count| count.0)), 302);
    disk.fail_writes(2);
    drop(add(&leader));
    assert!(block_on(leader.resign()).is_err());
}

#[test]
fn follower_reads_the_state_and_the_leader_and_reports_its_age() {
    let disk = Disk::with_paths(2).unwrap();
    let follower = node(&disk, 2);
    let mut reading = ok(follower.read(|count| count.0));
    assert_eq!((reading.position, &reading.leader), (0, &None));
    let leader = ok(disk
        .election(1)
        .advertise("a:80")
        .open()
        .unwrap()
        .campaign());
    ok(add(&leader));
    // The term continues in a new epoch.
    disk.cut(1, 0);
    ok(add(&leader));
    while reading.value < 2 {
        reading = ok(follower.watch(&reading, |count| count.0));
    }
    let shown = reading.leader.clone().unwrap();
    assert_eq!(
        (reading.position, shown.node, shown.term),
        (2, 1, leader.fencing_number())
    );
    assert_eq!(shown.value, b"a:80");
    assert_eq!(
        failure(follower.read(|count| assert_eq!(count.0, 0, "on purpose"))),
        ErrorKind::Host
    );

    disk.power_off();
    let since = Instant::now();
    assert_eq!(
        failure(follower.watch(&reading, |_| ())),
        ErrorKind::Unavailable
    );
    let (outage, stale) = (since.elapsed(), ok(follower.read(|count| count.0)));
    assert!(stale.value == 2 && stale.age >= outage);
}

#[test]
fn standby_that_cannot_replay_fails_without_taking_the_disk() {
    let play = |ending: &str| {
        let disk = Disk::new().unwrap();
        let leader = ok(node(&disk, 1).campaign());
        let older = disk.election(2).open::<Count<b'-'>>().unwrap();
        let waiting = older.campaign();
        wait_until_listed(&disk, 2, &["contending"]);
        ok(add(&leader));
        match ending {
            "resigns" => ok(leader.hand_over()),
            "dies before its seal" => disk.cut(1, 0),
            _ => {}
        }
        older.notify_handover();
        assert_eq!(failure(waiting), ErrorKind::BadLog, "{ending}");
        assert_eq!(qlog::peek(&raw(&disk)).unwrap().owner.node, 1, "{ending}");
    };
    std::thread::scope(|scope| {
        for ending in ["stays", "resigns", "dies before its seal"] {
            scope.spawn(move || play(ending));
        }
    });
}

/// Hangs in `apply`, but only once its node holds the disk.
#[derive(Default)]
struct Hanging;

impl State for Hanging {
    fn apply(&mut self, _: &[u8]) -> Result<(), StateError> {
        if std::thread::current().name() == Some("election-log") {
            std::thread::sleep(2 * TIMEOUT);
        }
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(_: &[u8]) -> Result<Self, StateError> {
        Ok(Self)
    }
}

#[test]
#[ignore = "slow"]
fn hung_replay_fails_and_gives_the_disk_up() {
    let disk = Disk::new().unwrap();
    let leader = ok(node(&disk, 1).campaign());
    ok(add(&leader));
    ok(leader.resign());
    let watched = disk.election(2).health_timeout(Duration::from_secs(1));
    let election = watched.open::<Hanging>().unwrap();
    assert_eq!(failure(election.campaign()), ErrorKind::Host);
    let mut shared = scsi::SharedDisk::open(&disk.name(), &scsi::Access::new()).unwrap();
    assert!(shared.state().unwrap().reservation.is_some());
    assert_eq!(ok(add(&ok(node(&disk, 3).campaign()))), 2);
}

#[test]
fn a_leader_does_not_answer_a_read_by_its_clock_alone() {
    let disk = Disk::new().unwrap();
    let election = disk.election(1).open::<Count>().unwrap();
    let leader = block_on(election.campaign()).unwrap();
    assert_eq!(block_on(leader.read(|count| count.0)).unwrap(), 0);
    disk.cut(1, 0);
    let refusal = block_on(leader.read(|count| count.0)).unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::NotLeader, "{refusal}");
}
