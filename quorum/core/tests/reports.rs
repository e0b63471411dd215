//! The reports of nodes: their encoding, and what the planner makes of them.

use quorum_core::database::{Database, Effect, Transaction};
use quorum_core::guest::Notice;
use quorum_core::ids::{ClusterId, Epoch, Incarnation, Mode, NodeNumber, Position};
use quorum_core::membership::Datagram;
use quorum_core::migration::Verdict;
use quorum_core::node::{
    Endpoint, Findings, Interface, Message, NOT_SERVED, Node, NodeReport, Now, Origin, Output,
};
use quorum_core::placement::{Clock, Gap};
use quorum_core::reach::Reach;
use quorum_core::resource::{DISCARD_FAILED, GroupReport, GroupStage, Job, Remark, State};
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::update::DatabaseReplica;
use quorum_core::views::Size;
use quorum_core::{Instant, wire};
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
    let number = Effect::Set("nodes/a/number".parse().expect("a key"), 1.into());
    let first = Transaction::first(cluster, Epoch(1), 1, vec![number]);
    let mut database = Database::new();
    database.follow(&first).expect("the first transaction");
    let origin = Origin {
        cluster,
        me: NodeNumber(1),
        fingerprint: String::new(),
        incarnation: Incarnation(1),
        times: ClusterTimes::of(Profile::Default, Mode::Persistent),
        by_signals: false,
        replica: DatabaseReplica::new(database),
        known: Vec::new(),
        belongs: true,
    };
    let mut node = Node::new(origin, NOW);
    node.on_final_inventory(NOW, Vec::new());
    node
}

#[test]
fn every_fact_survives_the_encoding() {
    let report = report_with_every_fact();
    let bytes = wire::to_bytes(&report);
    assert_eq!(minicbor::decode::<NodeReport>(&bytes).unwrap(), report);
}

#[test]
fn an_early_report_of_0_1_6_is_skipped_and_asked_for_at_the_next_heartbeat() {
    let mut bytes = vec![1];
    bytes.extend(wire::to_bytes(&(1, ((7, 1, "its groups"),))));
    let early = Message::from_bytes(&bytes).unwrap();
    assert_eq!(early, Message::EarlyReport);

    let (mut node, peer) = (node(), NodeNumber(2));
    let requests = |node: &mut Node| {
        let request = Output::Message(vec![peer], Message::WantState);
        std::iter::from_fn(|| node.poll_output())
            .filter(|one| *one == request)
            .count()
    };
    node.message(NOW, peer, early);
    assert_eq!(requests(&mut node), 0);
    let heartbeat = include_bytes!("../../../fuzz/corpus/cluster_datagram/first");
    let heartbeat = Datagram::from_bytes(heartbeat).unwrap();
    for expected in [1, 0] {
        node.datagram(NOW, peer, &heartbeat);
        assert_eq!(requests(&mut node), expected);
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
fn notices_and_gaps_reach_the_planner() {
    let mut node = node();
    let notices = [(("vm".to_owned(), Notice::Fault), "why".to_owned())];
    node.set_obstacles(NOW, BTreeMap::new(), notices.into());
    let gaps = [(Gap::StateDirectory, "full".into())].into();
    node.set_findings(
        NOW,
        Findings {
            gaps,
            ..Findings::default()
        },
    );
    let facts = node.facts(NOW.at);
    assert_eq!(facts.notices(Notice::Fault, "vm"), [("a", "why")]);
    assert_eq!(facts.nodes["a"].faults.gaps[&Gap::StateDirectory], "full");
}
