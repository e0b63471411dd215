//! Parses and formats nodes, positions and outputs for the scripts.

use quorum_core::ids::{NodeNumber, Position};
use quorum_core::update::{Caller, Found, Output, Record, ReplicationMessage, Reply};

pub(crate) fn node_letter(number: NodeNumber) -> char {
    char::from(b'a' + number.0 - 1)
}

pub(crate) fn parse_node_number(name: &str) -> Result<NodeNumber, String> {
    match name {
        "a" => Ok(NodeNumber(1)),
        "b" => Ok(NodeNumber(2)),
        "c" => Ok(NodeNumber(3)),
        other => Err(format!("not a node: {other}")),
    }
}

fn describe_record_range(records: &[Record]) -> String {
    match records {
        [] => "nothing".into(),
        [one] => one.position().to_string(),
        [first, .., last] => format!("{} to {}", first.position(), last.position()),
    }
}

pub(crate) fn describe_replication(message: &ReplicationMessage) -> String {
    match message {
        ReplicationMessage::Records(records) => {
            format!(
                "records {} behind {}",
                describe_record_range(&records.records.0),
                records.after.position
            )
        }
        ReplicationMessage::Snapshot(_) => "a snapshot".into(),
        ReplicationMessage::SetAside(aside) => {
            format!("\"set {} aside: {:?}\"", aside.standing.position, aside.why)
        }
        ReplicationMessage::Want(after) => format!("\"what is behind {}?\"", after.position),
        ReplicationMessage::Report(report) => {
            let missing = if report.missing {
                ", something is missing"
            } else {
                ""
            };
            let differs = if report.differs { ", and differs" } else { "" };
            format!("\"at {}{missing}{differs}\"", report.standing.position)
        }
        ReplicationMessage::Contradicts(found) => format!(
            "\"your copy at {} contradicts the log at {}\"",
            found.standing.position, found.log
        ),
    }
}

pub(crate) fn describe_reply(reply: &Reply) -> String {
    match reply {
        Reply::Done { position, changed } => {
            let unchanged = if *changed { "" } else { ", unchanged" };
            format!("done at {position}{unchanged}")
        }
        Reply::Refused { position, refusal } => format!("refused at {position}: {}", refusal.text),
        Reply::Wrong(wrong) => format!("wrong: {wrong}"),
        Reply::TooOld => "too old to tell".into(),
        Reply::Unknown(why) => format!("nobody knows: {why}"),
    }
}

pub(crate) fn describe_output(output: &Output, request: impl Fn(Caller) -> String) -> String {
    match output {
        Output::Append(record) => {
            let reason = &record.transaction().reason;
            format!("appends {}, {reason}", record.position())
        }
        Output::Checkpoint { upto, .. } => format!("stores a checkpoint of {upto}"),
        Output::Send { to, message: what } => {
            let to: Vec<String> = to
                .iter()
                .map(|number| node_letter(*number).to_string())
                .collect();
            format!("sends {} {}", to.join(" and "), describe_replication(what))
        }
        Output::Answer {
            caller,
            reply: response,
        } => {
            format!("answers {}: {}", request(*caller), describe_reply(response))
        }
        Output::Everywhere { caller, position } => {
            format!("answers {}: {position} is everywhere", request(*caller))
        }
        Output::Prove => "wants a clean round".into(),
        Output::Replay => "wants the log read again".into(),
        Output::Found(Found::Restored { first, last }) => {
            format!("tells people: the disk had lost {first} to {last}, which are there again")
        }
        Output::Found(Found::Unlike {
            node: whose,
            standing,
            why,
        }) => {
            let whose = node_letter(*whose);
            format!(
                "tells people: {whose}'s copy of {}: {why:?}",
                standing.position
            )
        }
        Output::SetAside(aside) => {
            format!("sets its own copy of {} aside", aside.replica.position())
        }
        Output::End(why) => format!("has to end: {why}"),
        Output::Found(Found::WasOlder { log, replica }) => {
            format!("tells people: the log was at {log}, and it goes on from {replica}")
        }
        Output::Found(Found::Contradicts(found)) => format!(
            "tells people: the log at {} and {}'s copy at {} contradict each other",
            found.log,
            node_letter(found.node),
            found.replica
        ),
    }
}

pub(crate) fn parse_position(text: &str) -> Result<Position, String> {
    text.parse().map_err(|_| format!("not a position: {text}"))
}
