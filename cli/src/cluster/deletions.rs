//! What `qctl cluster destroy` deletes that an export of the configuration does not restore.

use crate::client::host::Host;
use qctl_toolkit::common::exit::Failure;
use qctl_toolkit::common::words::quoted;
use quorum_core::secret::SecretId;
use quorum_core::views::configured_name;
use schemars::JsonSchema;
use serde::Serialize;
use std::io::{self, Write};

/// Maximum number of items of one kind that the text names.
const LISTED_MAX: usize = 10;

/// Joins the first names, and counts the rest.
pub(super) fn shortened(names: &[String]) -> String {
    let (first, rest) = names.split_at(names.len().min(LISTED_MAX));
    match rest.len() {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Deletions {
    /// The secrets, which every node deletes.
    secrets: Vec<String>,
    /// The file with the current value of each secret. The directory may also hold older ones.
    #[serde(skip)]
    secret_files: Vec<SecretId>,
    /// The directory with the secrets' values on a node.
    secrets_directory: String,
    /// The files whose copy in the cluster is deleted.
    followed_files: Vec<FollowedFiles>,
    /// The witnesses, which delete their disks if they can be reached.
    witnesses: Vec<String>,
}

/// The files that travel with one resource.
#[derive(Serialize, JsonSchema)]
struct FollowedFiles {
    /// The resource, as `GROUP.RESOURCE`.
    resource: String,
    /// The paths, separated by commas.
    paths: String,
    /// The node that ran the group last, if that is known.
    newest_on: Option<String>,
}

impl Deletions {
    pub(super) fn find(host: &Host) -> Result<Self, Failure> {
        let names = |below: &str, field: &str| -> Result<Vec<String>, Failure> {
            let name = |key: String| match Vec::from_iter(key.split('/'))[..] {
                [_, name, last] if last == field => Some(name.to_owned()),
                _ => None,
            };
            Ok(host.config(below)?.into_keys().filter_map(name).collect())
        };
        let groups = host.config("groups")?;
        let followed = groups.iter().filter_map(|(key, paths)| {
            let [_, group, "resources", resource, "follows"] = Vec::from_iter(key.split('/'))[..]
            else {
                return None;
            };
            let node = |field: &str| groups.get(&format!("groups/{group}/{field}"));
            (configured_name(group) == group).then(|| FollowedFiles {
                resource: format!("{group}.{resource}"),
                paths: paths.clone(),
                newest_on: node("node").or(node("last")).cloned(),
            })
        });
        let versions = host.config("secrets")?;
        let secret_files = versions.iter().filter_map(|(key, version)| {
            let name = key.strip_prefix("secrets/")?.strip_suffix("/version")?;
            SecretId::parse(&format!("{name}@{version}"))
        });
        Ok(Self {
            secret_files: secret_files.collect(),
            secrets: names("secrets", "version")?,
            secrets_directory: host.places().config.join("secrets").display().to_string(),
            followed_files: followed.collect(),
            witnesses: names("witnesses", "disk")?,
        })
    }

    /// Writes the lines of the plan.
    pub(super) fn write_plan(&self, page: &mut dyn Write) -> io::Result<()> {
        if !self.secrets.is_empty() {
            let (names, dir) = (shortened(&self.secrets), quoted(&self.secrets_directory));
            writeln!(
                page,
                "would delete   the secrets {names}, which no export contains"
            )?;
            writeln!(
                page,
                "  to keep them, first run on a node: cp -aT {dir} saved-secrets"
            )?;
            writeln!(page, "  and in the next cluster:")?;
            for file in &self.secret_files {
                let name = file.name();
                writeln!(
                    page,
                    "    tail -n +2 saved-secrets/{file} | qctl secret set {name}"
                )?;
            }
        }
        if !self.followed_files.is_empty() {
            self.write_files(page, "would delete   ")?;
            writeln!(
                page,
                "  to keep the newest, copy them to the other nodes before the next cluster starts the group"
            )?;
        }
        if !self.witnesses.is_empty() {
            let names = shortened(&self.witnesses);
            writeln!(
                page,
                "would release  the witness {names}, which deletes its disk and can join again"
            )?;
        }
        Ok(())
    }

    /// Writes what remains to be done after the destruction.
    pub(super) fn write_result(&self, page: &mut dyn Write) -> io::Result<()> {
        if !self.secrets.is_empty() {
            writeln!(page, "deleted   the secrets {}", shortened(&self.secrets))?;
        }
        self.write_files(page, "deleted   ")?;
        if !self.witnesses.is_empty() {
            let names = shortened(&self.witnesses);
            writeln!(
                page,
                "note      if the witness {names} was unreachable, run there: qctl witness leave --yes"
            )?;
        }
        Ok(())
    }

    fn write_files(&self, page: &mut dyn Write, label: &str) -> io::Result<()> {
        let files = &self.followed_files;
        for one in files.iter().take(LISTED_MAX) {
            let FollowedFiles {
                resource,
                paths,
                newest_on,
            } = one;
            let newest = newest_on
                .as_ref()
                .map(|node| format!(", and {node} has the newest"));
            let newest = newest.unwrap_or_default();
            writeln!(
                page,
                "{label}the cluster's copy of {paths} ({resource}); the nodes keep theirs{newest}"
            )?;
        }
        match files.len().saturating_sub(LISTED_MAX) {
            0 => Ok(()),
            more => writeln!(
                page,
                "{label}the files of {more} more resources, which --json lists"
            ),
        }
    }
}
