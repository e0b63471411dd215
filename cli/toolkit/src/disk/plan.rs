//! The plan of a dangerous command, and the confirmation that it requires.
//!
//! A dangerous command first reads the disk, and prints what it would send and what each host would
//! lose. It proceeds only with `--yes`. With `--if TOKEN`, the disk must also be unchanged since
//! the plan was printed. If the disk's name may refer to another disk after a reboot, the command
//! also requires `--wwid`. Commands never prompt.

use super::change::Change;
use super::condition::Condition;
use super::session::{DiskInfo, Session};
use super::{json, list, view};
use crate::common::exit::{Exit, Failure};
use crate::common::output::{ERROR_STYLE, HEADING_STYLE, Report, WARNING_STYLE};
use crate::common::{Context, words};
use schemars::JsonSchema;
use scsi::disk::has_typed_prefix;
use scsi::session::PathAttention;
use serde::Serialize;
use serde_json::{Value, json};
use std::io::{self, Write};

/// The options with which the operator confirms a plan.
#[derive(clap::Args, Clone, Debug)]
#[command(next_help_heading = "Consent")]
pub struct Consent {
    /// Carry out the plan; without this, it is printed and nothing is changed
    #[arg(long)]
    pub yes: bool,
    /// Only if the disk has not changed since the plan that printed this token
    #[arg(long = "if", value_name = "TOKEN", requires = "yes")]
    pub token: Option<String>,
    /// Only if the disk's WWID starts with PREFIX; needed with --yes on /dev/sdX and /dev/sgN names
    #[arg(long, value_name = "PREFIX")]
    pub wwid: Option<String>,
    /// Print the plan and exit with 0; sends only reads
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// The statement that the operator confirms with --yes. If set, --yes is required even if
    /// nothing would be overwritten.
    #[arg(skip)]
    pub vouches: Option<String>,
}

/// The help for `--yes` in commands that write a log, where an empty destination needs no
/// confirmation.
pub const OVERWRITE_HELP: &str = "Overwrite existing data; without this option the data is listed and nothing is changed. \
    Not needed for an empty destination";

/// A description of what a dangerous command would do.
#[derive(Clone, Debug)]
pub struct Plan {
    about: DiskInfo,
    name: &'static str,
    condition: Condition,
    commands: Vec<(String, String)>,
    losses: Vec<String>,
    refusals: Vec<String>,
    remarks: Vec<String>,
    /// The next step to suggest if the change is refused and an option can override the refusal.
    remedy: Option<String>,
    token: String,
    dry_run: bool,
    /// Whether this plan is part of a multi-disk plan, which has its own `--if` token.
    in_group: bool,
}

impl Plan {
    /// Builds the plan for applying `change` to a disk in `condition`.
    pub fn new(
        session: &Session,
        condition: &Condition,
        change: &Change,
        losses: Vec<String>,
        refusals: Vec<String>,
    ) -> Self {
        let commands = change
            .steps
            .iter()
            .map(|step| {
                let path = session.disk.paths[step.path].name.clone();
                (path, words::describe_verb(&step.verb))
            })
            .collect();
        Self {
            about: session.disk_info(),
            name: change.name,
            condition: condition.clone(),
            commands,
            losses,
            refusals,
            remarks: change.remarks.clone(),
            token: compute_state_token(session, condition),
            remedy: None,
            dry_run: false,
            in_group: false,
        }
    }

    /// Sets the next step after a refusal.
    pub fn with_remedy(self, remedy: Option<String>) -> Self {
        Self { remedy, ..self }
    }

    /// Marks the plan as part of a multi-disk plan.
    pub(crate) fn into_multi_disk_part(self) -> Self {
        Self {
            in_group: true,
            ..self
        }
    }

    /// Marks the plan as the result of a dry run.
    pub(crate) fn into_dry_run(self) -> Self {
        Self {
            dry_run: true,
            ..self
        }
    }

    /// Returns the token for `--if`.
    pub(crate) fn compute_state_token(&self) -> &str {
        &self.token
    }

    /// Returns the state from which the plan was made.
    pub(crate) const fn condition(&self) -> &Condition {
        &self.condition
    }

    /// Returns the unit attentions that were drained while reading the disk.
    pub(crate) fn attentions(&self) -> &[PathAttention] {
        &self.condition.attentions
    }

