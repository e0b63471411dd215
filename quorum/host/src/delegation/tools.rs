//! Recognises the command lines with which a client asks a daemon to start something.

use super::{
    CONTAINER_ADVICE, Delegation, OWN_UNIT_ADVICE, VIRTUAL_MACHINE_ADVICE, own_unit_advice,
};

/// The command line of a client. Each field is a list of words.
struct Syntax {
    /// The options before the subcommand whose value is the next word.
    valued: &'static str,
    /// The words that only introduce a subcommand, such as `container` in `docker container run`.
    nouns: &'static str,
    /// The subcommands that start something.
    starts: &'static str,
}

const CONTAINERS: Syntax = Syntax {
    valued: "-H --host -c --context --config -l --log-level --tlscacert --tlscert --tlskey -f --file \
             -p --project-name --project-directory --profile --env-file --ansi --parallel \
             --progress -n --namespace -a --address --url --connection --identity --root \
             --runroot --runtime --cgroup-manager --storage-driver",
    nouns: "container compose stack service task tasks pod kube",
    starts: "run start restart unpause up deploy scale play watch",
};
const MACHINES: Syntax = Syntax {
    valued: "-c --connect -d --debug -l --log -k -K --project",
    nouns: "",
    starts: "start create restore launch",
};
const UNITS: Syntax = Syntax {
    valued: "-H --host -M --machine -p -P --property -t --type -s --signal --job-mode",
    nouns: "",
    starts: "start restart reload-or-restart",
};

/// Subcommands that start nothing. A variable before one of them holds options.
const HARMLESS: &str = "ps ls list logs events inspect stats top info version config images pull \
                        stop down rm status show is-active is-enabled daemon-reload";

pub(super) fn is_among(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|one| one == word)
}

impl Syntax {
    /// Returns the words after the subcommand, if that may start something.
    fn start_operands<'a>(&self, arguments: &'a [String]) -> Option<&'a [String]> {
        let mut words = arguments.iter();
        // The subcommand may be a variable that the script's caller sets.
        let mut after_variable = None;
        let mut noun = "";
        while let Some(word) = words.next() {
            if is_among(self.valued, word) {
                words.next();
            } else if word.starts_with('-') {
                continue;
            } else if is_among(self.nouns, word) {
                noun = word;
            } else if word.contains('$') {
                after_variable = Some(words.as_slice());
            } else if is_among(self.starts, word) || (noun == "service" && word == "create") {
                return Some(words.as_slice());
            } else {
                return after_variable.filter(|_| !is_among(HARMLESS, word));
            }
        }
        after_variable
    }
}

/// Detects a request to start a container or a virtual machine.
pub(super) fn detect_engine(program: &str, arguments: &[String]) -> Option<Delegation> {
    let is_remote = || {
        let options = arguments
            .iter()
            .take_while(|word| !is_among(CONTAINERS.starts, word));
        let mut names = options.filter_map(|word| word.split('=').next());
        names.any(|name| is_among("-r --remote --url -c --connection", name))
    };
    let (syntax, by, instead) = match program {
        "docker" | "docker-compose" | "docker-compose-v1" | "docker.compose" => {
            (CONTAINERS, "dockerd", CONTAINER_ADVICE)
        }
        "nerdctl" | "ctr" => (CONTAINERS, "containerd", CONTAINER_ADVICE),
        "podman-remote" => (CONTAINERS, "podman's service", CONTAINER_ADVICE),
        "podman" if is_remote() => (CONTAINERS, "podman's service", CONTAINER_ADVICE),
        "lxc" | "incus" => (MACHINES, "the container daemon", CONTAINER_ADVICE),
        "virsh" => (MACHINES, "libvirt", VIRTUAL_MACHINE_ADVICE),
        "xl" => (MACHINES, "the hypervisor", VIRTUAL_MACHINE_ADVICE),
        "machinectl" => (UNITS, "systemd", OWN_UNIT_ADVICE),
        _ => return None,
    };
    syntax
        .start_operands(arguments)
        .map(|_| Delegation::new(by, instead))
}

/// Detects a process in a container that is outside the caller's cgroup.
pub(super) fn detect_escape(program: &str, arguments: &[String]) -> Option<Delegation> {
    let calls = |starts| {
        Syntax {
            starts,
            ..CONTAINERS
        }
        .start_operands(arguments)
    };
    let by = match program {
        "docker" | "docker-compose" | "docker-compose-v1" | "docker.compose" => "dockerd",
        "nerdctl" | "ctr" => "containerd",
        "podman" | "podman-remote" => "a container with its own cgroup",
        _ => return None,
    };
    let stays = |words: &[String]| {
        let line = format!(" {} ", words.join(" ").replace("--cgroups ", "--cgroups="));
        line.contains(" --cgroups=disabled ") || line.contains(" --cgroups=split ")
    };
    let escapes = (calls("exec").is_some() || calls("run").is_some()) && !stays(arguments);
    escapes.then(|| Delegation::new(by, CONTAINER_ADVICE))
}

/// Detects a request to systemd. Also returns the unit, if the command spells out its name.
pub(super) fn detect_systemd<'a>(
    program: &str,
    arguments: &'a [String],
) -> Option<(Delegation, Option<&'a str>)> {
    let has = |word: &str| arguments.iter().any(|one| one == word);
    let operands = match program {
        "systemctl" if has("enable") && has("--now") => {
            arguments.rsplit(|one| one == "enable").next()?
        }
        "systemctl" => UNITS.start_operands(arguments)?,
        "service" | "invoke-rc.d" if is_among(UNITS.starts, arguments.get(1)?) => arguments,
        "systemd-run" if !has("--scope") => &[],
        _ => return None,
    };
    let is_name = |c: char| c.is_ascii_alphanumeric() || "@.-_:".contains(c);
    let unit = operands.iter().find(|word| !word.starts_with('-'));
    let unit = unit
        .map(String::as_str)
        .filter(|unit| unit.chars().all(is_name));
    let instead = unit.map_or_else(|| OWN_UNIT_ADVICE.to_owned(), own_unit_advice);
    Some((Delegation::new("systemd", &instead), unit))
}
