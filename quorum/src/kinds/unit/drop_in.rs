//! The systemd drop-ins of a service while it is a resource. They are in /run, so a reboot removes
//! them.
//!
//! * `zz-qctl.conf`: only the cluster starts and restarts the service, and it stops before
//!   `qctl.service`.
//! * `zz-qctl-group.conf`: delegates the cgroup, so that the processes can be frozen in a child
//!   cgroup; makes a shutdown stop the service only after its group; and holds all newer settings.
//! * `zz-qctl.may-run`: the service may start only while this file exists.
//! * `zz-qctl.ends-by`: the signal with which systemd stops the service.
//! * `zz-qctl.parts`: the other services and sockets that are part of this service. Their drop-ins
//!   refer to its `zz-qctl.may-run`.
//! * `zz-qctl.scopes`: the scopes into which the service has put processes, each with its cgroup's
//!   inode.
//!
//! On nodes that do not have the group, any other attempt to start the service fails, whether
//! manual or through a dependency. At shutdown the service stops before `qctl.service`, so the node
//! still has its lease.
//!
//! An earlier qctl may be running the service, and rewrites the first file if its content differs.
//! New settings therefore go into the second file.

use super::name::is_socket;
use std::fs::{create_dir_all, read_to_string, remove_dir, remove_file, write};
use std::io;
use std::path::{Path, PathBuf};

/// systemd's directory for runtime unit files.
const RUNTIME_UNITS: &str = "/run/systemd/system";

/// These names sort last, so their settings override those of other drop-ins.
const FILE: &str = "zz-qctl.conf";
const GROUP_FILE: &str = "zz-qctl-group.conf";

/// systemd reads only names that end in `.conf`.
const LEAVE: &str = "zz-qctl.may-run";
const ENDS_BY: &str = "zz-qctl.ends-by";
const PARTS: &str = "zz-qctl.parts";
const SCOPES: &str = "zz-qctl.scopes";

/// Returns the environment entry that marks every process of the service, even in another cgroup.
pub(super) fn mark(service: &str) -> String {
    format!("QCTL_SERVICE={service}")
}

/// The drop-in of one service.
#[derive(Clone, Debug)]
pub(super) struct DropIn {
    folder: PathBuf,
    text: String,
    /// The marking environment entry, which is set in the second file.
    mark: String,
    own: Option<Own>,
}

/// A service's own settings, which systemd no longer reports once our drop-in overrides them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Own {
    /// Whether the service manages its own child cgroups (`Delegate=`).
    pub(super) is_divided: bool,
    /// The service's `OOMPolicy=`, which must be preserved because delegation changes the default.
    pub(super) oom_policy: String,
    /// Whether the service becomes inactive as soon as its commands exit.
    pub(super) is_brief: bool,
}

const DIVIDED: &str = "Delegate=";
const OOM_POLICY: &str = "OOMPolicy=";

const BRIEF: &str = "RemainAfterExit=yes\n";

impl Own {
    fn text(&self, mark: &str) -> String {
        let begins = "# Made by qctl, so that the processes stand still in a control group below that of the unit, and a shutdown leaves it to\n\
             # the group to stop them.\n\
             [Unit]\n\
             Before=qctl-shutdown.service\n\
             [Service]\n";
        let Self { oom_policy, .. } = self;
        // Delegate a controller that every service has, so that sibling units are unaffected.
        let divided = if self.is_divided {
            ""
        } else {
            "Delegate=pids\n"
        };
        let remains = if self.is_brief { BRIEF } else { "" };
        // `Restart=no` alone does not prevent the restarts that `RestartForceExitStatus=` requests.
        format!(
            "{begins}{divided}{OOM_POLICY}{oom_policy}\n{remains}RestartForceExitStatus=\nEnvironment=\"{}\"\n",
            mark.replace('\\', "\\\\")
        )
    }

