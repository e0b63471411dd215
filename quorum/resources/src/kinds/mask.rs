//! Removes a resource's secrets from what its programs say, because those texts become events, and
//! the reason of a failure is stored on the quorum disks.

use super::{Place, content_of};
use quorum_core::views::{Content, is_password_name};
use std::path::PathBuf;

/// A shorter value, such as `yes`, would match ordinary words. A password is masked at any length.
const VALUE_BYTES_MIN: usize = 6;

/// The values to replace.
#[derive(Clone, Default)]
pub(super) struct Mask {
    /// Each parameter that is not harmless, and its replacement.
    parameters: Vec<(String, String)>,
    secrets: Option<PathBuf>,
}

impl Mask {
    pub(super) fn of(place: &Place) -> Self {
        let parameters = place.parameters.iter().filter_map(|(name, value)| {
            let is_password = is_password_name(name);
            let content = content_of(&place.kind, name);
            if content == Content::Secret && !is_password && value.len() < VALUE_BYTES_MIN {
                return None;
            }
            let shown = content.conceal(value, &format!("<{name}>"))?;
            Some((value.clone(), shown))
        });
        Self {
            parameters: parameters.collect(),
            secrets: place.secrets.clone(),
        }
    }

    pub(super) fn apply(&self, text: &str) -> String {
        let mut masks = self.parameters.clone();
        if let Some(directory) = self.secrets.as_deref().filter(|_| !text.is_empty()) {
            // Messages have only some lines of a longer output.
            let values = crate::secrets::values(directory);
            let lines = values.iter().flat_map(|value| value.lines());
            masks.extend(lines.map(|line| (line.trim().to_owned(), "<a secret>".to_owned())));
        }
        masks.retain(|(value, _)| !value.is_empty());
        // One value may contain another.
        masks.sort_by_key(|(value, _)| std::cmp::Reverse(value.len()));
        let replace = |text: String, (value, shown): &(String, String)| text.replace(value, shown);
        masks.iter().fold(text.to_owned(), replace)
    }
}

#[cfg(test)]
mod tests {
    use super::{Mask, Place};
    use quorum_core::migration::{ADDRESS, TARGET};

    #[test]
    fn an_agent_cannot_repeat_its_parameters() {
        let parameters = [("passwd", "pw1"), ("dsn", "db://pw1/shop"), ("debug", "no")];
        let place = Place {
            kind: "ocf:my:db".into(),
            parameters: parameters
                .map(|(name, value)| (name.into(), value.into()))
                .into(),
            ..Place::default()
        };
        let masked = Mask::of(&place).apply("no login to db://pw1/shop with pw1");
        assert_eq!(masked, "no login to <dsn> with <passwd>");
    }

    #[test]
    fn a_failed_migration_names_its_target() {
        let parameters = [(TARGET, "node-two"), (ADDRESS, "10.0.0.2")];
        let place = Place {
            kind: "vm".into(),
            parameters: parameters
                .map(|(name, value)| (name.into(), value.into()))
                .into(),
            ..Place::default()
        };
        let text = "cannot connect to node-two at 10.0.0.2:16509";
        assert_eq!(Mask::of(&place).apply(text), text);
    }
}
