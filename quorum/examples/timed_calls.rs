//! `timed_calls CALL PLACE COUNT`: the part of the benchmark `benches/timings` that uses the three
//! crates. It makes one kind of call `COUNT` times, and prints the seconds that this took.
#![expect(clippy::print_stdout, reason = "an example")]

use qlog::storage::FileStorage;
use qlog::{Claim, Fencing, Owner, Store, WriteError};
use quorum::election::{Election, State, StateError};
use scsi::{Access, SharedDisk};
use std::error::Error;
use std::time::Instant;

const RECORD: [u8; 100] = [b'r'; 100];

/// Every record so far, so that the state grows with the input.
#[derive(Default)]
struct Records(Vec<u8>);

impl State for Records {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        self.0.extend(record);
        Ok(())
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        Ok(Self(snapshot.into()))
    }
}

fn time<T, E: Into<Box<dyn Error>>>(
    count: usize,
    mut call: impl FnMut() -> Result<T, E>,
) -> Result<(), Box<dyn Error>> {
    let start = Instant::now();
    (0..count).try_for_each(|_| call().map(drop).map_err(Into::into))?;
    println!("{}", start.elapsed().as_secs_f64());
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let [_, call, place, count] = &Vec::from_iter(std::env::args())[..] else {
        return Err("usage: timed_calls CALL PLACE COUNT".into());
    };
    let count = count.parse()?;
    let lead = || {
        let builder = Election::builder(place, "timed", 1).with_env();
        let election = builder.create_log_if_blank().open::<Records>()?;
        election.campaign().wait().map(|leader| (election, leader))
    };
    match call.as_str() {
        "SharedDisk::state" => {
            let mut disk = SharedDisk::open(place, &Access::from_env())?;
            time(count, || disk.state())
        }
        "Log::append" => {
            let file = FileStorage::open_for_writing(place.as_ref())?;
            let claim = Claim::new(Owner::default(), Fencing::Unfenced);
            let log = qlog::open(file, &mut ())?.claim(claim)?;
            time(1, || {
                (1..count).try_for_each(|_| log.append(&RECORD).map(drop))?;
                log.commit(log.append(&RECORD)?).map_err(WriteError::from)
            })?;
            Ok(log.close()?)
        }
        "Store::commit" => {
            let mut store = Store::<Records>::open_or_create(place)?;
            time(count, || store.commit(&RECORD).map(drop))
        }
        "Store::open" => time(1, || Store::<Records>::open(place)),
        "Leader::commit" => {
            let (_election, leader) = lead()?;
            time(count, || leader.commit(RECORD, |_| ()).wait())?;
            Ok(leader.resign().wait()?)
        }
        "Election::read" => {
            let (election, leader) = lead()?;
            time(count, || election.read(|state| state.0.len()).wait())?;
            Ok(leader.resign().wait()?)
        }
        _ => Err(format!("there is no call {call}").into()),
    }
}
