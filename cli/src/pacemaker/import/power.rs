//! Translates fence devices and the fencing topology into the nodes' power methods.
//!
//! A device that switches the wrong machine, or only one of two power supplies, loses data. So a
//! method is translated only if the CIB names its node and all its devices are understood.

use super::cib::{Cib, Element, Pairs, id, parse_flag, parse_seconds};
use super::cluster::{RULE_OMISSION_REASON, properties};
use super::credentials::contains_credential;
use super::draft::Draft;
use quorum_core::power::Method;
use quorum_core::views::is_password_name;
use std::collections::BTreeMap;

/// The word between two devices of one method.
const AND: &str = "--and";

/// Maximum number of devices in a fencing level, and of outlets for one node, that are read.
const PARTS_MAX: usize = 8;

/// Name prefixes of the agents for management controllers, each of which switches one machine.
const CONTROLLER_AGENTS: [&str; 8] = [
    "fence_amt",
    "fence_idrac",
    "fence_ilo",
    "fence_imm",
    "fence_ipmilan",
    "fence_redfish",
    "fence_rsa",
    "fence_rsb",
];

/// The agents that fence a node from disks with reservations, and leave it running.
pub(super) const DISK_AGENTS: [&str; 3] = ["fence_scsi", "fence_mpath", "fence_qctl"];

/// Options that have no use here: the cluster chooses the action, and nodes never race to fence.
const DROPPED_OPTIONS: [&str; 7] = [
    "action",
    "delay",
    "method",
    "option",
    "priority",
    "stonith-timeout",
    "verbose",
];

/// Pacemaker's default time limit for fencing, in seconds. Any `off` is followed for that long.
const DEFAULT_TIMEOUT_S: i64 = 60;

/// The options that give a device more time to switch.
const TIMEOUT_OPTIONS: [&str; 3] = ["pcmk_off_timeout", "pcmk_reboot_timeout", "stonith-timeout"];

/// The arguments of `node power add` for a device, by the index of each node that it switches.
type Targets = BTreeMap<usize, Vec<String>>;

pub(super) fn is_fence(cib: &Cib<'_>, resource: Element<'_>) -> bool {
    cib.agent(resource).class == "stonith"
}

pub(super) fn translate(cib: &Cib<'_>, draft: &mut Draft) {
    let properties = properties(cib);
    // The newer name of a property overrides the older one.
    let either = |new: &str, old: &str| properties.get(new).or(properties.get(old)).copied();
    let is_enabled = either("fencing-enabled", "stonith-enabled").and_then(parse_flag);
    draft.is_fencing_disabled = is_enabled == Some(false);
    let mut devices = BTreeMap::new();
    for device in cib.primitives().filter(|one| is_fence(cib, *one)) {
        draft.replaced.insert(id(device).to_owned());
        if draft.is_fencing_disabled || cib.is_disabled(device) {
            let text =
                "Pacemaker does not use this fence device; to use it, run qctl node power add";
            draft.note(id(device), text);
            continue;
        }
        if draft.fences_only_disks {
            let text = "each group reserves its own disks instead; when Pacemaker has stopped a \
                        group, take its disks out of this device, and remove their keys with: \
                        qctl disk pr clear DISK";
            draft.note(id(device), text);
            continue;
        }
        match translate_device(cib, draft, device) {
            Ok(targets) => drop(devices.insert(id(device), targets)),
            Err(reason) => draft.omit(id(device), reason),
        }
    }
    if devices.is_empty() {
        return;
    }
    let timeout = either("fencing-timeout", "stonith-timeout").and_then(parse_seconds);
    if let Some(seconds) = timeout.filter(|seconds| *seconds > DEFAULT_TIMEOUT_S) {
        for device in devices.keys() {
            let reason = format!(
                "the cluster's fencing timeout of {seconds} s is left out; give a slow device the \
                 option power_timeout"
            );
            draft.omit(device, reason);
        }
    }
    let mut levels: Vec<Element<'_>> = cib.section_elements("fencing-topology").collect();
    levels.sort_by_key(|level| level.attribute("index")?.parse::<u32>().ok());
    if let Some(level) = levels.iter().find(|one| !one.has_attribute("target")) {
        let reason = "this level does not name its node, so no fence device is translated; use \
                      qctl node power add";
        return draft.omit(id(*level), reason);
    }
    for node in 0..draft.nodes.len() {
        add_methods(draft, node, &devices, &levels);
    }
}

