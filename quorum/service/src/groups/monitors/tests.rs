//! Tests of the supervisor against fake monitors.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "a test waits for one kind of event"
)]

use super::units::{name_of, tag_of, unknown_spec};
use super::{MonitorEvent, Monitors, ResourceContext};
use crate::base::evidence::Probes;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::ids::{Epoch, Mode, Position};
use quorum_core::resource::{Found, Order, ResourceUpdate, Unit};
use quorum_core::times::{ClusterTimes, Profile};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;
use test_support::Scratch;

/// Timeout of each wait. On an idle host, no wait in these tests takes a tenth of this time.
const TIMEOUT: Duration = Duration::from_secs(30);

struct Fixture {
    _dir: Scratch,
    /// The sockets of the common monitor and of any further one.
    listeners: Vec<UnixListener>,
    events: Receiver<MonitorEvent>,
    monitors: Monitors,
}

impl Fixture {
    /// Simulates a service that has just started on a host with these monitors.
    fn new(monitors: &[&str]) -> Self {
        let dir = Scratch::dir();
        let listen = |name: &&str| UnixListener::bind(dir.join(format!("{name}.sock")));
        let listeners = monitors.iter().map(listen).collect::<Result<_, _>>();
        let (sender, received) = channel();
        let context = ResourceContext {
            copies: PathBuf::new(),
            secrets: PathBuf::new(),
            cluster: "alpha".into(),
            node: "a".into(),
            held: dir.join("held"),
            unreachable: Vec::new(),
        };
        let socket = dir.join("monitor.sock");
        let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
        let monitors = Monitors::start(
            &Probes::default(),
            "/bin/false".into(),
            &socket,
            context,
            &times,
            Instant::ZERO,
            move |received| {
                let _over = sender.send(received);
            },
        );
        Self {
            _dir: dir,
            listeners: listeners.unwrap(),
            events: received,
            monitors: monitors.unwrap(),
        }
    }

    /// Accepts the supervisor's connection to this monitor, and sends the hello.
    fn accept(&self, monitor: usize) -> FakeMonitor {
        let (stream, _) = self.listeners[monitor].accept().unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut line = FakeMonitor(BufReader::new(stream));
        line.send(&json!({ "say": "hello", "version": 1, "freezer": true }));
        line
    }

    /// Returns the node's next event, skipping freezer reports and error messages.
    fn next_event(&self) -> MonitorEvent {
        loop {
            match self.events.recv_timeout(TIMEOUT).unwrap() {
                MonitorEvent::Freezer(_) | MonitorEvent::Error(_) => {}
                received => return received,
            }
        }
    }

    fn next_update(&self) -> ResourceUpdate {
        match self.next_event() {
            MonitorEvent::ResourceUpdate(update) => update,
            other => panic!("{other:?}"),
        }
    }
}

/// The monitor's end of a connection.
struct FakeMonitor(BufReader<UnixStream>);

impl FakeMonitor {
    fn send(&mut self, what: &Value) {
        writeln!(self.0.get_mut(), "{what}").unwrap();
    }

    /// Waits for this order and returns its id, leaving the reply to the test.
    fn expect_order(&mut self, order: &str) -> Value {
        loop {
            let mut line = String::new();
            self.0.read_line(&mut line).unwrap();
            let request: Value = serde_json::from_str(&line).unwrap();
            if request["order"]["do"] == order {
                return request["id"].clone();
            }
        }
    }

    fn acknowledge(&mut self, order: &str) {
        let id = self.expect_order(order);
        self.send(&json!({ "say": "done", "id": id }));
    }

    /// Replies to a `list` order with the test's unit in this state, or with an empty list.
    fn reply_to_list(&mut self, state: Option<&str>) {
        let id = self.expect_order("list");
        let groups: Vec<Value> = state.map(status).into_iter().collect();
        self.send(&json!({ "say": "groups", "id": id, "groups": groups }));
    }

    fn report_state(&mut self, state: &str) {
        let mut changed = status(state);
        changed["say"] = "changed".into();
        self.send(&changed);
    }
}

fn web() -> Unit {
    Unit {
        group: "web".into(),
        assignment: Position {
            epoch: Epoch(1),
            place: 5,
        },
        resource: "service".into(),
    }
}

fn status(state: &str) -> Value {
    json!({
        "group": name_of(&web()),
        "assignment": tag_of(&web()),
        "state": { "is": state, "status": 0 },
        "until_ns": 0,
    })
}

fn web_start_order() -> Order {
    let mut spec = unknown_spec();
    spec.parameters.insert("command".into(), "true".into());
    Order::Start(web(), Box::new(spec))
}

fn units(found: Vec<Found>) -> Vec<Unit> {
    found.into_iter().map(|found| found.unit).collect()
}

#[test]
fn running_units_are_reported_only_after_the_monitor_lists_them() {
    let fixture = Fixture::new(&["monitor"]);
    // A monitor on a busy host accepts the connection, but sends no list.
    let mut line = fixture.accept(0);
    line.expect_order("list");
    drop(line);
    let mut line = fixture.accept(0);
    line.reply_to_list(Some("running"));
    let MonitorEvent::Found(found) = fixture.next_event() else {
        panic!("it is the last monitor");
    };
    assert_eq!(units(found), [web()]);
}

