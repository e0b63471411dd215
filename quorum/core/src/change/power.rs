//! Changes to a node's power devices, and an operator's requests to fence a node.

use super::validator::{Validated, Validator, format_name_list, refuse};
use super::{Verb, code};
use crate::database::{Effect, Value};
use crate::fencing::FencingWait;
use crate::level::Level;
use crate::power::{Demand, Device, Method, Power, Record, TestResult};
use crate::secret;
use crate::views::{Edit, Form, Node, Views, key};
use quorum_advice::{Step, advice};

impl Validator<'_> {
    pub(super) fn add_power_method(
        &self,
        name: &str,
        words: &[String],
        stays_off: Option<bool>,
        trust: bool,
    ) -> Validated {
        let mut methods = self.node(name)?.power.methods.clone();
        let method = Method::parse(words).map_err(|why| refuse(code::USAGE, why))?;
        if !methods.contains(&method) {
            methods.push(method);
        }
        let mut edit = self.edit();
        write_methods(&mut edit, name, &methods)?;
        if trust {
            edit.set(key(&["nodes", name, "power_trust"]), true);
        }
        match stays_off {
            Some(true) => edit.set(key(&["nodes", name, "power_then"]), "off"),
            Some(false) => edit.delete(key(&["nodes", name, "power_then"])),
            None => {}
        }
        Ok(edit.into_effects())
    }

    pub(super) fn remove_power_method(&self, name: &str, number: Option<u32>) -> Validated {
        let node = self.node(name)?;
        let mut methods = node.power.methods.clone();
        match number {
            Some(number) => drop(methods.remove(method_index(node, number)?)),
            None => methods.clear(),
        }
        let mut edit = self.edit();
        write_methods(&mut edit, name, &methods)?;
        Ok(edit.into_effects())
    }

    pub(super) fn fence_node(&self, name: &str) -> Validated {
        let node = self.node(name)?;
        if node.power.is_confirmed_off() {
            return Ok(Vec::new());
        }
        self.check_can_be_fenced(node)?;
        if !node.power.can_fence() {
            let text = advice!(
                "the power device of {name} is not trusted until it passes: {}",
                Step::test_fencing(name)
            );
            return Err(refuse(code::REFUSED, text));
        }
        self.write_demand(node, Demand::Fence)
    }

    pub(super) fn test_fencing(&self, name: &str, number: Option<u32>) -> Validated {
        let node = self.node(name)?;
        self.check_can_be_fenced(node)?;
        let power = &node.power;
        let failed = power
            .methods
            .iter()
            .position(|one| power.test_result(one) == TestResult::Failed);
        let mut methods = power.methods.iter();
        let unused = methods.position(|one| !power.trusts_method(one));
        let method = number
            .map(|number| method_index(node, number))
            .transpose()?;
        let method = method.or(failed).or(unused).unwrap_or(0);
        if power.demand.is_none() && (!self.seen.is_member(name) || power.request.is_some()) {
            let text = format!("{name} is offline, so a test would prove nothing. Start it first");
            return Err(refuse(code::REFUSED, text));
        }
        if self.groups_on(name).next().is_some() {
            let groups = format_name_list(self.groups_on(name).map(|group| &group.name));
            let text = format!("{name} still has groups: {groups}. Move or stop them first");
            return Err(refuse(code::REFUSED, text));
        }
        self.write_demand(node, Demand::Test { method })
    }

    fn check_can_be_fenced(&self, node: &Node) -> Validated<()> {
        let name = &node.name;
        let text = if node.power.methods.is_empty() {
            advice!(
                "{name} has no power device. Add one with {}, or switch {name} off yourself and \
                 run: {}",
                Step::add_power_device(name),
                Step::declare_off(name)
            )
        } else if *name == self.seen.owner {
            advice!(
                "{name} owns the quorum disk and cannot fence itself. First run: {}",
                Step::pause_node(name)
            )
        } else {
            return Ok(());
        };
        Err(refuse(code::REFUSED, text))
    }

    fn write_demand(&self, node: &Node, demand: Demand) -> Validated {
        let name = &node.name;
        if node.power.demand.is_some_and(|other| other != demand) {
            let text = format!("{name} is already being fenced. Wait until that has finished");
            return Err(refuse(code::REFUSED, text));
        }
        let mut edit = self.edit();
        edit.delete(key(&["nodes", name, "off_failure"]));
        edit.set(key(&["nodes", name, "off_demand"]), true);
        if let Demand::Test { method } = demand {
            let number = (method + 1).to_string();
            self.set_parsed(&mut edit, &["nodes", name, "off_test"], &number)?;
        }
        Ok(edit.into_effects())
    }

    pub(super) fn confirm_node_off(&self, name: &str) -> Validated {
        let power = &self.node(name)?.power;
        if self.seen.is_member(name) {
            let text = format!("{name} is online. Switch it off first");
            return Err(refuse(code::REFUSED, text));
        }
        if power.is_confirmed_off() {
            return Ok(Vec::new());
        }
        let mut edit = self.edit();
        if power.request.is_none() {
            edit.set(key(&["nodes", name, "off"]), self.position.to_string());
            edit.set(key(&["nodes", name, "off_by_hand"]), true);
        }
        edit.set(key(&["nodes", name, "off_confirmed"]), "operator");
        // A machine that an operator has switched off is not switched on again.
        for field in ["off_sent", "off_then_on"] {
            edit.delete(key(&["nodes", name, field]));
        }
        Record::clear_demand(&mut edit, name);
        if matches!(power.demand, Some(Demand::Test { .. })) {
            let why = "an operator confirmed it as off before the test had finished";
            edit.set(key(&["nodes", name, "off_failure"]), why);
        }
        Ok(edit.into_effects())
    }

    pub(super) fn distrust_power_device(&self, name: &str, id: &str) -> Validated {
        let node = self.node(name)?;
        let mut edit = self.edit();
        if let Some(device) = devices_of(node).find(|device| device.id() == id) {
            Record::distrust(&mut edit, node, [device]);
        }
        Ok(edit.into_effects())
    }

    fn groups_relying_on_power(&self, node: &str) -> Vec<String> {
        let groups = self.groups_on(node);
        let groups = groups.filter(|group| group.fencing_wait == Some(FencingWait::Power));
        groups.map(|group| group.name.clone()).collect()
    }

    /// Returns a warning if evicting the node would get it switched off, or else an empty text.
    pub(super) fn power_off_warning(&self, node: &str) -> String {
        let groups = self.groups_relying_on_power(node);
        if groups.is_empty() {
            return String::new();
        }
        let groups = format_name_list(groups);
        format!("{node} would be switched off, unless you first move {groups}. ")
    }

    /// Applies the rules that hold for every change of power settings, including those from a
    /// configuration file.
    pub(super) fn check_power_changes(&self, after: &Views) -> Validated<()> {
        let before = self.views();
        for name in after.nodes.changed_since(&before.nodes) {
            let both = before.nodes.get(name).zip(after.nodes.get(name));
            let Some((old, new)) = both.filter(|(old, new)| old.power != new.power) else {
                continue;
            };
            if new.power.is_trusted {
                before.cluster.require_level(Level::SEVEN, "power_trust")?;
            }
            if old.power.methods == new.power.methods {
                continue;
            }
            if matches!(old.power.demand, Some(Demand::Test { .. })) {
                let text = format!("a power device of {name} is being tested. Wait for the result");
                return Err(refuse(code::REFUSED, text));
            }
            check_owed_on_is_kept(old, new)?;
            check_devices_are_exclusive(new, after)?;
            let groups = self.groups_relying_on_power(name);
            if !groups.is_empty() {
                self.check_new_secrets_exist(old, new)?;
            }
            let mut methods = new.power.methods.iter();
            let awaits_tests = self.would_be_strict(&old.power, &new.power);
            let has_usable = methods.any(|one| !awaits_tests || new.power.doubt(one).is_none());
            if !has_usable
                && !groups.is_empty()
                && (old.power.can_fence() || new.power.methods.is_empty())
            {
                let text = format!(
                    "these groups could not fail over without a power device for {name}: {}. \
                     Move or stop them, or add and test another device first",
                    format_name_list(groups)
                );
                return Err(refuse(code::REFUSED, text));
            }
        }
        Ok(())
    }

    /// Returns whether a node's methods need tests after a change. They do once it gets a new
    /// method, unless that would also take a stored method away.
    fn would_be_strict(&self, old: &Power, new: &Power) -> bool {
        let has_new = new.methods.iter().any(|one| !old.methods.contains(one));
        let mut kept = old.methods.iter().filter(|one| new.methods.contains(one));
        new.is_strict
            || self.views().cluster.has_level(Level::SEVEN)
                && has_new
                && kept.all(|one| new.doubt(one).is_none())
    }

    /// Marks the nodes whose methods need tests from this change on.
    pub(super) fn mark_nodes_that_need_tests(&self, verb: &Verb, after: &Views) -> Vec<Effect> {
        let before = self.views();
        if matches!(verb, Verb::ImportConfig { .. }) {
            return Vec::new();
        }
        let changed = after.nodes.changed_since(&before.nodes).into_iter();
        let marks = changed.filter_map(|name| {
            let (old, new) = (
                &before.nodes.get(name)?.power,
                &after.nodes.get(name)?.power,
            );
            (!new.is_strict && self.would_be_strict(old, new))
                .then(|| Effect::Set(key(&["nodes", name, "power_strict"]), true.into()))
        });
        marks.collect()
    }

    fn check_new_secrets_exist(&self, old: &Node, new: &Node) -> Validated<()> {
        let missing = devices_of(new)
            .filter(|device| devices_of(old).all(|known| known != *device))
            .flat_map(|device| device.parameters.values())
            .filter_map(|value| value.strip_prefix("secret:"))
            .find(|name| secret::version_of(self.database, name).is_none());
        missing.map_or(Ok(()), |name| {
            let why = secret::unknown_secret_text(name);
            Err(refuse(
                code::NO_SUCH,
                advice!("a power device of {}: {}", new.name, why),
            ))
        })
    }
}

