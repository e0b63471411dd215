//! The configuration with which the cluster runs a server.
//!
//! The server reads a `postgresql.conf` and a `pg_hba.conf` in the resource's directory, which
//! include the administrator's files. Both are generated from these notes in that directory:
//!
//! | note | meaning |
//! |---|---|
//! | `closed` | no clients and no archiving; no standbys either while the note is empty |
//! | `source` | the settings with which a standby follows its primary |
//! | `tls` | this primary started with TLS, so its standbys insist on that |
//! | `slots` | the nodes that have a replication slot on this primary |
//! | `synchronized` | those nodes synchronize the failover slots of this primary |
//! | `good.conf`, `good.hba` | the last valid versions of the administrator's files |
//! | `broken` | `postgresql.conf` has an error, so `good.conf` is used instead |
//!
//! The last line of the generated `postgresql.conf` names the standbys that commits wait for. From
//! protocol level 3, `postgresql.auto.conf` has that line too, so it applies no matter how the
//! server is started.

use super::config::{Config, Line, quoted};
use super::links::AwaitedStandbys;
use super::server::{AUTO_CONF_FILE, ROLE, Server};
use super::session::SPARE_DATABASE;
use super::slots::SLOT_SYNC_KEY;
use super::tls;
use crate::kinds::standby::{Site, files};
use crate::kinds::{Outcome, Trouble};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

const SYNC_STANDBYS_SETTING: &str = "synchronous_standby_names";
const ARCHIVE_SETTINGS: [&str; 2] = ["archive_command", "archive_library"];
/// The prefix that disables an `ALTER SYSTEM` setting while the server is closed to clients.
const DISABLED_SETTING_PREFIX: &str = "qctl.held_";

pub(super) struct Setup<'a> {
    pub(super) server: &'a Server,
    pub(super) site: &'a Site,
    pub(super) resource: &'a str,
}

/// Returns whether the cluster owns this setting, so that `ALTER SYSTEM` cannot change it.
fn is_cluster_owned_setting(name: &str) -> bool {
    [
        SYNC_STANDBYS_SETTING,
        "primary_conninfo",
        "primary_slot_name",
    ]
    .contains(&name)
        || name.starts_with("recovery_target")
}

fn parse_assignment(line: &str) -> Option<Line> {
    let mut line = Line::parse(line).ok()??;
    if let Some(name) = line.name.strip_prefix(DISABLED_SETTING_PREFIX) {
        line.name = name.to_owned();
    }
    Some(line)
}