/// Gives a node one method for each of its levels, or for each of its devices if it has no levels.
fn add_methods(
    draft: &mut Draft,
    node: usize,
    devices: &BTreeMap<&str, Targets>,
    levels: &[Element<'_>],
) {
    let target = |level: &Element<'_>| draft.node_named(level.attribute("target")?);
    let mut methods: Vec<(&str, &str)> = levels
        .iter()
        .filter(|level| target(level) == Some(node))
        .map(|level| (id(*level), level.attribute("devices").unwrap_or_default()))
        .collect();
    if methods.is_empty() {
        let own = devices.iter().filter(|(_, all)| all.contains_key(&node));
        methods.extend(own.map(|(id, _)| (*id, *id)));
    }
    for (id, names) in methods {
        let parts = names.splitn(PARTS_MAX, ',');
        let parts = parts.map(|name| devices.get(name.trim())?.get(&node).cloned());
        let method = parts
            .collect::<Option<Vec<_>>>()
            .ok_or_else(|| "a device of this level is not translated for its node".to_owned())
            .and_then(|parts| Method::parse(&parts.join(&AND.to_owned())));
        match method {
            Ok(method) => draft.nodes[node].power.push(method.to_string()),
            Err(reason) => draft.omit(id, reason),
        }
    }
}

fn translate_device<'a>(
    cib: &Cib<'a>,
    draft: &mut Draft,
    device: Element<'a>,
) -> Result<Targets, String> {
    let options = cib.inherited_attributes(device, "instance_attributes");
    if !options.unread.is_empty() {
        return Err(RULE_OMISSION_REASON.to_owned());
    }
    let mut options = options.pairs;
    options.retain(|_, value| !value.is_empty());
    let agent = translate_agent(cib.agent(device).name, &mut options)?;
    let outlets = take_outlets(draft, agent, &mut options)?;
    let stays_off = leaves_off(&properties(cib)) || leaves_off(&options);
    for node in outlets.keys() {
        draft.nodes[*node].stays_off |= stays_off;
    }
    for name in TIMEOUT_OPTIONS
        .iter()
        .filter(|name| options.contains_key(*name))
    {
        let reason = format!("{name} is left out; give a slow device the option power_timeout");
        draft.omit(id(device), reason);
    }
    options.retain(|name, _| !name.starts_with("pcmk_") && !DROPPED_OPTIONS.contains(name));
    let mut words = vec![agent.to_owned()];
    for (name, value) in options {
        // A `password_script` with arguments is often just `echo PASSWORD`.
        if is_credential(agent, name)
            || is_password_name(name) && value.contains(' ')
            || contains_credential(value)
        {
            let secret = draft.unique_name("secret", &format!("{}-{name}", id(device)));
            let text = format!("{name} was not copied; store it with: qctl secret set {secret}");
            draft.note(id(device), text);
            words.push(format!("{name}=secret:{secret}"));
        } else {
            words.push(format!("{name}={value}"));
        }
    }
    Method::parse(&words)?;
    let with_outlets = |outlets: &str| {
        if outlets.is_empty() {
            return words.clone();
        }
        let devices = outlets.splitn(PARTS_MAX, ',');
        let devices = devices.map(|plug| [&words[..], &[format!("plug={plug}")]].concat());
        devices.collect::<Vec<_>>().join(&AND.to_owned())
    };
    let outlets = outlets.into_iter();
    Ok(outlets
        .map(|(node, all)| (node, with_outlets(all)))
        .collect())
}

