use super::{Failback, Form, Group, Views, form_of};
use crate::database::{Database, Effect, Value};

fn database(entries: &[(&str, Value)]) -> Database {
    let set =
        |(key, value): &(&str, Value)| Effect::Set(key.parse().expect("a key"), value.clone());
    Database::new().with(&entries.iter().map(set).collect::<Vec<_>>())
}

#[test]
fn invalid_value_is_reported_by_key_and_affects_no_other_object() {
    let views = Views::of(&database(&[
        ("cluster/name", "alpha".into()),
        ("groups/db/wanted", "maybe".into()),
        ("groups/web/wanted", true.into()),
        ("groups/files/node", "a".into()),
        ("nodes/a/number", 1.into()),
        ("nodes/b/number", 0.into()),
        ("nodes/-rf/number", 3.into()),
    ]));
    let errors: Vec<String> = views.broken.iter().map(ToString::to_string).collect();
    assert_eq!(
        errors,
        [
            "nodes/-rf contains a name that does not begin with a letter or a digit",
            "nodes/b/number must be between 1 and 255, not 0",
            "groups/db/wanted must be yes or no, not a text",
            "groups/files/assigned is required when a node is set",
        ]
    );
    assert!(views.groups["web"].wanted);
    assert_eq!(views.nodes.keys().collect::<Vec<_>>(), ["a"]);
    assert_eq!(views.cluster.name, "alpha");
}

#[test]
fn group_without_settings_has_the_defaults() {
    let database = database(&[("groups/web/resources/www/kind", "unit".into())]);
    let group = Group::of(&database, "web").expect("nothing is broken");
    let group = group.expect("it exists");
    assert!(!group.wanted);
    assert_eq!(group.moves_max, 10);
    let www = &group.resources["www"];
    assert!(www.wanted);
    assert_eq!((www.restarts_max, www.restarts_within.as_secs()), (3, 900));
    assert_eq!(Group::of(&database, "we"), Ok(None));
}

#[test]
fn failback_window_may_cross_midnight() {
    let night: Failback = "22:00-05:00".parse().expect("hours");
    assert_eq!(night.to_string(), "22:00-05:00");
    let open = |hour: u16| night.is_open(hour * 60);
    assert_eq!(
        [21, 22, 0, 4, 5, 12].map(open),
        [false, true, true, true, false, false]
    );
    for wrong in [
        "",
        "22-5",
        "24:00-05:00",
        "05:00-05:00",
        "+1:00-05:00",
        "22:00",
        "sometimes",
    ] {
        assert!(wrong.parse::<Failback>().is_err(), "{wrong}");
    }
}

#[test]
fn user_input_is_parsed_according_to_its_field() {
    let typed = |key: &str, text: &str| form_of(key).expect("a field").form.parse(text);
    assert_eq!(
        typed("groups/web/prefer", "a, b"),
        Ok(vec!["a".to_owned(), "b".into()].into())
    );
    assert_eq!(typed("groups/web/prefer", ""), Ok(Vec::new().into()));
    assert_eq!(
        typed("groups/web/prefer", "a,a"),
        Err("lists a twice".into())
    );
    assert_eq!(typed("groups/web/moves_max", "3"), Ok(3.into()));
    assert!(typed("groups/web/moves_max", "three").is_err());
    assert!(typed("groups/web/resources/www/restart", "stay").is_ok());
    assert!(typed("groups/web/resources/www/restart", "later").is_err());
    assert_eq!(form_of("groups/web/colour"), None);
    assert_eq!(form_of("groups/web"), None);
    assert!(
        Form::Text(3, super::Content::Harmless)
            .check(&"a\u{1b}".into())
            .is_err()
    );
}
