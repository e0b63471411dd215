//! The database schema: the valid values of each key, and who may set it.

use super::StrayRule;
use super::absence::PROMISE_MAX_S;
use super::alert::check_event_filter_entry;
use super::check_name;
use super::days::Days;
use super::disclosure::Content::{self, Command, Harmless, Secret};
use super::group::{Failback, Failure};
use super::health_check::{Statuses, Target, is_check_setting};
use super::labels::{check_label, check_labels, is_label};
use super::migration::Stage;
use super::network::{Prefix, check_references};
use super::recovery::TOLERANCE_MAX_S;
use super::roll;
use super::unfenced_storage::UnfencedStorage;
use super::watchdog::{DeviceKind, TIMEOUT_MAX_S, TIMEOUT_MIN_S};
use crate::database::Value;
use crate::fencing_method::FencingMethod;
use crate::ids::Position;
use crate::kinds::TypeFacts;

/// The type of a key's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Form {
    /// A string with the given maximum length in bytes.
    Text(usize, Content),
    /// One of these words.
    Word(&'static [&'static str]),
    /// The name of an object.
    Name,
    /// A list of distinct object names.
    Names,
    /// An ordered list of strings.
    Texts(Content),
    /// Events, or kinds of alerts.
    Events,
    /// Yes or no.
    Flag,
    /// An integer in the given inclusive range.
    Number(i64, i64),
    /// A position in the log.
    Position,
    /// The addresses of a network, such as `10.0.0.0/24`.
    Prefix,
    /// A failback policy.
    Failback,
    /// Timestamps, in milliseconds since 1970.
    Moments,
    /// Timestamps, each with a node name.
    Failures,
    /// Binary data with the given maximum length in bytes.
    Bytes(usize),
    /// Days of the week, such as `Sat,Sun` or `Mon-Fri`.
    Days,
    /// The alternative ways to switch a node off, each with its agents and their options.
    PowerMethods,
    /// The URL or the command line of a health check.
    Check,
    /// HTTP status codes, such as `200-299,401`.
    Statuses,
    /// `all`, or a number of instances.
    Instances,
    /// Absolute paths, IP addresses and network prefixes.
    Storage,
    /// A list of distinct node names and labels.
    Nodes,
    /// Labels with distinct keys, such as `rack:r1`.
    Labels,
    /// The IP addresses of a few other hosts.
    References,
}

/// Who may set a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FieldWriter {
    /// Operators, with `set`.
    People,
    /// Operators, with a dedicated command.
    Command,
    /// The cluster itself. The key holds runtime state or a node's identity, not configuration.
    Cluster,
}

/// One key of an object.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Field {
    /// The last component of the key.
    pub name: &'static str,
    /// The type of the value.
    pub form: Form,
    /// Who may set the key.
    pub by: FieldWriter,
}

const fn setting_field(name: &'static str, form: Form) -> Field {
    let by = FieldWriter::People;
    Field { name, form, by }
}

const fn cluster_set_field(name: &'static str, form: Form) -> Field {
    let by = FieldWriter::Cluster;
    Field { name, form, by }
}

const fn command_set_field(name: &'static str, form: Form) -> Field {
    let by = FieldWriter::Command;
    Field { name, form, by }
}

/// Maximum number of entries in a list.
const LIST_ENTRIES_MAX: usize = 256;
/// Maximum length of a string set by an operator, in bytes.
pub(super) const TEXT_BYTES_MAX: usize = 4096;
/// One day in seconds, the upper limit of a resource's timeouts and intervals.
const SECONDS_PER_DAY: i64 = 86_400;

/// The duration of the longest hold, in milliseconds.
const HOLD_MAX_MS: i64 = super::Cluster::HOLD_MAX.as_secs().cast_signed() * 1000;