fn devices_of(node: &Node) -> impl Iterator<Item = &Device> {
    node.power.methods.iter().flat_map(|method| &method.devices)
}

/// Refuses to remove or renumber a method that has yet to send `on`, since a machine or a feed would
/// stay off. A method that fails to fence a lost node can still be replaced.
fn check_owed_on_is_kept(old: &Node, new: &Node) -> Validated<()> {
    let power = &old.power;
    let tested = power.unresolved().filter(|_| power.is_test_request);
    let due = power.request.and_then(|request| request.then_on);
    let mut owing = tested.map(|(index, _)| index).chain(due);
    let id = |node: &Node, index: usize| node.power.methods.get(index).map(Method::id);
    let Some(index) = owing.find(|index| id(old, *index) != id(new, *index)) else {
        return Ok(());
    };
    let text = format!(
        "power method {} of {} has yet to undo its \"off\". Repeat the command in a minute",
        index + 1,
        old.name
    );
    Err(refuse(code::REFUSED, text))
}

/// Refuses a device that belongs to another node. It would pass every check while both nodes run.
fn check_devices_are_exclusive(node: &Node, views: &Views) -> Validated<()> {
    let others = views.nodes.values();
    for other in others.filter(|other| other.name != node.name && !other.evicted) {
        let is_shared = |own: &&Device| devices_of(other).any(|one| one.has_same_target(own));
        if let Some(device) = devices_of(node).find(is_shared) {
            let text = format!(
                "{} and {} cannot share the power device {}, because fencing one would switch \
                 off the other. Give each node its own ip= or plug=",
                node.name,
                other.name,
                device.label()
            );
            return Err(refuse(code::REFUSED, text));
        }
    }
    Ok(())
}

