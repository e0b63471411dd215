//! Power devices, and the syntax in which operators type them and the database stores them.

use crate::views::check_name;
use quorum_advice::Step;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// The word between two devices of one method.
const AND: &str = "--and";
/// Maximum number of methods for one node.
const METHODS_MAX: usize = 4;
/// Maximum number of devices in one method.
const DEVICES_MAX: usize = 4;
/// The longest `delay` before an `off`, in seconds. It has to fit into the agent's time limit.
const DELAY_MAX_S: u32 = 300;

/// The agents that switch no machine off. Most of them only close a storage or network port.
/// `fence_crosslink` reports "off" for any machine that does not answer a ping.
const AGENTS_WITHOUT_POWER: [&str; 14] = [
    "fence_aws_vpc_net",
    "fence_brocade",
    "fence_cisco_mds",
    "fence_compute",
    "fence_crosslink",
    "fence_dummy",
    "fence_evacuate",
    "fence_heuristics_ping",
    "fence_ifmib",
    "fence_kdump",
    "fence_mpath",
    "fence_sanbox2",
    "fence_sbd",
    "fence_scsi",
];

/// The agents whose "off" includes a machine that is only suspended.
const AGENTS_WITH_SUSPENSION: [&str; 4] = [
    "fence_amt",
    "fence_lpar",
    "fence_virsh",
    "fence_vmware_rest",
];

/// The words in the names of options that say how an agent talks to a device, but not to which.
const TUNING_WORDS: [&str; 14] = [
    "cipher", "debug", "delay", "lanplus", "method", "notls", "quiet", "retry", "sleep", "ssl",
    "timeout", "verbose", "version", "wait",
];

/// A management controller or a switched socket, with the agent that operates it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Device {
    /// The agent's name, such as `fence_redfish`.
    pub agent: String,
    /// The agent's options. The driver replaces a value `secret:NAME` by that secret.
    pub parameters: BTreeMap<String, String>,
}

/// One way to switch a node off.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Method {
    /// The devices that must all be off, such as one socket for each power supply. Never empty.
    pub devices: Vec<Device>,
}

impl Device {
    /// Returns an identifier that changes with the agent and with each parameter.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{:08x}", crc32fast::hash(self.to_string().as_bytes()))
    }

    /// Returns the identifiers under which the device is distrusted. Neither the account nor the
    /// tuning changes which machine it switches. Version 0.1.3 knows only the first identifier.
    pub(crate) fn target_ids(&self) -> [String; 2] {
        let is_account = |name: &str| is_credential(name) || ["username", "login"].contains(&name);
        let mut target = self.clone();
        target.parameters.retain(|name, _| !is_account(name));
        let released = target.id();
        target.parameters.remove("privlvl");
        [released, target.without_tuning().id()]
    }

    /// Returns the device without tuning, and with the current names of its other options.
    fn without_tuning(&self) -> Self {
        let parameters = self.parameters.iter().filter_map(|(name, value)| {
            let name = match name.as_str() {
                "ipaddr" => "ip".to_owned(),
                "port" => "plug".to_owned(),
                _ => name.replace('-', "_"),
            };
            let is_tuning = name.split('_').any(|word| TUNING_WORDS.contains(&word));
            (!is_tuning).then(|| (name, value.clone()))
        });
        Self {
            agent: self.agent.clone(),
            parameters: parameters.collect(),
        }
    }

    /// Returns an option's value. Agents accept a hyphen in place of an underscore.
    fn option(&self, wanted: &str) -> Option<&str> {
        let mut options = self.parameters.iter();
        let found = options.find(|(name, _)| name.replace('-', "_").eq_ignore_ascii_case(wanted));
        found.map(|(_, value)| value.as_str())
    }

    pub(super) fn reports_suspended_as_off(&self) -> bool {
        AGENTS_WITH_SUSPENSION.contains(&self.agent.as_str())
    }

    /// Returns how long the agent itself waits for the power to change, or `None` if it never
    /// gives up.
    pub(crate) fn switching_time(&self) -> Option<Duration> {
        let seconds = |name: &str| self.option(name)?.parse::<u32>().ok().map(u64::from);
        let timeout = seconds("power_timeout").unwrap_or(match self.agent.as_str() {
            "fence_azure_arm" => 150,
            "fence_ibmz" => 300,
            _ => 20,
        });
        let disabled = self.option("disable_timeout").unwrap_or_default();
        let is_disabled = ["1", "yes", "on", "true"].contains(&disabled.to_lowercase().as_str());
        let waits = seconds("power_wait").unwrap_or(0) + seconds("delay").unwrap_or(0);
        (timeout > 0 && !is_disabled).then(|| Duration::from_secs(timeout + waits))
    }

    /// Returns the agent with only the parameters that locate the device, for messages.
    #[must_use]
    pub fn label(&self) -> String {
        let locates = ["ip", "ipaddr", "ipport", "plug", "port"];
        let mut short = self.clone();
        (short.parameters).retain(|name, _| locates.contains(&name.as_str()));
        short.to_string()
    }

    /// Returns whether two devices differ at most in credentials and tuning, and so switch one
    /// machine.
    pub(crate) fn has_same_target(&self, other: &Self) -> bool {
        let (own, other) = (self.without_tuning(), other.without_tuning());
        // An agent without other parameters must find its machine through the credentials.
        own == other
            || own.agent == other.agent
                && own.public_parameters().next().is_some()
                && own.public_parameters().eq(other.public_parameters())
    }

    fn public_parameters(&self) -> impl Iterator<Item = (&String, &String)> {
        self.parameters
            .iter()
            .filter(|(name, _)| !is_credential(name))
    }

    /// Parses one device. Errors quote no value, because any value may be a misplaced password.
    fn parse(words: &[String]) -> Result<Self, String> {
        let is_agent = |word: &String| word.starts_with("fence_") && check_name(word).is_ok();
        let Some((agent, options)) = words.split_first().filter(|(word, _)| is_agent(word)) else {
            return Err("a device must begin with its agent's name, such as fence_redfish".into());
        };
        if AGENTS_WITHOUT_POWER.contains(&agent.as_str()) {
            return Err(format!(
                "{agent} does not switch a machine off. Use the agent of a management \
                 controller, a switched socket or a hypervisor"
            ));
        }
        let mut parameters = BTreeMap::new();
        for option in options {
            let pair = option.split_once('=');
            let Some((name, value)) = pair.filter(|(name, _)| check_name(name).is_ok()) else {
                return Err(format!("write each option of {agent} as NAME=VALUE"));
            };
            check_parameter(name, value).map_err(|why| format!("the option {name} {why}"))?;
            if parameters.insert(name.into(), value.into()).is_some() {
                return Err(format!("the option {name} is given twice"));
            }
        }
        let agent = agent.clone();
        Ok(Self { agent, parameters })
    }
}