/// Returns whether these properties or device options replace the reboot by a power-off.
fn leaves_off(settings: &Pairs<'_>) -> bool {
    let names = [
        "stonith-action",
        "fencing-action",
        "pcmk_reboot_action",
        "action",
    ];
    let mut actions = names.iter().filter_map(|name| settings.get(name));
    actions.any(|action| ["off", "poweroff"].contains(&action.to_ascii_lowercase().as_str()))
}

/// Returns whether an option must be stored as a secret: it looks like one, or a power method
/// accepts it in no other form.
fn is_credential(agent: &str, name: &str) -> bool {
    let accepts = |value| Method::parse(&[agent.to_owned(), format!("{name}={value}")]).is_ok();
    let is_path = name.ends_with("script") || name.ends_with("file");
    is_password_name(name) && !is_path || !accepts("value") && accepts("secret:name")
}

/// Returns the agent that operates the device here, and renames the options for it.
fn translate_agent<'a>(agent: &'a str, options: &mut Pairs<'a>) -> Result<&'a str, String> {
    match agent {
        "external/sbd" | "fence_sbd" | "fence_watchdog" => Err(
            "SBD is not a power device; give each node a watchdog with qctl node watchdog".into(),
        ),
        _ if DISK_AGENTS.contains(&agent) => Err(
            "disk fencing is not a power device; the type `filesystem` reserves its own disk"
                .into(),
        ),
        "external/ipmi" => {
            for (old, new) in [("hostname", "pcmk_host_list"), ("userid", "username")] {
                if let Some(value) = options.remove(old) {
                    options.insert(new, value);
                }
            }
            if options.remove("interface") == Some("lanplus") {
                options.insert("lanplus", "1");
            }
            Ok("fence_ipmilan")
        }
        _ if agent.starts_with("fence_") && agent != "fence_legacy" => {
            Method::parse(&[agent.to_owned()]).map(|_| agent)
        }
        _ => Err(format!(
            "{agent} is not in the package fence-agents; choose an agent for qctl node power add"
        )),
    }
}

/// Returns the device's nodes, each with its outlets separated by commas, and removes the option
/// that names an outlet. A management controller has no outlets.
fn take_outlets<'a>(
    draft: &Draft,
    agent: &str,
    options: &mut Pairs<'a>,
) -> Result<BTreeMap<usize, &'a str>, String> {
    let fixed = options.remove("plug").or(options.remove("port"));
    let get = |name: &str| options.get(name).copied().unwrap_or_default();
    let argument = get("pcmk_host_argument");
    if !["", "plug", "port", "none"].contains(&argument) || get("pcmk_host_map").contains('\\') {
        return Err("the device's outlets cannot be read; use qctl node power add".into());
    }
    let listed = get("pcmk_host_list").split([' ', '\t', ',', ';']);
    let mapped = get("pcmk_host_map").split([' ', '\t', ';']);
    let mapped = mapped.filter_map(|entry| entry.split_once([':', '=']));
    let mut outlets: BTreeMap<usize, &str> = listed
        .map(|node| (node, node))
        .chain(mapped)
        .filter_map(|(node, outlet)| Some((draft.node_named(node)?, outlet)))
        .collect();
    let is_controller = CONTROLLER_AGENTS.iter().any(|one| agent.starts_with(one))
        && ["ip", "ipaddr"].iter().any(|one| options.contains_key(one));
    let fixed = fixed.or((is_controller || argument == "none").then_some(""));
    if outlets.is_empty() || fixed.is_some() && outlets.len() > 1 {
        let why = "the CIB does not say which node this device switches; use qctl node power add";
        return Err(why.into());
    }
    for outlet in outlets.values_mut() {
        *outlet = fixed.unwrap_or(*outlet);
    }
    Ok(outlets)
}
