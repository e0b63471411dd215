//! Runs unmodified OCF agents: `ocf:heartbeat:nginx` is the program
//! `/usr/lib/ocf/resource.d/heartbeat/nginx`.
//!
//! An agent gets all its input from environment variables, and replies with its exit status. The
//! variables match those of Pacemaker, so the agent sees no difference. A resource takes the
//! parameters in the agent's metadata, plus these for qctl:
//!
//! * `promotable=true`: promote the resource after its start and demote it before its stop. By
//!   default it is a plain resource.
//! * `standbys=yes`: the same, and run it unpromoted on the other nodes. By default it runs on one
//!   node.
//! * `check-level=10`: the depth of a thorough check, if the agent has several levels. The default
//!   is 0.
//! * `start-timeout=10m`, `stop-timeout`, `monitor-timeout`…: the timeout of that action. The
//!   default is the agent's advice, or 20 s.
//!
//! Frozen processes serve no clients, so freezing hides most agents' resources. An IP address that
//! an agent added responds even without a process, so this module removes and restores the address
//! itself, and likewise pauses a Xen domain. It never invokes an agent while the group is frozen.

mod agent;
mod declaration;
pub(super) mod external;
pub(super) mod meta_data;
mod redis;
mod rehearsal;
mod standby;
mod xen;

pub(super) use declaration::DECLARATION;

use super::address::ForeignAddress;
use super::data_disks::zfs::export_when_idle;
use super::description::Description;
use super::handed_on::Delegation;
use super::note::{Note, Stage};
use super::{Kind, Outcome, Place, Trouble};
use agent::{ActionResult, Agent};
use external::Receipt;
use std::path::Path;
use std::sync::Arc;
use xen::Domain;

/// The name of this resource type.
pub const TYPE: &str = quorum_core::kinds::OCF.name;

/// Where Debian and others install agents.
pub const ROOT: &str = "/usr/lib/ocf";

/// Creates a resource that an agent runs. The agent is not invoked yet, because it may be installed
/// only on the nodes that need it.
///
/// # Errors
/// Fails if the type does not name an agent, or one of qctl's own parameters is invalid.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    new_with_agent_root(Path::new(ROOT), place)
}

/// Like `new`, with the agents under a different root directory.
///
/// # Errors
/// Returns the errors of [`new`].
pub fn new_with_agent_root(root: &Path, place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let of = place.clone();
    let agent = Agent::new(root, place)?;
    Ok(Box::new(Ocf {
        note: Note::per_resource("agents", &agent.program().to_string_lossy(), &of),
        address: address(&agent),
        domain: Domain::of(&agent, &of),
        receipt: Receipt::of(&of),
        agent,
        lacks_prerequisite: false,
        handed_on: None,
    }))
}

/// Returns the metadata of the agent for `kind`, for displaying and validating its parameters.
///
/// # Errors
/// Fails if the agent is not installed here, or returns no valid metadata.
pub fn describe(kind: &str) -> Result<Description, Trouble> {
    let mut place = Place::default();
    kind.clone_into(&mut place.kind);
    let mut agent = Agent::new(Path::new(ROOT), place)?;
    agent.description().cloned()
}

/// Returns the IP address that the agent adds. The address keeps responding even when no process is
/// running.
fn address(agent: &Agent) -> Option<ForeignAddress> {
    let parameters = [
        ("IPaddr2", "ip"),
        ("IPaddr", "ip"),
        ("IPv6addr", "ipv6addr"),
    ];
    let mut values = parameters
        .iter()
        .filter_map(|(name, parameter)| agent.parameter_of(name, parameter));
    let value = values.next()?;
    let (address, _prefix) = value.split_once('/').unwrap_or((value, ""));
    address.parse().ok().map(ForeignAddress::new)
}

/// Validates the parameters against the agent's metadata. If the agent is not installed on this
/// host, all parameters are accepted.
///
/// # Errors
/// Returns an error that quotes the agent's description of its parameters.
pub fn check(place: Place) -> Outcome {
    let mut agent = Agent::new(Path::new(ROOT), place)?;
    if agent.check_installed().is_err() {
        return Ok(());
    }
    agent.check_parameters()
}

struct Ocf {
    agent: Agent,
    /// Records what starting the resource has changed on this host.
    note: Note,
    receipt: Option<Receipt>,
    address: Option<ForeignAddress>,
    domain: Option<Arc<Domain>>,
    /// Whether the last start showed that this node lacks a prerequisite.
    lacks_prerequisite: bool,
    handed_on: Option<Delegation>,
}

impl Ocf {
    fn with_domain(&self, act: fn(&Domain) -> Outcome) -> Outcome {
        self.domain.as_deref().map_or(Ok(()), act)
    }

