//! `counter_store FILE`: counts its own runs, whenever the power fails.
#![expect(clippy::print_stdout, reason = "an example")]

use qlog::{State, StateError, Store};

#[derive(Default)]
struct Counter(u64);

impl State for Counter {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        self.0 += u64::from_le_bytes(record.try_into()?);
        Ok(())
    }
    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().into()
    }
    fn restore(snapshot: &[u8]) -> Result<Self, StateError> {
        Ok(Self(u64::from_le_bytes(snapshot.try_into()?)))
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let file = std::env::args().nth(1).ok_or("usage: counter_store FILE")?;
    let mut store = Store::<Counter>::open_or_create(file)?;
    println!("{}", store.commit(&1_u64.to_le_bytes())?.0);
    Ok(())
}
