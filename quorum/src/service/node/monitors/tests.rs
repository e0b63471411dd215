//! Tests of the supervisor against fake monitors.

use super::units::{name_of, text_of, unknown_spec};
use super::{Heard, Monitors, Surroundings};
use crate::host::now;
use quorum_core::ids::{Epoch, Mode, Position};
use quorum_core::resource::{Found, News, Order, Unit};
use quorum_core::times::{ClusterTimes, Profile};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// Timeout of each wait. On an idle host, nothing here takes a tenth of it.
const PATIENCE: Duration = Duration::from_secs(30);

struct Stage {
    folder: PathBuf,
    /// The sockets of the common monitor and of any further one.
    listeners: Vec<UnixListener>,
    heard: Receiver<Heard>,
    monitors: Monitors,
}

impl Stage {
    /// Simulates a service that has just started on a host with these monitors.
    fn new(monitors: &[&str]) -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("quorum-monitors-{}-{number}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&folder).unwrap();
        let listen = |name: &&str| UnixListener::bind(folder.join(format!("{name}.sock")));
        let listeners = monitors.iter().map(listen).collect::<Result<_, _>>();
        let (tell, heard) = channel();
        let surroundings = Surroundings {
            copies: PathBuf::new(),
            cluster: "alpha".into(),
            node: "a".into(),
            held: folder.join("held"),
            silent: Vec::new(),
        };
        let socket = folder.join("monitor.sock");
        let times = ClusterTimes::of(Profile::Default, Mode::Persistent);
        let monitors = Monitors::start(
            "/bin/false".into(),
            &socket,
            surroundings,
            &times,
            move |heard| {
                let _over = tell.send(heard);
            },
        );
        Self {
            folder,
            listeners: listeners.unwrap(),
            heard,
            monitors: monitors.unwrap(),
        }
    }

    /// Accepts the supervisor's connection to this monitor, and sends the hello.
    fn greet(&self, monitor: usize) -> Line {
        let (stream, _) = self.listeners[monitor].accept().unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        let mut line = Line(BufReader::new(stream));
        line.say(&json!({ "say": "hello", "version": 1, "freezer": true }));
        line
    }

    /// Returns the node's next event, skipping freezer reports and error messages.
    fn hears(&self) -> Heard {
        loop {
            match self.heard.recv_timeout(PATIENCE).unwrap() {
                Heard::Freezer(_) | Heard::Trouble(_) => {}
                heard => return heard,
            }
        }
    }

    fn hears_news(&self) -> News {
        match self.hears() {
            Heard::News(news) => news,
            other => panic!("{other:?}"),
        }
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        let _left = std::fs::remove_dir_all(&self.folder);
    }
}

/// The monitor's end of a connection.
struct Line(BufReader<UnixStream>);

impl Line {
    fn say(&mut self, what: &Value) {
        writeln!(self.0.get_mut(), "{what}").unwrap();
    }

    /// Waits for this order and returns its id, leaving the reply to the test.
    fn hears(&mut self, order: &str) -> Value {
        loop {
            let mut line = String::new();
            self.0.read_line(&mut line).unwrap();
            let request: Value = serde_json::from_str(&line).unwrap();
            if request["order"]["do"] == order {
                return request["id"].clone();
            }
        }
    }

    fn does(&mut self, order: &str) {
        let id = self.hears(order);
        self.say(&json!({ "say": "done", "id": id }));
    }

    /// Replies to a `list` order with the test's unit in this state, or with an empty list.
    fn lists(&mut self, state: Option<&str>) {
        let id = self.hears("list");
        let groups: Vec<Value> = state.map(status).into_iter().collect();
        self.say(&json!({ "say": "groups", "id": id, "groups": groups }));
    }

    fn tells(&mut self, state: &str) {
        let mut changed = status(state);
        changed["say"] = "changed".into();
        self.say(&changed);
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
        "assignment": text_of(&web()),
        "state": { "is": state, "status": 0 },
        "until_ns": 0,
    })
}

fn start() -> Order {
    let mut spec = unknown_spec();
    spec.parameters.insert("command".into(), "true".into());
    Order::Start(web(), Box::new(spec))
}

fn units(found: Vec<Found>) -> Vec<Unit> {
    found.into_iter().map(|found| found.unit).collect()
}

#[test]
fn what_runs_counts_only_when_its_monitor_has_told_it() {
    let stage = Stage::new(&["monitor"]);
    // A monitor on a busy host accepts the connection, but sends no list.
    let mut line = stage.greet(0);
    line.hears("list");
    drop(line);
    let mut line = stage.greet(0);
    line.lists(Some("running"));
    let Heard::Found(found) = stage.hears() else {
        panic!("it is the last monitor");
    };
    assert_eq!(units(found), [web()]);
}