    /// Recovers the original settings from the text of our drop-in.
    fn parse(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let oom_policy = lines.find_map(|line| line.strip_prefix(OOM_POLICY))?;
        Some(Self {
            is_divided: !text.lines().any(|line| line.starts_with(DIVIDED)),
            oom_policy: oom_policy.to_owned(),
            is_brief: text.contains(BRIEF),
        })
    }
}

impl DropIn {
    pub(super) fn new(service: &str, group: &str) -> Self {
        Self::of_part(service, service, group)
    }

    /// Returns the drop-in of a service that is part of `whole`, and may start whenever `whole`
    /// may.
    pub(super) fn of_part(service: &str, whole: &str, group: &str) -> Self {
        Self::below(Path::new(RUNTIME_UNITS), service, whole, group)
    }

    fn below(units: &Path, service: &str, whole: &str, group: &str) -> Self {
        let folder = units.join(format!("{service}.d"));
        let leave = units.join(format!("{whole}.d")).join(LEAVE);
        // A percent sign begins a specifier.
        let leave = leave.display().to_string().replace('%', "%%");
        let head =
            format!("# Made by qctl while {service} is a resource of the group {group}.\n[Unit]\n");
        let text = if is_socket(service) {
            // Sockets start before all services, so they cannot be ordered after qctl.service.
            format!("{head}AssertPathExists={leave}\nStartLimitIntervalSec=0\n")
        } else {
            format!(
                "{head}After=qctl.service\n\
                 AssertPathExists={leave}\n\
                 StartLimitIntervalSec=0\n\
                 [Service]\n\
                 Restart=no\n\
                 WatchdogSec=0\n\
                 Environment=QCTL_GROUP={group}\n"
            )
        };
        let group_text = read_to_string(folder.join(GROUP_FILE)).unwrap_or_default();
        Self {
            folder,
            text,
            mark: mark(service),
            own: Own::parse(&group_text),
        }
    }

    /// Returns whether the service's original settings are known.
    pub(super) fn knows_own(&self) -> bool {
        self.own.is_some()
    }

    pub(super) fn know_own(&mut self, own: Own) {
        self.own = Some(own);
    }

    /// Returns whether qctl, rather than the service, manages the child cgroups.
    pub(super) fn divides_group(&self) -> bool {
        self.own.as_ref().is_some_and(|own| !own.is_divided)
    }

    /// Returns whether the service is a resource in its own right, and not part of another.
    pub(super) fn is_its_own(&self) -> bool {
        let leave = format!("AssertPathExists={}", self.folder.join(LEAVE).display());
        let there = read_to_string(self.folder.join(FILE)).unwrap_or_default();
        there.lines().any(|line| line == leave)
    }

    /// Writes missing or outdated files. Returns whether anything changed.
    pub(super) fn put(&self) -> io::Result<bool> {
        let group_text = self.own.as_ref().map(|own| own.text(&self.mark));
        let group_file = group_text.map(|text| (GROUP_FILE, text));
        let mut has_changed = false;
        for (name, text) in [(FILE, self.text.clone())].into_iter().chain(group_file) {
            let path = self.folder.join(name);
            if read_to_string(&path).is_ok_and(|there| there == text) {
                continue;
            }
            create_dir_all(&self.folder)?;
            write(path, text)?;
            has_changed = true;
        }
        Ok(has_changed)
    }

    /// Lets the service start here.
    pub(super) fn allow(&self) -> io::Result<()> {
        create_dir_all(&self.folder)?;
        write(self.folder.join(LEAVE), "")
    }

    /// Prevents further starts on this node. A running service is not affected.
    pub(super) fn forbid(&self) {
        let _was_forbidden = remove_file(self.folder.join(LEAVE));
    }

    /// Returns whether the service may start on this node.
    pub(super) fn is_allowed(&self) -> bool {
        self.folder.join(LEAVE).exists()
    }

