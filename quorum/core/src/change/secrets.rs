//! Changes to the current versions of [secrets](crate::secret), and to the key of the logs.

use super::code;
use super::validator::{Validated, Validator, check_new_name, format_name_list, refuse};
use crate::database::{Database, Effect};
use crate::level::Level;
use crate::secret::{self, LAST_REMOVAL, ROOT, SECRETS_MAX, SETTING, SecretId, SecretUse};
use crate::views::key;
use quorum_advice::{Step, advice};

impl Validator<'_> {
    pub(super) fn set_secret(&self, id: &str) -> Validated {
        let id =
            SecretId::parse(id).ok_or_else(|| refuse(code::USAGE, "invalid secret version"))?;
        let name = id.name();
        if id.is_current(self.database) {
            return Ok(Vec::new());
        }
        if id.is_obsolete(self.database) {
            let text =
                format!("another change overtook the new value of {name}; repeat the command");
            return Err(refuse(code::REFUSED, text));
        }
        let others = SecretId::all_current(self.database).filter(|other| other.name() != name);
        if others.count() >= SECRETS_MAX {
            let text = advice!(
                "a cluster can have at most {SECRETS_MAX} secrets. To find unused ones: {}",
                Step::list_secrets()
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        edit.set(key(&[ROOT, name, "version"]), id.version());
        edit.set(key(&[ROOT, name, "changed"]), self.position.to_string());
        Ok(edit.into_effects())
    }

    pub(super) fn use_log_key(&self, id: &str) -> Validated {
        let cluster = &self.views().cluster;
        cluster.require_level(Level::SEVEN, "an encrypted log")?;
        check_new_name("key", id)?;
        let mut edit = self.edit();
        edit.set(key(&["cluster", "log_key"]), id);
        Ok(edit.into_effects())
    }

    pub(super) fn remove_secret(&self, name: &str) -> Validated {
        check_new_name("secret", name)?;
        if secret::version_of(self.database, name).is_none() {
            return Ok(Vec::new());
        }
        let users = secret::users(self.database, name);
        if !users.is_empty() {
            let users = format_name_list(users);
            let text = format!("the secret {name} is used by {users}; remove it there first");
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        edit.delete(key(&[ROOT, name]));
        edit.set(key(&[ROOT, LAST_REMOVAL]), self.position.to_string());
        Ok(edit.into_effects())
    }
}

/// Checks that every secret that the effects give to a resource exists.
pub(super) fn check_references(effects: &[Effect], after: &Database) -> Validated<()> {
    for effect in effects {
        if let Effect::Set(key, value) = effect
            && let ["groups", group, "resources", resource, SETTING] =
                Vec::from_iter(key.names())[..]
        {
            let entries = value.list().unwrap_or_default().iter();
            let mut uses = entries.flat_map(|entry| SecretUse::parse(entry));
            if let Some(one) = uses.find(|one| secret::version_of(after, one.secret).is_none()) {
                let why = secret::unknown_secret_text(one.secret);
                return Err(refuse(
                    code::NO_SUCH,
                    advice!("{group}.{resource}: {}", why),
                ));
            }
        }
    }
    Ok(())
}
