//! Chooses the next operation, in a random walk that favours the least covered cases.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "most actions have nothing to choose"
)]

use crate::operation::{Action, Operation, PrOutArguments};
use crate::random::Random;
use crate::situation::{CoverageMatrix, ReservationInForce, Role, Situation};
use crate::units::{BLOCKS, NEXUS_COUNT, Units};
use scsi::reservation::{NexusId, ReservationType};

/// The keys of the three nexuses, an unassigned key, and zero.
const KEYS: [u64; 5] = [0xA1, 0xB2, 0xC3, 0xD4, 0];

/// The flag in byte 20 of a parameter list that registers additional initiator ports.
const SPEC_I_PT: u8 = 8;

/// Generates a random operation for this action, with arguments that are usually valid.
pub(crate) fn draw_operation(
    units: &Units,
    nexus: usize,
    action: Action,
    random: &mut Random,
) -> Operation {
    if action.is_persistent_out() {
        return draw_pr_out(units, nexus, action, random);
    }
    let mut operation = Operation::plain(nexus, action);
    let block = u8::try_from(random.below(usize::from(BLOCKS))).unwrap_or(0);
    match action {
        Action::Read10 | Action::Write10 => operation.cdb[5] = block,
        Action::CompareAndWrite => {
            operation.cdb[9] = block;
            // Guess the block's contents for the compare data of COMPARE AND WRITE, so that the
            // comparison sometimes succeeds.
            let guess = u8::try_from(random.below(3)).unwrap_or(0);
            operation.data_out[..512].fill(guess);
        }
        Action::RequestSense => operation.cdb[1] = u8::from(random.percent_chance(30)),
        Action::ReadKeys | Action::ReadReservation | Action::ReadFullStatus
            if random.percent_chance(20) =>
        {
            // Allocation lengths that truncate the response, in steps of one key.
            let length = 8 + 8 * random.below(8);
            operation.cdb[7] = 0;
            operation.cdb[8] = u8::try_from(length).unwrap_or(u8::MAX);
            operation.data_in = length;
        }
        _ => {}
    }
    let value = u8::try_from(random.below(3)).unwrap_or(0);
    match action {
        Action::Write10 => operation.data_out.fill(value),
        Action::CompareAndWrite => operation.data_out[512..].fill(value),
        _ => {}
    }
    operation
}

fn draw_pr_out(units: &Units, nexus: usize, action: Action, random: &mut Random) -> Operation {
    let own = key_of(units, nexus);
    let key = if random.percent_chance(80) {
        own.unwrap_or(0)
    } else {
        *random.choose(&KEYS)
    };
    let kind = match units.unit.persistent_state().reservation {
        Some(held) if random.percent_chance(60) => held.kind,
        _ => *random.choose(&ReservationType::ALL),
    };
    // Generate more invalid input for PREEMPT, because targets differ most in how PREEMPT handles
    // an invalid scope or type.
    let invalid_percent = if matches!(action, Action::Preempt | Action::PreemptAndAbort) {
        8
    } else {
        3
    };
    let scope_type = if random.percent_chance(invalid_percent) {
        0x10 | kind.scsi_code() // a scope that is obsolete
    } else if random.percent_chance(invalid_percent) {
        2 // a type that is obsolete
    } else {
        kind.scsi_code()
    };
    let service_action_key = match action {
        // Usually register the nexus's assigned key.
        Action::Register | Action::RegisterIgnore if random.percent_chance(75) => KEYS[nexus],
        Action::Preempt | Action::PreemptAndAbort if random.percent_chance(70) => {
            key_of(units, random.below(NEXUS_COUNT)).unwrap_or(0xD4)
        }
        _ => *random.choose(&KEYS),
    };
    let flags = match random.below(20) {
        0 => 1,
        1 => 4,
        _ => 0,
    };
    let arguments = PrOutArguments {
        key,
        service_action_key,
        scope_type,
        flags,
    };
    let mut operation = Operation::pr_out(nexus, action, arguments);
    if action == Action::RegisterAndMove {
        set_move_destination(
            units,
            &mut operation,
            random.below(NEXUS_COUNT),
            random.percent_chance(50),
        );
    } else if random.percent_chance(2) {
        operation.data_out.truncate(16);
        operation.set_list_length();
    }
    operation
}

