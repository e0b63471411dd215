//! Parses `qctl` commands in scripts, and formats their results and the state of groups.

use goldenscript::{Argument, Command};
use quorum_core::change::{NewResource, Setting, Verb};
use quorum_core::database::{Database, Effect, Refusal, Value};
use quorum_core::placement::{Clock, Facts, Order};
use quorum_core::roll::{Outcome, Reboot, Spec};
use quorum_core::views::DiskPlace;
use quorum_core::watchdog::DeviceKind;
use std::fmt::Write as _;
use std::time::Duration;

/// Parses `group G [kind=K] [disk=D] [SETTING=V]…`, which creates a group with one resource.
///
/// # Errors
/// Fails if the name is missing.
pub fn new_group(words: &Words) -> Result<Verb, String> {
    let (resource, settings): (Vec<Setting>, Vec<Setting>) = words
        .settings
        .iter()
        .cloned()
        .partition(|setting| ["kind", "disk"].contains(&setting.name.as_str()));
    let kind = resource.iter().find(|setting| setting.name == "kind");
    let kind = kind.map_or("unit".into(), |setting| setting.value.clone());
    Ok(Verb::CreateGroup {
        group: words.at(0)?.into(),
        settings,
        resources: vec![NewResource {
            name: "main".into(),
            kind,
            settings: resource.into_iter().filter(|s| s.name == "disk").collect(),
        }],
    })
}

/// Parses `node watchdog set|test|remove N`, and a node's report:
/// `node watchdog found N KIND DRIVER [TEST MILLISECONDS|FAILURE]`.
fn watchdog_verb(words: &Words) -> Result<Verb, String> {
    let node = words.at(3)?.to_owned();
    Ok(match words.at(2)? {
        "set" => Verb::SetWatchdog {
            node,
            settings: words.settings.clone(),
        },
        "test" => Verb::TestWatchdog {
            node,
            yes: words.has("--yes"),
        },
        "remove" => Verb::RemoveWatchdog { node },
        "found" => {
            let kind = DeviceKind::ALL
                .into_iter()
                .find(|kind| words.at(4) == Ok(kind.name()));
            let mut report =
                crate::cluster::watchdog::report(words.at(5)?, kind.ok_or("which kind?")?);
            if let (Ok(test), Ok(result)) = (words.at(6), words.at(7)) {
                let test = test.parse().map_err(|_| "which test?")?;
                report.test = Some((test, result.parse().map_err(|_| result.to_owned())));
            }
            Verb::RecordWatchdog { node, report }
        }
        other => return Err(format!("unknown command {other}")),
    })
}

/// Parses `roll start [COMMAND] [OPTION=VALUE]…`, the other verbs of `qctl roll`, and a node's
/// report: `roll record N POSITION [FAILURE]`.
fn roll_verb(words: &Words) -> Result<Verb, String> {
    let (yes, at_ms) = (words.has("--yes"), 0);
    let (mut spec, mut nodes) = (Spec::default(), Vec::new());
    spec.command = words.plain.iter().skip(2).cloned().collect();
    for Setting { name, value } in &words.settings {
        let number = || value.parse().map_err(|_| format!("what is {value}?"));
        match name.as_str() {
            "nodes" => nodes.extend(value.split(',').map(str::to_owned)),
            "reboot" => spec.reboot = Reboot::named(value).ok_or("reboot when?")?,
            "check" => spec.check = vec![value.clone()],
            "failback" => spec.failback = value == "yes",
            "at_once" => spec.at_once = number()?,
            "timeout" => spec.timeout_s = number()?,
            "settle" => (spec.settle_s, spec.group_settle_s) = (number()?, number()?),
            other => return Err(format!("unknown option {other}")),
        }
    }
    Ok(match words.at(1)? {
        "start" => Verb::StartRoll {
            spec,
            nodes,
            yes,
            at_ms,
        },
        "halt" => Verb::HaltRoll,
        "retry" => Verb::RetryRoll { yes, at_ms },
        "skip" => Verb::SkipInRoll {
            node: words.at(2)?.into(),
            yes,
        },
        "cancel" => Verb::CancelRoll { yes },
        "record" => Verb::RecordRoll {
            node: words.at(2)?.into(),
            at: words.at(3)?.parse().map_err(|_| "for which position?")?,
            outcome: words
                .at(4)
                .map_or(Outcome::Succeeded, |why| Outcome::Failed(why.into())),
        },
        other => return Err(format!("unknown change roll {other}")),
    })
}

