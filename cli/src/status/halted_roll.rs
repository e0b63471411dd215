//! The advice for a roll that has halted.

use quorum_api::requests::{RollState, RollStatus};

/// Returns the operator's choices if the roll has halted.
pub(crate) fn next_steps(roll: &RollStatus) -> Vec<String> {
    if roll.state != RollState::Halted {
        return Vec::new();
    }
    let mut steps = vec!["qctl roll retry   (repeats what has failed, and resumes)".to_owned()];
    let failed = roll.nodes.iter().filter(|node| node.failed);
    steps.extend(failed.map(|node| {
        format!(
            "qctl roll skip {}   (puts it back in service as it is, and resumes)",
            node.name
        )
    }));
    steps.push("qctl roll cancel   (ends the roll)".to_owned());
    steps
}