/// Maximum length of a host's name for a disk, in bytes.
const DISK_NAME_MAX: usize = 1024;
/// A memory size in MiB, up to a pebibyte.
const MEMORY_MIB_FORM: Form = Form::Number(1, 1 << 30);
const TOLERANCE_FORM: Form = Form::Number(0, TOLERANCE_MAX_S as i64);
const PROCESSOR_COUNT_FORM: Form = Form::Number(1, 1 << 20);

pub(super) const CLUSTER_FIELDS: &[Field] = &[
    cluster_set_field("name", Form::Name),
    cluster_set_field("profile", Form::Text(64, Harmless)),
    cluster_set_field("profile_change", Form::Number(1, u32::MAX as i64)),
    cluster_set_field("next_profile", Form::Text(64, Harmless)),
    cluster_set_field("next_profile_change", Form::Number(1, u32::MAX as i64)),
    cluster_set_field("mode", Form::Word(&["pr", "scsi2"])),
    cluster_set_field("disk", Form::Text(256, Harmless)),
    cluster_set_field("disk_name", Form::Text(DISK_NAME_MAX, Harmless)),
    cluster_set_field("disk_from", Form::Number(0, i64::MAX)),
    cluster_set_field("disk_end", Form::Number(1, i64::MAX)),
    cluster_set_field("disk_since", Form::Position),
    cluster_set_field("disk_recovered_ms", Form::Number(0, i64::MAX)),
    cluster_set_field("recovered_from", Form::Position),
    cluster_set_field("skipped_epochs", Form::Text(64, Harmless)),
    cluster_set_field("next_disk", Form::Text(256, Harmless)),
    cluster_set_field("next_disk_name", Form::Text(DISK_NAME_MAX, Harmless)),
    cluster_set_field("next_disk_from", Form::Number(0, i64::MAX)),
    cluster_set_field("next_disk_end", Form::Number(1, i64::MAX)),
    cluster_set_field("next_disk_since", Form::Position),
    cluster_set_field("disks", Form::Texts(Harmless)),
    cluster_set_field("next_disks", Form::Texts(Harmless)),
    cluster_set_field("wanted_disks", Form::Texts(Harmless)),
    cluster_set_field("spare_disks", Form::Texts(Harmless)),
    cluster_set_field("silent_disks", Form::Texts(Harmless)),
    cluster_set_field("no_aptpl_disks", Form::Texts(Harmless)),
    cluster_set_field("log_key", Form::Name),
    cluster_set_field("level", Form::Number(1, 1_000_000)),
    setting_field("promise_s", Form::Number(0, PROMISE_MAX_S)),
    setting_field("tolerate_s", TOLERANCE_FORM),
    setting_field("retry", Form::Flag),
    setting_field("accept_no_barrier", Form::Flag),
    setting_field("accept_no_witness", Form::Flag),
    cluster_set_field("stopped", Form::Flag),
    cluster_set_field("held_until_ms", Form::Number(0, i64::MAX)),
    cluster_set_field("held_since", Form::Position),
    cluster_set_field("held_for_ms", Form::Number(0, HOLD_MAX_MS)),
    cluster_set_field("disk_to", Form::Name),
    cluster_set_field("disk_to_since", Form::Position),
    // Written by earlier versions.
    cluster_set_field("disk_to_until_ms", Form::Number(0, i64::MAX)),
];

