//! Defines each arbitration event in one place: its name, its JSON fields and its timeline line.
//!
//! The fields are a stable interface (`qctl schema arbitrate`). Keys and world-wide names are
//! strings, and the names of durations end in `_ms`.

use super::phrases::{
    describe_barrier, describe_disk_state, describe_holder, describe_loss, describe_registration,
    describe_stall, describe_start, describe_stop, key_suffix,
};
use super::record::{Holder, Registration};
use crate::common::output::{
    DETAIL_STYLE, ERROR_STYLE, HEADING_STYLE, HEALTHY_STYLE, WARNING_STYLE,
};
use crate::common::schema::{ModeName, ProfileName};
use crate::disk::json::Key;
use crate::log::json::Lsn;
use anstyle::Style;
use quorum_protocol::times::text::brief;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const PLAIN_STYLE: Style = Style::new();

/// A line of a timeline: a label, its style, and a message.
pub(super) type Line = (&'static str, Style, String);

#[expect(clippy::unnecessary_wraps, reason = "an event may have no line")]
fn line(label: &'static str, style: Style, sentence: impl Into<String>) -> Option<Line> {
    Some((label, style, sentence.into()))
}

/// Defines events as `NAME { FIELDS } => LINE`, where `LINE` can use the fields.
macro_rules! events {
    ($(
        $(#[$about:meta])+
        $name:ident $({ $( $(#[$what:meta])+ $field:ident: $kind:ty, )+ })? => $line:expr;
    )+) => {
        /// An arbitration event.
        #[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
        #[serde(tag = "event", rename_all = "kebab-case")]
        pub(crate) enum What {
            $( $(#[$about])+ $name $({ $( $(#[$what])+ $field: $kind, )+ })?, )+
        }

        impl What {
            /// Returns the event's timeline line, or `None` if the event is only for programs.
            pub(super) fn line(&self) -> Option<Line> {
                match self {
                    $( Self::$name $({ $( $field, )+ })? => {
                        // A line does not have to use every field.
                        $( let _ = ($( $field, )+); )?
                        $line
                    } )+
                }
            }
        }
    };
}

events! {
    /// The arbiter started.
    Started {
        /// The disk, as the user named it.
        disk: String,
        /// The disk's world-wide name.
        wwid: String,
        /// `pr` or `scsi2`.
        #[schemars(with = "ModeName")]
        mode: String,
        /// Why this mode was chosen.
        why: String,
        /// The cluster's name.
        cluster: String,
        /// The profile's name, or null if the timings were derived from a takeover time.
        #[schemars(with = "Option<ProfileName>")]
        profile: Option<String>,
        /// The takeover time from which the timings were derived.
        #[schemars(range(min = 0))]
        takeover_ms: Option<f64>,
        /// Number of paths to the disk.
        #[schemars(range(min = 1))]
        paths: u16,
        /// The interval between the owner's reservation checks (timing parameter d).
        #[schemars(range(min = 0))]
        defend_interval_ms: f64,
        /// How long a holder has to defend the disk against a challenger (timing parameter w).
        #[schemars(range(min = 0))]
        challenge_wait_ms: f64,
        /// An owner stops itself when its last proof of ownership reaches this age (timing
        /// parameter s).
        #[schemars(range(min = 0))]
        self_stop_ms: f64,
        /// How long stopping may take (timing parameter q).
        #[schemars(range(min = 0))]
        stop_time_ms: f64,
    } => {
        let (reservations, times) = describe_start(mode, profile.as_deref(), *takeover_ms);
        let (wait, stop) = (brief(*challenge_wait_ms), brief(*self_stop_ms));
        line("start", HEADING_STYLE, format!(
            "{disk} for cluster {cluster}, with {reservations} ({why})\n\
             {times}: a holder has {wait} to defend, an owner stops after {stop} without proof"
        ))
    };

    /// An informational note.
    Remark {
        /// The text of the note.
        text: String,
    } => line("note", DETAIL_STYLE, text);

    /// This node read the disk's state for the first time.
    Found {
        /// The reservation in force.
        holder: Option<Holder>,
        /// The disk's registrations.
        registrations: Vec<Registration>,
    } => line("found", PLAIN_STYLE, describe_disk_state(holder.as_ref(), registrations));

    /// This node found and replaced a registration left by one of its earlier processes.
    Reborn {
        /// The key that was found.
        #[schemars(with = "Key")]
        old_key: String,
        /// Whether the key's nexus was the holder.
        was_holder: bool,
    } => {
        let held = if *was_holder { ", which holds the disk" } else { "" };
        line("reborn", WARNING_STYLE, format!("an earlier process of this node left key {old_key} registered{held}"))
    };

    /// This node registered on a path.
    Registered {
        /// The path.
        path: u16,
        /// The key.
        #[schemars(with = "Key")]
        key: String,
    } => line("registered", PLAIN_STYLE, format!("key {key} on path {path}"));

    /// SCSI-2: this node sent a LUN reset to challenge the owner.
    ResetSent => line("challenge", PLAIN_STYLE, "sent a LUN reset to break the reservation");

    /// The challenge wait has started.
    Waiting {
        /// The holder being challenged.
        holder: Option<Holder>,
        /// The remaining wait.
        #[schemars(range(min = 0))]
        for_ms: f64,
    } => {
        let wait = brief(*for_ms);
        line("waiting", PLAIN_STYLE, match holder {
            Some(holder) => format!("{wait} for {} to defend its reservation", describe_holder(holder)),
            None => format!("{wait} in case the previous owner is still running"),
        })
    };

    /// This node detected a reset and restarted its wait for the disk.
    WaitRestarted {
        /// The attention's codes, `asc/ascq`.
        attention: String,
    } => line("waiting", WARNING_STYLE, format!("restarting the wait because the disk was reset ({attention})"));

    /// This node lost the race for the disk.
    Lost {
        /// The winner.
        holder: Option<Holder>,
        /// Time until the next attempt, or null if there is none.
        #[schemars(range(min = 0))]
        again_in_ms: Option<f64>,
    } => line("lost", WARNING_STYLE, describe_loss(holder.as_ref(), *again_in_ms));

    /// This node is taking the disk, because the holder did not defend it or has parked it for a
    /// hand-over.
    Taking {
        /// The key being preempted, or null if there is no holder.
        #[schemars(with = "Option<Key>")]
        victim: Option<String>,
        /// Whether the holder has parked the disk, or has left a stop mark for this node.
        handed_over: bool,
    } => line("taking", HEADING_STYLE, match victim {
        Some(key) if *handed_over => format!("the disk was handed over: preempting the previous owner's key {key}"),
        Some(key) => format!("the holder did not defend the disk: preempting {key}"),
        None => "the disk is free: reserving it".to_owned(),
    });

    /// The command to take the disk returned GOOD. This does not yet mean that this node owns the
    /// disk.
    Taken => line("taken", PLAIN_STYLE, "the disk returned GOOD; verifying the reservation");

    /// The barrier against the previous owner's writes is complete.
    Barrier {
        /// The method: `abort`, `lun-reset`, `clear-task-set`, `settle-only` or `nvme`.
        #[schemars(extend("enum" = [
            "abort", "lun-reset", "clear-task-set", "settle-only", "nvme",
        ]))]
        by: String,
    } => line("barrier", PLAIN_STYLE, describe_barrier(by));

    /// The disk refuses all other nodes.
    Held {
        /// The key of this term.
        #[schemars(with = "Option<Key>")]
        key: Option<String>,
    } => line("held", HEALTHY_STYLE, format!("all other nodes are fenced{}", key_suffix(key.as_deref())));

    /// This node is the owner and may start work that the disk cannot fence.
    Owner {
        /// The key of this term.
        #[schemars(with = "Option<Key>")]
        key: Option<String>,
    } => line("OWNER", HEALTHY_STYLE.bold(), format!("services that the disk cannot fence can now start{}", key_suffix(key.as_deref())));

    /// A clean round completed.
    Defended {
        /// How old the proof is.
        #[schemars(range(min = 0))]
        age_ms: f64,
    } => None;

    /// A new epoch started in the quorum log.
    LogClaimed {
        /// The new epoch.
        #[schemars(range(min = 1))]
        epoch: u64,
        /// The last record that the log's checkpoint covers.
        #[schemars(with = "Lsn")]
        checkpoint_lsn: String,
        /// Number of records after the checkpoint.
        records: u64,
        /// The LSN of the next record.
        #[schemars(with = "Lsn")]
        next_lsn: String,
        /// Harmless anomalies found in the log.
        notes: Vec<String>,
    } => {
        let begins = format!("epoch {epoch} begins; {records} records since the checkpoint");
        let lines: Vec<&str> = std::iter::once(begins.as_str()).chain(notes.iter().map(String::as_str)).collect();
        line("log", HEALTHY_STYLE, lines.join("\n"))
    };

    /// The file system is mounted.
    Mounted {
        /// The device and its mount point.
        what: String,
        /// The file system type.
        kind: String,
    } => line("mounted", PLAIN_STYLE, format!("{what} ({kind})"));

    /// This node has unmounted the file system, or has detached it after losing the disk.
    Unmounted {
        /// The device and its mount point.
        what: String,
        /// The error, if unmounting failed.
        error: Option<String>,
    } => match error {
        None => line("unmounted", PLAIN_STYLE, what),
        Some(why) => line("unmounted", ERROR_STYLE, format!("FAILED to unmount {what}: {why}")),
    };

    /// This owner has stopped all its work and is writing the hand-over mark to the log. A node
    /// that reads the mark takes the disk immediately.
    LogParking {
        /// The epoch that the mark ends.
        epoch: u64,
    } => line("parking", PLAIN_STYLE, format!(
        "ending epoch {epoch}: recording in the log that everything on this node has stopped"
    ));

    /// The hand-over mark was sent to the log.
    LogParked {
        /// The epoch that the mark ends.
        epoch: u64,
        /// The write error, if any. After an error, the hand-over mark may or may not be in the
        /// log.
        error: Option<String>,
    } => match error {
        None => line("parked", HEALTHY_STYLE, format!("epoch {epoch} is over; the next node can take the disk immediately")),
        Some(why) => line("parked", WARNING_STYLE, format!("epoch {epoch} is over, but the hand-over may not have been recorded in the log: {why}")),
    };

    /// A registration was removed.
    Removed {
        /// The removed registration.
        registration: Registration,
        /// Whether the key belongs to another cluster or uses different timings.
        foreign: bool,
    } => {
        let key = describe_registration(registration);
        if *foreign {
            line("removed", WARNING_STYLE, format!("a foreign key: {key}"))
        } else {
            line("removed", PLAIN_STYLE, format!("a challenger's key: {key}"))
        }
    };

    /// Three foreign registrations appeared within a minute.
    Contested {
        /// The latest foreign registration.
        registration: Registration,
    } => line("CONTESTED", ERROR_STYLE, match registration.node {
        Some(node) => format!("a second copy of node {node} uses this nexus; stop it"),
        None => format!(
            "three foreign registrations within a minute, most recently {}: another system is \
             arbitrating over this disk; identify it by its nexus",
            describe_registration(registration)
        ),
    });

    /// A reservation check found more keys to remove than the timings allow for.
    Crowded {
        /// Number of keys so far in the round.
        #[schemars(range(min = 1))]
        keys: u32,
        /// Number of keys that the timings allow for.
        covered: u32,
    } => line("crowded", WARNING_STYLE, format!(
        "{keys} keys must be removed in one reservation check, but the timings allow for only {covered}: with this many challengers, even a healthy owner may fail to defend the disk in time"
    ));

    /// This node's key is registered on nexuses where this node did not register it.
    KeyShared {
        /// The key.
        #[schemars(with = "Key")]
        key: String,
        /// Number of initiator ports that have the key.
        #[schemars(range(min = 1))]
        nexuses: u32,
        /// Number of times this node sent the key.
        sent: u32,
    } => line("SHARED", ERROR_STYLE, format!(
        "this node sent its key {key} {sent} times, but {nexuses} initiator ports have it: \
         either a clone of this host is running (give the clone its own --node and remove \
         its state directory), or the key was registered manually"
    ));

    /// The owner found APTPL disabled, or has enabled it again.
    Aptpl {
        /// Whether APTPL is enabled.
        active: bool,
    } => if *active {
        line("aptpl", PLAIN_STYLE, "APTPL is active again: the reservation will survive a power loss")
    } else {
        line("aptpl", WARNING_STYLE, "another host's REGISTER disabled APTPL; re-enabling it so that the reservation \
            survives a power loss")
    };

    /// A reservation check was invalidated or could not be finished.
    RoundFailed {
        /// The reason for the failure.
        why: String,
        /// How old the proof is.
        #[schemars(range(min = 0))]
        age_ms: f64,
    } => line("unproved", WARNING_STYLE, format!("{why}; ownership of the disk was last confirmed {} ago", brief(*age_ms)));

    /// A round started late.
    Late {
        /// The delay.
        #[schemars(range(min = 0))]
        by_ms: f64,
    } => line("late", WARNING_STYLE, format!("a reservation check started {} late: this host is too busy", brief(*by_ms)));

    /// The disk took longer to respond than the timings allow.
    Slow {
        /// The slow path.
        path: u16,
        /// The response time.
        #[schemars(range(min = 0))]
        took_ms: f64,
        /// The longest response time that the timings allow.
        #[schemars(range(min = 0))]
        allowed_ms: f64,
    } => line("slow", WARNING_STYLE, format!(
        "path {path} took {} to respond, but the timings allow {}; `qctl disk check` shows \
         which profiles suit this disk",
        brief(*took_ms),
        brief(*allowed_ms)
    ));

    /// A waiting node has found that a step of its takeover would fail, or that it works again.
    Rehearsal {
        /// Whether the step would fail.
        failed: bool,
        /// Whether the takeover would fail. It survives the failure of some paths.
        would_fail: bool,
        /// The step: `read-state`, `read`, `writable`, `write`, `change`, `mount` or `address`.
        step: String,
        /// The name of the path, or null if the cause concerns the whole disk.
        path: Option<String>,
        /// The cause of the failure, such as `large-transfers` or `slow-changes`.
        cause: String,
        /// A description, with the cause and the cure of a failure.
        words: String,
    } => line("rehearsal", if *failed { WARNING_STYLE } else { HEALTHY_STYLE }, words);

    /// This host stalled or its clock was set. The node verifies that it still owns the disk before
    /// it writes again.
    Stalled {
        /// `suspended`, `late`, `clock-set`.
        #[schemars(extend("enum" = ["suspended", "late", "clock-set"]))]
        cause: String,
        /// The length of the stall or clock step. Negative if the clock was set back.
        by_ms: f64,
    } => line("STALLED", WARNING_STYLE, describe_stall(cause, *by_ms));

    /// A command was refused, or its outcome is unknown.
    Trouble {
        /// The path on which the command was sent.
        path: u16,
        /// The command.
        verb: String,
        /// The response or error.
        why: String,
    } => line("trouble", WARNING_STYLE, format!("{verb} on path {path}: {why}"));

    /// The disk reported a unit attention.
    Attention {
        /// The path that received the attention.
        path: u16,
        /// The attention's codes, `asc/ascq`.
        attention: String,
        /// A description of the codes.
        words: String,
    } => line("attention", DETAIL_STYLE, format!("{attention} on path {path}: {words}"));

    /// Other nodes may have had access to the disk.
    Exposed {
        /// Upper bound on the length of the exposure.
        #[schemars(range(min = 0))]
        at_most_ms: f64,
    } => line("EXPOSED", ERROR_STYLE, format!("the disk was open to all hosts for at most {}", brief(*at_most_ms)));

    /// This node took the disk again after a power loss.
    Retaken {
        /// The new key.
        #[schemars(with = "Key")]
        key: String,
    } => line("retaken", WARNING_STYLE, format!("the disk lost power; reserved it again with key {key}"));

    /// A path failed or recovered.
    Path {
        /// The path.
        path: u16,
        /// Whether the path is registered and usable.
        usable: bool,
    } => if *usable {
        line("path", PLAIN_STYLE, format!("path {path} can be used"))
    } else {
        line("path", WARNING_STYLE, format!("path {path} cannot be used"))
    };

    /// A command on a path did not return within its timeout.
    PathHung {
        /// The hung path.
        path: u16,
        /// The command that hangs.
        verb: String,
    } => line("hung", WARNING_STYLE, format!("path {path} is not responding to {verb}"));

    /// The command on a hung path has returned.
    PathBack {
        /// The path.
        path: u16,
        /// How late the command returned.
        #[schemars(range(min = 0))]
        late_by_ms: f64,
    } => line("path", PLAIN_STYLE, format!("path {path} responded {} late", brief(*late_by_ms)));

    /// The self-stop timer fenced the owner.
    Fenced {
        /// How late the timer was.
        #[schemars(range(min = 0))]
        late_by_ms: f64,
    } => line("FENCED", ERROR_STYLE, "ownership of the disk was not confirmed in time: this node can no longer act as the owner");

    /// The serial numbers for keys come from an unusual source.
    Serials {
        /// A description of the source.
        text: String,
    } => line("keys", DETAIL_STYLE, text);

    /// The host denied a privilege that helps this node to defend the disk on time.
    Unprivileged {
        /// The privilege.
        what: String,
        /// The reason for the denial.
        why: String,
    } => line("note", DETAIL_STYLE, format!("without {what}: {why}"));

    /// The watchdog is armed.
    WatchdogArmed {
        /// The watchdog device.
        path: String,
        /// The watchdog's timeout.
        #[schemars(range(min = 0))]
        timeout_ms: f64,
    } => line("watchdog", PLAIN_STYLE, format!(
        "the watchdog {path} resets this machine {} after the last successful reservation check",
        brief(*timeout_ms)
    ));

    /// The watchdog could not be used.
    WatchdogFailed {
        /// The watchdog device.
        path: String,
        /// The error.
        why: String,
    } => line("watchdog", ERROR_STYLE, format!("{path}: {why}"));

    /// The watchdog is disarmed.
    WatchdogDisarmed => line("watchdog", PLAIN_STYLE, "disarmed");

    /// The command has started.
    CommandStarted {
        /// The command's process ID.
        #[schemars(range(min = 1))]
        pid: i32,
        /// The command line.
        command: String,
    } => line("command", HEADING_STYLE, format!("process {pid}: {command}"));

    /// The command is frozen (`--freeze-for`).
    CommandFrozen => line("FROZEN", WARNING_STYLE, "the command is suspended because ownership of the disk is not confirmed");

    /// The frozen command continues.
    CommandThawed => line("thawed", HEALTHY_STYLE, "no other node has held the disk: the command continues");

    /// `--freeze-for` has stopped protecting the command, or protects it again.
    FreezeProtection {
        /// Whether the command would survive a pause of the disk that began now.
        active: bool,
        /// A description, with the cause and the cure while the protection is off.
        words: String,
    } => line("freezing", if *active { HEALTHY_STYLE } else { WARNING_STYLE }, words);

    /// This host has taken or given up the address of `--address`.
    Address {
        /// The IP address.
        address: String,
        /// Whether this host now has it.
        present: bool,
    } => line("address", PLAIN_STYLE, format!("{address} is {}", if *present { "added and announced" } else { "removed" }));

    /// The result of a health check has changed.
    Health {
        /// `command` for `--check`, `address` or `mount`.
        subject: String,
        /// Whether the check passes.
        passing: bool,
        /// A description, with the reason of a failure.
        words: String,
    } => line("health", if *passing { HEALTHY_STYLE } else { WARNING_STYLE }, format!("the {subject}: {words}"));

    /// TERM was sent to the command.
    CommandTerminating {
        /// The reason for stopping the command.
        why: String,
    } => line("command", WARNING_STYLE, format!("TERM: {why}"));

    /// KILL was sent to the command or its leftover processes.
    CommandKilled {
        /// Number of processes killed.
        processes: u32,
    } => line("command", WARNING_STYLE, format!("sent KILL to {processes} of its processes"));

    /// The command and all its descendants have exited.
    CommandEnded {
        /// The command's exit status.
        status: u8,
    } => {
        let style = if *status == 0 { HEALTHY_STYLE } else { WARNING_STYLE };
        line("command", style, format!("exited with status {status}; no processes remain"))
    };

    /// A signal requested shutdown.
    Signal {
        /// The signal's name.
        name: String,
    } => line("signal", HEADING_STYLE, format!("{name}: stopping cleanly"));

    /// Events were dropped because their consumer was too slow.
    Missed {
        /// Number of dropped events.
        events: u64,
    } => line("missed", WARNING_STYLE, format!("dropped {events} events because they were not read fast enough"));

    /// The arbitration has stopped.
    Stopped {
        /// `released`, `withdrawn`, `not-taken`, `refused`, `deposed`, `self-stop`, `parked`.
        #[schemars(extend("enum" = [
            "released", "withdrawn", "not-taken", "refused", "deposed", "self-stop", "parked",
        ]))]
        reason: String,
        /// A description of the reason.
        words: String,
        /// The current holder, if known.
        holder: Option<Holder>,
        /// Whether this node has left its reservation in place instead of releasing it, because it
        /// found the disk reserved and an earlier owner may still have queued writes.
        #[serde(default)]
        kept_reserved: bool,
    } => {
        let (label, style) = match reason.as_str() {
            "released" | "withdrawn" if *kept_reserved => ("stopped", HEALTHY_STYLE),
            "released" | "withdrawn" | "parked" => ("released", HEALTHY_STYLE),
            "not-taken" => ("not taken", WARNING_STYLE),
            "refused" => ("REFUSED", ERROR_STYLE),
            _ => ("LOST", ERROR_STYLE),
        };
        line(label, style, describe_stop(words, holder.as_ref()))
    };

    /// This attempt is over, and the same process will start another (`--again`).
    Again {
        /// Why this attempt has ended.
        why: String,
        /// The shortest time until the next attempt.
        #[schemars(range(min = 0))]
        in_ms: f64,
    } => line("again", HEADING_STYLE, format!("{why}; contending again in {}", brief(*in_ms)));

    /// The final event.
    Ended {
        /// The exit code.
        code: u8,
        /// How long this node was the owner.
        #[schemars(range(min = 0))]
        owned_ms: f64,
        /// How many rounds were clean.
        clean_rounds: u64,
    } => line("end", HEADING_STYLE, if *clean_rounds == 0 {
        format!("never became the owner; exit code {code}")
    } else {
        let owned = brief(*owned_ms);
        format!("owner for {owned}, {clean_rounds} successful reservation checks; exit code {code}")
    });
}
