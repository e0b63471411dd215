//! The driver of power fencing: runs the fence agents that [`quorum_core::power`] asks for.
//!
//! ```text
//!   Node ──run──► a thread ──► keeper ──► fence agent ──► power device
//!     └──lease──► shared memory ──┘ kills the agent when the lease ends
//! ```

mod caveats;
pub(crate) mod events;
pub(crate) mod preflight;
pub(crate) mod requests;
pub(crate) mod status;

use crate::base::schedule::{Part, Topics, Wait};
use crate::base::{Context, Event, clock};
use crate::secrets;
use quorum_arbiter::host::now;
use quorum_arbiter::keeper::deadline::Deadline;
use quorum_core::node::Node;
use quorum_core::placement::Gap;
use quorum_core::power::{Action, AgentResult, AgentRun, Device, PowerOutput};
use quorum_core::secret::version_of;
use quorum_resources::fence_agent::{Agent, Parameter};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The prefix of a parameter value that names a secret.
const SECRET_PREFIX: &str = "secret:";

/// An upper limit for one run. The core ends every run sooner.
const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// Shortest interval between two readings of the checks' results.
const RUN_INTERVAL_MIN: Duration = Duration::from_millis(250);

pub(crate) struct FenceAgents {
    /// The `qctl` executable.
    program: PathBuf,
    /// The running agents, by the core's number for the run.
    running: BTreeMap<u64, RunningAgent>,
    /// The ids of the devices whose parameters match their agent's metadata.
    validated: BTreeSet<String>,
    /// The version of each secret that an agent was given, or `None` if this node lacked it.
    used_secrets: BTreeMap<String, Option<String>>,
    /// The devices that fail their check, and the nodes that cannot be fenced.
    pub(crate) gaps: Vec<(Gap, String)>,
}

/// The handle of a running agent. Dropping it kills the agent.
struct RunningAgent {
    device_id: String,
    lease: Arc<Deadline>,
    cancelled: Arc<AtomicBool>,
}

impl Drop for RunningAgent {
    fn drop(&mut self) {
        self.cancelled.store(true, Ordering::Relaxed);
    }
}

impl FenceAgents {
    pub(crate) fn new(program: PathBuf, node: &mut Node) -> Self {
        // The host's clock counts from its boot.
        node.set_host_uptime(clock(), now().elapsed_since_zero());
        Self {
            program,
            running: BTreeMap::new(),
            validated: BTreeSet::new(),
            used_secrets: BTreeMap::new(),
            gaps: Vec::new(),
        }
    }

    pub(crate) fn execute(&mut self, cx: &Context, output: PowerOutput) {
        match output {
            PowerOutput::Run(run) => {
                if let Err(why) = self.start(cx, &run) {
                    let _ended = cx
                        .inbox_tx
                        .send(Event::AgentEnded(run.run, AgentResult::Failed(why)));
                }
            }
            PowerOutput::Prolong { until } => {
                for agent in self.running.values() {
                    // After an error the keeper enforces the earlier deadline, which is safe.
                    let _kept = agent.lease.prolong(until);
                }
            }
            PowerOutput::Kill { run } => drop(self.running.remove(&run)),
            PowerOutput::Event(event) => events::report(cx, &event),
        }
    }

    pub(crate) fn on_agent_ended(&mut self, cx: &mut Context, run: u64, result: AgentResult) {
        if let Some(agent) = self.running.remove(&run)
            && !matches!(result, AgentResult::Failed(_))
        {
            self.validated.insert(agent.device_id.clone());
        }
        cx.node.on_agent_result(clock(), run, result);
    }

    /// Has the devices checked again when this node gets a new value of one of their secrets.
    fn watch_secrets(&mut self, cx: &mut Context) {
        let count = self.used_secrets.len();
        self.used_secrets.retain(|name, used| {
            held_version(cx, name).is_none_or(|held| used.as_deref() == Some(held))
        });
        if self.used_secrets.len() < count {
            cx.node.recheck_power_devices(clock());
        }
    }