/// Distrusts the devices of a node that is being replaced: they may still switch the old machine.
pub(super) fn distrust_inherited_devices(edit: &mut Edit<'_>, node: &Node) {
    Record::distrust(edit, node, devices_of(node));
    edit.delete(key(&["nodes", &node.name, "power_passed"]));
}

/// Converts a method's number, counted from 1, to its index.
fn method_index(node: &Node, number: u32) -> Validated<usize> {
    let index = (number as usize).checked_sub(1);
    let index = index.filter(|index| *index < node.power.methods.len());
    index.ok_or_else(|| {
        let name = &node.name;
        let text = advice!(
            "{name} has no power device {number}. See: {}",
            Step::list_power_devices()
        );
        refuse(code::NO_SUCH, text)
    })
}

fn write_methods(edit: &mut Edit<'_>, node: &str, methods: &[Method]) -> Validated<()> {
    if methods.is_empty() {
        edit.delete(key(&["nodes", node, "power"]));
        edit.delete(key(&["nodes", node, "power_then"]));
        edit.delete(key(&["nodes", node, "power_trust"]));
        return Ok(());
    }
    let entries = Value::List(methods.iter().map(Method::to_string).collect());
    let checked = Form::PowerMethods.check(&entries);
    checked.map_err(|why| refuse(code::USAGE, format!("the list of power devices {why}")))?;
    edit.set(key(&["nodes", node, "power"]), entries);
    Ok(())
}
