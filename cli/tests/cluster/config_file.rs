//! Tests the configuration file, and the plans for applying it, against in-memory databases.

use quorum_api::requests::ConfigPlan;
use quorum_core::change::Change;
use quorum_core::database::{Database, Effect, Value};
use quorum_core::placement::{Clock, Facts, NodeFacts};
use quorum_service::requests::configuration::{Configuration, PlanningState, verb_of};
use std::fmt::Write;
use std::path::Path;

const SAMPLE_CONFIG: &str = r#"cluster = "alpha"
prune = true # `qctl config apply` removes what this file does not list

[nodes.a]
addresses = ["10.0.0.1:3343"]

[networks.lan]
prefix = "10.0.0.0/24"

[alerts.mail]
program = "/usr/local/bin/mail"
events = []

[groups.db]
wanted = false

[groups.web]
prefer = ["a"]
failback = "22:00-05:00"

[groups.web.resources.ip]
kind = "address"
parameters.address = "10.0.0.50/24"

[groups.web.resources."main.1"]
kind = "command"
needs = ["ip"]
stop_s = 300
parameters.command = 'sh -c "sleep 1000"'

[apps]
shop = "a \"quoted\" 'text'\n\u001B\\ ü"
"shop/limit" = "100"
"#;

fn with_values(database: &Database, values: &[(&str, Value)]) -> Database {
    let set = |(key, value): &(&str, Value)| Effect::Set(key.parse().unwrap(), value.clone());
    database.with(&values.iter().map(set).collect::<Vec<_>>())
}

/// Returns a database that contains only the node `a`.
fn single_node_database() -> Database {
    let values = [
        ("cluster/name", "alpha".into()),
        ("nodes/a/number", 1.into()),
        ("nodes/a/addresses", vec!["10.0.0.1:3343".to_owned()].into()),
    ];
    with_values(&Database::new(), &values)
}

fn observed_state() -> Facts {
    let member = NodeFacts {
        member: true,
        ..NodeFacts::default()
    };
    Facts {
        owner: "a".into(),
        nodes: [("a".into(), member)].into(),
        ..Facts::default()
    }
}

fn plan(database: &Database, text: &str) -> Result<ConfigPlan, String> {
    let outlook = PlanningState::new(database, observed_state(), Clock::default());
    let plan = Configuration::read(text).and_then(|file| outlook.plan_file(&file));
    plan.map_err(|errors| errors.to_string())
}

fn execute_plan(database: &Database, plan: ConfigPlan) -> Result<Database, String> {
    let mut database = database.clone();
    for step in plan.steps {
        let change = Change::from_bytes(&Change::from(verb_of(step)).to_bytes()).unwrap();
        let effects = change.validate(&database, &observed_state(), database.position());
        database = database.with(&effects.map_err(|refusal| refusal.text)?);
    }
    Ok(database)
}

fn apply_config(database: &Database, text: &str) -> Database {
    execute_plan(database, plan(database, text).unwrap()).unwrap()
}

fn export(database: &Database) -> String {
    Configuration::of(database).to_string()
}

#[test]
fn a_file_takes_the_sizes_and_times_of_commands() {
    let file = |group: &str| format!("[nodes.a]\nmemory = '64 GiB'\n[groups.web]\n{group}\n");
    let typed = "memory = '1GiB'\nfailback = 'Sat 22-24'\nlost_disk_s = '1 minute 30s'\n\
                 tolerate_s = '2m'";
    let newest = with_values(&single_node_database(), &[("cluster/level", 4.into())]);
    let database = apply_config(&newest, &file(typed));
    for (key, value) in [
        ("nodes/a/memory", "65536"),
        ("groups/web/memory", "1024"),
        ("groups/web/failback", "22:00-00:00"),
        ("groups/web/failback_days", "Sat"),
        ("groups/web/lost_disk_s", "90"),
        ("groups/web/tolerate_s", "120"),
    ] {
        assert_eq!(database.get(key).unwrap().to_string(), value);
    }
    assert!(!plan(&database, &file(typed)).unwrap().plan.changed);
    for (wrong, words) in [
        ("memory = '1.5GiB'", "line 4: memory must be a size"),
        (
            "failback = 'Sat'\nfailback_days = 'Sun'",
            "remove failback_days",
        ),
    ] {
        let why = plan(&database, &file(wrong)).unwrap_err();
        assert!(why.contains(words), "{why}");
    }
}

fn keys(plan: &ConfigPlan) -> Vec<&str> {
    let changes = plan.plan.changes.iter();
    changes.map(|change| change.key.as_str()).collect()
}

