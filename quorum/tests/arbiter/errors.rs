//! What the documents of the arbiter's errors promise, unless another test shows it.

use super::{Config, Mode, NodeNumber, Profile, World};
use qlog::{Cluster, OpenError};
use quorum::arbiter::{
    Arbiter, LockError, Ownership, Settings, Stage, StartError, WatchdogOptions,
};
use quorum::log::{Claimed, ExpectedCluster, LogError, ParkError, claim, park};
use quorum::lun::LunStorage;
use std::io;
use std::time::Duration;

fn claim_log(world: &World, ownership: &Ownership) -> Result<Claimed<LunStorage, ()>, LogError> {
    let storage = || Ok(world.lun("n1").owned_by(ownership.clone()));
    claim(storage, ownership, "alpha", 1, || ())
}

#[test]
fn arbiter_that_does_not_start_has_changed_nothing() {
    let world = World::new();
    let before = world.state();
    let refusal = |change: &dyn Fn(&mut Settings)| {
        let mut settings = world.settings(1);
        change(&mut settings);
        Arbiter::start(vec![world.disk("n1")], settings).unwrap_err()
    };
    let error = refusal(&|it| it.runtime_dir = world.0.join("disk"));
    assert!(
        matches!(error, StartError::Lock(LockError::File { .. })),
        "{error}"
    );
    let error = refusal(&|it| it.config.times.challenge_wait = Duration::ZERO);
    assert!(matches!(&error, StartError::Host(why) if why.kind() == io::ErrorKind::InvalidInput));
    let error = refusal(&|it| {
        let times = Profile::Fast.times(Mode::Persistent);
        it.config = Config::new(Mode::Persistent, "test", NodeNumber(1), times);
        it.watchdog = Some(WatchdogOptions {
            path: world.0.join("watchdog"),
            accept_no_way_out: false,
        });
    });
    assert!(matches!(error, StartError::Watchdog(_)), "{error}");
    assert_eq!(world.state(), before);
}

#[test]
fn claim_names_what_has_failed_and_a_lost_ownership_stays_lost() {
    let world = World::new();
    let mut owner = world.start(1);
    let ownership = owner.wait_until_held();
    let blank = claim_log(&world, &ownership);
    assert!(matches!(blank, Err(LogError::Open(OpenError::NotALog))));
    let missing = || Err::<LunStorage, _>(io::Error::other("on purpose"));
    let missing = claim(missing, &ownership, "alpha", 1, || ());
    assert!(matches!(missing, Err(LogError::Storage(_))));

    let arbiter = owner.stop_feeding();
    arbiter.release();
    assert!(arbiter.join().is_some());
    let _successor = world.start(1).wait_until_held();
    assert!(!ownership.check().unwrap_err().retaking);
    assert!(ownership.check_before_write().is_err());
    assert!(
        ownership
            .wait_for_proof_beyond(ownership.proved_until())
            .is_err()
    );
    assert!(matches!(
        claim_log(&world, &ownership),
        Err(LogError::Fenced(_))
    ));
}

#[test]
fn claim_that_cannot_be_written_says_so_and_can_be_repeated() {
    let world = World::new();
    world.create_log("alpha");
    let mut owner = world.start(1);
    let ownership = owner.wait_until_held();
    let read_only = || Ok(world.lun("n1").reader());
    let refused = claim(read_only, &ownership, "alpha", 1, || ());
    assert!(matches!(refused, Err(LogError::Claim(_))));
    assert_eq!(claim_log(&world, &ownership).unwrap().log.epoch().0, 1);
}

#[test]
fn label_must_match_only_where_it_says_something() {
    let [own, other] = [Profile::Default, Profile::Fast].map(|it| it.times(Mode::Persistent));
    let check = |name: &str, times| {
        let expected = ExpectedCluster {
            name: "alpha",
            times: Some(&own),
        };
        let name = name.to_owned();
        expected.check(&Cluster { name, times })
    };
    check("", Vec::new()).unwrap();
    check("alpha", own.to_bytes()).unwrap();
    assert!(matches!(
        check("alpha", other.to_bytes()),
        Err(LogError::OtherTimes)
    ));
    assert!(matches!(
        check("beta", Vec::new()),
        Err(LogError::Foreign { .. })
    ));
}

#[test]
fn holder_that_is_not_the_owner_yet_cannot_park() {
    let world = World::new();
    world.create_log("alpha");
    let mut holder = world.start_with(1, |settings| {
        let mut times = settings.config.times;
        (times.stop_time, times.settle) = (Duration::from_secs(60), Duration::from_secs(60));
        settings.config = Config::new(Mode::Persistent, "test", NodeNumber(1), times);
    });
    let ownership = holder.wait_until_held();
    let log = claim_log(&world, &ownership).unwrap().log;
    assert_eq!(ownership.stage(), Stage::Held);
    assert!(matches!(park(&log, &ownership), Err(ParkError::NotOwner)));
    assert_eq!(qlog::peek(&world.lun("n1").reader()).unwrap().parked, None);
    ownership.check().unwrap();
}

#[test]
fn failed_park_ends_the_ownership_all_the_same() {
    let world = World::new();
    world.create_log("alpha");
    let mut owner = world.start(1);
    owner.wait_until_owner();
    let ownership = owner.ownership();
    let log = claim_log(&world, &ownership).unwrap().log;
    // A closed log accepts no further write.
    log.close().unwrap();
    ownership.check().unwrap();
    assert!(matches!(park(&log, &ownership), Err(ParkError::Write(_))));
    assert!(ownership.check().is_err());
}
