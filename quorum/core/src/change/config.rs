//! Changes to individual database keys: `qctl config`.

use super::code;
use super::validator::{Validated, Validator, refuse};
use crate::database::{Database, Key, Refusal, Value};
use crate::views::{Field, FieldWriter, form_of};
use quorum_advice::{Step, advice};

impl Validator<'_> {
    pub(super) fn set_config(&self, entries: &[(String, Value)]) -> Validated {
        let mut edit = self.edit();
        for (key, value) in entries {
            let key = parse_key(key)?;
            if Key::is_application_change(key.as_str()) {
                edit.set(key, value.clone());
                continue;
            }
            let field = self.settable_field(&key)?;
            let value = coerce(&key, field, value)?;
            edit.set(key, value);
        }
        Ok(edit.into_effects())
    }

    pub(super) fn delete_config(&self, key: &str) -> Validated {
        let key = parse_key(key)?;
        // Nothing refers to these objects, so each can be deleted as a whole.
        let names: Vec<&str> = key.names().collect();
        let is_whole = matches!(names[..], ["alerts" | "access" | "tokens", _]);
        if !is_whole && !Key::is_application_change(key.as_str()) {
            self.settable_field(&key)?;
        }
        let mut edit = self.edit();
        edit.delete(key);
        Ok(edit.into_effects())
    }

    pub(super) fn compare_and_set(
        &self,
        key: &str,
        expected: Option<&str>,
        value: Option<&str>,
    ) -> Validated {
        let parsed = parse_key(key)?;
        if !Key::is_application_change(parsed.as_str()) {
            return Err(refuse(
                code::USAGE,
                format!("{key} is not an application's key. Use one under apps/"),
            ));
        }
        if self
            .database
            .get(parsed.as_str())
            .map(Value::to_string)
            .as_deref()
            != expected
        {
            return Err(refuse(
                code::NO,
                format!("{key} does not have the expected value. Read it again"),
            ));
        }
        match value {
            Some(value) => self.set_config(&[(key.to_owned(), value.into())]),
            None => self.delete_config(key),
        }
    }

    /// Returns the key's field if operators may set it and its object exists.
    fn settable_field(&self, key: &Key) -> Validated<Field> {
        let Some(field) = form_of(key.as_str()) else {
            let text = advice!(
                "unknown key {key}. {} shows the existing keys; application keys belong under \
                 apps/",
                Step::list_config()
            );
            return Err(refuse(code::NO_SUCH, text));
        };
        if field.by != FieldWriter::People {
            let help = match key.names().next() {
                Some("cluster") => Step::cluster_help(),
                Some("groups") => Step::group_help(),
                Some("networks") => Step::network_help(),
                Some("nodes") => Step::node_help(),
                Some("roll") => Step::roll_help(),
                Some("witnesses") => Step::witness_help(),
                _ => Step::help(),
            };
            let text = advice!(
                "{key} cannot be set directly. Use a command to change it: {}",
                help
            );
            return Err(refuse(code::REFUSED, text));
        }
        let object: Vec<&str> = key.names().take(2).collect();
        let exists = [
            "cluster",
            "types",
            "alerts",
            "access",
            "tokens",
            "witnesses",
        ]
        .contains(&object[0])
            || has_keys_below(self.database, &object.join("/"));
        exists.then_some(field).ok_or_else(|| {
            let text = format!("{} does not exist", object.join("/"));
            refuse(code::NO_SUCH, text)
        })
    }

    /// Imports operator-defined configuration from an export of this or another cluster.
    pub(super) fn import(&self, entries: &[(String, Value)]) -> Validated {
        let mut edit = self.edit();
        for (key, value) in entries {
            let key = parse_key(key)?;
            let first = key.names().next().unwrap_or_default();
            if Key::is_application_change(key.as_str()) {
                edit.set(key, value.clone());
            } else if ["cluster", "groups", "networks", "types", "alerts"].contains(&first) {
                let Some(field) = form_of(key.as_str()) else {
                    let text = format!(
                        "the export contains a key that this cluster does not support: {key}"
                    );
                    return Err(refuse(code::USAGE, text));
                };
                if field.by != FieldWriter::Cluster {
                    let value = coerce(&key, field, value)?;
                    edit.set(key, value);
                }
            }
        }
        Ok(edit.into_effects())
    }
}

fn parse_key(key: &str) -> Validated<Key> {
    key.parse()
        .map_err(|why| refuse(code::USAGE, format!("{key:?} is not a valid key: {why}")))
}

/// Converts the value to the key's type. Text is parsed as user input.
fn coerce(key: &Key, field: Field, value: &Value) -> Result<Value, Refusal> {
    let fitting = match value.text() {
        Some(typed) => field.form.parse(typed),
        None => field.form.check(value).map(|()| value.clone()),
    };
    fitting.map_err(|why| refuse(code::USAGE, format!("{key} {why}")))
}

fn has_keys_below(database: &Database, above: &str) -> bool {
    database.below(above).next().is_some()
}
