//! Changes a guest's parameters without restarting the guest. The changes are made by an operator
//! or recorded by the guest's node.

use super::resources::write_settings;
use super::validator::{Validated, Validator, refuse};
use super::{Setting, code};
use crate::database::Effect;
use crate::guest::{ADOPT, BOOT_FROM, boot_digest, digest, plain_boot_digest};
use crate::ids::Position;
use crate::views::{Edit, Group, Resource, Views, form_of, key};

impl Validator<'_> {
    pub(super) fn redefine_guest(
        &self,
        group: &str,
        name: &str,
        settings: &[Setting],
    ) -> Validated {
        let (group, _) = self.resource(group, name)?;
        let edit = self.write_without_restart(group, guest(group, name)?, settings)?;
        Ok(self.with_failures_reset(group, edit))
    }

    /// Records a change in a running guest. This also works while the group is on hold or stopping,
    /// because the guest can still change then.
    pub(super) fn record_guest(
        &self,
        group: &str,
        name: &str,
        (assignment, seen): (Position, &str),
        settings: &[Setting],
        running: &str,
    ) -> Validated {
        let group = self.group(group)?;
        let guest = guest(group, name)?;
        if group.assignment.as_ref().map(|one| one.at) != Some(assignment) {
            let text = format!("{} no longer has the assignment {assignment}", group.name);
            return Err(refuse(code::REFUSED, text));
        }
        if digest(&guest.parameters) != seen {
            let text = format!(
                "the parameters of {}.{name} have changed since they were read",
                group.name
            );
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.write_without_restart(group, guest, settings)?;
        let key = key(&["groups", &group.name, "resources", name, "running"]);
        let field = form_of(key.as_str()).expect("a resource has this field");
        let value = field.form.parse(running);
        let value = value.map_err(|why| refuse(code::USAGE, format!("{key} {why}")))?;
        edit.set(key, value);
        Ok(edit.into_effects())
    }

    /// Returns the effects needed to restart a guest when its parameters change back to their
    /// boot-time values.
    pub(super) fn force_restarts(&self, after: &Views) -> Vec<Effect> {
        let mut edit = self.edit();
        for (name, old, new) in after.groups.changes_since(&self.views().groups) {
            let guests = new.into_iter().flat_map(Group::guests);
            for new in guests.filter(|one| one.boot().is_some()) {
                let old = old.and_then(|of| of.resources.get(&new.name));
                let digest = plain_boot_digest(&new.parameters);
                let is_missed = old.is_some_and(|old| {
                    plain_boot_digest(&old.parameters) != digest
                        && boot_digest(&old.effective_parameters())
                            == boot_digest(&new.effective_parameters())
                });
                if is_missed {
                    let boot = key(&["groups", name, "resources", &new.name, "boot"]);
                    edit.set(boot, format!("{digest} {}", self.position));
                }
            }
        }
        edit.into_effects()
    }

    /// Writes the settings, and preserves the digest of the guest's boot-time parameters so that
    /// the guest does not restart.
    fn write_without_restart(
        &self,
        group: &Group,
        guest: &Resource,
        settings: &[Setting],
    ) -> Validated<Edit<'_>> {
        let mut after = guest.parameters.clone();
        for Setting { name, value } in settings {
            let is_used_up = [ADOPT, BOOT_FROM].contains(&name.as_str()) && value.is_empty();
            let may_change = name.starts_with("definition") || name == "memory" || is_used_up;
            if !may_change && after.get(name) != Some(value) {
                let text = format!("the {name} of a guest cannot change without a restart");
                return Err(refuse(code::REFUSED, text));
            }
            after.insert(name.clone(), value.clone());
        }
        after.retain(|_, value| !value.is_empty());
        let mut edit = self.edit();
        write_settings(&mut edit, &group.name, &guest.name, &guest.kind, settings)?;
        let new = plain_boot_digest(&after);
        if new != plain_boot_digest(&guest.parameters) {
            let boot = key(&["groups", &group.name, "resources", &guest.name, "boot"]);
            edit.set(
                boot,
                format!("{new} {}", boot_digest(&guest.effective_parameters())),
            );
        }
        Ok(edit)
    }
}

