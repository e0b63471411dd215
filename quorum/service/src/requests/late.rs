//! Changes whose client has stopped waiting because no owner replied in time.
//!
//! This happens when the quorum disk does not respond or this machine is cut off. The client has
//! been informed, and expects the change to be applied soon. This node therefore retries until the
//! change expires, and logs the outcome in the journal. All retries use the same request id, and an
//! id is answered only once. Later changes of this node's clients wait for that answer. A change
//! that needs a confirmation never becomes late.

use crate::base::{Context, event_text};
use crate::requests::pending::PendingRequests;
use quorum_core::node::Answer;

impl PendingRequests {
    /// Logs that the late changes are abandoned because the service is exiting. A change is late if
    /// its client has timed out.
    pub(crate) fn abandon_late_changes(&self, cx: &Context) {
        for command in self.late_commands() {
            let outcome = "was abandoned because this node's service is stopping; check whether it was \
                applied, and repeat it if needed";
            cx.journal
                .log_event(event_text::late_change_event(command, outcome));
        }
    }
}

/// Logs the outcome of a change whose client has already timed out.
pub(super) fn report_late_change(cx: &Context, command: &str, answer: &Answer) {
    let outcome = match answer {
        Answer::Done { changed: true, .. } => "has now been applied".to_owned(),
        Answer::Done { changed: false, .. } => "had nothing left to change".to_owned(),
        Answer::Refused { refusal } => format!("was refused: {refusal}"),
        Answer::TooOld | Answer::Unknown { .. } => "may or may not have been applied".to_owned(),
    };
    cx.journal
        .log_event(event_text::late_change_event(command, &outcome));
}

/// Reconstructs the command that the user typed for this request.
pub(crate) fn reconstruct_command(who: &str, path: &str) -> String {
    let names: Vec<&str> = path.trim_matches('/').split('/').collect();
    let command = match names.as_slice() {
        ["groups", group] => format!("group create {group}"),
        ["resources", group, resource, what @ ..] => {
            format!("resource {} {group}.{resource}", what.join(" "))
        }
        ["config"] => "config set".to_owned(),
        [objects @ ("groups" | "nodes" | "networks"), name, what] => {
            format!("{} {what} {name}", objects.trim_end_matches('s'))
        }
        _ => names.join(" "),
    };
    format!("`qctl {command}` by {who}")
}

#[cfg(test)]
mod tests {
    use super::reconstruct_command;

    #[test]
    fn a_change_is_named_as_it_was_typed() {
        let typed = |path| reconstruct_command("anna@b", path);
        assert_eq!(typed("/groups/web/stop"), "`qctl group stop web` by anna@b");
        assert_eq!(typed("/groups/web"), "`qctl group create web` by anna@b");
        assert_eq!(typed("/nodes/b/pause"), "`qctl node pause b` by anna@b");
        let resource = typed("/resources/web/ip/clear");
        assert_eq!(resource, "`qctl resource clear web.ip` by anna@b");
        assert_eq!(typed("/cluster/stop"), "`qctl cluster stop` by anna@b");
    }
}