/// Formats a refusal.
#[must_use]
pub fn format_refusal(refusal: &Refusal) -> String {
    format!("refused with {}: {refusal}", refusal.code)
}

/// Formats a planner order as one line.
#[must_use]
pub fn format_order(order: &Order) -> String {
    format!("{}: {}\n", order.who, order.reason)
}

/// Describes each group's state and failover target.
#[must_use]
pub fn groups(database: &Database, seen: &Facts, clock: Clock) -> String {
    let spare = seen.failovers(database, clock);
    let mut text = String::new();
    for name in database.names_below("groups") {
        let Some(standing) = seen.standing(database, clock, name) else {
            continue;
        };
        let _ = write!(text, "{name} {}", standing.state);
        if let Some(failover) = spare.get(name) {
            let to = failover.to.as_deref().unwrap_or("NOBODY");
            let _ = write!(text, "; if that fails: {to}");
            if !failover.displaces.is_empty() {
                let _ = write!(text, ", displacing {}", failover.displaces.join(", "));
            }
            if let Some(rival) = &failover.stranded_by {
                let _ = write!(text, ", but NOBODY if {rival} wins the quorum disk");
            }
        }
        text.push('\n');
    }
    text
}

/// Formats an effect as one line.
#[must_use]
pub fn effect(effect: &Effect) -> String {
    match effect {
        Effect::Set(key, value) => format!("{key} = {value}\n"),
        Effect::Delete(key) => format!("{key} is deleted\n"),
    }
}

