//! The keys of the configuration file.

use quorum_core::views::{Field, Form};
use quorum_service::requests::configuration::{SECTIONS, keys_of};
use test_support::docs::{assert_generated, table};

#[test]
fn every_setting_is_listed() {
    let mut text = describe("cluster", "The cluster");
    for section in SECTIONS {
        text += &describe(section, &format!("`[{section}.NAME]`"));
    }
    text += &describe("resources", "`[groups.NAME.resources.NAME]`");
    assert_generated("configuration.md", "settings", &text);
}

fn describe(section: &str, title: &str) -> String {
    let rows = keys_of(section).map(|field| {
        let key = format!("{section}/{}", field.name);
        let known = KEY_DESCRIPTIONS.iter().find(|(known, ..)| *known == key);
        let &(_, meaning, default) =
            known.unwrap_or_else(|| panic!("add {key} to KEY_DESCRIPTIONS"));
        [
            format!("`{}`", field.name),
            values_of(field),
            meaning.to_owned(),
            default.to_owned(),
        ]
    });
    let keys = table(["key", "value", "meaning", "default"], rows);
    format!("\n### {title}\n\n{keys}")
}

/// The meaning and default of each key. The keys and their allowed values come from the table of
/// fields.
const KEY_DESCRIPTIONS: &[(&str, &str, &str)] = &[
    (
        "cluster/promise_s",
        "how long groups run without the disk and an [absent node](../operate/quorum-disks.md#absent-nodes)",
        "60",
    ),
    (
        "cluster/accept_no_barrier",
        "whether a quorum disk may [lack a barrier](../operate/quorum-disks.md#a-disk-without-a-barrier)",
        "`false`",
    ),
    (
        "cluster/accept_no_witness",
        "whether the cluster is healthy with [two nodes and no witness](../operate/witness.md#two-nodes-and-no-witness)",
        "`false`",
    ),
    (
        "cluster/tolerate_s",
        "how long groups [wait for a silent node](../operate/restarts.md#tolerating-a-silent-node)",
        "0",
    ),
    (
        "cluster/retry",
        "whether groups that have failed everywhere are [tried again](../operate/restarts.md#retries)",
        "`true`",
    ),
    (
        "nodes/addresses",
        "where the other nodes reach it; `apply` only compares them",
        "",
    ),
    ("networks/for", "what the network carries", "`both`"),
    ("networks/prefix", "its addresses", "required"),
    (
        "types/program",
        "stored with the type; no built-in type uses it",
        "none",
    ),
    (
        "types/only",
        "the nodes that can run resources of this type",
        "all",
    ),
    ("alerts/program", "the program to run for an event", "none"),
    (
        "alerts/to",
        "the recipient, as `CRM_alert_recipient`",
        "empty",
    ),
    (
        "alerts/events",
        "the events that it is run for",
        "`node`, `fencing`, `resource`, `urgent`",
    ),
    (
        "groups/wanted",
        "whether it runs",
        "as it is; a new group runs",
    ),
    (
        "groups/prefer",
        "the nodes that it prefers, the best first",
        "none",
    ),
    ("groups/only", "the only nodes that may run it", "all"),
    (
        "groups/failback",
        "when it returns to a preferred node",
        "`never`",
    ),
    (
        "groups/failback_days",
        "the days on which those hours begin, such as `Sat,Sun`",
        "all",
    ),
    (
        "alerts/url_file",
        "a file on each node with the URL to post events to",
        "none",
    ),
    ("groups/after", "groups that start before it", "none"),
    (
        "groups/needs",
        "groups that must be online before it starts",
        "none",
    ),
    (
        "groups/needs_here",
        "groups that must be online on its node",
        "none",
    ),
    (
        "groups/restart_with",
        "groups that it needs, and restarts after",
        "none",
    ),
    ("groups/priority", "its rank when nodes lack room", "0"),
    ("groups/apart", "groups whose nodes it avoids", "none"),
    (
        "groups/with",
        "the group that it stays with, and follows",
        "none",
    ),
    (
        "groups/memory",
        "the MiB that it takes on a node",
        "those of its guest",
    ),
    (
        "groups/processors",
        "the processors that it takes on a node",
        "not counted",
    ),
    (
        "nodes/memory",
        "the MiB that groups may take",
        "its memory, less a reserve",
    ),
    (
        "nodes/processors",
        "the processors that groups may take",
        "all",
    ),
    (
        "nodes/watchdog",
        "its [watchdog](../operate/fence-devices.md#watchdog) device",
        "none",
    ),
    (
        "nodes/watchdog_timeout_s",
        "how long it may hang before the reset",
        "5",
    ),
    (
        "nodes/watchdog_trust",
        "whether an untested, software or virtual watchdog is used",
        "`false`",
    ),
    (
        "nodes/watchdog_always",
        "whether the watchdog is armed without groups",
        "`false`",
    ),
    (
        "nodes/power",
        "the [methods of switching it off](../operate/fence-devices.md#power-fencing), tried in order",
        "none",
    ),
    (
        "nodes/power_then",
        "its power after it has been fenced",
        "`on`",
    ),
    (
        "nodes/power_trust",
        "whether a power method is used although it is untested, or reports a suspended machine as off",
        "`false`",
    ),
    ("groups/description", "what the group is for", "none"),
    (
        "groups/moves_max",
        "moves after its own failures in six hours",
        "10",
    ),
    (
        "groups/tolerate_s",
        "how long it [waits for a silent node](../operate/restarts.md#tolerating-a-silent-node)",
        "the cluster's",
    ),
    (
        "groups/retry",
        "whether it is [tried again](../operate/restarts.md#retries) after it has failed everywhere",
        "the cluster's",
    ),
    (
        "groups/lost_disk_s",
        "how long a node without a path to a data disk keeps the group",
        "30",
    ),
    (
        "groups/accept_no_aptpl",
        "whether it uses data disks that a power loss opens to a lost node",
        "`false`",
    ),
    ("groups/strict", "commits always wait for a standby", "no"),
    (
        "groups/acks",
        "the standbys that have to confirm a commit",
        "all that are current",
    ),
    (
        "groups/async",
        "the nodes whose copies are never waited for",
        "none",
    ),
    (
        "groups/discard_unlogged",
        "a planned move may empty unlogged tables",
        "no",
    ),
    (
        "groups/discard_slots",
        "a planned move may lose replication slots",
        "no",
    ),
    (
        "groups/accept_async_loss",
        "a failover may lose the writes that an agent's standbys have not yet received",
        "no",
    ),
    (
        "groups/standby_of",
        "the replicated group whose standbys it runs beside",
        "none",
    ),
    (
        "groups/instances",
        "how many [instances](../operate/instances.md) run at once",
        "none",
    ),
    (
        "groups/settle_s",
        "how long an [update](../operate/instances.md#updates) keeps the last instance without the change",
        "60",
    ),
    (
        "groups/drain",
        "whether a paused node stops its instance",
        "`stop`",
    ),
    (
        "groups/proof",
        "its [fencing method](../operate/fencing.md)",
        "`auto`",
    ),
    (
        "groups/unfenced_storage",
        "where it keeps data that no reservation protects",
        "none",
    ),
    (
        "resources/kind",
        "its type, as `qctl resource kinds` lists them",
        "required",
    ),
    (
        "resources/needs",
        "resources of the group that are online before it",
        "none",
    ),
    (
        "resources/own_monitor",
        "whether it has a monitor process of its own",
        "`false`",
    ),
    (
        "resources/restart",
        "what follows its last restart",
        "`move`",
    ),
    ("resources/restarts_max", "restarts on the same node", "3"),
    (
        "resources/restarts_within_s",
        "the period in which restarts are counted",
        "900",
    ),
    (
        "nodes/disk",
        "whether it [uses the quorum disk](../operate/quorum-disks.md#nodes-without-the-disk)",
        "`true`",
    ),
    (
        "nodes/labels",
        "its [labels](../operate/placement.md#labels-and-spread)",
        "none",
    ),
    (
        "networks/reference",
        "the [hosts that nodes probe](../operate/placement.md#reference-addresses)",
        "none",
    ),
    (
        "groups/spread",
        "the key of the [label](../operate/placement.md#spread) to spread by",
        "none",
    ),
    (
        "groups/reaches",
        "networks whose [references](../operate/placement.md#reference-addresses) its node should reach",
        "those of its addresses",
    ),
    ("resources/looks_alive_s", "time between quick checks", "5"),
    ("resources/is_alive_s", "time between thorough checks", "60"),
    (
        "resources/start_s",
        "time to start without a sign of progress",
        "180",
    ),
    (
        "resources/stop_s",
        "time to stop before it is forced",
        "180",
    ),
    (
        "resources/reload_signal",
        "what `group reload` sends to a command",
        "none",
    ),
    (
        "resources/strays",
        "what it means if its agent [finds it on another node](../operate/strays.md)",
        "`block`; `report` if it was added before level 7",
    ),
    (
        "resources/use_secrets",
        "the [secrets](../operate/secrets.md) that it gets",
        "none",
    ),
    (
        "resources/check",
        "its [health check](../operate/health-checks.md)",
        "none",
    ),
    (
        "resources/check_status",
        "HTTP status codes that pass",
        "`200-399`",
    ),
    (
        "resources/check_text",
        "text that the response must contain",
        "none",
    ),
    (
        "resources/check_interval_s",
        "time between health checks",
        "5",
    ),
    (
        "resources/check_timeout_s",
        "time limit of one health check",
        "5",
    ),
    (
        "resources/check_failures",
        "failed checks in a row at which it fails",
        "3",
    ),
    (
        "resources/wanted",
        "whether it runs when its group does",
        "as it is; a new one runs",
    ),
    (
        "resources/follows",
        "local files that travel with it",
        "none",
    ),
];

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other forms are written as texts"
)]
fn values_of(field: &Field) -> String {
    match field.form {
        Form::Text(bytes, _) => format!("text, at most {bytes} bytes"),
        Form::Word(words) => format!("`{}`", words.join("`, `")),
        Form::Name => "a name".into(),
        Form::Names => "list of names".into(),
        Form::Nodes => "list of names or labels".into(),
        Form::Labels => "list such as `rack:r1`".into(),
        Form::References => "list of IP addresses".into(),
        Form::Texts(_) => "list of texts".into(),
        Form::Storage => "list of paths, addresses or networks".into(),
        Form::Events => "list of events or their kinds".into(),
        Form::Flag => "`true`, `false`".into(),
        Form::Number(least, most) if field.name.ends_with("_s") => {
            format!("{least} to {most} seconds")
        }
        Form::Number(least, most) => format!("{least} to {most}"),
        Form::Instances => "`all`, 1 to 64".into(),
        Form::Check => "a URL or a command line".into(),
        Form::Statuses => "such as `200-299,401`".into(),
        Form::Prefix => "such as `10.0.0.0/24`".into(),
        Form::Failback => "`never`, `always`, hours such as `22:00-05:00`".into(),
        _ => "text".into(),
    }
}
