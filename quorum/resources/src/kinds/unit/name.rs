//! Resolves service names, and locates the cgroups of services.

use super::super::Trouble;
use quorum_arbiter::keeper::Cgroup;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::Resource;
use std::fs::read_dir;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The longest name that systemd takes.
const NAME_MAX: usize = 255;
/// Maximum nesting depth of slices that is searched.
const DEPTH_MAX: u32 = 16;

/// Returns the full name of a service, such as `nginx.service` for `nginx`. A name like
/// `postgresql@sales` denotes a template instance.
pub fn full_service_name(text: &str) -> Result<String, Trouble> {
    const OTHER_UNIT_TYPES: [&str; 9] = [
        ".socket",
        ".target",
        ".mount",
        ".automount",
        ".path",
        ".slice",
        ".scope",
        ".swap",
        ".device",
    ];
    let wrong = |why: &str| {
        Err(Trouble(format!(
            "{text:?} is not a valid systemd service: {why}"
        )))
    };
    if is_timer(text) {
        return wrong(&format!(
            "add a timer with: qctl resource add GROUP.NAME timer unit={text}"
        ));
    }
    if OTHER_UNIT_TYPES.iter().any(|other| text.ends_with(other)) {
        return wrong("specify a unit that runs processes, such as unit=nginx.service");
    }
    let name = text.strip_suffix(".service").unwrap_or(text);
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b":-_.\\@".contains(&byte);
    if name.is_empty() || name.starts_with('@') || !name.bytes().all(allowed) {
        return wrong("specify a name such as unit=nginx.service or unit=postgresql@sales");
    }
    if name.ends_with('@') {
        return wrong("a template needs an instance name, such as unit=postgresql@sales");
    }
    if name.len() + ".service".len() > NAME_MAX {
        return wrong("the name is too long");
    }
    Ok(format!("{name}.service"))
}

/// Returns the default name of the socket unit that activates `service`.
pub(super) fn socket_of(service: &str) -> String {
    let name = service.strip_suffix(".service").unwrap_or(service);
    format!("{name}.socket")
}

pub(super) fn service_of(socket: &str) -> String {
    let name = socket.strip_suffix(".socket").unwrap_or(socket);
    format!("{name}.service")
}

/// Returns the values of a setting in a unit's files, split into words.
pub(super) fn parse_setting(files: &str, setting: &str) -> Vec<Vec<String>> {
    let files = files.replace("\\\n", " ");
    let lines = files.lines().filter_map(|line| line.split_once('='));
    let mut values = Vec::new();
    for (_, value) in lines.filter(|(name, _)| name.trim() == setting) {
        // Strip the prefixes that control how a program is run.
        match value
            .trim()
            .trim_start_matches(['@', '-', ':', '+', '!', '|'])
        {
            "" => values.clear(),
            value => values.extend(shlex::split(value)),
        }
    }
    values
}

pub(super) fn is_socket(unit: &str) -> bool {
    unit.ends_with(".socket")
}

pub(super) fn is_timer(unit: &str) -> bool {
    unit.ends_with(".timer")
}

/// Returns whether the unit has no processes, and exists to start a service.
pub(super) fn is_trigger(unit: &str) -> bool {
    is_socket(unit) || is_timer(unit)
}

pub(super) fn is_scope(unit: &str) -> bool {
    unit.ends_with(".scope")
}

/// Returns the root of the cgroups, if the host has one.
pub(super) fn cgroup_root() -> Result<Option<Cgroup>, Trouble> {
    Cgroup::root().map_err(|why| Trouble(format!("cannot read {why}")))
}

/// Finds a service's cgroup. Searches only slices, because the cgroups of other units may contain
/// user services with the same name.
///
/// `None` means that there is none only after [`cgroup_root`] has succeeded.
pub(super) fn cgroup(service: &str) -> Option<Cgroup> {
    let root = Cgroup::root().ok()??;
    search_slices(root.directory(), service, DEPTH_MAX).map(Cgroup::at)
}

/// Returns the processes of the service that a resource names.
pub(crate) fn service_processes(place: &crate::kinds::Place) -> Vec<nix::unistd::Pid> {
    let typed = place.parameters.get("unit");
    let service = typed.and_then(|typed| cgroup(&full_service_name(typed).ok()?));
    service.map_or_else(Vec::new, |service| service.processes())
}