/// Builds a REGISTER whose SPEC_I_PT list contains the nexuses in `named`.
pub(crate) fn register_with_spec_i_pt(units: &Units, nexus: usize, named: &[usize]) -> Operation {
    let arguments = PrOutArguments {
        service_action_key: KEYS[nexus],
        flags: SPEC_I_PT,
        ..PrOutArguments::default()
    };
    let mut operation = Operation::pr_out(nexus, Action::Register, arguments);
    let ids: Vec<u8> = named
        .iter()
        .flat_map(|&one| units.nexus(one).initiator.emit())
        .collect();
    let length = u32::try_from(ids.len()).unwrap_or(0);
    operation.data_out.extend(length.to_be_bytes());
    operation.data_out.extend(ids);
    operation.set_list_length();
    operation
}

/// Rewrites the parameter list in the format of REGISTER AND MOVE (SPC-4 6.16.4).
fn set_move_destination(
    units: &Units,
    operation: &mut Operation,
    destination: usize,
    unregister: bool,
) {
    let nexus = units.nexus(destination);
    let id = nexus.initiator.emit();
    operation.data_out.truncate(16);
    operation.data_out.extend([0, u8::from(unregister) << 1]);
    operation.data_out.extend(nexus.target_port.to_be_bytes());
    operation
        .data_out
        .extend(u32::try_from(id.len()).unwrap_or(0).to_be_bytes());
    operation.data_out.extend(id);
    operation.set_list_length();
}

/// The key that a nexus has registered, as the unit knows it.
pub(crate) fn key_of(units: &Units, nexus: usize) -> Option<u64> {
    let wanted = units.nexus(nexus);
    units
        .unit
        .persistent_state()
        .registrations
        .iter()
        .find(|entry| match &entry.nexus {
            Some(NexusId::Scsi {
                initiator,
                relative_target_port,
            }) => {
                initiator == &wanted.initiator
                    && relative_target_port.is_none_or(|port| port == wanted.target_port)
            }
            Some(NexusId::Nvme { .. }) | None => false,
        })
        .map(|entry| entry.key.get())
}

/// Picks the next action, situation and nexus to cover.
pub(crate) fn pick_coverage_goal(
    matrix: &CoverageMatrix,
    random: &mut Random,
) -> (Action, Situation, usize) {
    let (_, cells) = matrix.least_covered();
    let &(action, situation) = random.choose(cells);
    (action, situation, random.below(NEXUS_COUNT))
}

/// Returns the operations that put this nexus into the given situation, starting from a blank unit.
pub(crate) fn setup_operations(
    (reserved, role): Situation,
    nexus: usize,
    random: &mut Random,
) -> Vec<Operation> {
    let other = (nexus + 1 + random.below(NEXUS_COUNT - 1)) % NEXUS_COUNT;
    let third = (0..NEXUS_COUNT)
        .find(|&index| index != nexus && index != other)
        .unwrap_or(0);
    let mut operations = Vec::new();
    let register = |index: usize| {
        let arguments = PrOutArguments {
            service_action_key: KEYS[index],
            ..PrOutArguments::default()
        };
        Operation::pr_out(index, Action::Register, arguments)
    };
    let holder = if role == Role::Holder { nexus } else { other };
    match reserved {
        ReservationInForce::Spc2 => operations.push(Operation::plain(holder, Action::Reserve6)),
        ReservationInForce::Nothing | ReservationInForce::Persistent(_) => {
            if role != Role::Stranger {
                operations.push(register(nexus));
            }
            let has_other = holder == other && reserved != ReservationInForce::Nothing;
            if has_other || random.percent_chance(50) {
                operations.push(register(other));
            }
            if random.percent_chance(50) {
                operations.push(register(third));
            }
            if let ReservationInForce::Persistent(kind) = reserved {
                let arguments = PrOutArguments {
                    key: KEYS[holder],
                    scope_type: kind.scsi_code(),
                    ..PrOutArguments::default()
                };
                operations.push(Operation::pr_out(holder, Action::Reserve, arguments));
            }
        }
    }
    operations
}
