//! The systemd drop-ins of a service while it is a resource. They are in /run, so a reboot removes
//! them.
//!
//! * `zz-qctl.conf`: only the cluster starts and restarts the service, and it stops before
//!   `qctl.service`.
//! * `zz-qctl-group.conf`: delegates the cgroup, so that the processes can be frozen in a child
//!   cgroup; makes a shutdown stop the service only after its group; and holds all newer settings.
//! * `zz-qctl-starts-this-unit.conf`: explains a refused start. systemd's own message is fixed, but
//!   `systemctl status` shows this file's name and its manual page.
//! * `zz-qctl.may-run`: the service may start only while this file exists.
//! * `zz-qctl.ends-by`: the signal with which systemd stops the service.
//! * `zz-qctl.parts`: the services, sockets and timer that are part of this service. Their drop-ins
//!   refer to its `zz-qctl.may-run`.
//! * `zz-qctl.scopes`: the scopes into which the service has put processes, each with its cgroup's
//!   inode.
//!
//! On a node that does not own the group, starting the service fails, whether by hand or through a
//! dependency. At shutdown the service stops before `qctl.service`, while the node still has its
//! lease.
//!
//! An earlier version of qctl may be running the service. That version rewrites the first drop-in
//! file if the content is not what it expects. New settings therefore go into a second file.

use super::name::{is_socket, is_timer};
use quorum_host::systemd::RUNTIME_UNITS;
use scsi::host::files::{Readers, create_dirs, open_for, write_public};
use std::fs::{File, read_to_string, remove_dir, remove_file};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The names of our drop-in files. They sort last, so their settings override other drop-ins.
const FILE: &str = "zz-qctl.conf";
const GROUP_FILE: &str = "zz-qctl-group.conf";
const NOTICE_FILE: &str = "zz-qctl-starts-this-unit.conf";

const NOTICE: &str = "\
# This unit is a resource of a qctl cluster. \"Assertion failed\" means that its group is stopped, or
# runs on another node. See `qctl status`, and use `qctl group start` or `qctl group move`.
[Unit]
Documentation=man:qctl(1)
";

/// State files next to the drop-ins. systemd ignores them, because their names do not end in
/// `.conf`.
const MAY_RUN_FILE: &str = "zz-qctl.may-run";
const KILL_SIGNAL_FILE: &str = "zz-qctl.ends-by";
const PARTS_FILE: &str = "zz-qctl.parts";
const SCOPES_FILE: &str = "zz-qctl.scopes";

/// Returns the environment entry that marks every process of the service, even in another cgroup.
pub(super) fn environment_mark(service: &str) -> String {
    format!("QCTL_SERVICE={service}")
}

/// The drop-in of one service.
#[derive(Clone, Debug)]
pub(super) struct DropIn {
    directory: PathBuf,
    text: String,
    /// The environment entry that identifies the service's processes. It is set in the second
    /// drop-in file.
    mark: String,
    original: Option<OriginalSettings>,
    /// Whether a timer starts the service.
    is_job: bool,
    /// Whether the group has instances, none of which is known to be on this node.
    is_placeholder: bool,
}

/// A service's own settings, which systemd no longer reports once our drop-in overrides them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct OriginalSettings {
    /// Whether the service manages its own child cgroups (`Delegate=`).
    pub(super) is_delegated: bool,
    /// The service's `OOMPolicy=`. Our drop-in must preserve it, because `Delegate=` changes the
    /// default.
    pub(super) oom_policy: String,
    /// Whether the service becomes inactive as soon as its commands exit.
    pub(super) is_brief: bool,
}

const DELEGATE: &str = "Delegate=";
const OOM_POLICY: &str = "OOMPolicy=";

const REMAIN_AFTER_EXIT: &str = "RemainAfterExit=yes\n";

impl OriginalSettings {
    fn text(&self, mark: &str, is_job: bool) -> String {
        let begins = "# Made by qctl, so that the processes stand still in a control group below that of the unit, and a shutdown leaves it to\n\
             # the group to stop them.\n\
             [Unit]\n\
             Before=qctl-shutdown.service\n\
             [Service]\n";
        let Self { oom_policy, .. } = self;
        // Delegate a cgroup controller that every service already has, so that sibling units are
        // unaffected.
        let divided = if self.is_delegated {
            ""
        } else {
            "Delegate=pids\n"
        };
        let remains = if self.is_brief { REMAIN_AFTER_EXIT } else { "" };
        // A timer starts only an inactive service. As a comment, the line still records `is_brief`.
        let comment = if self.is_brief && is_job { "# " } else { "" };
        // `Restart=no` alone does not prevent the restarts that `RestartForceExitStatus=` requests.
        format!(
            "{begins}{divided}{OOM_POLICY}{oom_policy}\n{comment}{remains}RestartForceExitStatus=\nEnvironment=\"{}\"\n",
            mark.replace('\\', "\\\\")
        )
    }