/// Returns `database` with `web` assigned to the node `a`.
fn with_web_assigned(database: &Database) -> Database {
    let node = ("groups/web/node", "a".into());
    with_values(database, &[node, ("groups/web/assigned", "1.1".into())])
}

#[test]
fn plan_names_the_units_that_stay_disabled() {
    let file = |group: &str, unit: &str| {
        format!(
            "cluster = 'alpha'\nprune = true\n\
             [groups.{group}.resources.x]\nkind = 'unit'\nparameters.unit = '{unit}'"
        )
    };
    let database = apply_config(&single_node_database(), &file("web", "nginx"));
    for (text, is_released) in [
        (file("db", "redis"), true),
        (file("web", "redis"), true),
        (file("shop", "nginx"), false),
    ] {
        let remarks = plan(&database, &text).unwrap().plan.remarks.concat();
        assert_eq!(
            remarks.contains("nginx.service is left stopped and disabled"),
            is_released,
            "{text}"
        );
    }
}

#[test]
fn export_reproduces_the_applied_file_without_state() {
    let database = with_web_assigned(&apply_config(&single_node_database(), SAMPLE_CONFIG));
    assert_eq!(export(&database), SAMPLE_CONFIG);
    assert_eq!(plan(&database, SAMPLE_CONFIG).unwrap().steps, []);
}

#[test]
fn parser_accepts_common_format_variations() {
    let database = apply_config(&single_node_database(), SAMPLE_CONFIG);
    let (top, tables) = SAMPLE_CONFIG.split_once("\n\n").unwrap();
    let reversed: Vec<&str> = tables.rsplit("\n\n").collect();
    for variant in [
        SAMPLE_CONFIG.replace('\n', "\r\n"),
        SAMPLE_CONFIG.replace('\n', "\r"),
        format!("\u{feff}{SAMPLE_CONFIG}"),
        SAMPLE_CONFIG
            .replace(" = ", "\t=\t")
            .replace("\n[", "\n\t["),
        format!("{top}\n{}", reversed.join("\n")),
        format!("# Gr\u{fffd}n\n{}", SAMPLE_CONFIG.trim_end()),
        SAMPLE_CONFIG.replace("stop_s = 300", "stop_s = \"5m\""),
        SAMPLE_CONFIG.replace("22:00-05:00", "22-5"),
        SAMPLE_CONFIG.replace("prefer = [\"a\"]", "prefer = \"a\""),
        SAMPLE_CONFIG.replace("wanted = false", "wanted = \"no\""),
        SAMPLE_CONFIG.replace("\"100\"", "100"),
        SAMPLE_CONFIG.replace(
            "parameters.address",
            "[groups.web.resources.ip.parameters]\naddress",
        ),
    ] {
        assert_ne!(variant, SAMPLE_CONFIG);
        assert_eq!(plan(&database, &variant).unwrap().steps, [], "{variant}");
    }
}

#[test]
fn error_gives_the_line_and_the_nearest_known_name() {
    for (right, wrong, expected) in [
        (
            "prefer =",
            "prefered =",
            "line 18: unknown key \"prefered\" in [groups.web]; did you mean prefer?",
        ),
        (
            "[groups.db]",
            "[group.db]",
            "line 14: unknown key \"group\"; did you mean groups?",
        ),
        (
            "[groups.db]",
            "[[groups.db]]",
            "line 14: [groups.db] must be a table",
        ),
        (
            "wanted = false",
            "node = \"a\"",
            "line 15: unknown key \"node\" in [groups.db]; this key is runtime state",
        ),
        (
            "stop_s = 300",
            "stop_s = 0",
            "line 28: stop_s must be between 1 and 86400, not 0",
        ),
        (
            "stop_s = 300",
            "stop_s = 3\nstop_s = 4",
            "line 29: invalid TOML: duplicate key",
        ),
        (
            "parameters.address",
            "address",
            "line 23: unknown key \"address\" in [groups.web.resources.ip]; to set a parameter",
        ),
        (
            "parameters.address",
            "parameters.adress",
            "line 23: the type address has no parameter \"adress\"; did you mean address?",
        ),
        (
            "\"command\"",
            "\"comand\"",
            "line 26: unknown resource type \"comand\"; did you mean command?",
        ),
        (
            "kind = \"address\"\n",
            "",
            "line 21: [groups.web.resources.ip] has no kind",
        ),
        ("10.0.0.50/24", "10.0.0.500/24", "line 21: web.ip:"),
        (
            "[\"ip\"]",
            "[\"ipp\"]",
            "line 27: unknown resource ipp; did you mean ip?",
        ),
        ("[\"a\"]", "[\"z\"]", "line 18: unknown node z"),
        (
            "wanted = false",
            "after = [\"wbe\"]",
            "line 15: unknown group wbe",
        ),
        ("[\"a\"]", "[“a”]", "typographic quotes"),
        (
            "sleep 1000",
            "sl\u{fffd}p",
            "line 29: command contains invalid UTF-8",
        ),
        (
            "cluster = \"alpha\"\n",
            "",
            "line 1: `prune` requires the name of the cluster",
        ),
        (
            "10.0.0.50/24",
            "10.0.0.1/24",
            "would both have the address 10.0.0.1",
        ),
        ("alpha", "", "line 1: cluster is empty"),
        ("cluster", "```toml\ncluster", "which is Markdown"),
    ] {
        let message = plan(
            &single_node_database(),
            &SAMPLE_CONFIG.replacen(right, wrong, 1),
        )
        .unwrap_err();
        assert!(message.contains(expected), "{wrong}: {message}");
    }
    let many: String = (0..1000)
        .map(|number| format!("key{number} = 1\n"))
        .collect();
    assert!(
        plan(&single_node_database(), &many)
            .unwrap_err()
            .ends_with("and 980 more")
    );
    let deep = format!("a = {}", "[".repeat(100_000));
    assert!(
        plan(&single_node_database(), &deep)
            .unwrap_err()
            .contains("invalid TOML")
    );
    let dotted = format!("apps{} = 1", ".a".repeat(100_000));
    assert!(plan(&single_node_database(), &dotted).is_err());
}

