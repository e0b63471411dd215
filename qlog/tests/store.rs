//! `Store` in a file. `sim::store` crashes it.
#![expect(clippy::unwrap_used, reason = "tests")]

use qlog::storage::FileStorage;
use qlog::{Cluster, Format, Lsn, State, StateError, Store, StoreError};
use std::fs;
use std::path::Path;
use test_support::Scratch;

const FILE_BYTES: u64 = 1 << 20;

/// All records, joined. It rejects the byte `BAD`, in `apply` only after it has changed.
#[derive(Default, Debug)]
struct Joined<const BAD: u8 = b'!'>(Vec<u8>);

impl<const BAD: u8> State for Joined<BAD> {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        self.0.extend(record);
        Self::restore(record).map(drop)
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        if snapshot.contains(&BAD) {
            return Err("a bad byte".into());
        }
        Ok(Self(snapshot.to_vec()))
    }
}

fn open(path: &Path) -> Result<Store<Joined>, StoreError> {
    Store::open_or_create_sized(path, FILE_BYTES)
}

fn stored(path: &Path) -> Vec<u8> {
    open(path).unwrap().state().unwrap().snapshot()
}

#[test]
fn a_refused_change_leaves_no_trace() {
    let dir = Scratch::dir();
    let path = dir.join("s");
    let mut store = open(&path).unwrap();
    store.commit(b"a").unwrap();
    assert!(matches!(store.commit(b"!"), Err(StoreError::Rejected(_))));
    let large = store.commit(&vec![0; 60 << 10]);
    assert!(matches!(large, Err(StoreError::RecordTooLarge { .. })));
    let unreadable = store.replace(Joined(b"!".into()));
    assert!(matches!(unreadable, Err(StoreError::BadSnapshot(_))));
    store.commit(b"").unwrap();
    assert_eq!(store.commit(b"b").unwrap().0, b"ab");
    drop(store);
    assert_eq!(stored(&path), b"ab");
}

#[test]
fn a_failed_replay_changes_nothing() {
    let dir = Scratch::dir();
    let (record, snapshot) = (dir.join("r"), dir.join("s"));
    open(&record).unwrap().commit(b"x").unwrap();
    open(&snapshot)
        .unwrap()
        .replace(Joined(b"x".into()))
        .unwrap();
    for (path, at) in [(record, Lsn(1)), (snapshot, Lsn(0))] {
        open(&path).unwrap().commit(b"y").unwrap();
        let before = fs::read(&path).unwrap();
        let opened = Store::<Joined<b'x'>>::open(&path);
        assert!(matches!(opened, Err(StoreError::Replay { lsn, .. }) if lsn == at));
        assert!(fs::read(&path).unwrap() == before);
        assert_eq!(stored(&path), b"xy");
    }
}

#[test]
fn other_files_are_left_alone() {
    let dir = Scratch::dir();
    let [text, zeros, log] = ["text", "zeros", "log"].map(|name| dir.join(name));
    fs::write(&text, "notes").unwrap();
    fs::write(&zeros, vec![0; 1 << 20]).unwrap();
    let file = FileStorage::create(&log, FILE_BYTES).unwrap();
    let format = Format::for_region(FILE_BYTES, 4096).unwrap();
    qlog::create(&file, format, Cluster::default(), &mut |_| {}).unwrap();
    drop(file);
    for path in [text, zeros, log] {
        let before = fs::read(&path).unwrap();
        let opened = open(&path);
        assert!(matches!(opened, Err(StoreError::NotAStore)), "{opened:?}");
        assert!(fs::read(&path).unwrap() == before);
    }
}

#[test]
fn one_of_many_finishes_an_interrupted_creation() {
    let dir = Scratch::dir();
    let (path, draft) = (dir.join("s"), dir.join("s.qlog-new"));
    fs::write(&path, "").unwrap();
    fs::write(&draft, "torn").unwrap();
    let results = std::thread::scope(|scope| {
        let threads = [(); 4].map(|()| scope.spawn(|| open(&path)));
        threads.map(|thread| thread.join().unwrap())
    });
    let errors: Vec<_> = results
        .iter()
        .filter_map(|one| one.as_ref().err())
        .collect();
    assert_eq!(errors.len(), 3);
    assert!(
        errors
            .iter()
            .all(|error| matches!(error, StoreError::Locked(_)))
    );
    assert!(!draft.exists());
}

