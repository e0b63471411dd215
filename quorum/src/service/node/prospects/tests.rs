use super::{Prospect, ProspectSeen, handed_on, missing, unread};
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::database::{Database, Effect, Value};
use quorum_core::views::Views;

fn setting((name, value): &(&str, &str)) -> Setting {
    Setting::new(*name, *value)
}

fn new(name: &str, kind: &str, settings: &[(&str, &str)]) -> NewResource {
    NewResource {
        name: name.into(),
        kind: kind.into(),
        settings: settings.iter().map(setting).collect(),
    }
}

/// Returns a cluster whose group has a program, and a command that starts a Docker container.
fn views() -> Views {
    let values = [
        ("groups/web/wanted", Value::from(true)),
        ("groups/web/resources/queue/kind", "program".into()),
        (
            "groups/web/resources/queue/parameters/command",
            "/opt/queue".into(),
        ),
        ("groups/web/resources/box/kind", "command".into()),
        (
            "groups/web/resources/box/parameters/command",
            "docker run a".into(),
        ),
    ];
    let values = values.into_iter();
    let effects = values.map(|(key, value)| Effect::Set(key.parse().unwrap(), value));
    let effects: Vec<Effect> = effects.collect();
    Views::of(&Database::new().with(&effects))
}

fn set(resource: &str, settings: &[(&str, &str)]) -> Verb {
    Verb::SetResource {
        group: "web".into(),
        resource: resource.into(),
        settings: settings.iter().map(setting).collect(),
    }
}

fn of(verb: &Verb) -> Vec<Prospect> {
    Prospect::of(verb, &views())
}

#[test]
fn a_change_is_known_by_what_it_makes_of_resources() {
    let create = Verb::CreateGroup {
        group: "db".into(),
        settings: Vec::new(),
        resources: vec![
            new("address", "address", &[("address", "10.0.0.1/24")]),
            new("disk", "filesystem", &[("at", "/srv")]),
            new(
                "near",
                "command",
                &[("command", "db"), ("needs", "address")],
            ),
            new(
                "far",
                "command",
                &[("needs", "near, address"), ("stop_s", "9")],
            ),
            new("unit", "unit", &[("unit", "nginx")]),
        ],
    };
    let brought: Vec<(String, bool)> = of(&create)
        .into_iter()
        .map(|one| (one.name, one.is_brought))
        .collect();
    let told = [
        ("address", false),
        ("disk", false),
        ("near", false),
        ("far", true),
    ];
    assert_eq!(brought, told.map(|(name, is)| (name.to_owned(), is)));
    assert!(of(&create)[3].parameters.is_empty(), "settings are none");

    assert!(of(&set("queue", &[("stop_s", "9")])).is_empty());
    assert!(of(&set("queue", &[("command", "/opt/queue")])).is_empty());
    let by_key = Verb::SetConfig {
        entries: vec![(
            "groups/web/resources/queue/parameters/command".into(),
            "/opt/other".into(),
        )],
    };
    for verb in [set("queue", &[("command", "/opt/other")]), by_key] {
        let changed = of(&verb);
        assert_eq!(changed[0].parameters["command"], "/opt/other");
        assert!(changed[0].is_known_there());
    }
}

#[test]
fn what_hands_its_work_on_runs_on_and_nothing_becomes_that() {
    let hands_on = |verb: &Verb| of(verb).iter().find_map(Prospect::hands_on);
    assert!(hands_on(&set("box", &[("command", "docker run b")])).is_none());
    let problem = hands_on(&set("queue", &[("command", "/opt/other")]));
    assert!(problem.is_none(), "its script tells that");
    let add = |command| Verb::AddResource {
        group: "web".into(),
        resource: new("new", "command", &[("command", command)]),
    };
    let problem = hands_on(&add("docker run c")).unwrap();
    assert!(problem.next.contains("podman run"), "{}", problem.next);
    assert!(hands_on(&add("podman run c")).is_none());
}

fn seen(name: &str) -> ProspectSeen {
    ProspectSeen {
        name: name.into(),
        ..ProspectSeen::default()
    }
}

#[test]
fn one_node_tells_who_does_the_work_and_all_that_it_can_run_nowhere() {
    let able = ("a".to_owned(), vec![seen("x"), seen("queue")]);
    let mut lame = ("b".to_owned(), vec![seen("x"), seen("queue")]);
    lame.1[1].missing = Some("no disk".into());
    lame.1[1].unread = Some("/opt/queue".into());
    let both = [able.clone(), lame.clone()];
    assert_eq!((missing(&both), unread(&both)), (None, None));
    let problem = missing(&[lame.clone()]).unwrap();
    assert_eq!(problem.message, "queue: no node could run it. b: no disk");
    let problem = unread(&[lame.clone(), lame.clone()]).unwrap();
    assert!(problem.message.contains("/opt/queue is not on any node"));
    assert_eq!((missing(&[]), unread(&[])), (None, None));

    lame.1[0].handed_on = Some(("systemd would do it".into(), "--service x".into()));
    let problem = handed_on(&[able, lame]).unwrap();
    let told = (problem.message.as_str(), problem.next.as_str());
    assert_eq!(told, ("x: systemd would do it", "--service x"));
}