fn check_parameter(name: &str, value: &str) -> Result<(), String> {
    // Agents accept a hyphen in place of an underscore.
    let name = name.to_ascii_lowercase().replace('-', "_");
    if ["action", "option", "operation"].contains(&name.as_str()) {
        return Err("is set by the cluster: leave it out".into());
    }
    if name == "missing_as_off" {
        return Err("would report an unknown machine as off: leave it out".into());
    }
    if name == "network_fencing" {
        return Err("would report a running machine as off: leave it out".into());
    }
    // Agents delay only `off`, so no check would notice a delay that exceeds the time limit.
    if name == "delay" && !value.parse().is_ok_and(|delay: u32| delay <= DELAY_MAX_S) {
        return Err(format!("must be a number of seconds up to {DELAY_MAX_S}"));
    }
    if let Some(secret) = value.strip_prefix("secret:") {
        return check_name(secret).map_err(|why| format!("has a secret whose name {why}"));
    }
    if is_credential(&name) {
        return Err(format!(
            "would be readable in the cluster's log. Store it with {}, and write \
             {name}=secret:NAME",
            Step::set_secret("NAME")
        ));
    }
    let is_stripped = |c: char| c.is_whitespace() || c == '"' || c == '\'';
    if value.contains(char::is_control) || value.trim_matches(is_stripped) != value {
        return Err("must not have control characters, or blanks or quotes at either end".into());
    }
    Ok(())
}

/// Returns whether an option's value is a credential, as opposed to the path of one.
fn is_credential(name: &str) -> bool {
    let words = [
        "passw",
        "community",
        "token",
        "secret",
        "apikey",
        "api_key",
        "hexadecimal_kg",
    ];
    let is_path = ["script", "file"].iter().any(|end| name.ends_with(end));
    !is_path && words.iter().any(|word| name.contains(word))
}

impl Method {
    /// Parses `AGENT NAME=VALUE… [--and AGENT NAME=VALUE…]…`.
    ///
    /// # Errors
    /// Returns a message for the operator.
    pub fn parse(words: &[String]) -> Result<Self, String> {
        let devices = words.split(|word| word == AND);
        if devices.clone().count() > DEVICES_MAX {
            return Err(format!("{AND} can join at most {DEVICES_MAX} devices"));
        }
        let devices: Vec<Device> = devices.map(Device::parse).collect::<Result<_, _>>()?;
        if (1..devices.len()).any(|at| devices[..at].contains(&devices[at])) {
            return Err(format!("{AND} joins a device with itself"));
        }
        Ok(Self { devices })
    }

    /// Returns an identifier that ignores tuning. It changes with the account, which may lack the
    /// right to switch.
    #[must_use]
    pub fn id(&self) -> String {
        let mut ids = Vec::from_iter(self.devices.iter().map(|one| one.without_tuning().id()));
        ids.sort();
        ids.concat()
    }

    /// Returns the labels of the devices, for messages.
    #[must_use]
    pub fn label(&self) -> String {
        Vec::from_iter(self.devices.iter().map(Device::label)).join(" and ")
    }
}

/// Validates a node's stored methods. The error is phrased to follow the key's name.
pub(crate) fn check_methods(entries: &[String]) -> Result<(), String> {
    if entries.len() > METHODS_MAX {
        return Err(format!("has more than {METHODS_MAX} alternatives"));
    }
    let mut parsed = entries.iter().map(|entry| entry.parse::<Method>());
    let error = parsed.find_map(Result::err);
    error.map_or(Ok(()), |why| Err(format!("is invalid: {why}")))
}

/// Parses the stored form, in which a backslash protects a blank or another backslash.
impl FromStr for Method {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (mut words, mut word) = (Vec::new(), String::new());
        let mut chars = text.chars().peekable();
        while let Some(c) = chars.next() {
            match c {
                ' ' => words.push(std::mem::take(&mut word)),
                '\\' => word.push(chars.next_if(|c| " \\".contains(*c)).unwrap_or(c)),
                _ => word.push(c),
            }
        }
        words.push(word);
        words.retain(|word| !word.is_empty());
        Self::parse(&words)
    }
}

impl fmt::Display for Device {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.agent)?;
        self.parameters.iter().try_for_each(|(name, value)| {
            let value = value.replace('\\', "\\\\").replace(' ', "\\ ");
            write!(f, " {name}={value}")
        })
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let devices = Vec::from_iter(self.devices.iter().map(Device::to_string));
        f.write_str(&devices.join(&format!(" {AND} ")))
    }
}
