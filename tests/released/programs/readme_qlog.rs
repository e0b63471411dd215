use qlog::{State, StateError, Store, StoreError};

#[derive(Default)]
struct Balance(u64);

impl State for Balance {
    fn apply(&mut self, record: &[u8]) -> Result<(), StateError> {
        let change = std::str::from_utf8(record)?.parse()?;
        self.0 = self.0.checked_add_signed(change).ok_or("out of range")?;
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
    let file = std::env::temp_dir().join(format!("balance-{}", std::process::id()));
    let mut store = Store::<Balance>::open_or_create(&file)?;
    store.commit(b"+10")?; // durable when it returns
    assert!(matches!(store.commit(b"-11"), Err(StoreError::Rejected(_))));
    drop(store);

    assert_eq!(Store::<Balance>::open(&file)?.state()?.0, 10);
    Ok(std::fs::remove_file(file)?)
}