impl Setup<'_> {
    fn read_note(&self, name: &str) -> Option<String> {
        files::read(&self.server.directory.join(name))
    }

    /// Writes the state file `name`, or removes it if `text` is `None`. Returns whether it changed.
    pub(super) fn set_note(&self, name: &str, text: Option<&str>) -> Result<bool, Trouble> {
        let path = self.server.directory.join(name);
        match text {
            _ if self.read_note(name).as_deref() == text => Ok(false),
            Some(text) => files::write_for_user(&path, text, self.server.uid()).map(|()| true),
            None => files::remove(&path).map(|()| true),
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.read_note("closed").is_some()
    }

    /// Returns the standbys that commits wait for in the generated configuration.
    pub(super) fn awaited_standbys(&self) -> AwaitedStandbys {
        let text = self.read_note("postgresql.conf").unwrap_or_default();
        AwaitedStandbys::from_line(text.lines().next_back().unwrap_or_default())
    }

    /// The port of the server, if the administrator's configuration does not choose it.
    pub(super) fn fixed_port(&self) -> Option<u16> {
        let earlier = (self.site.first_level < 3).then_some(5432);
        self.server.settings.port.or(earlier)
    }

    fn default_listen_addresses(&self) -> String {
        let Some(on) = self.site.listen_on.get(self.resource) else {
            return "*".to_owned();
        };
        // `localhost` has the loopback addresses, and a second bind would be logged as an error.
        let named = on.node.iter().chain(&on.group).map(ToString::to_string);
        let named = named.filter(|one| one != "127.0.0.1" && one != "::1");
        named.fold("localhost".to_owned(), |list, one| format!("{list}, {one}"))
    }

    /// Returns whether the server may have to listen on one of the group's addresses. It binds
    /// addresses only at startup, and those are absent when a standby starts.
    pub(super) fn has_floating_address(&self) -> bool {
        let Some(list) = self.server.config().get("listen_addresses") else {
            let on = self.site.listen_on.get(self.resource);
            return on.is_some_and(|on| !on.group.is_empty());
        };
        let own = &self.site.me.addresses;
        let is_fixed =
            |one: IpAddr| one.is_unspecified() || one.is_loopback() || own.contains(&one);
        let mut names = list.split(',').map(str::trim);
        !names.all(|name| ["*", "localhost"].contains(&name) || name.parse().is_ok_and(is_fixed))
    }

    /// The `pg_hba.conf` that the administrator's configuration names.
    pub(super) fn configured_hba(&self, config: &Config) -> PathBuf {
        let named = config.get("hba_file").map(|file| self.server.file(&file));
        named.unwrap_or_else(|| self.server.settings.config().with_file_name("pg_hba.conf"))
    }

    /// The administrator's `pg_hba.conf` that is in force.
    pub(super) fn hba(&self, config: &Config) -> PathBuf {
        let settings = &self.server.settings;
        match &settings.hba {
            Some(named) => named.clone(),
            None if self.site.first_level < 3 => settings.config().with_file_name("pg_hba.conf"),
            None => self.configured_hba(config),
        }
    }

    /// Writes the configuration. Returns whether it changed.
    pub(super) fn write(&self, waiting: &AwaitedStandbys) -> Result<bool, Trouble> {
        let (settings, directory) = (&self.server.settings, &self.server.directory);
        let path = |path: &Path| quoted(&path.to_string_lossy());
        let theirs = settings.config();
        let included = self
            .read_note("broken")
            .map(|_| directory.join("good.conf"));
        let mut text = format!(
            "# Written by qctl. The included file can change the settings above it.
listen_addresses = '{}'
wal_keep_size = 1GB
ident_file = {}
{}include {}
data_directory = {}
hba_file = {}
hot_standby = on
wal_log_hints = on
restart_after_crash = off
primary_conninfo = ''
primary_slot_name = ''
",
            self.default_listen_addresses(),
            path(&theirs.with_file_name("pg_ident.conf")),
            tls::default_settings(self.server)?,
            path(included.as_ref().unwrap_or(&theirs)),
            path(&settings.data),
            path(&directory.join("pg_hba.conf")),
        );
        text.extend(self.fixed_port().map(|port| format!("port = {port}\n")));
        text.extend(self.read_note("source"));
        if self.is_closed() {
            text.extend(ARCHIVE_SETTINGS.map(|name| format!("{name} = ''\n")));
        }
        if let Some(slots) = self.read_note(SLOT_SYNC_KEY).and(self.read_note("slots")) {
            let slots = waiting.awaited_names_in(&slots);
            let _ = writeln!(text, "synchronized_standby_slots = '{slots}'");
        }
        text += &waiting.line();
        let is_altered = self.write_auto_conf(None, Some(waiting))?;
        Ok(self.set_note("postgresql.conf", Some(&text))? || is_altered)
    }

    /// Returns the `ALTER SYSTEM` settings, except those that the cluster owns.
    pub(super) fn altered_settings(&self) -> String {
        let text = self
            .server
            .read(&self.server.file(AUTO_CONF_FILE))
            .unwrap_or_default();
        let lines = text.lines().filter_map(parse_assignment);
        let lines = lines.filter(|line| !is_cluster_owned_setting(&line.name));
        lines.map(|line| line.text()).collect()
    }

    /// Updates `postgresql.auto.conf` to match the state files and, if given, `primary_settings`.
    /// If `waiting` is `None`, removes all of the cluster's settings. Returns whether the file
    /// changed.
    pub(super) fn write_auto_conf(
        &self,
        primary_settings: Option<&str>,
        waiting: Option<&AwaitedStandbys>,
    ) -> Result<bool, Trouble> {
        let path = self.server.file(AUTO_CONF_FILE);
        let before = self.server.read(&path);
        if before.is_none() && path.exists() {
            return Err(Trouble(format!("cannot read {}", path.display())));
        }
        let before = before.unwrap_or_default();
        let is_closed = waiting.is_some() && self.is_closed();
        let is_restore = self.server.file("recovery.signal").exists();
        let mut wanted =
            waiting.map(|waiting| format!("{SYNC_STANDBYS_SETTING} = '{}'\n", waiting.setting()));
        let mut text = String::new();
        for written in primary_settings.unwrap_or(&before).lines() {
            match parse_assignment(written) {
                Some(line) if line.name == SYNC_STANDBYS_SETTING => text.extend(wanted.take()),
                Some(line) if ARCHIVE_SETTINGS.contains(&&*line.name) => {
                    text.extend(is_closed.then_some(DISABLED_SETTING_PREFIX));
                    text += &line.text();
                }
                Some(line) if is_cluster_owned_setting(&line.name) && !is_restore => {}
                Some(line) if line.name.starts_with("primary_") => {}
                Some(_) | None => text.extend([written, "\n"]),
            }
        }
        text.extend(wanted);
        if text == before {
            return Ok(false);
        }
        self.server.write_durably(&path, &text).map(|()| true)
    }

    /// Turns these lines of `postgresql.auto.conf` into comments.
    pub(super) fn disable_auto_conf_lines(&self, numbers: &[usize]) -> Outcome {
        let path = self.server.file(AUTO_CONF_FILE);
        let Some(text) = self.server.read(&path).filter(|_| !numbers.is_empty()) else {
            return Ok(());
        };
        let line = |(number, line)| match numbers.contains(&number) {
            true => format!("# disabled by qctl, because it has an error: {line}\n"),
            false => format!("{line}\n"),
        };
        let text: String = (1..).zip(text.lines()).map(line).collect();
        self.server.write_durably(&path, &text)
    }

    /// Returns the administrator's access rules, with file names made absolute.
    pub(super) fn administrator_rules(&self, config: &Config) -> Result<String, Trouble> {
        let file = self.hba(config);
        let missing = || Trouble(format!("cannot read {}", file.display()));
        // Version 0.1.2 read `pg_hba.conf` as root. If that version created the group, the file may
        // be readable only by root.
        let as_root = || files::read_pinned(&file).filter(|_| self.site.first_level < 3);
        let rules = self.server.read(&file).or_else(as_root);
        let rules = rules.ok_or_else(missing)?;
        Ok(with_absolute_paths(&rules, file.parent().unwrap_or(&file)))
    }

    /// Writes the cluster's access rules. Appends the administrator's rules, `theirs`, unless the
    /// server is closed to clients. Returns whether the file changed.
    pub(super) fn write_access_rules(&self, theirs: &str) -> Result<bool, Trouble> {
        let closed = self.read_note("closed");
        let mut text = format!("local postgres \"{}\" peer\n", self.server.settings.user);
        let addresses = self.site.peers.iter().flat_map(|peer| &peer.addresses);
        for address in addresses.filter(|_| closed.as_deref() != Some("")) {
            let bits = if address.is_ipv4() { 32 } else { 128 };
            let _ = writeln!(
                text,
                "host replication,postgres {ROLE} {address}/{bits} scram-sha-256"
            );
        }
        text += &format!("host all,replication {ROLE} all reject\n");
        let user = &self.server.settings.user;
        let _ = match closed {
            // The rule for the other databases comes last, so it overrides none of theirs.
            None => writeln!(text, "{theirs}\nlocal all \"{user}\" peer"),
            Some(_) => writeln!(text, "local {SPARE_DATABASE} \"{user}\" peer"),
        };
        self.set_note("pg_hba.conf", Some(&text))
    }
}