#[test]
fn pruning_requires_the_flag_and_a_matching_cluster_name() {
    let database = apply_config(&single_node_database(), SAMPLE_CONFIG);
    for text in ["", "[groups.db]", "cluster = \"beta\"\nprune = true"] {
        assert_eq!(plan(&database, text).unwrap().steps, [], "{text}");
    }
    let text = "cluster = \"alpha\"\nprune = true\napps.shop.limit = 100";
    let removed = ["alerts/mail", "apps/shop", "groups/db", "groups/web"];
    assert_eq!(keys(&plan(&database, text).unwrap()), removed);
    let left = apply_config(&database, text);
    assert_eq!(left.get("apps/shop/limit"), Some(&"100".into()));
    let renamed = plan(&database, "networks.eth0.prefix = \"10.0.0.0/24\"").unwrap();
    assert_eq!(keys(&renamed), ["networks/eth0/prefix", "networks/lan"]);
}

#[test]
fn a_secret_is_named_and_kept_and_never_shown() {
    let text = "[groups.db.resources.server]\nkind = \"ocf:example:db\"\n";
    let (given, named) = (
        format!("{text}parameters.passwd = \"hunter2\""),
        format!("{text}secrets = [\"passwd\"]"),
    );
    let first = plan(&single_node_database(), &given).unwrap();
    assert!(!format!("{:?}", first.plan).contains("hunter2"));
    let database = apply_config(&single_node_database(), &given);
    assert!(export(&database).ends_with(&format!("{named}\n")));
    assert_eq!(plan(&database, &named).unwrap().steps, []);

    let key = "groups/db/resources/server/parameters/passwd";
    assert_eq!(
        plan(&single_node_database(), &named).unwrap().secrets,
        [key]
    );
    let rebuilt = apply_config(&single_node_database(), &named);
    assert!(!rebuilt.views().groups["db"].resources["server"].wanted);
    assert_eq!(plan(&rebuilt, &named).unwrap().steps, []);
}

#[test]
fn the_owner_refuses_a_step_whose_object_has_changed_since_the_plan() {
    let database = apply_config(&single_node_database(), SAMPLE_CONFIG);
    let made = || plan(&database, &SAMPLE_CONFIG.replace("300", "20")).unwrap();
    let changed = with_values(&database, &[("groups/web/moves_max", 1.into())]);
    let refusal = execute_plan(&changed, made()).unwrap_err();
    assert!(refusal.contains("groups/web has changed"), "{refusal}");
    let done = execute_plan(&with_web_assigned(&database), made()).unwrap();
    assert_eq!(execute_plan(&done, made()), Ok(done.clone()));
    let held = with_values(&database, &[("groups/web/hold", true.into())]);
    assert!(execute_plan(&held, made()).unwrap_err().contains("is held"));
}

#[test]
fn dependents_restart_with_a_changed_resource() {
    let database = with_web_assigned(&apply_config(&single_node_database(), SAMPLE_CONFIG));
    let actions = |text: &str| -> Vec<String> {
        let actions = plan(&database, text).unwrap().plan.actions.into_iter();
        actions.map(|action| action.text).collect()
    };
    let both = ["web.ip restarts on a", "web.main.1 restarts on a"];
    assert_eq!(actions(&SAMPLE_CONFIG.replace(".50/", ".51/")), both);
    assert_eq!(actions(&SAMPLE_CONFIG.replace("1000", "2000")), both[1..]);
    assert_eq!(actions(&SAMPLE_CONFIG.replace("300", "20")), [""; 0]);
}