#[test]
fn hung_monitor_does_not_hide_the_units_of_another() {
    let fixture = Fixture::new(&["monitor", "monitor-00000001"]);
    fixture.accept(0).reply_to_list(Some("running"));
    let MonitorEvent::FoundSome(found) = fixture.next_event() else {
        panic!("the other one has not answered");
    };
    assert_eq!(units(found), [web()]);
}

#[test]
fn lost_connection_stops_no_unit_and_missed_orders_are_resent() {
    let fixture = Fixture::new(&["monitor"]);
    let mut line = fixture.accept(0);
    line.reply_to_list(Some("running"));
    assert!(matches!(fixture.next_event(), MonitorEvent::Found(_)));
    drop(line);
    let mut line = fixture.accept(0);
    fixture
        .monitors
        .send_order(Order::Stop(web(), Duration::from_secs(1)));
    line.reply_to_list(Some("running"));
    line.acknowledge("stop");
    line.report_state("ended");
    let update = fixture.next_update();
    let update = match update {
        // The supervisor may have handled the command after it received the monitor's resource
        // list.
        ResourceUpdate::Online(_) => fixture.next_update(),
        update => update,
    };
    assert_eq!(update, ResourceUpdate::Offline(web()));
}

#[test]
fn group_that_misses_its_thaw_deadline_is_reported_frozen_again() {
    let fixture = Fixture::new(&["monitor"]);
    let mut line = fixture.accept(0);
    line.reply_to_list(Some("frozen"));
    assert!(matches!(fixture.next_event(), MonitorEvent::Found(_)));
    let until = now() + Duration::from_millis(200);
    fixture.monitors.send_order(Order::Prolong(until));
    let thaw = || Order::Thaw(web().group, web().assignment);
    fixture.monitors.send_order(thaw());
    // The keeper process receives the thaw too late, and reports nothing.
    line.acknowledge("thaw");
    let frozen = ResourceUpdate::Frozen(web().group, web().assignment);
    assert_eq!(fixture.next_update(), frozen);
}

#[test]
fn unit_starts_once_its_previous_incarnation_is_gone() {
    let fixture = Fixture::new(&["monitor"]);
    // The monitor replies so late that the node has already given up on its unit.
    fixture.monitors.send_order(web_start_order());
    let mut line = fixture.accept(0);
    line.reply_to_list(Some("left-over"));
    line.acknowledge("kill");
    let id = line.expect_order("start");
    let why = json!({ "why": "is-there", "assignment": null });
    line.send(&json!({ "say": "refused", "id": id, "why": why }));
    line.report_state("ended");
    line.acknowledge("start");
    line.report_state("running");
    assert!(matches!(fixture.next_event(), MonitorEvent::Found(found) if found.is_empty()));
    assert_eq!(fixture.next_update(), ResourceUpdate::Online(web()));
}

#[test]
fn stop_of_an_exited_unit_gets_its_own_offline_report() {
    let fixture = Fixture::new(&["monitor"]);
    let mut line = fixture.accept(0);
    line.reply_to_list(Some("running"));
    assert!(matches!(fixture.next_event(), MonitorEvent::Found(_)));
    line.report_state("clearing");
    assert!(matches!(fixture.next_update(), ResourceUpdate::Failing(..)));
    line.report_state("ended");
    assert_eq!(fixture.next_update(), ResourceUpdate::Cleared(web()));
    let stop = Order::Stop(web(), Duration::from_secs(1));
    fixture.monitors.send_order(stop);
    assert_eq!(fixture.next_update(), ResourceUpdate::Offline(web()));
}

#[test]
fn a_stop_that_is_forced_freezes_no_other_resource_of_the_group() {
    let fixture = Fixture::new(&["monitor"]);
    let mut line = fixture.accept(0);
    line.reply_to_list(Some("running"));
    assert!(matches!(fixture.next_event(), MonitorEvent::Found(_)));
    let stop = Order::Stop(web(), Duration::from_secs(1));
    fixture.monitors.send_order(stop);
    line.acknowledge("stop");
    line.report_state("frozen");
    line.report_state("killing");
    assert!(matches!(fixture.next_update(), ResourceUpdate::Silent(unit, _) if unit == web()));
    line.report_state("ended");
    assert_eq!(fixture.next_update(), ResourceUpdate::Offline(web()));
}

#[test]
fn frozen_group_is_reported_as_ending_before_its_cleanup() {
    let fixture = Fixture::new(&["monitor"]);
    let mut line = fixture.accept(0);
    line.reply_to_list(Some("frozen"));
    assert!(matches!(fixture.next_event(), MonitorEvent::Found(_)));
    let end = Order::End(web().group, web().assignment);
    fixture.monitors.send_order(end);
    let ending = ResourceUpdate::Ending(web().group, web().assignment);
    assert_eq!(fixture.next_update(), ending);
    line.acknowledge("kill");
    line.report_state("ended");
    let ended = ResourceUpdate::Ended(web().group, web().assignment);
    assert_eq!(fixture.next_update(), ended);
}

#[test]
fn frozen_earlier_incarnation_is_killed_before_a_new_start() {
    let fixture = Fixture::new(&["monitor"]);
    let mut line = fixture.accept(0);
    line.reply_to_list(Some("frozen"));
    assert!(matches!(fixture.next_event(), MonitorEvent::Found(_)));
    fixture.monitors.send_order(web_start_order());
    line.acknowledge("kill");
    line.acknowledge("start");
    line.report_state("running");
    assert_eq!(fixture.next_update(), ResourceUpdate::Online(web()));
}