fn guest<'a>(group: &'a Group, name: &str) -> Validated<&'a Resource> {
    group.guests().find(|one| one.name == name).ok_or_else(|| {
        let text = format!("{} has no guest {name}", group.name);
        refuse(code::NO_SUCH, text)
    })
}

#[cfg(test)]
mod tests {
    use crate::change::{Change, NewResource, Setting, Verb};
    use crate::database::{Database, Effect, Value};
    use crate::guest::{boot_digest, digest};
    use crate::ids::Position;
    use crate::placement::Facts;
    use crate::views::Resource;

    /// A group with a guest, under the assignment 1.5.
    struct Cluster(Database);

    impl Cluster {
        fn new() -> Self {
            let mut cluster = Self(Database::new());
            cluster.set("cluster/level", 7.into());
            let guest = NewResource {
                name: "vm".into(),
                kind: "vm".into(),
                settings: vec![Setting::new("definition", "base")],
            };
            let (group, settings, resources) = ("web".into(), Vec::new(), vec![guest]);
            cluster
                .request(Verb::CreateGroup {
                    group,
                    settings,
                    resources,
                })
                .unwrap();
            cluster.set("groups/web/node", "a".into());
            cluster.set("groups/web/assigned", "1.5".into());
            cluster
        }

        fn set(&mut self, key: &str, value: Value) {
            self.0 = self.0.with(&[Effect::Set(key.parse().unwrap(), value)]);
        }

        fn guest(&self) -> &Resource {
            &self.0.views().groups.get("web").unwrap().resources["vm"]
        }

        /// Requests a change. Returns whether it restarts the guest, or an error if it is refused.
        fn request(&mut self, verb: Verb) -> Result<bool, String> {
            let boots = |database: &Database| {
                let group = database.views().groups.get("web")?;
                Some(boot_digest(&group.resources["vm"].effective_parameters()))
            };
            let effects = Change::from(verb).validate(&self.0, &Facts::default(), Position::START);
            let after = self.0.with(&effects.map_err(|refusal| refusal.text)?);
            let before = std::mem::replace(&mut self.0, after);
            Ok(boots(&before) != boots(&self.0))
        }

        fn change(&mut self, name: &str, value: &str) -> Result<bool, String> {
            let (group, resource) = ("web".into(), "vm".into());
            let settings = vec![Setting::new(name, value)];
            self.request(Verb::SetResource {
                group,
                resource,
                settings,
            })
        }

        fn record_guest_change(
            &mut self,
            assignment: &str,
            seen: &str,
            name: &str,
        ) -> Result<bool, String> {
            self.request(Verb::RecordGuest {
                group: "web".into(),
                resource: "vm".into(),
                assignment: assignment.parse().unwrap(),
                seen: seen.into(),
                settings: vec![Setting::new(name, "overlay")],
                running: "{}".into(),
            })
        }
    }

    #[test]
    fn record_guest_requires_current_assignment_and_digest() {
        let mut cluster = Cluster::new();
        cluster.set("groups/web/hold", true.into());
        let seen = digest(&cluster.guest().parameters);
        let refusal = |result: Result<bool, String>| result.unwrap_err();
        assert!(
            refusal(cluster.record_guest_change("1.4", &seen, "definition"))
                .contains("assignment 1.4")
        );
        assert!(
            refusal(cluster.record_guest_change("1.5", &seen, "fence"))
                .contains("without a restart")
        );
        assert_eq!(
            cluster.record_guest_change("1.5", &seen, "definition"),
            Ok(false)
        );
        assert_eq!(cluster.guest().parameters["definition"], "overlay");
        assert!(
            refusal(cluster.record_guest_change("1.5", &seen, "definition"))
                .contains("changed since")
        );
    }

    #[test]
    fn reverting_to_the_boot_definition_restarts_the_guest() {
        let mut cluster = Cluster::new();
        let seen = digest(&cluster.guest().parameters);
        assert_eq!(
            cluster.record_guest_change("1.5", &seen, "definition"),
            Ok(false)
        );
        assert_eq!(cluster.change("migrate_s", "60"), Ok(false));
        assert_eq!(cluster.change("tls", "yes"), Ok(false));
        for definition in ["base", "overlay", "base"] {
            assert_eq!(cluster.change("definition", definition), Ok(true));
        }
        assert_eq!(cluster.change("fence", "none"), Ok(true));
    }
}