#[test]
fn a_state_that_outgrows_its_store_can_be_moved_or_pruned() {
    let dir = Scratch::dir();
    let (path, larger) = (dir.join("s"), dir.join("larger"));
    let mut store = open(&path).unwrap();
    let record = vec![7; 59 << 10];
    let commits = (0..20)
        .take_while(|_| store.commit(&record).is_ok())
        .count();
    let full = store.commit(&record);
    assert!(matches!(full, Err(StoreError::StateTooLarge { max, .. }) if max == 96 << 10));
    drop(store);
    let all = stored(&path);
    assert_eq!(all.len(), commits * record.len());

    let mut store = Store::<Joined>::open_or_create_sized(&larger, 4 << 20).unwrap();
    store.replace(Joined(all.clone())).unwrap();
    drop(store);
    assert!(stored(&larger) == all);

    let mut store = open(&path).unwrap();
    store.replace(Joined::default()).unwrap();
    store.commit(&record).unwrap();
    drop(store);
    assert!(stored(&path) == record);
}

#[test]
fn a_replacement_survives_damage_to_either_copy() {
    let dir = Scratch::dir();
    let path = dir.join("s");
    let mut store = open(&path).unwrap();
    store.replace(Joined(b"old state".into())).unwrap();
    store.replace(Joined(b"new state".into())).unwrap();
    drop(store);
    let image = fs::read(&path).unwrap();
    let blocks = (0..image.len()).step_by(4096);
    let copies: Vec<_> = blocks
        .filter(|at| image[*at..].starts_with(b"new state"))
        .collect();
    assert_eq!(copies.len(), 2);
    for at in copies {
        let mut damaged = image.clone();
        damaged[at..][..4096].fill(0);
        fs::write(&path, damaged).unwrap();
        assert_eq!(stored(&path), b"new state");
    }
}

/// A number of bytes. The record `-N` removes some, `+N` adds some, and any other adds its length.
#[derive(Default, Debug)]
struct Heap(usize);

impl State for Heap {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        let change = str::from_utf8(record)?
            .parse()
            .unwrap_or(record.len().cast_signed());
        self.0 = self.0.checked_add_signed(change).ok_or("too few")?;
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        vec![0; self.0]
    }

    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        Ok(Self(snapshot.len()))
    }
}

#[test]
fn growth_is_refused_at_the_limit_and_shrinking_never_is() {
    let dir = Scratch::dir();
    for (name, record) in [("large", &[b'x'; 4000][..]), ("amplified", b"+4000")] {
        let path = dir.join(name);
        let mut store = Store::<Heap>::open_or_create_sized(&path, FILE_BYTES).unwrap();
        let full = (0..100).find_map(|_| store.commit(record).err());
        assert!(matches!(full, Some(StoreError::StateTooLarge { .. })));
        let usage = store.usage().unwrap();
        assert!(usage.is_nearly_full());
        assert_eq!((usage.state_bytes, usage.log_bytes), (96_000, FILE_BYTES));
        let mut reader = Store::<Heap>::open_read_only(&path).unwrap();
        store.commit(b"-1").unwrap();
        assert_eq!(reader.read().unwrap().0, 96_000);
        drop(store);
        assert_eq!(reader.read().unwrap().0, 95_999);
    }
}

#[test]
fn a_store_that_an_earlier_version_has_overfilled_is_drained_or_names_the_way_out() {
    let dir = Scratch::dir();
    let path = dir.join("s");
    drop(open(&path).unwrap());
    let found = qlog::open(FileStorage::open_for_writing(&path).unwrap(), &mut ()).unwrap();
    let log = found
        .claim(qlog::Claim::new(
            Default::default(),
            qlog::Fencing::Unfenced,
        ))
        .unwrap();
    while !log.position().wants_checkpoint {
        log.append_durable(&[b'x'; 10_000]).unwrap();
    }
    drop(log);
    let copy = dir.join("copy");
    fs::copy(&path, &copy).unwrap();

    let mut store = Store::<Heap>::open(&path).unwrap();
    assert!(matches!(
        store.commit(b"+1"),
        Err(StoreError::StateTooLarge { .. })
    ));
    store.commit(b"+0").unwrap();
    while store.commit(b"-10000").unwrap().0 > 0 {}
    store.commit(b"+1").unwrap();

    // Each opening that writes uses up a segment.
    let nibble = |_| Store::<Heap>::open(&copy).unwrap().commit(b"-1").err();
    assert!(
        (0..8)
            .find_map(nibble)
            .unwrap()
            .to_string()
            .contains("qctl log move")
    );
    let mut store = Store::<Heap>::open(&copy).unwrap();
    let all = format!("-{}", store.state().unwrap().0);
    assert_eq!(store.commit(all.as_bytes()).unwrap().0, 0);
}