/// Parses a `qctl` command into the change that it would request.
///
/// # Errors
/// Fails if the command is unknown or malformed.
pub fn verb(words: &Words) -> Result<Verb, String> {
    let name = || words.at(2).map(str::to_owned);
    let resource = || {
        let (group, resource) = words.at(2)?.split_once('.').ok_or("which resource?")?;
        Ok::<_, String>((group.to_owned(), resource.to_owned()))
    };
    let yes = words.has("--yes");
    let settings = words.settings.clone();
    let values = || {
        words
            .settings
            .iter()
            .map(|s| (s.name.clone(), Value::from(s.value.as_str())))
    };
    let paths = || words.plain.iter().skip(3).cloned().collect::<Vec<_>>();
    Ok(match (words.at(0)?, words.at(1)?) {
        ("cluster", "stop") => Verb::StopCluster,
        ("cluster", "start") => Verb::StartCluster,
        ("cluster", "hold") if words.has("--for") => Verb::HoldClusterFor {
            for_ms: u64::try_from(span(words.at(2)?)?.as_millis()).unwrap_or(u64::MAX),
            at_ms: 0,
        },
        ("cluster", "hold") => Verb::HoldCluster {
            until_ms: words.at(2)?.parse().map_err(|_| "until when?")?,
        },
        ("cluster", "unhold") => Verb::UnholdCluster,
        ("cluster", "upgrade") => Verb::RaiseLevel {
            level: quorum_core::level::Level::NEWEST,
        },
        ("disk", "want") => Verb::WantDisk {
            disk: DiskPlace::new(name()?, format!("/dev/{}", name()?), Some((4096, 8192))),
        },
        ("disk", "set") => {
            let place = |name: &String| DiskPlace::new(name.clone(), name.clone(), None);
            Verb::WantDisks {
                present: place(&name()?),
                disks: words.plain.iter().skip(3).map(place).collect(),
                spares: Vec::new(),
            }
        }
        ("disk", "keep") => Verb::KeepDisk,
        ("disk", "move") => Verb::MoveToDisk {
            wwid: name()?,
            since: words.at(3)?.parse().map_err(|_| "since when?")?,
        },
        ("node", "admit") => Verb::AdmitNode {
            node: name()?,
            fingerprint: words.at(3)?.into(),
            addresses: Vec::new(),
            replaces: words.has("--replaces"),
        },
        ("node", "renew") => Verb::RenewKey {
            node: name()?,
            former: words.at(3)?.into(),
            fingerprint: words.at(4)?.into(),
            addresses: Vec::new(),
        },
        ("node", "at") => Verb::SetConfig {
            entries: vec![(format!("nodes/{}/addresses", name()?), words.at(3)?.into())],
        },
        ("node", "pause") if words.has("--displace") => Verb::PauseDisplacing { node: name()? },
        ("node", "pause") => Verb::PauseNode {
            node: name()?,
            keep: words.has("--keep"),
        },
        ("node", "resume") => Verb::ResumeNode {
            node: name()?,
            failback: words.has("--failback"),
        },
        ("node", "watchdog") => watchdog_verb(words)?,
        ("node", "leave") => Verb::LeaveNode { node: name()? },
        ("node", "evict") => Verb::EvictNode { node: name()?, yes },
        ("node", "power") if name()? == "add" => Verb::AddPowerMethod {
            node: words.at(3)?.into(),
            words: words.at(4)?.split(' ').map(str::to_owned).collect(),
            stays_off: words.option("then").map(|then| then == "off"),
            trust: words.has("--trust"),
        },
        ("node", "power") if name()? == "remove" => Verb::RemovePowerMethod {
            node: words.at(3)?.into(),
            method: words.at(4).ok().and_then(|number| number.parse().ok()),
        },
        ("node", "fence") if words.has("--confirm") => Verb::ConfirmNodeOff { node: name()? },
        ("node", "fence") if words.has("--test") => Verb::TestFencing {
            node: name()?,
            method: words.at(3).ok().and_then(|number| number.parse().ok()),
        },
        ("node", "fence") => Verb::FenceNode { node: name()? },
        ("node", "clear") => Verb::ClearNode { node: name()? },
        ("node", "rename") => Verb::RenameNode {
            node: name()?,
            name: words.at(3)?.into(),
            addresses: Vec::new(),
        },
        ("roll", _) => roll_verb(words)?,
        ("secret", "set") => Verb::SetSecret { id: name()? },
        ("secret", "remove") => Verb::RemoveSecret { name: name()? },
        ("group", "rename") => Verb::RenameGroup {
            group: name()?,
            name: words.at(3)?.into(),
        },
        ("group", "create") => Verb::CreateGroup {
            group: name()?,
            settings,
            resources: Vec::new(),
        },
        ("group", "set") => Verb::SetGroup {
            group: name()?,
            settings,
        },
        ("group", "delete") => Verb::DeleteGroup {
            group: name()?,
            yes,
        },
        ("group", "start") if words.option("from").is_some() => Verb::StartGroupFrom {
            group: name()?,
            node: words.option("from").unwrap_or_default().into(),
            yes,
            at_ms: 0,
        },
        ("group", "restore") => Verb::RestoreGroup {
            group: name()?,
            node: words.option("on").unwrap_or_default().into(),
            yes,
            at_ms: 0,
        },
        ("group", "refill") => Verb::RefillCopy {
            group: name()?,
            node: words.option("on").unwrap_or_default().into(),
            yes,
            at_ms: 0,
        },
        ("group", "start") => Verb::StartGroup { group: name()? },
        ("group", "stop") if words.has("--all") => Verb::StopWithDependents { group: name()? },
        ("group", "shutdown") => Verb::RecordShutdown { group: name()? },
        ("group", "stop") => Verb::StopGroup { group: name()? },
        ("group", "restart") => Verb::RestartGroup { group: name()? },
        ("group", "move") if words.has("--displace") => Verb::MoveDisplacing {
            group: name()?,
            to: words.at(3).ok().map(str::to_owned),
        },
        ("group", "move") => Verb::MoveGroup {
            group: name()?,
            to: words.at(3).ok().map(str::to_owned),
        },
        ("group", "forget-disk") => Verb::ForgetDisk {
            group: name()?,
            wwid: words.at(3)?.into(),
            yes,
        },
        ("group", "hold") => Verb::HoldGroup { group: name()? },
        ("group", "unhold") => Verb::UnholdGroup { group: name()? },
        ("group", "adopt") => Verb::AdoptGuest {
            group: name()?,
            yes,
        },
        ("group", "release") => Verb::ReleaseGroup {
            group: name()?,
            node: words.at(3)?.into(),
            yes,
        },
        ("resource", "add") => {
            let (group, name) = resource()?;
            let kind = words.at(3)?.into();
            let resource = NewResource {
                name,
                kind,
                settings,
            };
            Verb::AddResource { group, resource }
        }
        ("resource", "set") => {
            let (group, resource) = resource()?;
            Verb::SetResource {
                group,
                resource,
                settings,
            }
        }
        ("resource", verb) => {
            let (group, resource) = resource()?;
            match verb {
                "remove" => Verb::RemoveResource { group, resource },
                "start" => Verb::StartResource { group, resource },
                "stop" => Verb::StopResource { group, resource },
                "clear" => Verb::ClearResource { group, resource },
                "follow" => Verb::Follow {
                    group,
                    resource,
                    paths: paths(),
                },
                "unfollow" => Verb::Unfollow {
                    group,
                    resource,
                    paths: paths(),
                },
                other => return Err(format!("unknown verb {other}")),
            }
        }
        ("network", "add") => Verb::AddNetwork {
            network: name()?,
            prefix: words.at(3)?.into(),
        },
        ("network", "set") => Verb::SetNetwork {
            network: name()?,
            settings,
        },
        ("network", "remove") => Verb::RemoveNetwork { network: name()? },
        ("config", "set") => Verb::SetConfig {
            entries: values().collect(),
        },
        ("config", "import") => Verb::ImportConfig {
            entries: values().collect(),
        },
        ("config", "delete") => Verb::DeleteConfig { key: name()? },
        (noun, verb) => return Err(format!("unknown change {noun} {verb}")),
    })
}

