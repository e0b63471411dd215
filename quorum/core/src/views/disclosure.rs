//! Which values of the database can hold a secret, and what is shown in their place.

use crate::database::{Key, Value};

/// Substrings that mark a name as that of a password, based on the existing agents.
const PASSWORD_MARKERS: [&str; 4] = ["pass", "secret", "token", "credential"];

/// What a setting or a parameter can hold. Only root sees more than its harmless part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Content {
    /// Nothing secret.
    Harmless,
    /// A name or a URL. The user and the query of a URL can be secret.
    Location,
    /// A program, whose arguments can be secret, or else a [location](Self::Location).
    Command,
    /// Anything.
    Secret,
}

impl Content {
    /// Returns `text` with `placeholder` for all that can be secret, or `None` if nothing can.
    #[must_use]
    pub fn conceal(self, text: &str, placeholder: &str) -> Option<String> {
        match self {
            Self::Harmless => None,
            Self::Location => conceal_url(text, placeholder),
            Self::Command => {
                let mut words = text.split_whitespace();
                let first = words.next()?;
                let program = match conceal_url(first, placeholder) {
                    Some(url) => url,
                    None if first.contains('=') => return Some(placeholder.to_owned()),
                    None => first.to_owned(),
                };
                match words.next() {
                    // A password with a blank puts the rest of the URL into further words.
                    Some(_) if first.contains("://") => Some(placeholder.to_owned()),
                    Some(_) => Some(format!("{program} {placeholder}")),
                    None => (program != first).then_some(program),
                }
            }
            Self::Secret => Some(placeholder.to_owned()),
        }
    }

    /// Returns the part of `text` that a message may repeat.
    #[must_use]
    pub fn harmless_part(self, text: &str) -> String {
        self.conceal(text, "…").unwrap_or_else(|| text.to_owned())
    }

    /// Like [`Self::conceal`], for a value of any type. A list is concealed as a command's words.
    #[must_use]
    pub fn conceal_value(self, value: &Value, placeholder: &str) -> Option<Value> {
        match (self, value) {
            (Self::Harmless, _) | (_, Value::Number(_) | Value::Flag(_) | Value::Bytes(_)) => None,
            (_, Value::Text(text)) => self.conceal(text, placeholder).map(Value::Text),
            (_, Value::List(words)) => {
                let shown = self.conceal(&words.join(" "), placeholder)?;
                Some(Value::List(vec![shown]))
            }
        }
    }
}

fn conceal_url(text: &str, placeholder: &str) -> Option<String> {
    let (scheme, rest) = text.split_once("//")?;
    let (place, query) = rest.split_at(rest.find(['?', '#']).unwrap_or(rest.len()));
    // Either the `?` or the `@` is part of a password.
    if query.contains('@') {
        return Some(format!("{scheme}//{placeholder}"));
    }
    let (user, place) = match place.rsplit_once('@') {
        Some((_, place)) => (format!("{placeholder}@"), place),
        None => (String::new(), place),
    };
    let query = if query.is_empty() {
        String::new()
    } else {
        format!("?{placeholder}")
    };
    Some(format!("{scheme}//{user}{place}{query}")).filter(|shown| shown != text)
}

/// Returns whether a parameter or an application's key with this name holds a password.
#[must_use]
pub fn is_password_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    PASSWORD_MARKERS.iter().any(|word| name.contains(word))
}

/// Returns whether `key` is a parameter or an application's key that is named like a password.
#[must_use]
pub fn holds_password(key: &str) -> bool {
    key.rsplit_once('/').is_some_and(|(above, name)| {
        (above.ends_with("/parameters") || Key::is_application_change(key))
            && is_password_name(name)
    })
}

/// Returns whether the quorum disks must not learn the value of `key`.
pub(crate) fn is_private(key: &Key) -> bool {
    let is_files = || {
        let names = Vec::from_iter(key.names());
        matches!(names[..], ["groups", _, "resources", _, "files"])
    };
    holds_password(key.as_str()) || key.as_str().ends_with("/files") && is_files()
}

#[cfg(test)]
mod tests {
    use super::Content::{Command, Location};

    #[test]
    fn only_the_program_and_the_place_are_shown() {
        let cases = [
            (Command, "/bin/db", None),
            (Command, "/bin/db -p hunter2", Some("/bin/db …")),
            (Command, "PASSWORD=hunter2 db", Some("…")),
            (Command, "http://db:80/up", None),
            (Command, "http://db/up?key=hunter2", Some("http://db/up?…")),
            (Command, "http://anna:hun ter2@db/up", Some("…")),
            (Location, "/dev/sda", None),
            (Location, "//anna:hunter2@nas/x", Some("//…@nas/x")),
            (Location, "ssh://anna:a/b@db/x#c", Some("ssh://…@db/x?…")),
            (Location, "ssh://anna:hun?ter2@db/x", Some("ssh://…")),
        ];
        for (content, text, shown) in cases {
            assert_eq!(content.conceal(text, "…").as_deref(), shown, "{text}");
        }
    }
}