#[test]
fn a_state_can_opt_out_of_the_rebuild() {
    #[derive(Default)]
    struct Strict;

    impl State for Strict {
        const REJECTS_WITHOUT_CHANGE: bool = true;

        fn apply(&mut self, _: &[u8]) -> Result<(), StateError> {
            Err("no".into())
        }

        fn snapshot(&self) -> Vec<u8> {
            Vec::new()
        }

        fn restore(_: &[u8]) -> Result<Self, StateError> {
            panic!("rebuilt")
        }
    }

    let dir = Scratch::dir();
    let mut store = Store::<Strict>::open_or_create_sized(dir.join("s"), FILE_BYTES).unwrap();
    assert!(matches!(store.commit(b""), Err(StoreError::Rejected(_))));
}

#[test]
fn a_reader_does_not_splice_a_restored_store_onto_what_it_has_read() {
    let dir = Scratch::dir();
    let path = dir.join("s");
    open(&path).unwrap().commit(b"a").unwrap();
    let backup = fs::read(&path).unwrap();
    open(&path).unwrap().commit(b"b").unwrap();
    let mut reader = Store::<Joined>::open_read_only(&path).unwrap();
    fs::write(&path, backup).unwrap();
    for record in [b"x", b"y"] {
        open(&path).unwrap().commit(record).unwrap();
    }
    assert_eq!(reader.read().unwrap().0, b"axy");
}

#[test]
fn a_missing_file_or_an_impossible_size_creates_nothing() {
    let dir = Scratch::dir();
    let path = dir.join("s");
    assert!(matches!(
        Store::<Joined>::open(&path),
        Err(StoreError::File { .. })
    ));
    assert!(matches!(
        Store::<Joined>::open_read_only(&path),
        Err(StoreError::File { .. })
    ));
    assert!(matches!(
        open(&path.join("s")),
        Err(StoreError::File { .. })
    ));
    let tiny = Store::<Joined>::open_or_create_sized(&path, 4096);
    assert!(matches!(tiny, Err(StoreError::Create(_))));
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
    fs::write(&path, "notes").unwrap();
    assert!(matches!(
        Store::<Joined>::open_read_only(&path),
        Err(StoreError::NotAStore)
    ));
}

#[test]
fn damage_and_a_rejected_record_fail_a_reader_only_while_they_last() {
    let dir = Scratch::dir();
    let path = dir.join("s");
    drop(open(&path).unwrap());
    let mut reader = Store::<Joined<b'x'>>::open_read_only(&path).unwrap();
    open(&path).unwrap().commit(&[b'a'; 20_000]).unwrap();
    let intact = fs::read(&path).unwrap();
    let block = intact
        .chunks(4096)
        .position(|it| it == [b'a'; 4096])
        .unwrap();
    let mut damaged = intact.clone();
    damaged[block * 4096..][..512].fill(0);
    fs::write(&path, damaged).unwrap();
    assert!(matches!(open(&path), Err(StoreError::Read(_))));
    assert!(matches!(reader.read(), Err(StoreError::Read(_))));
    fs::write(&path, intact).unwrap();
    assert_eq!(reader.read().unwrap().0.len(), 20_000);

    open(&path).unwrap().commit(b"x").unwrap();
    assert!(matches!(reader.read(), Err(StoreError::Replay { .. })));
    open(&path).unwrap().replace(Joined(b"y".into())).unwrap();
    assert_eq!(reader.read().unwrap().0, b"y");
}