    /// Recovers the original settings from the text of our drop-in.
    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let oom_policy = lines.find_map(|line| line.strip_prefix(OOM_POLICY))?;
        Some(Self {
            is_delegated: !text.lines().any(|line| line.starts_with(DELEGATE)),
            oom_policy: oom_policy.to_owned(),
            is_brief: text.contains(REMAIN_AFTER_EXIT),
        })
    }
}

impl DropIn {
    pub(super) fn new(service: &str, group: &str) -> Self {
        Self::of_part(service, service, group)
    }

    /// Returns the drop-in for a service that is part of the service `whole`. The part is allowed
    /// to start whenever `whole` is.
    pub(super) fn of_part(service: &str, whole: &str, group: &str) -> Self {
        Self::in_unit_directory(Path::new(RUNTIME_UNITS), service, whole, group)
    }

    fn in_unit_directory(units: &Path, service: &str, whole: &str, group: &str) -> Self {
        let folder = units.join(format!("{service}.d"));
        let may_run = units.join(format!("{whole}.d")).join(MAY_RUN_FILE);
        // A percent sign begins a specifier.
        let may_run = may_run.display().to_string().replace('%', "%%");
        let head =
            format!("# Made by qctl while {service} is a resource of the group {group}.\n[Unit]\n");
        let instance = crate::kinds::instance_variable(group);
        let text = if is_socket(service) {
            // Sockets start before all services, so they cannot be ordered after qctl.service.
            format!("{head}AssertPathExists={may_run}\nStartLimitIntervalSec=0\n")
        } else if is_timer(service) {
            format!(
                "{head}AssertPathExists={may_run}\n\
                 StartLimitIntervalSec=0\n\
                 Before=qctl-shutdown.service\n\
                 [Timer]\n\
                 RemainAfterElapse=yes\n"
            )
        } else {
            let instance =
                instance.map_or_else(String::new, |(name, key)| format!(" {name}={key}"));
            format!(
                "{head}After=qctl.service\n\
                 AssertPathExists={may_run}\n\
                 StartLimitIntervalSec=0\n\
                 [Service]\n\
                 Restart=no\n\
                 WatchdogSec=0\n\
                 Environment=QCTL_GROUP={group}{instance}\n"
            )
        };
        let group_text = read_to_string(folder.join(GROUP_FILE)).unwrap_or_default();
        Self {
            directory: folder,
            text,
            mark: environment_mark(service),
            original: OriginalSettings::parse(&group_text),
            is_job: false,
            is_placeholder: instance.is_some_and(|(_, key)| key.is_empty()),
        }
    }

    /// Sets whether a timer starts the service.
    pub(super) fn for_job(self, is_job: bool) -> Self {
        Self { is_job, ..self }
    }

    /// Returns whether the service's original settings are known.
    pub(super) fn has_original_settings(&self) -> bool {
        self.original.is_some()
    }

    pub(super) fn set_original_settings(&mut self, own: OriginalSettings) {
        self.original = Some(own);
    }

    /// Returns whether qctl, rather than the service, manages the child cgroups.
    pub(super) fn manages_cgroup(&self) -> bool {
        self.original.as_ref().is_some_and(|own| !own.is_delegated)
    }

    /// Returns whether the service is a resource in its own right, and not part of another.
    pub(super) fn is_standalone(&self) -> bool {
        let may_run = format!(
            "AssertPathExists={}",
            self.directory.join(MAY_RUN_FILE).display()
        );
        let there = read_to_string(self.directory.join(FILE)).unwrap_or_default();
        there.lines().any(|line| line == may_run)
    }

    /// Writes missing or outdated files. Returns whether anything changed.
    pub(super) fn write_if_changed(&self) -> io::Result<bool> {
        let group_text = self
            .original
            .as_ref()
            .map(|own| own.text(&self.mark, self.is_job));
        let group_file = group_text.map(|text| (GROUP_FILE, text));
        let mut has_changed = false;
        let files = [(FILE, self.text.clone()), (NOTICE_FILE, NOTICE.to_owned())];
        for (name, text) in files.into_iter().chain(group_file) {
            let path = self.directory.join(name);
            if read_to_string(&path).is_ok_and(|there| there == text) {
                continue;
            }
            create_dirs(&self.directory)?;
            if name == FILE && self.is_placeholder {
                // An instance may be starting at this moment, and must keep its own environment.
                match open_for(
                    Readers::Everyone,
                    File::options().write(true).create_new(true),
                    &path,
                ) {
                    Err(error) if error.kind() == io::ErrorKind::AlreadyExists => continue,
                    file => file?.write_all(text.as_bytes())?,
                }
            } else {
                write_public(path, text)?;
            }
            has_changed = true;
        }
        Ok(has_changed)
    }

    /// Lets the service start here.
    pub(super) fn allow_start(&self) -> io::Result<()> {
        create_dirs(&self.directory)?;
        write_public(self.directory.join(MAY_RUN_FILE), "")
    }

    /// Prevents further starts on this node. A running service is not affected.
    pub(super) fn forbid_start(&self) {
        let _was_forbidden = remove_file(self.directory.join(MAY_RUN_FILE));
    }

