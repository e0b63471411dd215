//! Validates and applies changes as an owner does, and plans after each.

use super::{Burst, Shape};
use crate::group_name;
use crate::planner::{healthy_cluster, node_name};
use nix::time::ClockId;
use quorum_core::change::{Change, NewResource, Setting, Verb};
use quorum_core::database::{Database, Effect};
use quorum_core::ids::Position;
use quorum_core::level::Level;
use quorum_core::placement::{Clock, Facts, Guards};
use std::io;
use std::time::Duration;

/// The number of planning rounds after each change.
const ROUNDS: usize = 2;

pub(super) fn measure(shape: Shape, groups: usize) -> io::Result<Vec<Burst>> {
    let (database, seen) = healthy_cluster(groups)?;
    let set = |key: String, value| Ok(Effect::Set(key.parse().map_err(io::Error::other)?, value));
    let links = (0..groups).filter_map(|number| {
        let key = format!("groups/{}/needs", group_name(number));
        Some(set(key, vec![shape.needed_by(number)?].into()))
    });
    let level = i64::from(Level::NEWEST.number());
    let effects = links.chain([set("cluster/level".into(), level.into())]);
    let database = database.with(&effects.collect::<io::Result<Vec<_>>>()?);
    // An owner has planned before.
    plan(&database, &seen);
    let burst = |(request, verb): (&str, Verb)| {
        let (changed, mut time) = timed(|| {
            let effects = Change::from(verb).validate(&database, &seen, next(&database));
            effects.map(|effects| apply(&database, &effects))
        })?;
        let is_refused = changed.is_err();
        if let Ok(mut database) = changed {
            for _ in 0..ROUNDS {
                let (planned, round) = timed(|| plan(&database, &seen))?;
                (database, time) = (planned, time.max(round));
            }
        }
        Ok(Burst {
            request: request.to_owned(),
            time,
            is_refused,
        })
    };
    verbs(groups).into_iter().map(burst).collect()
}

/// Returns the verbs whose work can depend on the number of groups.
#[rustfmt::skip]
fn verbs(groups: usize) -> Vec<(&'static str, Verb)> {
    let (first, last, node) = (|| group_name(0), || group_name(groups - 1), || node_name(0));
    let set = |name: &str, value: &str| vec![Setting { name: name.into(), value: value.into() }];
    let resource = || NewResource {
        name: "more".into(),
        kind: "command".into(),
        settings: set("command", "/bin/true"),
    };
    let (settings, resources) = (set("needs", &last()), vec![resource()]);
    vec![
        ("group create NEW needs=LAST", Verb::CreateGroup { group: "new".into(), settings, resources }),
        ("group set FIRST priority=5", Verb::SetGroup { group: first(), settings: set("priority", "5") }),
        ("group set LAST priority=5", Verb::SetGroup { group: last(), settings: set("priority", "5") }),
        ("group set FIRST needs=LAST", Verb::SetGroup { group: first(), settings: set("needs", &last()) }),
        ("group rename FIRST NEW", Verb::RenameGroup { group: first(), name: "new".into() }),
        ("group stop FIRST", Verb::StopGroup { group: first() }),
        ("group stop FIRST --all", Verb::StopWithDependents { group: first() }),
        ("group stop LAST", Verb::StopGroup { group: last() }),
        ("group restart FIRST", Verb::RestartGroup { group: first() }),
        ("group move FIRST", Verb::MoveGroup { group: first(), to: None }),
        ("group move LAST --displace", Verb::MoveDisplacing { group: last(), to: None }),
        ("group hold FIRST", Verb::HoldGroup { group: first() }),
        ("group delete FIRST", Verb::DeleteGroup { group: first(), yes: true }),
        ("group delete LAST", Verb::DeleteGroup { group: last(), yes: true }),
        ("resource add FIRST.more", Verb::AddResource { group: first(), resource: resource() }),
        ("resource stop FIRST.main", Verb::StopResource { group: first(), resource: "main".into() }),
        ("node pause", Verb::PauseNode { node: node(), keep: false }),
        ("node pause --displace", Verb::PauseDisplacing { node: node() }),
        ("node resume --failback", Verb::ResumeNode { node: node(), failback: true }),
        ("node leave", Verb::LeaveNode { node: node() }),
        ("node evict", Verb::EvictNode { node: node(), yes: true }),
        ("node rename", Verb::RenameNode { node: node(), name: "new".into(), addresses: Vec::new() }),
        ("network add", Verb::AddNetwork { network: "lan".into(), prefix: "10.0.0.0/8".into() }),
        ("cluster hold", Verb::HoldCluster { until_ms: 60_000 }),
        ("cluster stop", Verb::StopCluster),
    ]
}

fn next(database: &Database) -> Position {
    let mut next = database.position();
    next.place += 1;
    next
}

fn apply(database: &Database, effects: &[Effect]) -> Database {
    let database = database.with(effects);
    std::hint::black_box(database.views());
    database
}

/// Runs a round over all groups, of which an owner skips most, and applies its orders.
fn plan(database: &Database, seen: &Facts) -> Database {
    let orders = seen.plan(Guards::ALL_ON, database, next(database), Clock::default());
    let effects = orders.into_iter().flat_map(|order| order.effects);
    apply(database, &Vec::from_iter(effects))
}

fn timed<T>(work: impl FnOnce() -> T) -> io::Result<(T, Duration)> {
    let used = || ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Duration::from);
    let (before, result) = (used()?, work());
    Ok((result, used()?.saturating_sub(before)))
}