#[test]
fn a_disk_goes_to_another_group_only_when_the_first_has_stopped() {
    let disk = |group: &str| {
        format!(
            "cluster = \"alpha\"\nprune = true\n[groups.{group}.resources.disk]\nkind = \"filesystem\"\n\
             parameters = {{ disk = \"/dev/disk/by-id/wwn-1\", at = \"/srv\" }}\n"
        )
    };
    let database = with_web_assigned(&apply_config(&single_node_database(), &disk("web")));
    let steps = plan(&database, &disk("www")).unwrap().steps;
    assert_eq!(
        (steps.len(), &steps[0].removes[..]),
        (2, &["web".to_owned()][..])
    );
    let message = plan(&database, &(disk("www") + "[groups.web]")).unwrap_err();
    assert!(
        message.contains("First run: qctl group stop web"),
        "{message}"
    );
}

#[test]
fn a_thousand_groups_are_applied_in_steps_that_are_each_valid() {
    let mut text = String::new();
    for number in 0..1000 {
        let (apart, after) = (999 - number, (number + 500).min(999));
        writeln!(text, "[groups.g{number}]\napart = [\"g{apart}\"]").unwrap();
        if after != number {
            writeln!(text, "after = [\"g{after}\"]").unwrap();
        }
        let main = "{ kind = \"command\", parameters.command = \"sleep 1000\" }";
        writeln!(text, "resources.main = {main}").unwrap();
    }
    let whole = plan(&single_node_database(), &text).unwrap();
    assert!(whole.steps.len() > 1);
    assert_eq!(whole.plan.actions.len(), 1000);
    // If `config apply` is interrupted, running it again completes the change.
    let mut part = whole.clone();
    part.steps.truncate(2);
    let resumed = apply_config(&execute_plan(&single_node_database(), part).unwrap(), &text);
    let database = execute_plan(&single_node_database(), whole).unwrap();
    assert_eq!(export(&resumed), export(&database));
    assert_eq!(plan(&database, &text).unwrap().steps, []);
}

#[test]
fn a_file_that_is_read_in_pieces_keeps_its_meaning_and_its_lines() {
    // Each of these is larger than a piece.
    let gap = "# a comment\n".repeat(40_000);
    let spread = |text: &str| {
        text.replace("\n\n", "\n")
            .replace("\nkind", &format!("\n{gap}kind"))
    };
    let database = apply_config(&single_node_database(), &spread(SAMPLE_CONFIG));
    assert_eq!(export(&database), SAMPLE_CONFIG);
    for (before, after, expected) in [
        ("[groups.a]", "colour = 1", "line 40002: unknown key"),
        ("[groups.a]", "wanted = ", "line 40002: invalid TOML"),
        ("[groups.a]\n[apps]", "[groups . 'a']", "is on line 1"),
        ("[groups.a]\nwanted = true", "wanted = true", "is on line 2"),
        ("prune = false", "prune = false", "is on line 1"),
        ("prune = true", "[apps]", "line 1: `prune` requires"),
        (
            "[groups.a.resources.r]",
            "stop_s = 1",
            "line 1: [groups.a.r",
        ),
    ] {
        let why = plan(&database, &format!("{before}\n{gap}{after}\n")).unwrap_err();
        assert!(why.contains(expected), "{before} {after}: {why}");
    }
    let endless = format!("\nlist = [{}]", "1,".repeat(500_000));
    let why = plan(&database, &endless).unwrap_err();
    assert!(
        why.starts_with("line 2:") && why.ends_with("too long"),
        "{why}"
    );
}

#[test]
fn a_group_that_thousands_need_is_pruned_with_them() {
    let hub = "the-group-that-all-others-need";
    let mut text = format!("[groups.{hub}]\n");
    for number in 0..4000 {
        writeln!(
            text,
            "[groups.{number:060}]\nwanted = false\nneeds = ['{hub}']"
        )
        .unwrap();
    }
    let database = apply_config(&single_node_database(), &text);
    let database = apply_config(&database, "cluster = 'alpha'\nprune = true");
    assert!(database.views().groups.is_empty());
}

#[test]
fn the_example_in_the_manual_applies() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/configuration.md");
    let page = std::fs::read_to_string(path).unwrap();
    let (_, example) = page.split_once("```toml\n").unwrap();
    let (example, _) = example.split_once("```").unwrap();
    assert!(
        apply_config(&single_node_database(), example)
            .views()
            .groups
            .contains_key("web")
    );
}