pub(super) const NODE_FIELDS: &[Field] = &[
    cluster_set_field("number", Form::Number(1, 255)),
    cluster_set_field("fingerprint", Form::Text(128, Harmless)),
    setting_field("addresses", Form::Texts(Harmless)),
    setting_field("labels", Form::Labels),
    setting_field("disk", Form::Flag),
    setting_field("memory", MEMORY_MIB_FORM),
    setting_field("processors", PROCESSOR_COUNT_FORM),
    cluster_set_field("paused", Form::Flag),
    cluster_set_field("keep", Form::Flag),
    setting_field("watchdog", Form::Text(256, Harmless)),
    setting_field(
        "watchdog_timeout_s",
        Form::Number(TIMEOUT_MIN_S as i64, TIMEOUT_MAX_S as i64),
    ),
    setting_field("watchdog_trust", Form::Flag),
    setting_field("watchdog_always", Form::Flag),
    cluster_set_field("watchdog_checked", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("watchdog_problem", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("watchdog_driver", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("watchdog_kind", Form::Word(DeviceKind::NAMES)),
    cluster_set_field("watchdog_actual_s", Form::Number(0, u32::MAX as i64)),
    cluster_set_field("watchdog_descriptor_store", Form::Flag),
    cluster_set_field("watchdog_test", Form::Position),
    cluster_set_field(
        "watchdog_test_failure",
        Form::Text(TEXT_BYTES_MAX, Harmless),
    ),
    cluster_set_field("watchdog_reset_ms", Form::Number(0, u32::MAX as i64)),
    cluster_set_field("leaving", Form::Flag),
    cluster_set_field("evicted", Form::Flag),
    cluster_set_field("admitted", Form::Position),
    cluster_set_field("life", Form::Text(16, Harmless)),
    cluster_set_field("joined", Form::Position),
    cluster_set_field("absent", Form::Position),
    cluster_set_field("absent_s", Form::Number(1, PROMISE_MAX_S)),
    cluster_set_field("losses", Form::Moments),
    cluster_set_field("loss_causes", Form::Texts(Harmless)),
    cluster_set_field("hiccups", Form::Texts(Harmless)),
    command_set_field("power", Form::PowerMethods),
    setting_field("power_then", Form::Word(&["on", "off"])),
    setting_field("power_trust", Form::Flag),
    cluster_set_field("power_strict", Form::Flag),
    cluster_set_field("power_distrusted", Form::Texts(Harmless)),
    cluster_set_field("power_passed", Form::Texts(Harmless)),
    cluster_set_field("power_failed", Form::Texts(Harmless)),
    cluster_set_field("off", Form::Position),
    cluster_set_field("off_sent", Form::Texts(Harmless)),
    cluster_set_field("off_for_test", Form::Flag),
    cluster_set_field("off_confirmed", Form::Word(&["device", "operator"])),
    cluster_set_field("off_by_hand", Form::Flag),
    cluster_set_field("off_then_on", Form::Number(1, 255)),
    cluster_set_field("off_demand", Form::Flag),
    cluster_set_field("off_test", Form::Number(1, 255)),
    cluster_set_field("off_failure", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("off_ms", Form::Number(0, i64::MAX)),
    cluster_set_field("roll_stage", Form::Word(roll::Stage::NAMES)),
    cluster_set_field("roll_at", Form::Position),
    cluster_set_field("roll_rank", Form::Number(0, 255)),
    cluster_set_field("roll_began", Form::Position),
    cluster_set_field("roll_since_ms", Form::Number(0, i64::MAX)),
    cluster_set_field("roll_healthy_ms", Form::Number(0, i64::MAX)),
    cluster_set_field("roll_incarnation", Form::Text(16, Harmless)),
    cluster_set_field("roll_hand_overs", Form::Number(0, 255)),
    cluster_set_field("roll_outcome", Form::Word(&["succeeded", "needs-reboot"])),
    cluster_set_field("roll_waits_for", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("roll_failure", Form::Text(TEXT_BYTES_MAX, Harmless)),
];

pub(super) const ROLL_FIELDS: &[Field] = &[
    cluster_set_field("id", Form::Position),
    cluster_set_field("command", Form::Texts(Command)),
    cluster_set_field("check", Form::Texts(Command)),
    cluster_set_field("reboot", Form::Word(roll::Reboot::NAMES)),
    cluster_set_field("at_once", Form::Number(1, 255)),
    cluster_set_field("failback", Form::Flag),
    cluster_set_field("timeout_s", Form::Number(1, SECONDS_PER_DAY)),
    cluster_set_field("settle_s", Form::Number(0, SECONDS_PER_DAY)),
    cluster_set_field("group_settle_s", Form::Number(0, SECONDS_PER_DAY)),
    cluster_set_field("accepted", Form::Texts(Harmless)),
    cluster_set_field("halted", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("ended", Form::Word(roll::End::NAMES)),
];

pub(super) const NETWORK_FIELDS: &[Field] = &[
    setting_field(
        "for",
        Form::Word(&["clients", "cluster", "both", "nothing"]),
    ),
    command_set_field("prefix", Form::Prefix),
    setting_field("reference", Form::References),
];

pub(super) const TYPE_FIELDS: &[Field] = &[
    setting_field("program", Form::Texts(Command)),
    setting_field("only", Form::Nodes),
];

/// The keys of an alert, which notifies a program of events.
pub(super) const ALERT_FIELDS: &[Field] = &[
    setting_field("program", Form::Text(256, Command)),
    setting_field("to", Form::Text(256, Secret)),
    setting_field("events", Form::Events),
    setting_field("url_file", Form::Text(256, Harmless)),
];

/// The keys of the nodes' HTTPS listener, under `access/https`.
pub(super) const ACCESS_FIELDS: &[Field] = &[
    setting_field("port", Form::Number(1, 65_535)),
    setting_field("network", Form::Text(64, Harmless)),
    setting_field("hosts", Form::Texts(Harmless)),
    setting_field("certificate", Form::Text(TEXT_BYTES_MAX, Harmless)),
    setting_field("key", Form::Text(TEXT_BYTES_MAX, Harmless)),
];

/// The keys of a token for network access. The token itself is never stored in the database.
pub(super) const TOKEN_FIELDS: &[Field] = &[
    setting_field("sha256", Form::Text(64, Secret)),
    setting_field("may", Form::Word(&["look", "operate", "administer"])),
    setting_field("groups", Form::Names),
    setting_field("until_ms", Form::Number(0, i64::MAX)),
];

pub(super) const GROUP_FIELDS: &[Field] = &[
    command_set_field("wanted", Form::Flag),
    setting_field("description", Form::Text(256, Harmless)),
    setting_field("prefer", Form::Nodes),
    setting_field("only", Form::Nodes),
    setting_field("spread", Form::Name),
    setting_field("reaches", Form::Names),
    setting_field("failback", Form::Failback),
    // This is a separate key because earlier versions cannot read a group whose `failback` value
    // includes days.
    setting_field("failback_days", Form::Days),
    setting_field("after", Form::Names),
    setting_field("needs", Form::Names),
    setting_field("needs_here", Form::Names),
    setting_field("restart_with", Form::Names),
    setting_field("priority", Form::Number(-1000, 1000)),
    setting_field("apart", Form::Names),
    setting_field("with", Form::Names),
    setting_field("memory", MEMORY_MIB_FORM),
    setting_field("processors", PROCESSOR_COUNT_FORM),
    setting_field("moves_max", Form::Number(0, 60)),
    setting_field("tolerate_s", TOLERANCE_FORM),
    setting_field("retry", Form::Flag),
    setting_field("strict", Form::Flag),
    setting_field("acks", Form::Number(1, 254)),
    setting_field("async", Form::Nodes),
    setting_field("standby_of", Form::Name),
    setting_field("discard_unlogged", Form::Flag),
    setting_field("discard_slots", Form::Flag),
    setting_field("accept_async_loss", Form::Flag),
    setting_field("instances", Form::Instances),
    setting_field("settle_s", Form::Number(0, SECONDS_PER_DAY)),
    setting_field("drain", Form::Word(&["stop", "keep"])),
    setting_field("proof", Form::Word(FencingMethod::SETTING_VALUES)),
    setting_field("unfenced_storage", Form::Storage),
    setting_field("lost_disk_s", Form::Number(1, SECONDS_PER_DAY)),
    cluster_set_field("narrowed", Form::Flag),
    setting_field("accept_no_aptpl", Form::Flag),
    cluster_set_field("strict_disks", Form::Flag),
    cluster_set_field("sound_disks", Form::Flag),
    cluster_set_field("disk_fault", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("disk_fault_in", Form::Position),
    cluster_set_field(
        super::foreign_guests::FIELD,
        Form::Bytes(super::foreign_guests::RECORD_BYTES_MAX),
    ),
    cluster_set_field("hold", Form::Flag),
    cluster_set_field("node", Form::Name),
    cluster_set_field("assigned", Form::Position),
    cluster_set_field("waits", Form::Text(64, Harmless)),
    cluster_set_field("released", Form::Flag),
    cluster_set_field("fails_over", Form::Flag),
    cluster_set_field("target", Form::Name),
    cluster_set_field("back", Form::Name),
    cluster_set_field("last", Form::Name),
    cluster_set_field("last_unlogged", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("last_slots", Form::Flag),
    cluster_set_field("displaced", Form::Name),
    cluster_set_field("away_from", Form::Names),
    cluster_set_field("left_for", Form::Position),
    cluster_set_field("awaits", Form::Name),
    cluster_set_field("displaced_by", Form::Text(256, Harmless)),
    cluster_set_field("started", Form::Position),
    cluster_set_field("restart_with_since", Form::Position),
    cluster_set_field("freed", Form::Position),
    cluster_set_field("failed", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("mended", Form::Flag),
    cluster_set_field("failures", Form::Failures),
    cluster_set_field("moves", Form::Moments),
    cluster_set_field("retries", Form::Number(0, u32::MAX as i64)),
    cluster_set_field("longest_start", Form::Text(32, Harmless)),
    cluster_set_field("deleting", Form::Flag),
    cluster_set_field("restart", Form::Position),
    cluster_set_field("copied", Form::Position),
    cluster_set_field("clone", Form::Text(8, Harmless)),
    cluster_set_field("turn", Form::Flag),
    cluster_set_field("update_failed", Form::Flag),
    cluster_set_field("migration", Form::Position),
    cluster_set_field("migration_of", Form::Position),
    cluster_set_field("migration_to", Form::Name),
    cluster_set_field("migration_stage", Form::Word(Stage::STORED_NAMES)),
    cluster_set_field("migration_ms", Form::Number(0, i64::MAX)),
    cluster_set_field("continues", Form::Position),
    cluster_set_field("continues_in", Form::Position),
    cluster_set_field("stayed", Form::Failures),
    cluster_set_field("stayed_why", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("current", Form::Names),
    cluster_set_field("current_at", Form::Position),
    cluster_set_field("current_log", Form::Number(0, i64::MAX)),
    cluster_set_field("stale", Form::Failures),
    cluster_set_field("accepted", Form::Position),
    cluster_set_field("restored", Form::Position),
    cluster_set_field("marks", Form::Texts(Harmless)),
    cluster_set_field("quorum_primary", Form::Name),
    cluster_set_field("quorum_misses", Form::Number(1, 255)),
    cluster_set_field("refills", Form::Failures),
    cluster_set_field("first_at", Form::Position),
    cluster_set_field("first_level", Form::Number(1, 1_000_000)),
];

pub(super) const RESOURCE_FIELDS: &[Field] = &[
    command_set_field("kind", Form::Text(KIND_NAME_MAX, Harmless)),
    setting_field("needs", Form::Names),
    setting_field("own_monitor", Form::Flag),
    setting_field("restart", Form::Word(&["move", "stay", "never"])),
    setting_field("restarts_max", Form::Number(0, 1000)),
    setting_field("restarts_within_s", Form::Number(1, SECONDS_PER_DAY)),
    setting_field("looks_alive_s", Form::Number(1, SECONDS_PER_DAY)),
    setting_field("is_alive_s", Form::Number(1, SECONDS_PER_DAY)),
    setting_field("start_s", Form::Number(1, SECONDS_PER_DAY)),
    setting_field("stop_s", Form::Number(1, SECONDS_PER_DAY)),
    setting_field("reload_signal", Form::Word(&["HUP", "USR1", "USR2"])),
    setting_field(StrayRule::SETTING, Form::Word(StrayRule::WORDS)),
    setting_field(super::secrets::SETTING, Form::Texts(Harmless)),
    setting_field("check", Form::Check),
    setting_field("check_status", Form::Statuses),
    setting_field("check_text", Form::Text(256, Secret)),
    setting_field("check_interval_s", Form::Number(1, SECONDS_PER_DAY)),
    setting_field("check_timeout_s", Form::Number(1, SECONDS_PER_DAY)),
    setting_field("check_failures", Form::Number(1, 1000)),
    command_set_field("wanted", Form::Flag),
    command_set_field("follows", Form::Texts(Harmless)),
    cluster_set_field("added", Form::Position),
    cluster_set_field("cleared", Form::Position),
    cluster_set_field("files", Form::Bytes(FILES_BYTES_MAX)),
    cluster_set_field("unstored", Form::Text(TEXT_BYTES_MAX, Harmless)),
    cluster_set_field("strict", Form::Flag),
    cluster_set_field("mounted", Form::Flag),
    cluster_set_field("last_run_s", Form::Number(0, u32::MAX as i64)),
    cluster_set_field("boot", Form::Text(64, Secret)),
    cluster_set_field("running", Form::Text(32 * 1024, Secret)),
];

/// Maximum total size of the files that move with one resource, in bytes.
pub const FILES_BYTES_MAX: usize = 128 * 1024;

/// Maximum length of a type name. The rules for object names do not apply, because a name such as
/// `ocf:heartbeat:IPaddr2` contains colons.
pub(super) const KIND_NAME_MAX: usize = 128;

/// Returns the fields of a kind of object: `cluster`, `nodes`, `networks`, `types`, `alerts`,
/// `groups` or `resources`.
#[must_use]
pub fn fields_of(objects: &str) -> &'static [Field] {
    match objects {
        "cluster" => CLUSTER_FIELDS,
        "nodes" => NODE_FIELDS,
        roll::ROOT => ROLL_FIELDS,
        "networks" => NETWORK_FIELDS,
        "types" => TYPE_FIELDS,
        "alerts" => ALERT_FIELDS,
        "access" => ACCESS_FIELDS,
        "tokens" => TOKEN_FIELDS,
        "groups" => GROUP_FIELDS,
        "resources" => RESOURCE_FIELDS,
        _ => &[],
    }
}

/// Returns whether `name` is a common setting for a resource of this type, and not a parameter.
/// Third-party types have no health check, and may use its names for their own parameters.
#[must_use]
pub fn is_resource_setting(kind: &str, name: &str) -> bool {
    let mut fields = RESOURCE_FIELDS.iter();
    fields.any(|field| field.name == name && field.by == FieldWriter::People)
        && !(is_check_setting(name) && TypeFacts::of(kind).is_third_party())
        && (name != StrayRule::SETTING || TypeFacts::of(kind).is_third_party())
        && (name != "reload_signal" || TypeFacts::of(kind).is_command())
}

/// Returns the field for a full key such as `groups/web/prefer`, or `None` if the key is unknown.
#[must_use]
pub fn form_of(key: &str) -> Option<Field> {
    let names: Vec<&str> = key.split('/').collect();
    let field = field_at(&names)?;
    // Operators configure the parent, so every key of an instance is state.
    let is_of_instance =
        matches!(names[..], ["groups", name, ..] if super::split_instance_name(name).is_some());
    Some(if is_of_instance {
        cluster_set_field(field.name, field.form)
    } else {
        field
    })
}

fn field_at(names: &[&str]) -> Option<Field> {
    let (objects, last) = match names {
        [object @ ("cluster" | roll::ROOT), last] => (*object, last),
        [
            objects @ ("nodes" | "networks" | "types" | "groups" | "alerts"),
            _,
            last,
        ] => (*objects, last),
        ["access", "https", last] => ("access", last),
        ["tokens", _, last] => ("tokens", last),
        ["groups", _, "resources", _, last] => ("resources", last),
        ["witnesses", _, "disk"] => {
            return Some(setting_field("disk", Form::Text(DISK_NAME_MAX, Harmless)));
        }
        ["groups", _, "resources", _, "parameters", _] | ["alerts", _, "parameters", _] => {
            return Some(setting_field(
                "parameters",
                Form::Text(TEXT_BYTES_MAX, Secret),
            ));
        }
        _ => return None,
    };
    let field = fields_of(objects).iter().find(|field| field.name == *last);
    field.copied()
}

impl Form {
    /// Returns what a value of this type can hold. A resource's type knows more of its parameters.
    #[must_use]
    pub const fn content(self) -> Content {
        match self {
            Self::Text(_, content) | Self::Texts(content) => content,
            Self::Check => Command,
            Self::PowerMethods | Self::Bytes(_) => Secret,
            Self::Word(_)
            | Self::Name
            | Self::Names
            | Self::Events
            | Self::Flag
            | Self::Number(..)
            | Self::Position
            | Self::Prefix
            | Self::Failback
            | Self::Moments
            | Self::Failures
            | Self::Days
            | Self::Statuses
            | Self::Instances
            | Self::Storage
            | Self::Nodes
            | Self::Labels
            | Self::References => Harmless,
        }
    }

    /// Validates a value against this type.
    ///
    /// # Errors
    /// Returns the reason, phrased to follow the key's name.
    pub fn check(self, value: &Value) -> Result<(), String> {
        match self {
            Self::Text(bytes_max, _) => {
                let text = expect_text(value)?;
                if text.len() > bytes_max {
                    return Err(format!("is longer than {bytes_max} bytes"));
                }
                check_printable(text)
            }
            Self::Word(words) => {
                let text = expect_text(value)?;
                if words.contains(&text) {
                    return Ok(());
                }
                Err(format!(
                    "has the invalid value {text:?}; valid values: {}",
                    words.join(", ")
                ))
            }
            Self::Name => check_name(expect_text(value)?),
            Self::Labels => check_labels(expect_list(value)?),
            Self::References => check_references(expect_list(value)?),
            Self::Names | Self::Nodes => {
                let names = expect_list(value)?;
                names.iter().try_for_each(|name| {
                    if self == Self::Nodes && is_label(name) {
                        return check_label(name).map(drop);
                    }
                    check_name(name).map_err(|why| format!("contains a name that {why}"))
                })?;
                let twice = names.iter().enumerate();
                match twice.clone().find(|(at, name)| names[..*at].contains(name)) {
                    Some((_, name)) => Err(format!("lists {name} twice")),
                    None => Ok(()),
                }
            }
            Self::Texts(_) => expect_list(value)?
                .iter()
                .try_for_each(|text| check_printable(text)),
            Self::Storage => expect_list(value)?.iter().try_for_each(|text| {
                check_printable(text)?;
                text.parse::<UnfencedStorage>().map(|_| ())
            }),
            Self::Events => expect_list(value)?
                .iter()
                .try_for_each(|one| check_event_filter_entry(one)),
            Self::PowerMethods => super::power::check_methods(expect_list(value)?),
            Self::Flag => value
                .flag()
                .map(|_| ())
                .ok_or_else(|| type_mismatch(value, "yes or no")),
            Self::Number(least, most) => {
                let number = value
                    .number()
                    .ok_or_else(|| type_mismatch(value, "a number"))?;
                if (least..=most).contains(&number) {
                    return Ok(());
                }
                Err(format!("must be between {least} and {most}, not {number}"))
            }
            Self::Position => expect_text(value)?
                .parse::<Position>()
                .map(|_| ())
                .map_err(|_| "is not a position such as 7.1234".into()),
            Self::Failback => expect_text(value)?.parse::<Failback>().map(|_| ()),
            Self::Check => {
                Self::Text(TEXT_BYTES_MAX, Command).check(value)?;
                expect_text(value)?.parse::<Target>().map(|_| ())
            }
            Self::Statuses => {
                Self::Text(256, Harmless).check(value)?;
                expect_text(value)?.parse::<Statuses>().map(|_| ())
            }
            Self::Instances => expect_text(value)?.parse::<super::Instances>().map(|_| ()),
            Self::Days => expect_text(value)?.parse::<Days>().map(|_| ()),
            Self::Prefix => expect_text(value)?.parse::<Prefix>().map(|_| ()),
            Self::Moments => {
                let moments = expect_list(value)?
                    .iter()
                    .all(|text| text.parse::<u64>().is_ok());
                moments
                    .then_some(())
                    .ok_or_else(|| "contains a non-numeric timestamp".into())
            }
            Self::Failures => expect_list(value)?
                .iter()
                .try_for_each(|text| text.parse::<Failure>().map(|_| ())),
            Self::Bytes(most) => match value {
                Value::Bytes(bytes) if bytes.len() <= most => Ok(()),
                Value::Bytes(_) => Err(format!("is longer than {most} bytes")),
                Value::Text(_) | Value::Number(_) | Value::Flag(_) | Value::List(_) => {
                    Err(type_mismatch(value, "bytes"))
                }
            },
        }
    }

    /// Parses and validates user input.
    ///
    /// # Errors
    /// Returns the reason, phrased to follow the key's name.
    pub fn parse(self, typed: &str) -> Result<Value, String> {
        let value = match self {
            Self::Text(..)
            | Self::Word(_)
            | Self::Name
            | Self::Position
            | Self::Failback
            | Self::Days
            | Self::Instances
            | Self::Check
            | Self::Statuses
            | Self::Prefix => Value::from(typed),
            Self::Names
            | Self::Nodes
            | Self::Labels
            | Self::References
            | Self::Texts(_)
            | Self::Storage
            | Self::Events
            | Self::Moments
            | Self::Failures => {
                let parts = typed
                    .split(',')
                    .map(str::trim)
                    .filter(|part| !part.is_empty());
                Value::from(parts.map(str::to_owned).collect::<Vec<_>>())
            }
            Self::Flag => match typed {
                "yes" | "true" | "on" | "1" => Value::from(true),
                "no" | "false" | "off" | "0" => Value::from(false),
                _ => return Err(format!("must be yes or no, not {typed:?}")),
            },
            Self::Number(..) => match typed.parse::<i64>() {
                Ok(number) => Value::from(number),
                Err(_) => return Err(format!("must be a whole number, not {typed:?}")),
            },
            Self::PowerMethods => Value::from(vec![typed.to_owned()]),
            Self::Bytes(_) => return Err("cannot be set manually".into()),
        };
        self.check(&value)?;
        Ok(value)
    }
}

fn expect_text(value: &Value) -> Result<&str, String> {
    value.text().ok_or_else(|| type_mismatch(value, "a text"))
}

fn expect_list(value: &Value) -> Result<&[String], String> {
    let texts = value.list().ok_or_else(|| type_mismatch(value, "a list"))?;
    if texts.len() > LIST_ENTRIES_MAX {
        return Err(format!("has more than {LIST_ENTRIES_MAX} entries"));
    }
    if texts.iter().any(|text| text.len() > TEXT_BYTES_MAX) {
        return Err(format!("has an entry longer than {TEXT_BYTES_MAX} bytes"));
    }
    Ok(texts)
}

/// Rejects control characters, which could affect a terminal, a header or a line of a file.
fn check_printable(text: &str) -> Result<(), String> {
    let control = text.chars().any(char::is_control);
    (!control)
        .then_some(())
        .ok_or_else(|| "contains a control character".into())
}

fn type_mismatch(value: &Value, wanted: &str) -> String {
    format!("must be {wanted}, not {}", value.kind())
}