    /// Returns whether the service may start on this node.
    pub(super) fn is_allowed(&self) -> bool {
        self.directory.join(MAY_RUN_FILE).exists()
    }

    /// Records the service's kill signal, so that the freeze thread need not query systemd.
    pub(super) fn record_kill_signal(&self, signal: i32) -> io::Result<()> {
        write_public(self.directory.join(KILL_SIGNAL_FILE), signal.to_string())
    }

    pub(super) fn kill_signal(&self) -> Option<i32> {
        let text = read_to_string(self.directory.join(KILL_SIGNAL_FILE)).ok()?;
        text.trim().parse().ok()
    }

    /// Records the names of the other units that are part of this service.
    pub(super) fn note_parts(&self, parts: &[String]) -> io::Result<()> {
        create_dirs(&self.directory)?;
        write_public(self.directory.join(PARTS_FILE), parts.join("\n"))
    }

    pub(super) fn parts(&self) -> Vec<String> {
        let text = read_to_string(self.directory.join(PARTS_FILE)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Records the systemd scopes into which the service has moved processes.
    pub(super) fn note_scopes(&self, scopes: &[(String, u64)]) -> io::Result<()> {
        if scopes == self.scopes() {
            return Ok(());
        }
        let lines = scopes
            .iter()
            .map(|(scope, number)| format!("{number} {scope}"));
        create_dirs(&self.directory)?;
        write_public(
            self.directory.join(SCOPES_FILE),
            lines.collect::<Vec<String>>().join("\n"),
        )
    }

    pub(super) fn scopes(&self) -> Vec<(String, u64)> {
        let text = read_to_string(self.directory.join(SCOPES_FILE)).unwrap_or_default();
        let scopes = text.lines().filter_map(|line| {
            let (number, scope) = line.split_once(' ')?;
            Some((scope.to_owned(), number.parse().ok()?))
        });
        scopes.collect()
    }

    /// Removes the drop-in. Returns whether anything changed.
    pub(super) fn remove(&self) -> io::Result<bool> {
        self.forbid_start();
        let mut has_changed = false;
        for name in [
            FILE,
            GROUP_FILE,
            NOTICE_FILE,
            KILL_SIGNAL_FILE,
            PARTS_FILE,
            SCOPES_FILE,
        ] {
            match remove_file(self.directory.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => {
                    removed?;
                    has_changed = true;
                }
            }
        }
        // The directory may contain other drop-ins.
        let _not_empty = remove_dir(&self.directory);
        Ok(has_changed)
    }
}

#[cfg(test)]
mod tests {
    use super::{DropIn, OriginalSettings};
    use test_support::Scratch;

    #[test]
    fn a_placeholder_keeps_the_environment_of_an_instance() {
        let units = Scratch::vacant();
        let written = ["dns@", "dns@2", "dns@"].map(|group| {
            DropIn::in_unit_directory(&units, "a.service", "a.service", group)
                .write_if_changed()
                .unwrap()
        });
        assert_eq!(written, [true, true, false]);
        let text = std::fs::read_to_string(units.join("a.service.d/zz-qctl.conf")).unwrap();
        assert!(
            text.ends_with("QCTL_GROUP=dns@2 QCTL_INSTANCE=2\n"),
            "{text}"
        );
    }

    #[test]
    fn drop_ins_are_written_once_and_removed_completely() {
        let units = Scratch::vacant();
        let own = |is_delegated| OriginalSettings {
            is_delegated,
            oom_policy: "stop".to_owned(),
            is_brief: is_delegated,
        };
        let mut one = DropIn::in_unit_directory(&units, "a@1.service", "a@1.service", "web");
        one.set_original_settings(own(false));
        assert!(one.write_if_changed().unwrap());
        assert!(!one.write_if_changed().unwrap(), "as it was");
        let again = DropIn::in_unit_directory(&units, "a@1.service", "a@1.service", "web");
        assert_eq!(again.original, Some(own(false)));
        assert!(again.manages_cgroup());
        one.allow_start().unwrap();
        one.record_kill_signal(2).unwrap();
        assert_eq!(again.kill_signal(), Some(2));
        let parts = ["b.service".to_owned(), "c.service".to_owned()];
        one.note_parts(&parts).unwrap();
        assert_eq!(again.parts(), parts);
        one.note_scopes(&[("session-1.scope".to_owned(), 7)])
            .unwrap();
        assert_eq!(again.scopes(), [("session-1.scope".to_owned(), 7)]);
        assert!(again.is_standalone());
        let part = DropIn::in_unit_directory(&units, "b.service", "a@1.service", "web");
        part.write_if_changed().unwrap();
        assert!(!part.is_standalone());
        part.remove().unwrap();
        assert!(units.join("a@1.service.d/zz-qctl.may-run").exists());
        assert!(one.remove().unwrap());
        assert!(!one.remove().unwrap(), "nothing there");
        assert_eq!(std::fs::read_dir(&units).unwrap().count(), 0);
        one.set_original_settings(own(true));
        assert!(!one.manages_cgroup(), "it does so itself");
        std::fs::remove_dir(units).unwrap();
    }
}