    fn start(&mut self, cx: &Context, run: &AgentRun) -> Result<(), String> {
        let values = run.device.parameters.values();
        for name in values.filter_map(|value| value.strip_prefix(SECRET_PREFIX)) {
            let version = held_version(cx, name).map(str::to_owned);
            self.used_secrets.entry(name.to_owned()).or_insert(version);
        }
        let cannot_run = |why| format!("cannot run {}: {why}", run.device.agent);
        let lease = Arc::new(Deadline::new().map_err(cannot_run)?);
        lease.prolong(run.until).map_err(cannot_run)?;
        let mut agent = self.agent_for(cx, &run.device, RUN_TIMEOUT)?;
        // A late `status` switches nothing, and the core cancels it when it is no longer needed.
        // If the keeper killed it, a brief lapse of the lease would look like a broken device.
        agent.lease = (run.action != Action::Status).then(|| Arc::clone(&lease));
        let handle = RunningAgent {
            device_id: run.device.id(),
            lease,
            cancelled: Arc::clone(&agent.cancelled),
        };
        // A device from a configuration file has had no preflight check.
        let is_validated = self.validated.contains(&handle.device_id);
        let (inbox, number, action) = (cx.inbox_tx.clone(), run.run, run.action);
        let work = move || {
            let result = perform(&agent, action, is_validated).unwrap_or_else(AgentResult::Failed);
            let _ended = inbox.send(Event::AgentEnded(number, result));
        };
        let thread = std::thread::Builder::new().name("fence-agent".into());
        thread.spawn(work).map_err(cannot_run)?;
        self.running.insert(number, handle);
        Ok(())
    }

    /// Prepares a device's agent, with the current values of its secrets.
    fn agent_for(&self, cx: &Context, device: &Device, timeout: Duration) -> Result<Agent, String> {
        let parameters = device.parameters.iter().map(|(name, value)| {
            let secret = value.strip_prefix(SECRET_PREFIX);
            Ok(Parameter {
                name: name.clone(),
                value: secret.map_or_else(|| Ok(value.clone()), |name| secret_value(cx, name))?,
                is_secret: secret.is_some(),
            })
        });
        Ok(Agent {
            name: device.agent.clone(),
            parameters: parameters.collect::<Result<_, String>>()?,
            keeper: self.program.clone(),
            timeout,
            lease: None,
            cancelled: Arc::default(),
        })
    }
}

impl Part for FenceAgents {
    type Uses<'a> = ();

    fn handle(&mut self, cx: &mut Context, (): Self::Uses<'_>, wait: &mut Wait<'_>) {
        self.watch_secrets(cx);
        let gaps = Vec::from_iter(status::gaps(cx));
        cx.changed |= Topics::GAPS.only_if(gaps != self.gaps);
        self.gaps = gaps;
        let mut nodes = cx.node.views().nodes.values();
        let is_used =
            nodes.any(|node| !node.power.methods.is_empty() || node.power.request.is_some());
        // The node checks devices and fences peers on its own, and has no output for the results.
        let awaits_node = is_used || !self.gaps.is_empty();
        wait.on(Topics::DATABASE | Topics::SECRETS | Topics::INPUT.only_if(awaits_node));
        wait.at_most_every(RUN_INTERVAL_MIN);
    }
}

/// Returns a secret's current version, if this node has its value.
fn held_version<'a>(cx: &'a Context, name: &str) -> Option<&'a str> {
    version_of(cx.node.replica().database(), name).filter(|_| secrets::read(cx, name).is_ok())
}

fn secret_value(cx: &Context, name: &str) -> Result<String, String> {
    let secret = secrets::read(cx, name)?;
    secret
        .check_for_agent()
        .map_err(|why| format!("the secret {name} is unusable: {why}"))?;
    Ok(secret.expose().to_owned())
}

fn perform(agent: &Agent, action: Action, is_validated: bool) -> Result<AgentResult, String> {
    if !is_validated {
        agent.validate()?;
    }
    match action {
        Action::Status if agent.is_on()? => {}
        Action::Status => return Ok(AgentResult::Off),
        Action::Off => agent.switch(false)?,
        Action::On => agent.switch(true)?,
    }
    Ok(AgentResult::Success)
}
