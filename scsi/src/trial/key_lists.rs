//! Compares READ KEYS with READ FULL STATUS. `qctl` relies on READ FULL STATUS, but some targets
//! encode the keys in that response wrongly.

use super::point::{Answer, Point};
use crate::device::Data;
use crate::reservation::{Key, format_key_list};
use crate::session::DiskSession;
use crate::wire::ParameterError;
use crate::wire::cdb::{Command, PrInAction};
use crate::wire::persistent_in::{FIRST_ALLOCATION, RegisteredKeys, next_allocation};
use crate::wire::status::Status;

const NAME: &str = "keys-agree";
const TEST_REQUIREMENT: &str = "READ KEYS and READ FULL STATUS list the same keys";

/// How many times to compare the lists. A mismatch counts only if it occurs every time, because
/// other hosts may register between the two reads.
const ROUNDS: usize = 3;

/// Compares the key lists from READ KEYS and READ FULL STATUS. Returns `None` if the disk has no
/// registration or supports only one of the two commands.
pub fn compare(session: &mut DiskSession) -> Option<Point> {
    if !session.speaks_scsi() {
        return None;
    }
    let mut point = None;
    for _ in 0..ROUNDS {
        let mut reading = session.read().ok()?;
        session.carry_over_attentions(std::mem::take(&mut reading.attentions));
        let entries = reading.state.registrations;
        if entries.iter().any(|entry| entry.nexus.is_none()) {
            return None;
        }
        let full = distinct(entries.iter().map(|entry| entry.key).collect());
        let Some(listed) = read_keys(session) else {
            let why = "READ KEYS failed";
            point = Some(Point::new(NAME, TEST_REQUIREMENT, Answer::NotProven).because(why));
            continue;
        };
        // Targets differ in how many times they list a registration that applies to all target
        // ports.
        let keys = distinct(listed.keys);
        if keys == full {
            return (!keys.is_empty()).then(|| Point::new(NAME, TEST_REQUIREMENT, Answer::Passed));
        }
        let why = format!(
            "READ KEYS: [{}]; READ FULL STATUS: [{}]",
            format_key_list(&keys),
            format_key_list(&full)
        );
        point = Some(Point::new(NAME, TEST_REQUIREMENT, Answer::Failed).because(why));
    }
    point
}

fn distinct(mut keys: Vec<Key>) -> Vec<Key> {
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// Starts with a small buffer, because some targets and hypervisors fail or stall on a large one.
fn read_keys(session: &mut DiskSession) -> Option<RegisteredKeys> {
    let timeout = session.timeout();
    let device = session.disk.paths[0].device.as_mut()?;
    let mut allocation_length = FIRST_ALLOCATION;
    loop {
        let command = Command::PersistentReserveIn {
            action: PrInAction::ReadKeys,
            allocation_length,
        };
        let mut buffer = vec![0; usize::from(allocation_length)];
        let done = device
            .execute(&command.cdb(), Data::In(&mut buffer), timeout)
            .ok()?;
        let arrived = buffer
            .get(..done.transferred)
            .filter(|_| done.status == Status::GOOD)?;
        match RegisteredKeys::parse(arrived, allocation_length) {
            Err(ParameterError::Incomplete { needed }) => {
                allocation_length = next_allocation(allocation_length, needed)?;
            }
            parsed => return parsed.ok(),
        }
    }
}
