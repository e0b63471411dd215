//! The reports of nodes: their encoding, and their conversion for programs below level 5.

use quorum_core::Instant;
use quorum_core::database::{Database, Effect, Transaction, TransactionPayload};
use quorum_core::guest::Notice;
use quorum_core::ids::{ClusterId, Epoch, Incarnation, Mode, NodeNumber, Position};
use quorum_core::internal::compat::released_text;
use quorum_core::migration::Verdict;
use quorum_core::node::internal::{Endpoint, Findings, NOT_SERVED, NodeReport, Reporting};
use quorum_core::node::{Interface, Message, Node, NodeState, Now, Origin};
use quorum_core::placement::internal::Facts;
use quorum_core::placement::{Clock, Gap};
use quorum_core::reach::Reach;
use quorum_core::resource::internal::{DISCARD_FAILED, GroupReport, Job, Remark};
use quorum_core::resource::{GroupStage, State};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::update::DatabaseReplica;
use quorum_core::views::Size;
use quorum_core::wire;
use std::collections::BTreeMap;

const NOW: Now = Now {
    at: Instant::ZERO,
    clock: Clock {
        wall_ms: 0,
        minute: 0,
    },
};

fn online_with(resource: &str, remark: Remark) -> GroupReport {
    GroupReport {
        resources: [(resource.into(), State::Online)].into(),
        remarks: [(resource.into(), remark)].into(),
        ..GroupReport::new(Position::START, GroupStage::Online)
    }
}

fn report_with_every_fact() -> NodeReport {
    let job = Job {
        is_running: true,
        failure: Some("the last run failed (timeout)".into()),
    };
    let failed = GroupReport {
        why: Some("main: it exited".into()),
        failed_resource: Some("main".into()),
        stage: GroupStage::Failed,
        ..online_with("main", Remark::Text("left".into()))
    };
    let gated = GroupReport {
        why: Some(DISCARD_FAILED.into()),
        is_gate_closed: true,
        ..GroupReport::new(Position::START, GroupStage::Unable)
    };
    let groups = [
        ("failed", failed),
        ("gated", gated),
        ("job", online_with("main", Remark::Job(job))),
        (
            "sick",
            online_with("main", Remark::CheckFailing("500".into())),
        ),
        (
            "slow",
            online_with("main", Remark::CheckAwaited("503".into())),
        ),
    ];
    let (sent, received) = (Verdict::Runs("aborted".into()), Verdict::Ready);
    let endpoints = [
        (
            Endpoint::Source("vm".into()),
            online_with("send", Remark::Verdict(sent)),
        ),
        (
            Endpoint::Target("vm".into()),
            online_with("receive", Remark::Verdict(received)),
        ),
    ];
    let notices = [Notice::Foreign, Notice::Fault, Notice::Warning];
    let named = [
        Gap::Disk,
        Gap::Node,
        Gap::PowerDevice,
        Gap::Fencing,
        Gap::Mount,
        Gap::UncheckedGroup,
        Gap::UncheckedType,
        Gap::Remains,
    ];
    let gaps = named.into_iter().map(|gap| gap("x".into()));
    let gaps = gaps.chain([Gap::StateDirectory, Gap::Certificate]);
    NodeReport {
        groups: BTreeMap::from(groups.map(|(name, one)| (name.to_owned(), one))).into(),
        endpoints: BTreeMap::from(endpoints).into(),
        notices: BTreeMap::from(notices.map(|one| (("vm".to_owned(), one), "why".to_owned())))
            .into(),
        findings: Findings {
            networks: [("lan".into(), Interface::default())].into(),
            references: [("lan".into(), Reach::Lost(7))].into(),
            gaps: gaps.map(|gap| (gap, NOT_SERVED.into())).collect(),
            is_https_down: true,
            ..Findings::default()
        },
        ..NodeReport::new(Incarnation(2), 1)
    }
}

/// Returns the node `a`, whose monitors have replied.
fn node() -> Node {
    let cluster = ClusterId([5; 16]);
    let first = Transaction {
        cluster,
        position: Position {
            epoch: Epoch(1),
            place: 1,
        },
        previous: Position::START,
        at_ms: 0,
        owner: NodeNumber(1),
        who: String::new(),
        reason: String::new(),
        request: None,
        what: TransactionPayload::Epoch {
            mark: 1,
            effects: vec![Effect::Set(
                "nodes/a/number".parse().expect("a key"),
                1.into(),
            )],
        },
    };
    let mut database = Database::new();
    database.follow(&first).expect("the first transaction");
    let origin = Origin {
        cluster,
        me: NodeNumber(1),
        fingerprint: String::new(),
        life: Incarnation(1),
        times: ClusterTimes::of(Profile::Default, Mode::Persistent),
        by_signals: false,
        copy: DatabaseReplica::new(database),
        known: Vec::new(),
        belongs: true,
    };
    let mut node = Node::new(origin, NOW);
    node.on_final_inventory(NOW, Vec::new());
    node
}

#[test]
fn every_fact_survives_both_encodings() {
    let report = report_with_every_fact();
    let bytes = wire::to_bytes(&report);
    assert_eq!(minicbor::decode::<NodeReport>(&bytes).unwrap(), report);
    let older = wire::to_bytes(&NodeState::from(&report));
    assert_eq!(
        NodeReport::from(&minicbor::decode::<NodeState>(&older).unwrap()),
        report
    );

    let has = |bytes, words| String::from_utf8_lossy(bytes).contains(words);
    for words in [
        "(disk)",
        "(reference)",
        "+out",
        "+foreign",
        "health check",
        "its job",
    ] {
        assert!(has(&older, words) && !has(&bytes, words), "{words}");
    }
}

