//! Offers the draft, piece by piece, to a cluster that exists only in memory. Whatever that cluster
//! refuses is listed and left out, so that the rest of the file can be applied.

use super::draft::{Draft, Instances, Link, Start};
use quorum_core::database::Value;
use quorum_core::fencing::FencingMethod;
use quorum_core::guest::with_fencing_method;
use quorum_resources::kinds::vm;
use quorum_service::requests::configuration::OfflineCluster;
use std::collections::BTreeMap;

/// Maximum number of offers in one change.
const OFFERS_MAX: usize = 512;

/// Values by their key below an object.
type Values = Vec<(String, Value)>;

/// Adds each node's power methods to the file.
pub(super) fn add_power_methods(draft: &mut Draft, cluster: &mut OfflineCluster) {
    for at in 0..draft.nodes.len() {
        let (name, methods) = (draft.nodes[at].name.clone(), &draft.nodes[at].power);
        if methods.is_empty() {
            continue;
        }
        let mut values = vec![("power".to_owned(), methods.clone().into())];
        if draft.nodes[at].stays_off {
            values.push(("power_then".to_owned(), "off".into()));
        }
        match add(draft, cluster, &format!("nodes/{name}"), values) {
            Ok(()) => {
                let text = format!(
                    "its power device is used only after this test: qctl node fence {name} --test"
                );
                draft.note(&name, text);
            }
            Err(reason) => {
                draft.nodes[at].power.clear();
                draft.omit(&name, reason);
            }
        }
    }
}

/// Values that the cluster accepts or refuses together: a group, or one of its links.
struct Offer {
    group: usize,
    link: Option<Link>,
    object: String,
    values: Values,
}

impl Offer {
    fn new(draft: &Draft, group: usize, link: Option<Link>, values: Values) -> Self {
        Self {
            group,
            link,
            object: format!("groups/{}", draft.groups[group].name),
            values,
        }
    }

    fn leave_out(&self, draft: &mut Draft, reason: &str) {
        let group = &mut draft.groups[self.group];
        group.is_refused |= self.link.is_none();
        if self.link.is_none_or(Link::is_mandatory) {
            group.start = Start::AfterReview;
        }
        let text = match self.link {
            Some(link) => format!("`{}` is left out: {reason}", link.setting()),
            None => format!("the cluster would refuse this group: {reason}"),
        };
        let name = group.name.clone();
        draft.omit(&name, text);
    }
}

/// Adds the groups to the file, and then the links between them.
pub(super) fn add_groups(draft: &mut Draft, cluster: &mut OfflineCluster) {
    let mut groups = Vec::new();
    for at in draft.groups_in_file() {
        let offer = Offer::new(draft, at, None, group_values(draft, at));
        match check_guests(draft, at) {
            Ok(()) => groups.push(offer),
            Err(reason) => offer.leave_out(draft, &reason),
        }
    }
    for offers in groups.chunks(OFFERS_MAX) {
        add_offers(draft, cluster, offers);
    }
    let mut links = Vec::new();
    for at in draft.groups_in_file() {
        for (link, others) in linked_groups(draft, at) {
            let values = vec![(link.setting().to_owned(), others.into())];
            links.push(Offer::new(draft, at, Some(link), values));
        }
    }
    for offers in links.chunks(OFFERS_MAX) {
        add_offers(draft, cluster, offers);
    }
}

/// Adds the offers in one change, because validating a link may visit all groups. If the cluster
/// refuses that, halves them until the refused ones are found.
fn add_offers(draft: &mut Draft, cluster: &mut OfflineCluster, offers: &[Offer]) {
    if let [offer] = offers {
        if let Err(reason) = add_to_group(draft, cluster, offer.group, offer.values.clone()) {
            offer.leave_out(draft, &reason);
        }
        return;
    }
    let objects = offers.iter().map(|one| (&*one.object, &*one.values));
    if cluster.configure(objects).is_err() {
        let (first, second) = offers.split_at(offers.len() / 2);
        add_offers(draft, cluster, first);
        return add_offers(draft, cluster, second);
    }
    for offer in offers {
        if let Err(reason) = write(draft, &offer.object, offer.values.clone()) {
            offer.leave_out(draft, &reason);
        }
    }
}