    /// Fails if a guard refuses the change.
    pub(crate) fn ensure_permitted(self) -> Result<Self, Failure> {
        let Some(refusal) = self.refusals.first() else {
            return Ok(self);
        };
        let next = (self.remedy.as_deref()).unwrap_or(
            "no option overrides this; stop using the disk first, or specify another disk",
        );
        let message = format!("{} is refused: {refusal}", self.name);
        Err(Failure::new(Exit::Unsafe, message, next).with_report(self))
    }

    /// Fails if the disk has changed since the plan that produced `token`. Does nothing if `token`
    /// is `None`.
    pub(crate) fn ensure_unchanged_since(self, token: Option<&str>) -> Result<(), Failure> {
        match token {
            Some(token) if token != self.token => Err(Failure::new(
                Exit::Unsafe,
                format!(
                    "the disk has changed since the plan {token}: the token is now {}",
                    self.token
                ),
                "review the new plan above, then repeat the command with the new token",
            )
            .with_report(self)),
            Some(_) | None => Ok(()),
        }
    }
}

impl Consent {
    /// Returns `true` if the change may proceed, or `false` after printing the plan of a dry run.
    /// Fails if the change is refused.
    pub fn confirm(
        &self,
        session: &Session,
        context: &mut Context,
        plan: Plan,
    ) -> Result<bool, Failure> {
        match self.approve_or_return_plan(session, plan)? {
            Some(plan) => context.output.report(&plan).map(|()| false),
            None => Ok(true),
        }
    }

    /// Fails unless the disk's WWID begins with `--wwid`. Other disks may share the prefix.
    pub(crate) fn check_wwid_prefix(&self, session: &Session) -> Result<(), Failure> {
        match &self.wwid {
            Some(prefix) => wwid_with_prefix(session, prefix).map(drop),
            None => Ok(()),
        }
    }

    /// Returns `None` if the change may proceed, or the plan to print for a dry run.
    pub(crate) fn approve_or_return_plan(
        &self,
        session: &Session,
        plan: Plan,
    ) -> Result<Option<Plan>, Failure> {
        if let Some(prefix) = &self.wwid {
            check_wwid(session, prefix)?;
        }
        if self.dry_run {
            return Ok(Some(plan.into_dry_run()));
        }
        let plan = plan.ensure_permitted()?;
        if !self.yes {
            let wwid = if is_unstable_name(session.name()) && self.wwid.is_none() {
                " --wwid PREFIX"
            } else {
                ""
            };
            let next = format!(
                "to proceed, repeat the command with: --yes --if {}{wwid}",
                plan.token
            );
            return Err(Failure::new(
                Exit::Unsafe,
                format!(
                    "{} was not sent: it is dangerous and requires --yes",
                    plan.name
                ),
                next,
            )
            .with_report(plan));
        }
        if is_unstable_name(session.name()) && self.wwid.is_none() {
            return Err(Failure::new(
                Exit::Unsafe,
                format!(
                    "{} may refer to a different disk after a reboot, so dangerous commands require --wwid",
                    session.name()
                ),
                "add --wwid with the beginning of the WWID above, or use a /dev/disk/by-id name",
            )
            .with_report(plan));
        }
        plan.ensure_unchanged_since(self.token.as_deref())
            .map(|()| None)
    }
}

/// Returns whether `name` is a kernel name that is reassigned at each boot.
pub fn is_unstable_name(name: &str) -> bool {
    name.strip_prefix("/dev/").is_some_and(|node| {
        ["sd", "sg"].iter().any(|kind| {
            node.strip_prefix(kind)
                .is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_alphanumeric()))
        })
    })
}

/// Returns the disk's WWID, or fails if it does not start with `prefix`.
fn wwid_with_prefix<'a>(session: &'a Session, prefix: &str) -> Result<&'a String, Failure> {
    let Some(wwid) = &session.disk.identity.wwid else {
        return Err(Failure::new(
            Exit::Unsafe,
            format!(
                "{} does not report a WWID, so --wwid cannot be checked",
                session.name()
            ),
            "use a persistent path (/dev/disk/by-path/...) and omit --wwid",
        ));
    };
    if !has_typed_prefix(wwid, prefix) {
        return Err(Failure::new(
            Exit::Unsafe,
            format!("{} has the WWID {wwid}, not {prefix}...", session.name()),
            "`qctl disk list` shows which disk has which WWID",
        ));
    }
    Ok(wwid)
}

