//! The support report: the state of every node, in one document that is safe to send off-site.

use crate::base::client::Ask;
use crate::base::disclosure::{LEFT_OUT, Reader};
use crate::base::journal::time_text;
use crate::base::peer_query::{PeerQueries, Purpose};
use crate::base::question::{Question, Replies};
use crate::base::{Context, clock};
use crate::status::builder::Sources;
use crate::status::metrics;
use quorum_api::extensible::Fields;
use quorum_api::requests::SupportReport;
use quorum_core::database::{Database, Key};
use quorum_core::history::is_history;
use quorum_core::views::{Content, holds_password};
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Timeout for the nodes' replies. Each node has to read two journal files.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);

/// Each node contributes its latest events, at most this many.
const EVENTS_MAX: usize = 2000;

/// Minimum length of a secret that is also redacted from the rest of the report. A shorter secret
/// would match by chance.
const SEARCHED_BYTES_MIN: usize = 4;

pub(crate) fn gather_report(cx: &mut Context, queries: &mut PeerQueries, ask: Ask) {
    let members = cx.members();
    queries.query_peers(
        cx,
        ask,
        Purpose::Report,
        &members,
        &Question::Report,
        REPLY_TIMEOUT,
    );
}

/// Returns a closure that builds this node's part of the support report. Run the closure on another
/// thread.
pub(crate) fn own_report_builder(sources: Sources<'_>) -> impl FnOnce() -> Value + Send + use<> {
    let (cx, now) = (sources.cx, clock());
    let seat = cx.seat.clone();
    let (status, metrics, times) = (
        sources.status(now),
        metrics::metrics(sources, now),
        cx.times,
    );
    let (mut reader, journal_trouble) = (cx.journal.reader(0), cx.journal.trouble());
    let up_for = now.at.saturating_since(cx.started);
    let profile = crate::membership::profile::running_name(&cx.node);
    move || {
        let mut status = status();
        // Omit the parameters: the report's configuration has them, with secrets redacted.
        let groups = status.groups.iter_mut();
        for resource in groups.flat_map(|group| group.resources.values_mut()) {
            resource.parameters.clear();
        }
        status.roll = (status.roll.take()).map(|roll| Reader::ThirdParty.conceal_in_roll(roll));
        let mut events = VecDeque::new();
        while let Some(event) = reader.next(Duration::ZERO) {
            events.push_back(event);
            events.drain(..events.len().saturating_sub(EVENTS_MAX));
        }
        let (metrics, disk) = (metrics(), times.arbitration);
        json!({
            "versions": {
                "qctl": env!("CARGO_PKG_VERSION"),
                "kernel": quorum_host::proc::kernel_release(),
                "system": operating_system_name(),
                "architecture": std::env::consts::ARCH,
            },
            "clock": time_text(now.clock.wall_ms),
            "service_up_s": up_for.as_secs(),
            "log": {
                "position": status.position,
                "role": status.role,
                "owner": status.owner,
                "disk": status.disk,
                "mode": seat.mode,
                "journal_trouble": journal_trouble,
            },
            "timings": {
                "profile": profile,
                "heartbeat_s": times.heartbeat.as_secs_f64(),
                "lease_s": times.lease.as_secs_f64(),
                "challenge_wait_s": disk.challenge_wait.as_secs_f64(),
                "self_stop_s": disk.self_stop.as_secs_f64(),
                "round_trip_allowed_s": disk.round_trip.as_secs_f64(),
                "last_disk_round_s": metrics.disk_round,
                "proof_age_s": metrics.proof_age,
                "headroom_s": metrics.headroom,
            },
            "status": status,
            "events": events,
        })
    }
}