/// Adds values of a group, with a `proof` if they give it unfenced storage, which the cluster
/// refuses without one. The lease is accepted only if Pacemaker has fenced nothing either.
fn add_to_group(
    draft: &mut Draft,
    cluster: &mut OfflineCluster,
    at: usize,
    mut values: Values,
) -> Result<(), String> {
    let name = draft.groups[at].name.clone();
    let object = format!("groups/{name}");
    let refusal = match add(draft, cluster, &object, values.clone()) {
        Err(refusal) if !draft.groups[at].values.contains_key("proof") => refusal,
        outcome => return outcome,
    };
    let (proof, note) = if draft.is_fencing_disabled {
        let note = "the CIB disables fencing, so a node that hangs can still write to its storage, \
                    as in Pacemaker; to prevent that, add power devices and set proof=power";
        (FencingMethod::AUTO_OR_LEASE, note)
    } else {
        let note = "it has unfenced storage, and so needs proof=power; give each node a power \
                    device, or choose another `proof`";
        (FencingMethod::Power.name(), note)
    };
    values.push(("proof".to_owned(), proof.into()));
    add(draft, cluster, &object, values).map_err(|_| refusal)?;
    draft.groups[at].values.insert("proof", proof.into());
    draft.note(&name, note);
    if !draft.is_fencing_disabled {
        draft.groups[at].start = Start::AfterReview;
    }
    Ok(())
}

/// Adds values of one object to the file if the cluster accepts them.
fn add(
    draft: &mut Draft,
    cluster: &mut OfflineCluster,
    object: &str,
    values: Values,
) -> Result<(), String> {
    let accepted = cluster.configure([(object, &*values)]);
    accepted.map_err(|why| why.text)?;
    write(draft, object, values)
}

fn write(draft: &mut Draft, object: &str, values: Values) -> Result<(), String> {
    let mut values = values.into_iter();
    values.try_for_each(|(key, value)| draft.file.set(&format!("{object}/{key}"), value))
}

fn check_guests(draft: &Draft, group: usize) -> Result<(), String> {
    let method = draft.groups[group].values.get("proof");
    let method = method.and_then(Value::text).and_then(FencingMethod::named);
    let mut guests = draft.members_in(group).filter(|one| one.facts().is_guest());
    guests.try_for_each(|guest| {
        vm::check_change(None, &with_fencing_method(&guest.parameters, method)).map_err(|why| why.0)
    })
}

/// Returns a group's settings and resources, without its links and without whether it runs.
fn group_values(draft: &Draft, at: usize) -> Values {
    let group = &draft.groups[at];
    let settings = group.values.iter();
    let mut values: Values = settings
        .map(|(key, value)| ((*key).into(), value.clone()))
        .collect();
    match group.instances {
        Instances::One => {}
        Instances::Count(count) => values.push(("instances".into(), count.to_string().into())),
        Instances::All => values.push(("instances".into(), "all".into())),
    }
    let is_stopped = draft.members_in(at).all(|member| member.is_stopped);
    for member in draft.members_in(at) {
        let mut set = |key: &str, value: Value| {
            values.push((format!("resources/{}/{key}", member.name), value));
        };
        set("kind", member.kind.as_str().into());
        if !member.needs.is_empty() {
            let needs = member
                .needs
                .iter()
                .map(|at| draft.members[*at].name.clone());
            set("needs", needs.collect::<Vec<_>>().into());
        }
        if member.is_stopped && !is_stopped {
            set("wanted", false.into());
        }
        for (name, value) in &member.settings {
            set(name, value.clone());
        }
        for (name, value) in &member.parameters {
            set(&format!("parameters/{name}"), value.as_str().into());
        }
    }
    values
}

fn linked_groups(draft: &Draft, group: usize) -> BTreeMap<Link, Vec<String>> {
    let mut names: BTreeMap<Link, Vec<String>> = BTreeMap::new();
    for (link, other) in &draft.groups[group].links {
        let other = &draft.groups[*other];
        if other.is_in_file() {
            names.entry(*link).or_default().push(other.name.clone());
        }
    }
    names
}