/// Checks that this is the only disk whose WWID starts with `prefix`.
fn check_wwid(session: &Session, prefix: &str) -> Result<(), Failure> {
    let wwid = wwid_with_prefix(session, prefix)?;
    let others: Vec<String> = list::wwids()
        .into_iter()
        .filter(|other| other != wwid && has_typed_prefix(other, prefix))
        .collect();
    if others.is_empty() {
        return Ok(());
    }
    Err(Failure::new(
        Exit::Unsafe,
        format!(
            "the WWID prefix {prefix} is not unique: it also matches {}",
            others.join(", ")
        ),
        "use a longer prefix",
    ))
}

/// Computes a token of the state that the plan is based on: the generation, the holder, the keys
/// and the disk's identity.
///
/// The generation alone is not enough, because RESERVE and RELEASE do not increment it (SPC-4
/// 6.15.2).
fn compute_state_token(session: &Session, condition: &Condition) -> String {
    let mut text = format!("{:?}", session.disk.identity.wwid);
    let head = match &condition.persistent {
        Ok(reading) => {
            for entry in &reading.state.registrations {
                // Do not change the placeholder for an unknown nexus. It is an input to the plan's
                // token, which must be the same in every release.
                let nexus = entry.nexus.as_ref().map(ToString::to_string);
                let nexus = nexus.as_deref().unwrap_or("nexus not told");
                text.push_str(&format!("|{} {nexus}", entry.key));
            }
            text.push_str(&view::describe_reservation(
                reading.state.reservation.as_ref(),
            ));
            format!("g{}", reading.state.generation)
        }
        Err(_) => "unread".to_owned(),
    };
    text.push_str(&head);
    if let Some(admission) = &condition.admission {
        text.push_str(admission.name());
    }
    format!("{head}-{:08x}", fnv1a(text.as_bytes()))
}

/// Computes the 32-bit FNV-1a hash. This is enough for a plan's token, which only has to detect
/// accidental changes. Operators have no reason to forge their own tokens.
pub(crate) fn fnv1a(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    })
}

/// What a dangerous command would do. Includes `error` unless --dry-run was given.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Document<'a> {
    disk: json::Disk,
    verb: &'a str,
    dry_run: bool,
    /// The token for --if.
    token: &'a str,
    commands: Vec<Command<'a>>,
    /// What each affected host would lose.
    losses: &'a [String],
    /// Why the command is refused even with --yes.
    refusals: &'a [String],
    remarks: &'a [String],
    attentions: Vec<json::Attention>,
    state: json::State,
}

#[derive(Serialize, JsonSchema)]
struct Command<'a> {
    path: &'a str,
    command: &'a str,
}

