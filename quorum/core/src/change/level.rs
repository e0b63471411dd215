//! The record that raises the cluster's [protocol level](crate::level).

use super::code;
use super::validator::{Validated, Validator, refuse};
use crate::level::Level;
use crate::views::key;

impl Validator<'_> {
    pub(super) fn raise_level(&self, level: Level) -> Validated {
        if self.views().cluster.has_level(level) {
            return Ok(Vec::new());
        }
        if level > Level::NEWEST {
            let text = format!(
                "the owner's version supports protocol levels only up to {}. Upgrade it first",
                Level::NEWEST
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        edit.set(key(&["cluster", "level"]), i64::from(level.number()));
        Ok(edit.into_effects())
    }
}