    fn promote(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        report("the resource is running and being promoted");
        self.agent
            .run_action("promote", report)?
            .require_success()?;
        report("");
        let result = self.agent.monitor(false)?;
        match result.status {
            ActionResult::PROMOTED | ActionResult::DEGRADED_PROMOTED => Ok(()),
            _ => Err(result.to_error()),
        }
    }

    fn demote_and_stop(&mut self, report: &mut dyn FnMut(&str)) -> Result<ActionResult, Trouble> {
        if self.agent.is_promotable() {
            report("the resource is being demoted");
            // Stop the resource even if the demotion fails.
            let _stopped_next = self.agent.run_action("demote", report);
        }
        let stopped = self.agent.run_action("stop", report)?;
        self.agent.record_promotion_state(false)?;
        Ok(stopped)
    }
}

impl Kind for Ocf {
    /// Checks only the agent and its parameters. Other prerequisites cannot be checked until the
    /// resource starts, because they may be on a disk that moves with the group.
    fn fits(&mut self) -> Outcome {
        self.agent.check_parameters()
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        self.note.begin()?;
        let checked = self.agent.check_parameters();
        self.lacks_prerequisite = checked.is_err();
        checked?;
        if let Some(address) = self
            .address
            .as_ref()
            .filter(|_| !self.note.may_have_added_object())
        {
            // An agent would treat an existing address as its own, and remove it later.
            address.check_free()?;
        }
        self.receipt
            .as_mut()
            .map_or(Ok(()), Receipt::lock_for_start)?;
        self.domain.as_ref().map_or(Ok(()), Domain::prepare_start)?;
        self.receipt.iter().for_each(Receipt::issue);
        self.note.put(Stage::Applied, "")?;
        self.handed_on = self.agent.detect_delegation();
        self.agent.record_promotion_state(true)?;
        let result = self.agent.run_action("start", report)?;
        self.lacks_prerequisite = result.is_permanent_failure();
        if !self.agent.is_promotable() {
            result.require_success()?;
            return self.with_domain(Domain::confirm_start);
        }
        // The status shows if the instance is already promoted.
        if result.status != ActionResult::PROMOTED {
            result.require_success()?;
            self.promote(report)?;
        }
        Ok(())
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        let result = self.agent.monitor(thorough)?;
        match result.status {
            ActionResult::PROMOTED | ActionResult::DEGRADED_PROMOTED => Ok(()),
            ActionResult::DONE | ActionResult::DEGRADED if self.agent.is_promotable() => Err(
                Trouble("the resource is running but no longer promoted".to_owned()),
            ),
            ActionResult::DONE | ActionResult::DEGRADED => Ok(()),
            _ => Err(result.to_error()),
        }
    }

    fn remark(&self) -> Option<String> {
        let delegation = self.handed_on.as_ref().map(Delegation::to_string);
        delegation.or_else(|| self.domain.as_ref()?.warning())
    }

    fn cannot_run_here(&self) -> bool {
        self.lacks_prerequisite
    }

    fn stop(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        let pool = self.agent.parameter_of("ZFS", "pool").map(str::to_owned);
        let mut stop = || self.demote_and_stop(report)?.require_success();
        match pool {
            Some(pool) => export_when_idle(&pool, stop)?,
            None => stop()?,
        }
        self.with_domain(Domain::destroy)?;
        self.receipt.iter().for_each(Receipt::remove);
        self.note.remove();
        Ok(())
    }

    fn silence(&mut self) -> Outcome {
        self.with_domain(Domain::pause)?;
        let address = self.address.as_mut();
        let brought = address.filter(|_| !self.note.has_only_inspected());
        brought.map_or(Ok(()), ForeignAddress::hide)
    }

    fn restore(&mut self) -> Outcome {
        self.with_domain(Domain::allow_resume)?;
        self.address.as_mut().map_or(Ok(()), ForeignAddress::unhide)
    }

    /// Runs the agent's `stop` action, which cleans up after dead processes.
    fn clear(&mut self) -> Outcome {
        self.with_domain(Domain::destroy)?;
        // An agent that is not installed cannot have started anything.
        if self.agent.check_installed().is_ok() && !self.note.has_only_inspected() {
            let stopped = self.demote_and_stop(&mut |_progress| {})?;
            let is_off = stopped.status == ActionResult::DONE
                || [ActionResult::NOT_RUNNING, ActionResult::NOT_INSTALLED]
                    .contains(&self.agent.probe()?.status);
            if !is_off {
                return Err(stopped.to_error());
            }
            self.receipt.iter().for_each(Receipt::remove);
        }
        self.note.remove();
        Ok(())
    }
}