impl Report for Plan {
    fn schema(&self) -> &'static str {
        "disk-plan"
    }

    fn json(&self) -> Value {
        let commands = self
            .commands
            .iter()
            .map(|(path, command)| Command { path, command });
        let document = Document {
            disk: (&self.about).into(),
            verb: self.name,
            dry_run: self.dry_run,
            token: &self.token,
            commands: commands.collect(),
            losses: &self.losses,
            refusals: &self.refusals,
            remarks: &self.remarks,
            attentions: json::convert_all(&self.condition.attentions),
            state: (&self.condition).into(),
        };
        json!(document)
    }

    fn text(&self, page: &mut dyn Write) -> io::Result<()> {
        view::write_disk_heading(page, &self.about)?;
        view::write_attentions(page, &self.condition.attentions)?;
        self.condition.text(page)?;
        writeln!(page, "{HEADING_STYLE}would send{HEADING_STYLE:#}")?;
        for (path, command) in &self.commands {
            writeln!(page, "  {path}  {command}")?;
        }
        writeln!(page, "{HEADING_STYLE}impact{HEADING_STYLE:#}")?;
        if self.losses.is_empty() {
            writeln!(page, "  nothing is lost")?;
        }
        for loss in &self.losses {
            writeln!(page, "  {WARNING_STYLE}{loss}{WARNING_STYLE:#}")?;
        }
        for refusal in &self.refusals {
            writeln!(page, "{ERROR_STYLE}refused{ERROR_STYLE:#}     {refusal}")?;
        }
        for remark in &self.remarks {
            writeln!(page, "note        {remark}")?;
        }
        if self.in_group {
            return Ok(());
        }
        writeln!(page, "token       {}", self.token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::common::Global;
    use crate::common::output::{Colour, Output};
    use crate::disk::change::Step;
    use crate::disk::guard;
    use crate::disk::session::sessions;
    use scsi::disk::{Usage, UsageKind};
    use scsi::reservation::{Key, Verb};

    /// Checks whether CLEAR may proceed, given the disk's name, its uses on this host and the
    /// confirmation options.
    fn evaluate_clear_consent(
        name: &str,
        usages: &[Usage],
        wwid: Option<&str>,
        yes: bool,
    ) -> Result<bool, String> {
        let directory = tempfile::tempdir().unwrap();
        let mut session = sessions::open_multipath_session(directory.path(), &["a"]);
        session.disk.name = name.to_owned();
        session.disk.usages = usages.to_vec();
        session.disk.identity.wwid = Some("naa.5000".to_owned());
        let condition = Condition::read(&mut session);
        let change = Change {
            name: "PR CLEAR",
            steps: vec![Step {
                path: 0,
                verb: Verb::Clear {
                    key: Key::new(1).unwrap(),
                },
            }],
            expectation: Box::new(|_| Ok(())),
            spc2: false,
            remarks: Vec::new(),
        };
        let refusals = guard::in_use_refusals(&session.disk);
        let plan = Plan::new(&session, &condition, &change, Vec::new(), refusals);
        let consent = Consent {
            yes,
            token: None,
            wwid: wwid.map(str::to_owned),
            dry_run: false,
            vouches: None,
        };
        let mut context = Context {
            output: Output::new(false, Colour::Never),
            global: Global {
                json: false,
                trace: false,
                color: Colour::Never,
                initiator: None,
                chap_file: None,
                ssh: None,
                fault: None,
            },
        };
        let given = consent.confirm(&session, &mut context, plan);
        given.map_err(|failure| {
            assert_eq!(failure.exit, Exit::Unsafe);
            failure.message
        })
    }

    #[test]
    fn disk_in_use_is_refused_even_with_yes() {
        let mounted = Usage {
            node: "/dev/sdb1".to_owned(),
            kind: UsageKind::Mounted {
                at: "/srv".to_owned(),
                file_system: "ext4".to_owned(),
            },
        };
        let why = evaluate_clear_consent("/dev/sdb", &[mounted], Some("naa.5"), true).unwrap_err();
        assert_eq!(
            why,
            "PR CLEAR is refused: this disk is in use on this host: /dev/sdb1 is mounted on /srv (ext4)"
        );
    }

    #[test]
    fn unstable_name_requires_wwid_as_well_as_yes() {
        let why = evaluate_clear_consent("/dev/sg3", &[], None, true).unwrap_err();
        assert!(why.contains("require --wwid"), "{why}");
        assert_eq!(
            evaluate_clear_consent("/dev/sg3", &[], Some("naa.5"), true),
            Ok(true)
        );
        let why = evaluate_clear_consent("/dev/sg3", &[], Some("naa.6"), true).unwrap_err();
        assert!(why.contains("has the WWID naa.5000"), "{why}");
        assert_eq!(
            evaluate_clear_consent("/dev/disk/by-id/x", &[], None, true),
            Ok(true)
        );
        let why = evaluate_clear_consent("/dev/disk/by-id/x", &[], None, false).unwrap_err();
        assert!(why.contains("requires --yes"), "{why}");
    }

    #[test]
    fn kernel_names_are_unstable_and_links_are_not() {
        for name in ["/dev/sda", "/dev/sdab", "/dev/sg0"] {
            assert!(is_unstable_name(name), "{name}");
        }
        for name in [
            "/dev/disk/by-id/wwn-0x5000",
            "/dev/mapper/quorum",
            "/dev/nvme0n1",
            "emu:/tmp/f",
        ] {
            assert!(!is_unstable_name(name), "{name}");
        }
    }
}
