//! Decides what a reader sees of the configuration. Only an administrator sees more than what is
//! [declared harmless](Content).
//!
//! Keys under `apps/` are for the programs on a node, so they are shown unless they are named like
//! a password. Those are also shown to the users under which resources run.

use crate::base::client::Ask;
use quorum_api::documents::Group;
use quorum_api::requests::RollStatus;
use quorum_core::database::{Database, Key, Value};
use quorum_core::views::{Content, form_of, holds_password};
use quorum_resources::kinds::{content_of, runs_as};
use std::borrow::Cow;
use std::cell::OnceCell;

/// What stands in the place of a possible secret.
pub(crate) const HIDDEN: &str = "(only root sees this)";

/// The same in a support report.
pub(crate) const LEFT_OUT: &str = "(left out)";

/// The class of a caller.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    /// Root, the service's own user, or an `administer` token.
    Administrator,
    /// Any other user of the Unix socket.
    LocalUser(u32),
    /// A `look` or `operate` token.
    Token,
    /// Whoever gets a support report.
    ThirdParty,
}

impl Reader {
    pub(crate) fn of(ask: &Ask) -> Self {
        if ask.who.is_operator() {
            Self::Administrator
        } else if ask.is_remote() {
            Self::Token
        } else {
            Self::LocalUser(ask.who.uid)
        }
    }

    fn placeholder(self) -> Option<&'static str> {
        match self {
            Self::Administrator => None,
            Self::LocalUser(_) | Self::Token => Some(HIDDEN),
            Self::ThirdParty => Some(LEFT_OUT),
        }
    }

    /// Returns this reader's view of the values in `database`.
    pub(crate) const fn view_of(self, database: &Database) -> View<'_> {
        View {
            reader: self,
            database,
            runs_resource: OnceCell::new(),
        }
    }

    pub(crate) fn conceal_in_group(self, group: &mut Group) {
        let Some(placeholder) = self.placeholder() else {
            return;
        };
        for resource in group.resources.values_mut() {
            for (name, value) in &mut resource.parameters {
                if let Some(shown) = content_of(&resource.kind, name).conceal(value, placeholder) {
                    *value = shown;
                }
            }
        }
    }

    pub(crate) fn conceal_in_roll(self, mut roll: RollStatus) -> RollStatus {
        for words in [&mut roll.command, &mut roll.check] {
            let conceal = |placeholder| Content::Command.conceal(&words.join(" "), placeholder);
            if let Some(shown) = self.placeholder().and_then(conceal) {
                *words = vec![shown];
            }
        }
        roll
    }
}

/// What one reader sees of one database. It may look users up, so it is not for the node's thread.
pub(crate) struct View<'a> {
    reader: Reader,
    database: &'a Database,
    runs_resource: OnceCell<bool>,
}

impl View<'_> {
    /// Returns what the reader sees of `value`.
    pub(crate) fn show<'v>(&self, key: &Key, value: &'v Value) -> Cow<'v, Value> {
        let conceal = |placeholder| self.content(key).conceal_value(value, placeholder);
        let shown = self.reader.placeholder().and_then(conceal);
        shown.map_or(Cow::Borrowed(value), Cow::Owned)
    }

    fn content(&self, key: &Key) -> Content {
        match Vec::from_iter(key.names())[..] {
            ["apps", ..] if self.sees_application_key(key) => Content::Harmless,
            ["groups", group, "resources", resource, "parameters", name] => {
                let kind =
                    (self.database).get(&format!("groups/{group}/resources/{resource}/kind"));
                let kind = kind.and_then(Value::text);
                kind.map_or(Content::Secret, |kind| content_of(kind, name))
            }
            // The records of secrets and data disks have only names and positions.
            [quorum_core::secret::ROOT | "data_disks", ..] => Content::Harmless,
            _ => form_of(key.as_str()).map_or(Content::Secret, |field| field.form.content()),
        }
    }

    fn sees_application_key(&self, key: &Key) -> bool {
        let runs_resource = |uid| {
            let mut groups = self.database.views().groups.values();
            groups.any(|group| group.resources.values().any(|one| runs_as(one, uid)))
        };
        match self.reader {
            Reader::ThirdParty => false,
            _ if !holds_password(key.as_str()) => true,
            Reader::Administrator => true,
            Reader::LocalUser(uid) => *self.runs_resource.get_or_init(|| runs_resource(uid)),
            Reader::Token => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Reader;
    use quorum_core::database::{Database, Effect, Value};

    #[test]
    fn a_reader_sees_only_what_is_declared_harmless() {
        const ALL: &str = "(only root sees this)";
        let values = [
            ("groups/g/wanted", "", ""),
            ("groups/g/resources/c/kind", "command", "command"),
            (
                "groups/g/resources/c/parameters/command",
                "db -p x",
                "db (only root sees this)",
            ),
            ("groups/g/resources/c/parameters/user", "0", "0"),
            (
                "groups/g/resources/c/check",
                "http://h/?x",
                "http://h/?(only root sees this)",
            ),
            (
                "groups/g/resources/o/kind",
                "ocf:heartbeat:IPaddr2",
                "ocf:heartbeat:IPaddr2",
            ),
            ("groups/g/resources/o/parameters/ip", "10.0.0.1", "10.0.0.1"),
            ("groups/g/resources/o/parameters/community", "x", ALL),
            ("alerts/mail/parameters/SMTP_KEY", "x", ALL),
            ("alerts/chat/to", "https://chat/x", ALL),
            ("tokens/anna/sha256", "x", ALL),
            ("apps/shop/password", "x", ALL),
            ("apps/shop/limit", "x", "x"),
            ("of/a/later/version", "x", ALL),
        ];
        let set = values.map(|(key, value, _)| Effect::Set(key.parse().unwrap(), value.into()));
        let database = Database::new().with(&set);
        for (key, value, shown) in values {
            let see = |reader: Reader| {
                let (key, value) = (key.parse().unwrap(), Value::from(value));
                reader.view_of(&database).show(&key, &value).to_string()
            };
            assert_eq!(see(Reader::Administrator), value, "{key}");
            assert_eq!(see(Reader::LocalUser(4711)), shown, "{key}");
            assert_eq!(see(Reader::Token), shown, "{key}");
        }
    }
}
