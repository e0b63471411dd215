//! Changes to a node's watchdog: the operator's settings and tests, and the node's reports.

use super::validator::{Validated, Validator, apply_settings, format_name_list, refuse};
use super::{Setting, code};
use crate::database::{Refusal, Value};
use crate::fencing::FencingWait;
use crate::views::{Edit, Field, FieldWriter, Views, fields_of, key, one_line};
use crate::watchdog::{Report, Watchdog};
use quorum_advice::{Step, advice};

const DEFAULT_DEVICE: &str = "/dev/watchdog";

fn watchdog_fields() -> impl Iterator<Item = Field> {
    fields_of("nodes")
        .iter()
        .copied()
        .filter(|field| field.name.starts_with("watchdog"))
}

fn result_fields() -> impl Iterator<Item = Field> {
    watchdog_fields().filter(|field| field.by == FieldWriter::Cluster)
}

/// Deletes the results of a node's checks and tests, and keeps its settings.
pub(super) fn forget_results(edit: &mut Edit<'_>, node: &str) {
    for field in result_fields() {
        edit.delete(key(&["nodes", node, field.name]));
    }
}

/// Validates changed devices and timeouts, whichever command has changed them.
pub(super) fn check_settings(before: &Views, after: &Views) -> Validated<()> {
    for name in after.nodes.changed_since(&before.nodes) {
        let (Some(old), Some(new)) = (
            before.nodes.get(name.as_str()),
            after.nodes.get(name.as_str()),
        ) else {
            continue;
        };
        let (old, new) = (old.watchdog.as_ref(), new.watchdog.as_ref());
        if old.map(Watchdog::settings_id) == new.map(Watchdog::settings_id) {
            continue;
        }
        if let Some(Watchdog { device, .. }) = new
            && !device.starts_with("/dev/")
            && !device.starts_with("emu:/")
        {
            let text = format!("{device:?} is not a device; use its full path in /dev");
            return Err(refuse(code::USAGE, text));
        }
        let relying = before
            .groups_on(name)
            .filter(|group| matches!(group.fencing_wait, Some(FencingWait::Watchdog(_))));
        let relying: Vec<_> = relying.map(|group| &group.name).collect();
        if !relying.is_empty() {
            let text = advice!(
                "these groups rely on the watchdog of {name}: {}. Move them away first: {}",
                format_name_list(relying),
                Step::pause_node(name)
            );
            return Err(refuse(code::REFUSED, text));
        }
    }
    Ok(())
}

impl Validator<'_> {
    pub(super) fn set_watchdog(&self, name: &str, settings: &[Setting]) -> Validated {
        let mut edit = self.edit();
        if self.node(name)?.watchdog.is_none() {
            forget_results(&mut edit, name);
            if !settings.iter().any(|setting| setting.name == "watchdog") {
                edit.set(key(&["nodes", name, "watchdog"]), DEFAULT_DEVICE);
            }
        }
        let fields: Vec<Field> = watchdog_fields().collect();
        apply_settings(&mut edit, &["nodes", name], &fields, settings)?;
        // A node whose last check failed checks again once that result is gone.
        edit.delete(key(&["nodes", name, "watchdog_problem"]));
        Ok(edit.into_effects())
    }

    pub(super) fn remove_watchdog(&self, name: &str) -> Validated {
        self.node(name)?;
        let mut edit = self.edit();
        for field in watchdog_fields() {
            edit.delete(key(&["nodes", name, field.name]));
        }
        Ok(edit.into_effects())
    }

    pub(super) fn test_watchdog(&self, name: &str, yes: bool) -> Validated {
        let node = self.node(name)?;
        let watchdog = node.watchdog.as_ref();
        let obstacle = if watchdog.and_then(Watchdog::facts).is_none() {
            advice!(
                "{name} has no working watchdog. Run: {}",
                Step::set_watchdog(name)
            )
        } else if !yes {
            return Err(Refusal::unconfirmed(format!(
                "the test moves all groups away from {name}, and lets its watchdog reset it \
                 without a shutdown"
            )));
        } else if !node.paused || self.groups_on(name).next().is_some() {
            advice!(
                "{name} must be paused and run no group. Run: {}",
                Step::pause_node(name)
            )
        } else if self.seen.owner == name {
            advice!("{name} owns the quorum disk. Bring another node online, and try again")
        } else if self.seen.is_certainly_stopped(name) {
            advice!("{name} is offline. Start it, and try again")
        } else {
            let mut edit = self.edit();
            if watchdog.is_some_and(|watchdog| watchdog.pending_test.is_none()) {
                edit.set(
                    key(&["nodes", name, "watchdog_test"]),
                    self.position.to_string(),
                );
            }
            return Ok(edit.into_effects());
        };
        Err(refuse(code::REFUSED, obstacle))
    }

    pub(super) fn record_watchdog(&self, name: &str, report: &Report) -> Validated {
        let watchdog = self.node(name)?.watchdog.as_ref();
        let Some(watchdog) = watchdog.filter(|one| one.settings_id() == report.settings_id) else {
            return Ok(Vec::new());
        };
        let field = |field: &str| key(&["nodes", name, field]);
        let stored = |name: &str| {
            self.database
                .get(field(name).as_str())
                .and_then(Value::text)
        };
        let mut edit = self.edit();
        let is_same_driver = report
            .check
            .iter()
            .all(|facts| stored("watchdog_driver") == Some(&facts.driver));
        let is_same_device =
            is_same_driver && stored("watchdog_checked") == Some(&report.settings_id);
        if !is_same_device {
            // Another timeout or path does not repair a device that has failed its test.
            let kept: &[&str] = if is_same_driver {
                &["watchdog_driver", "watchdog_test_failure"]
            } else {
                &[]
            };
            for result in result_fields().filter(|result| !kept.contains(&result.name)) {
                edit.delete(field(result.name));
            }
            edit.set(field("watchdog_checked"), report.settings_id.as_str());
        }
        match &report.check {
            Ok(facts) => {
                edit.delete(field("watchdog_problem"));
                edit.set(field("watchdog_driver"), one_line(&facts.driver));
                edit.set(field("watchdog_kind"), facts.kind.name());
                edit.set(field("watchdog_actual_s"), i64::from(facts.timeout_s));
                edit.set(
                    field("watchdog_descriptor_store"),
                    facts.has_descriptor_store,
                );
            }
            Err(why) => {
                edit.delete(field("watchdog_kind"));
                edit.set(field("watchdog_problem"), one_line(why));
            }
        }
        if let Some((test, result)) = &report.test
            && is_same_device
            && watchdog.pending_test == Some(*test)
        {
            for earlier in [
                "watchdog_test",
                "watchdog_test_failure",
                "watchdog_reset_ms",
            ] {
                edit.delete(field(earlier));
            }
            match result {
                Ok(reset_ms) => edit.set(field("watchdog_reset_ms"), i64::from(*reset_ms)),
                Err(why) => edit.set(field("watchdog_test_failure"), one_line(why)),
            }
        }
        Ok(edit.into_effects())
    }
}
