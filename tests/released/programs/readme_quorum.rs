use quorum::election::{State, StateError};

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

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // On a real disk: Election::builder("/dev/mapper/quorum", "counter", 1).create_log_if_blank()
    let disk = quorum::testing::Disk::with_paths(2)?;
    let first = disk.election(1).open::<Count>()?;
    let second = disk.election(2).open::<Count>()?;

    let leader = first.campaign().wait()?;
    assert_eq!(leader.commit("+", |count| count.0).wait()?, 1);
    assert_eq!(second.leader().wait()?, Some(1));

    let earlier = leader.fencing_number();
    leader.resign().wait()?;
    let leader = second.campaign().wait()?;
    assert!(leader.fencing_number() > earlier);

    disk.cut(2, 0); // node 2 loses a path
    assert_eq!(leader.commit("+", |count| count.0).wait()?, 2);
    Ok(())
}