#[test]
fn a_monitor_that_hangs_hides_nothing_that_another_one_runs() {
    let stage = Stage::new(&["monitor", "monitor-00000001"]);
    stage.greet(0).lists(Some("running"));
    let Heard::FoundSome(found) = stage.hears() else {
        panic!("the other one has not answered");
    };
    assert_eq!(units(found), [web()]);
}

#[test]
fn a_connection_that_breaks_ends_nothing_and_what_was_said_meanwhile_is_said_again() {
    let stage = Stage::new(&["monitor"]);
    let mut line = stage.greet(0);
    line.lists(Some("running"));
    assert!(matches!(stage.hears(), Heard::Found(_)));
    drop(line);
    let mut line = stage.greet(0);
    stage
        .monitors
        .order(Order::Stop(web(), Duration::from_secs(1)));
    line.lists(Some("running"));
    line.does("stop");
    line.tells("ended");
    let news = stage.hears_news();
    let news = match news {
        // The order may have been handled after the list.
        News::Online(_) => stage.hears_news(),
        news => news,
    };
    assert_eq!(news, News::Offline(web()));
}

#[test]
fn a_group_that_does_not_go_on_in_its_time_is_told_to_once_more() {
    let stage = Stage::new(&["monitor"]);
    let mut line = stage.greet(0);
    line.lists(Some("frozen"));
    assert!(matches!(stage.hears(), Heard::Found(_)));
    let until = now() + Duration::from_millis(200);
    stage.monitors.order(Order::Prolong(until));
    let thaw = || Order::Thaw(web().group, web().assignment);
    stage.monitors.order(thaw());
    // The keeper gets the thaw too late, and reports nothing.
    line.does("thaw");
    let frozen = News::Frozen(web().group, web().assignment);
    assert_eq!(stage.hears_news(), frozen);
}

#[test]
fn a_unit_starts_when_its_last_life_has_made_room() {
    let stage = Stage::new(&["monitor"]);
    // The monitor replies so late that the node has already given up on its unit.
    stage.monitors.order(start());
    let mut line = stage.greet(0);
    line.lists(Some("left-over"));
    line.does("kill");
    let id = line.hears("start");
    let why = json!({ "why": "is-there", "assignment": null });
    line.say(&json!({ "say": "refused", "id": id, "why": why }));
    line.tells("ended");
    line.does("start");
    line.tells("running");
    assert!(matches!(stage.hears(), Heard::Found(found) if found.is_empty()));
    assert_eq!(stage.hears_news(), News::Online(web()));
}

#[test]
fn an_earlier_end_is_no_answer_to_a_stop() {
    let stage = Stage::new(&["monitor"]);
    let mut line = stage.greet(0);
    line.lists(Some("running"));
    assert!(matches!(stage.hears(), Heard::Found(_)));
    line.tells("clearing");
    assert!(matches!(stage.hears_news(), News::Failing(..)));
    line.tells("ended");
    assert_eq!(stage.hears_news(), News::Cleared(web()));
    let stop = Order::Stop(web(), Duration::from_secs(1));
    stage.monitors.order(stop);
    assert_eq!(stage.hears_news(), News::Offline(web()));
}

#[test]
fn a_stop_that_is_forced_freezes_no_other_resource_of_the_group() {
    let stage = Stage::new(&["monitor"]);
    let mut line = stage.greet(0);
    line.lists(Some("running"));
    assert!(matches!(stage.hears(), Heard::Found(_)));
    let stop = Order::Stop(web(), Duration::from_secs(1));
    stage.monitors.order(stop);
    line.does("stop");
    line.tells("frozen");
    line.tells("killing");
    assert!(matches!(stage.hears_news(), News::Silent(unit, _) if unit == web()));
    line.tells("ended");
    assert_eq!(stage.hears_news(), News::Offline(web()));
}

#[test]
fn a_group_that_stands_still_has_ended_before_it_is_cleared_away() {
    let stage = Stage::new(&["monitor"]);
    let mut line = stage.greet(0);
    line.lists(Some("frozen"));
    assert!(matches!(stage.hears(), Heard::Found(_)));
    let end = Order::End(web().group, web().assignment);
    stage.monitors.order(end);
    let ending = News::Ending(web().group, web().assignment);
    assert_eq!(stage.hears_news(), ending);
    line.does("kill");
    line.tells("ended");
    let ended = News::Ended(web().group, web().assignment);
    assert_eq!(stage.hears_news(), ended);
}

#[test]
fn what_stands_still_from_an_earlier_life_is_killed_for_the_next_one() {
    let stage = Stage::new(&["monitor"]);
    let mut line = stage.greet(0);
    line.lists(Some("frozen"));
    assert!(matches!(stage.hears(), Heard::Found(_)));
    stage.monitors.order(start());
    line.does("kill");
    line.does("start");
    line.tells("running");
    assert_eq!(stage.hears_news(), News::Online(web()));
}