    /// Records the service's kill signal, so that the freeze thread need not query systemd.
    pub(super) fn note_end(&self, signal: i32) -> io::Result<()> {
        write(self.folder.join(ENDS_BY), signal.to_string())
    }

    pub(super) fn ends_by(&self) -> Option<i32> {
        let text = read_to_string(self.folder.join(ENDS_BY)).ok()?;
        text.trim().parse().ok()
    }

    /// Records the other units that are part of this service.
    pub(super) fn note_parts(&self, parts: &[String]) -> io::Result<()> {
        create_dir_all(&self.folder)?;
        write(self.folder.join(PARTS), parts.join("\n"))
    }

    pub(super) fn parts(&self) -> Vec<String> {
        let text = read_to_string(self.folder.join(PARTS)).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Records the scopes into which the service has put processes.
    pub(super) fn note_scopes(&self, scopes: &[(String, u64)]) -> io::Result<()> {
        if scopes == self.scopes() {
            return Ok(());
        }
        let lines = scopes
            .iter()
            .map(|(scope, number)| format!("{number} {scope}"));
        create_dir_all(&self.folder)?;
        write(
            self.folder.join(SCOPES),
            lines.collect::<Vec<String>>().join("\n"),
        )
    }

    pub(super) fn scopes(&self) -> Vec<(String, u64)> {
        let text = read_to_string(self.folder.join(SCOPES)).unwrap_or_default();
        let scopes = text.lines().filter_map(|line| {
            let (number, scope) = line.split_once(' ')?;
            Some((scope.to_owned(), number.parse().ok()?))
        });
        scopes.collect()
    }

    /// Removes the drop-in. Returns whether anything changed.
    pub(super) fn take_away(&self) -> io::Result<bool> {
        self.forbid();
        let mut has_changed = false;
        for name in [FILE, GROUP_FILE, ENDS_BY, PARTS, SCOPES] {
            match remove_file(self.folder.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => {
                    removed?;
                    has_changed = true;
                }
            }
        }
        // The directory may contain other drop-ins.
        let _not_empty = remove_dir(&self.folder);
        Ok(has_changed)
    }
}

#[cfg(test)]
mod tests {
    use super::{DropIn, Own};

    #[test]
    fn the_files_are_written_once_and_leave_nothing() {
        let units = std::env::temp_dir().join(format!("quorum-drop-ins-{}", std::process::id()));
        let own = |is_divided| Own {
            is_divided,
            oom_policy: "stop".to_owned(),
            is_brief: is_divided,
        };
        let mut one = DropIn::below(&units, "a@1.service", "a@1.service", "web");
        one.know_own(own(false));
        assert!(one.put().unwrap());
        assert!(!one.put().unwrap(), "as it was");
        let again = DropIn::below(&units, "a@1.service", "a@1.service", "web");
        assert_eq!(again.own, Some(own(false)));
        assert!(again.divides_group());
        one.allow().unwrap();
        one.note_end(2).unwrap();
        assert_eq!(again.ends_by(), Some(2));
        let parts = ["b.service".to_owned(), "c.service".to_owned()];
        one.note_parts(&parts).unwrap();
        assert_eq!(again.parts(), parts);
        one.note_scopes(&[("session-1.scope".to_owned(), 7)])
            .unwrap();
        assert_eq!(again.scopes(), [("session-1.scope".to_owned(), 7)]);
        assert!(again.is_its_own());
        let part = DropIn::below(&units, "b.service", "a@1.service", "web");
        part.put().unwrap();
        assert!(!part.is_its_own());
        part.take_away().unwrap();
        assert!(units.join("a@1.service.d/zz-qctl.may-run").exists());
        assert!(one.take_away().unwrap());
        assert!(!one.take_away().unwrap(), "nothing there");
        assert_eq!(std::fs::read_dir(&units).unwrap().count(), 0);
        one.know_own(own(true));
        assert!(!one.divides_group(), "it does so itself");
        std::fs::remove_dir(units).unwrap();
    }
}