/// Returns a closure that merges the nodes' parts into one support report. Run the closure on
/// another thread.
pub(crate) fn support_report(
    cx: &Context,
    replies: Replies,
) -> impl FnOnce() -> SupportReport + Send + use<> {
    let database = cx.node.replica().database().reader_snapshot();
    let (cluster, seen_by) = (cx.seat.name.clone(), cx.name_of(cx.me));
    let all = cx.node.views().nodes.values();
    let all = all
        .filter(|node| !node.evicted)
        .map(|node| node.name.clone());
    let mut unresponsive: Vec<String> = all.collect();
    move || {
        let (mut config, hidden) = redact(&database);
        config
            .values_mut()
            .for_each(|text| erase_secrets(text, &hidden));
        let mut nodes = BTreeMap::new();
        for (node, reply) in replies.by_node {
            if let Ok(mut part) = serde_json::from_slice(&reply) {
                erase_secrets_in_json(&mut part, &hidden);
                nodes.insert(node, part);
            }
        }
        unresponsive.retain(|node| !nodes.contains_key(node));
        SupportReport::from(Fields::<SupportReport> {
            cluster,
            seen_by,
            time: time_text(clock().clock.wall_ms),
            config,
            nodes,
            silent: unresponsive,
        })
    }
}

fn operating_system_name() -> Option<String> {
    let release = std::fs::read_to_string("/etc/os-release").ok()?;
    let mut lines = release.lines();
    let name = lines.find_map(|line| line.strip_prefix("PRETTY_NAME="))?;
    Some(name.trim_matches('"').to_owned())
}

/// Returns the harmless part of the configuration, and the known secrets, which a program may have
/// repeated in a message.
fn redact(database: &Database) -> (BTreeMap<String, String>, Vec<String>) {
    let view = Reader::ThirdParty.view_of(database);
    let values = || database.below("").filter(|(key, _)| !is_history(key));
    let shown = values().filter(|(key, _)| !Key::is_application_change(key.as_str()));
    let config = shown.map(|(key, value)| (key.to_string(), view.show(key, value).to_string()));
    let values = values().map(|(key, value)| (key, value.to_string()));
    let hidden = values.filter(|(key, value)| is_known_secret(key, value));
    let mut hidden = Vec::from_iter(hidden.map(|(_, value)| value));
    hidden.retain(|secret| secret.len() >= SEARCHED_BYTES_MIN);
    // Redact the longest secrets first, because one secret may contain another.
    hidden.sort_by(|one, other| (other.len(), other).cmp(&(one.len(), one)));
    hidden.dedup();
    (config.collect(), hidden)
}

fn is_known_secret(key: &Key, value: &str) -> bool {
    matches!(Vec::from_iter(key.names())[..], ["alerts", _, "to"])
        || holds_password(key.as_str())
        || Content::Location.conceal(value, LEFT_OUT).is_some()
}

fn erase_secrets(text: &mut String, secrets: &[String]) {
    for secret in secrets {
        if text.contains(secret) {
            *text = text.replace(secret, LEFT_OUT);
        }
    }
}

fn erase_secrets_in_json(value: &mut Value, secrets: &[String]) {
    match value {
        Value::String(text) => erase_secrets(text, secrets),
        Value::Array(items) => items
            .iter_mut()
            .for_each(|one| erase_secrets_in_json(one, secrets)),
        Value::Object(fields) => fields
            .values_mut()
            .for_each(|one| erase_secrets_in_json(one, secrets)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::redact;
    use quorum_core::database::{Database, Effect};

    #[test]
    fn all_that_can_be_secret_is_left_out() {
        let parameter = |name| format!("groups/db/resources/server/parameters/{name}");
        let cases = [
            (
                "groups/db/resources/server/kind".into(),
                "filesystem",
                "filesystem",
            ),
            (parameter("db_passwd"), "hunter2", "(left out)"),
            (parameter("options"), "user=x,password=y", "(left out)"),
            (parameter("disk"), "//anna:pw@db/x", "//(left out)@db/x"),
            (parameter("at"), "/srv/db", "/srv/db"),
            ("alerts/chat/to".into(), "https://chat/T0", "(left out)"),
            ("apps/shop/key".into(), "1", ""),
            ("groups/db/prefer".into(), "a,b", "a,b"),
        ];
        let set = cases
            .iter()
            .map(|(key, value, _)| Effect::Set(key.parse().unwrap(), (*value).into()));
        let (config, hidden) = redact(&Database::new().with(&Vec::from_iter(set)));
        for (key, _, shown) in cases {
            assert_eq!(config.get(&key).map_or("", String::as_str), shown, "{key}");
        }
        assert_eq!(hidden, ["https://chat/T0", "//anna:pw@db/x", "hunter2"]);
    }
}