/// Returns whether a process of the resource's service has this effective user ID.
pub(in crate::kinds) fn runs_as(resource: &Resource, uid: u32) -> bool {
    let (facts, parameters) = (TypeFacts::of(&resource.kind), &resource.parameters);
    let service = if facts.is_timer() {
        super::TimerUnits::of(parameters).ok().map(|it| it.service)
    } else {
        let typed = parameters.get("unit").filter(|_| facts.is_systemd_unit());
        typed.and_then(|typed| full_service_name(typed.trim()).ok())
    };
    let processes = service.and_then(|name| Some(cgroup(&name)?.processes()));
    processes.into_iter().flatten().any(|pid| {
        std::fs::metadata(format!("/proc/{pid}")).is_ok_and(|process| process.uid() == uid)
    })
}

/// Returns the path at which to create a service's cgroup. systemd removes the cgroup of a service
/// without processes.
pub(super) fn cgroup_path(slice: &str, service: &str) -> Option<PathBuf> {
    Some(slice_path(Cgroup::root().ok()??.directory(), slice).join(service))
}

/// `a-b.slice` is within `a.slice`, and `-.slice` is the root.
fn slice_path(root: &Path, slice: &str) -> PathBuf {
    let name = slice.strip_suffix(".slice").unwrap_or(slice);
    let mut place = root.to_owned();
    if name != "-" {
        let ends = name.match_indices('-').map(|(end, _)| end);
        for end in ends.chain([name.len()]) {
            place.push(format!("{}.slice", &name[..end]));
        }
    }
    place
}

fn search_slices(below: &Path, service: &str, depth: u32) -> Option<PathBuf> {
    // systemd prefixes a cgroup name with an underscore if it could clash with the kernel's file
    // names.
    let candidates = [service.to_owned(), format!("_{service}")];
    let here = candidates.iter().map(|name| below.join(name));
    if let Some(found) = here.into_iter().find(|place| place.is_dir()) {
        return Some(found);
    }
    let depth = depth.checked_sub(1)?;
    let entries = read_dir(below).into_iter().flatten().flatten();
    let slices = entries.filter(|entry| entry.file_name().as_encoded_bytes().ends_with(b".slice"));
    slices
        .into_iter()
        .find_map(|slice| search_slices(&slice.path(), service, depth))
}

#[cfg(test)]
mod tests {
    use super::{full_service_name, parse_setting, search_slices, slice_path, socket_of};
    use std::fs::create_dir_all;
    use std::path::Path;
    use test_support::Scratch;

    #[test]
    fn service_suffix_is_optional() {
        for (text, name) in [
            ("nginx", "nginx.service"),
            ("nginx.service", "nginx.service"),
            ("postgresql@sales", "postgresql@sales.service"),
            ("a\\x2db@1.2", "a\\x2db@1.2.service"),
        ] {
            assert_eq!(full_service_name(text).unwrap(), name);
        }
        for wrong in [
            "",
            ".service",
            "@x",
            "postgresql@",
            "postgresql@.service",
            "nginx.socket",
            "a b",
            "../x",
            "a/b",
        ] {
            assert!(full_service_name(wrong).is_err(), "{wrong}");
        }
        assert!(full_service_name(&"x".repeat(250)).is_err());
    }

    #[test]
    fn exec_start_is_split_into_words() {
        let file = "[Service]\nExecStartPre=a\nExecStart=-/bin/b 'c d' \\\n  e\n";
        assert_eq!(parse_setting(file, "ExecStart"), [["/bin/b", "c d", "e"]]);
        assert_eq!(socket_of("a@1.service"), "a@1.socket");
    }

    #[test]
    fn slices_are_within_slices() {
        let place = |slice| slice_path(Path::new("/c"), slice).display().to_string();
        assert_eq!(place("system.slice"), "/c/system.slice");
        assert_eq!(place("a-b-c.slice"), "/c/a.slice/a-b.slice/a-b-c.slice");
        assert_eq!(place("-.slice"), "/c");
    }

    #[test]
    fn cgroup_is_found_in_slices_but_not_in_other_units() {
        let root = Scratch::vacant();
        let users = root.join("user.slice/user-0.slice/user@0.service/app.slice/db@1.service");
        let own = root.join("system.slice/system-db.slice/db@1.service");
        create_dir_all(users).unwrap();
        assert_eq!(search_slices(&root, "db@1.service", 9), None);
        create_dir_all(&own).unwrap();
        assert_eq!(search_slices(&root, "db@1.service", 9), Some(own));
        let escaped = root.join("system.slice/_pids.service");
        create_dir_all(&escaped).unwrap();
        assert_eq!(search_slices(&root, "pids.service", 9), Some(escaped));
    }
}
