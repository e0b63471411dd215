//! What an export cannot contain, because it depends on keys and secrets or has a command of its
//! own. The export lists it in comments, which every version can read, and a plan
//! repeats those that the cluster lacks.

use quorum_core::arbitration::Mode;
use quorum_core::database::Database;
use quorum_core::secret::SecretId;
use quorum_core::times::Profile;
use quorum_core::views::check_name;

const PREFIX: &str = "# Not in this file: ";
const CREATED_WITH: &str = "# Options of `qctl cluster create`: ";
/// The same in the exports of version 0.1.5.
const CREATED_WITH_BEFORE: &str = "# Permanent options of `qctl cluster create`: ";
const HTTPS: &str = "HTTPS access (qctl access open)";
const TOKENS: &str = "access tokens (qctl access grant)";
const SECRETS: &str = "secrets (qctl secret set)";

/// Maximum number of remarks for one file.
const REMARKS_MAX: usize = 8;

fn witness(name: &str) -> String {
    format!("witness {name} (qctl cluster invite --witness | ssh {name} qctl witness join)")
}

fn omitted(database: &Database) -> Vec<String> {
    let access = [("access", HTTPS), ("tokens", TOKENS)].into_iter();
    let access = access.filter(|(key, _)| database.below(key).next().is_some());
    let witnesses = database.names_below("witnesses").map(witness);
    witnesses
        .chain(access.map(|(_, text)| text.to_owned()))
        .chain(
            SecretId::all_current(database)
                .next()
                .map(|_| SECRETS.to_owned()),
        )
        .collect()
}

/// Formats the profile and the mode, if this version knows them.
fn creation_options(profile: &str, mode: &str) -> Option<String> {
    let (profile, mode) = (Profile::from_name(profile)?, Mode::from_name(mode)?);
    Some(format!(
        "--profile {} --mode {}",
        profile.name(),
        mode.name()
    ))
}

fn own_creation_options(database: &Database) -> Option<String> {
    let text = |key| database.get(key)?.text();
    creation_options(text("cluster/profile")?, text("cluster/mode")?)
}

/// Returns a remark for the profile and for the mode, if `file` was exported with another.
fn creation_remarks(file: &str, database: &Database) -> Option<[Option<String>; 2]> {
    let listed = file.lines().map(str::trim).find_map(|line| {
        let mut prefixes = [CREATED_WITH, CREATED_WITH_BEFORE].into_iter();
        prefixes.find_map(|prefix| line.strip_prefix(prefix))
    })?;
    let (profile, mode) = listed.strip_prefix("--profile ")?.split_once(" --mode ")?;
    let (profile, mode) = (
        Profile::from_name(profile)?.name(),
        Mode::from_name(mode)?.name(),
    );
    let other = |key, theirs| database.get(key)?.text().filter(|ours| *ours != theirs);
    Some([
        other("cluster/profile", profile).map(|ours| {
            format!(
                "the exported cluster had the profile {profile}, but this one has {ours}, which no \
                 file changes. To get the exported times: qctl cluster set profile={profile}"
            )
        }),
        other("cluster/mode", mode).map(|ours| {
            format!(
                "the exported cluster had --mode {mode}, but this one has --mode {ours}, which only \
                 a new cluster can change"
            )
        }),
    ])
}

/// Returns the comments that end an export.
pub(crate) fn comments(database: &Database) -> String {
    let created = own_creation_options(database).map(|it| format!("{CREATED_WITH}{it}\n"));
    let omitted = omitted(database)
        .into_iter()
        .map(|it| format!("{PREFIX}{it}\n"));
    let lines: String = created.into_iter().chain(omitted).collect();
    if lines.is_empty() {
        lines
    } else {
        format!("\n{lines}")
    }
}

/// Returns a remark for each omission that `file` lists and this cluster lacks.
pub(crate) fn remarks(file: &str, database: &Database) -> Vec<String> {
    let present = omitted(database);
    let is_known = |text: &&str| {
        let name = text
            .split(' ')
            .nth(1)
            .filter(|name| check_name(name).is_ok());
        [HTTPS, TOKENS, SECRETS].contains(text) || name.is_some_and(|name| witness(name) == *text)
    };
    let listed = file
        .lines()
        .filter_map(|line| line.trim().strip_prefix(PREFIX));
    let missing = listed
        .filter(is_known)
        .filter(|text| !present.iter().any(|one| one == text));
    let remarks = missing.map(|text| format!("the exported cluster also had {text}"));
    creation_remarks(file, database)
        .into_iter()
        .flatten()
        .flatten()
        .chain(remarks)
        .take(REMARKS_MAX)
        .collect()
}