/// Resolves every relative file name in `pg_hba.conf` rules against `directory`.
fn with_absolute_paths(rules: &str, directory: &Path) -> String {
    let mut text = String::new();
    for line in rules.lines() {
        let first = line.split_whitespace().next().unwrap_or_default();
        let is_include = ["include", "include_if_exists", "include_dir"].contains(&first);
        let (mut rest, mut words) = (line, 0);
        while !rest.is_empty() && !rest.starts_with('#') {
            let mut is_quoted = false;
            let end = rest.find(|c: char| {
                is_quoted ^= c == '"';
                !is_quoted && (c.is_whitespace() || ",#".contains(c))
            });
            let first = rest.chars().next().map_or(0, char::len_utf8);
            let (word, after) = rest.split_at(end.unwrap_or(rest.len()).max(first));
            words += usize::from(end != Some(0));
            let whole = |name: &str| directory.join(name.replace('"', "")).display().to_string();
            text += &match word.strip_prefix('@').filter(|name| !name.is_empty()) {
                Some(name) => format!("@\"{}\"", whole(name)),
                None if is_include && words == 2 && end != Some(0) => {
                    format!("\"{}\"", whole(word))
                }
                None => word.to_owned(),
            };
            rest = after;
        }
        text.extend([rest, "\n"]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::with_absolute_paths;
    use std::path::Path;

    #[test]
    fn relative_paths_in_rules_resolve_next_to_the_hba_file() {
        for (rule, wanted) in [
            (
                "host a,@dbs @/u all trust # @no",
                "host a,@\"/etc/pg/dbs\" @\"/u\" all trust # @no",
            ),
            (" include_dir  hba.d", " include_dir  \"/etc/pg/hba.d\""),
            ("local \"@a b\" x@y peer", "local \"@a b\" x@y peer"),
        ] {
            assert_eq!(
                with_absolute_paths(rule, Path::new("/etc/pg")),
                format!("{wanted}\n")
            );
        }
    }
}