#[test]
fn a_field_of_a_later_version_is_skipped() {
    let report = report_with_every_fact();
    let mut bytes = wire::to_bytes(&NodeReport {
        size: Some(Size::default()),
        ..report.clone()
    });
    // The first byte has the number of fields.
    bytes[0] += 1;
    bytes.extend(wire::to_bytes(&"a new fact"));
    assert_eq!(
        minicbor::decode::<NodeReport>(&bytes).unwrap().findings,
        report.findings
    );
}

#[test]
fn findings_cross_between_this_version_and_0_1_5() {
    #[derive(PartialEq, Debug, minicbor::Encode, minicbor::Decode)]
    struct Released {
        #[n(0)]
        networks: BTreeMap<String, Interface>,
        #[n(1)]
        references: BTreeMap<String, Reach>,
        #[n(2)]
        gaps: BTreeMap<Gap, String>,
        #[n(3)]
        is_https_down: bool,
    }
    let common = report_with_every_fact().findings;
    let full = Findings {
        failed_rehearsals: ["x".to_owned()].into(),
        slow_changes: ["y".to_owned()].into(),
        ..common.clone()
    };
    // The number stands for the fields that follow in a report.
    let (old, next): (Released, u8) = minicbor::decode(&wire::to_bytes(&(full, 7_u8))).unwrap();
    assert_eq!(next, 7);
    let back: Findings = minicbor::decode(&wire::to_bytes(&old)).unwrap();
    assert_eq!(back, common);
}

#[test]
fn older_nodes_get_the_words_that_they_know() {
    let state = NodeState::from(&report_with_every_fact());
    for (group, resource, text) in [
        (
            "job",
            "main",
            "the last run failed (timeout); its job is running",
        ),
        ("sick", "main", "its health check is failing: 500"),
        ("slow", "main", "waiting for its health check: 503"),
        ("vm+in", "receive", "ready"),
        ("vm+out", "send", "runs: aborted"),
    ] {
        assert_eq!(state.groups[group].said[resource], text);
    }
    assert_eq!(state.groups["vm+foreign"].stage, GroupStage::Unable);
    assert_eq!(
        state.groups["gated"].why.as_deref(),
        Some("old writes to its unfenced storage cannot be discarded")
    );
    assert_eq!(
        state.networks["(https) certificate"].fault.as_deref(),
        Some("cannot be served")
    );
}

#[test]
fn older_nodes_cannot_mistake_a_services_words_for_a_fact() {
    let sent = |text: &str| released_text(&Remark::Text(text.into()));
    let failing = released_text(&Remark::CheckFailing("its job is running".into()));
    assert_eq!(
        failing,
        "its health check is failing: \"its job is running\""
    );
    assert_eq!(sent("mail queue: 3 messages"), "mail queue: 3 messages");
    for text in [
        "mail queue: its job is running",
        "its health check is failing: mirror 2",
        "waiting for its health check: mirror 2",
    ] {
        let quoted = sent(text);
        assert_eq!(quoted, format!("\"{text}\""));
        for text in [text.to_owned(), quoted] {
            let mut report = NodeReport::new(Incarnation(1), 1);
            report
                .groups
                .insert("web".into(), online_with("main", Remark::Text(text)));
            assert_eq!(NodeReport::from(&NodeState::from(&report)), report);
        }
    }
}

#[test]
fn the_released_states_follow_every_change() {
    let (mut node, peer) = (node(), NodeNumber(2));
    let full = report_with_every_fact();
    let mut fewer = NodeReport {
        number: 2,
        ..full.clone()
    };
    fewer.groups.remove("sick");
    fewer.endpoints.remove(&Endpoint::Source("vm".into()));
    fewer.notices.remove(&("vm".to_owned(), Notice::Fault));
    for report in [full, fewer, NodeReport::new(Incarnation(3), 1)] {
        let state = NodeState::from(&report);
        node.message(NOW, peer, Message::State(state.clone()));
        assert_eq!(node.reports()[&peer], report);
        assert_eq!(node.states()[&peer], state);
    }
}

#[test]
fn the_released_methods_keep_notices_and_gaps() {
    let mut node = node();
    node.set_unfit_groups(NOW, [(Notice::Fault.key("vm"), "why".into())].into());
    node.networks(NOW, [Gap::StateDirectory.entry("full".into())].into());
    let seen = node.seen(NOW.at);
    assert_eq!(seen.notices(Notice::Fault, "vm"), [("a", "why")]);
    for facts in [node.facts(NOW.at), Facts::from(&seen)] {
        assert_eq!(facts.notices(Notice::Fault, "vm"), [("a", "why")]);
        assert_eq!(facts.nodes["a"].faults.gaps[&Gap::StateDirectory], "full");
    }
}

#[test]
fn a_nodes_own_report_cannot_end_its_fencing_wait() {
    let mut node = node();
    let entry = Interface {
        fault: Some("99000".into()),
        ..Interface::default()
    };
    node.networks(
        NOW,
        ["(expired)", "(off)"]
            .map(|key| (key.into(), entry.clone()))
            .into(),
    );
    let faults = &node.facts(NOW.at).nodes["a"].faults;
    assert_eq!((faults.expired_for, faults.is_assumed_off), (None, false));
}
