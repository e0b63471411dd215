//! `leader DISK NODE [PROFILE]`: of all nodes on the disk, one counts. Enter hands the lead over.
#![expect(clippy::print_stdout, reason = "an example")]

use quorum::election::{Election, State, StateError};
use std::{env, error::Error, io, sync::mpsc, thread, time::Duration};

#[derive(Default)]
struct Count(u64);

impl State for Count {
    fn apply(&mut self, _record: &[u8]) -> Result<(), StateError> {
        self.0 += 1;
        Ok(())
    }
    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().into()
    }
    fn restore(bytes: &[u8]) -> Result<Self, StateError> {
        Ok(Self(u64::from_le_bytes(bytes.try_into()?)))
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let argument = |n| {
        env::args()
            .nth(n)
            .ok_or("usage: leader DISK NODE [PROFILE]")
    };
    let builder = Election::builder(argument(1)?, "counter", argument(2)?.parse()?);
    let builder = builder.profile_named(argument(3).as_deref().unwrap_or("default"));
    let election = builder.with_env().create_log_if_blank().open::<Count>()?;
    let (enter, entered) = mpsc::channel();
    thread::spawn(move || {
        io::stdin()
            .lines()
            .try_for_each(|it| enter.send(it.ok()?).ok())
    });
    loop {
        let leader = election.campaign().wait()?;
        while entered.try_recv().is_err()
            && let Ok(value) = leader.commit("+", |count| count.0).wait()
        {
            println!("{value} in term {}", leader.fencing_number());
            thread::sleep(Duration::from_millis(20));
        }
        println!("resigned: {:?}", leader.resign().wait());
    }
}