/// The arguments of a command.
#[derive(Clone, Debug)]
pub struct Words {
    /// The positional arguments.
    pub plain: Vec<String>,
    /// The arguments that begin with `--`.
    pub options: Vec<String>,
    /// The `name=value` arguments.
    pub settings: Vec<Setting>,
}

impl Words {
    /// Classifies the arguments of `command`.
    #[must_use]
    pub fn of(command: &Command) -> Self {
        let mut words = Self {
            plain: Vec::new(),
            options: Vec::new(),
            settings: Vec::new(),
        };
        for argument in &command.args {
            if let Argument::KeyValue(name, value) = argument {
                words.settings.push(Setting::new(name, value));
            } else if let Argument::Positional(word) = argument {
                let list = if word.starts_with("--") {
                    &mut words.options
                } else {
                    &mut words.plain
                };
                list.push(word.clone());
            }
        }
        words
    }

    /// Returns the positional argument with index `place`.
    ///
    /// # Errors
    /// Fails if the argument is missing.
    pub fn at(&self, place: usize) -> Result<&str, String> {
        let word = self.plain.get(place).map(String::as_str);
        word.ok_or_else(|| format!("word {} is missing", place + 1))
    }

    /// Returns whether `option` is present.
    #[must_use]
    pub fn has(&self, option: &str) -> bool {
        self.options.iter().any(|one| one == option)
    }

    /// Returns the value of an option written as `--NAME:VALUE`.
    #[must_use]
    pub fn option(&self, name: &str) -> Option<&str> {
        let begin = format!("--{name}:");
        self.options.iter().find_map(|one| one.strip_prefix(&begin))
    }
}

/// Parses a duration such as `5s`, `20m` or `7h`.
///
/// # Errors
/// Fails if `text` is malformed.
pub fn span(text: &str) -> Result<Duration, String> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let number: u64 = digits.parse().map_err(|_| format!("what is {text}?"))?;
    match &text[digits.len()..] {
        "ms" => Ok(Duration::from_millis(number)),
        "s" => Ok(Duration::from_secs(number)),
        "m" => Ok(Duration::from_mins(number)),
        "h" => Ok(Duration::from_hours(number)),
        _ => Err(format!("what is {text}?")),
    }
}
