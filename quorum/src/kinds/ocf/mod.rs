//! Any OCF agent, as it is: `ocf:heartbeat:nginx` is the program `nginx` in the folder `resource.d/heartbeat` below `/usr/lib/ocf`.
//!
//! An agent is told everything by its environment, and answers with its status. It finds what Pacemaker would tell it, so it
//! cannot see a difference. Its parameters are those of its own description, beside these for us:
//!
//! | parameter | what it means | when nobody says it |
//! |---|---|---|
//! | `promotable=true` | it is promoted after its start, and demoted before its stop | it runs as a plain resource |
//! | `standbys=yes` | the same, and it runs unpromoted on the other nodes | it runs on one node |
//! | `check-level=10` | how deep a thorough check looks, where the agent knows more levels than one | 0 |
//! | `start-timeout=10m`, `stop-timeout`, `monitor-timeout`… | how long that action may take | the agent's advice, or 20 s |
//!
//! Frozen processes answer nobody, so most agents need nothing more to be silent. An address that an agent has added answers
//! without any process, and is taken away and put back here: no agent is asked while its group stands still.

mod agent;
mod meta_data;
mod standby;

pub(super) use standby::standby;

use super::address::Foreign;
use super::description::Description;
use super::handed_on::HandedOn;
use super::note::{Note, Stage};
use super::{Kind, Outcome, Place, Trouble};
use agent::{Agent, Answer};
use std::path::Path;

/// Where Debian and others install agents.
pub const ROOT: &str = "/usr/lib/ocf";

/// A resource that this agent runs. The agent itself is asked only when something is done with it: it can be missing here and be
/// there on the nodes that matter.
///
/// # Errors
/// When the type's name is none of an agent, or what we ourselves understand among the parameters is wrong.
pub fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    new_below(Path::new(ROOT), place)
}

/// The same with the agents below another root.
///
/// # Errors
/// Those of [`new`].
pub fn new_below(root: &Path, place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let of = place.clone();
    let agent = Agent::new(root, place)?;
    Ok(Box::new(Ocf {
        note: Note::of_many("agents", &agent.program().to_string_lossy(), &of),
        address: address(&agent),
        agent,
        lacks_something: false,
        handed_on: None,
    }))
}

/// What the agent of this type says of itself: for people who want to know its parameters, and to hold them against it.
///
/// # Errors
/// When it is not installed here, or does not describe itself.
pub fn describe(kind: &str) -> Result<Description, Trouble> {
    let mut place = Place::default();
    kind.clone_into(&mut place.kind);
    let mut agent = Agent::new(Path::new(ROOT), place)?;
    agent.description().cloned()
}

/// The address that this agent adds itself, which answers without any process.
fn address(agent: &Agent) -> Option<Foreign> {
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
    address.parse().ok().map(Foreign::new)
}

/// Does the agent want these parameters? One that is not on this host may want any.
///
/// # Errors
/// In the agent's words, what there is.
pub fn check(place: Place) -> Outcome {
    let mut agent = Agent::new(Path::new(ROOT), place)?;
    if agent.is_here().is_err() {
        return Ok(());
    }
    agent.check_parameters()
}

struct Ocf {
    agent: Agent,
    /// What its starts have done here.
    note: Note,
    address: Option<Foreign>,
    /// By its last start this node lacks what it needs.
    lacks_something: bool,
    handed_on: Option<HandedOn>,
}

impl Ocf {
    fn promote(&mut self, say: &mut dyn FnMut(&str)) -> Outcome {
        say("it runs, and is being promoted");
        self.agent.act("promote", say)?.done()?;
        say("");
        let answer = self.agent.monitor(false)?;
        match answer.status {
            Answer::PROMOTED | Answer::DEGRADED_PROMOTED => Ok(()),
            _ => Err(answer.trouble()),
        }
    }

    fn end(&mut self, say: &mut dyn FnMut(&str)) -> Result<Answer, Trouble> {
        if self.agent.is_promotable() {
            say("it is being demoted");
            // What cannot be demoted can be stopped all the same.
            let _stopped_next = self.agent.act("demote", say);
        }
        let stopped = self.agent.act("stop", say)?;
        self.agent.note_promoted(false)?;
        Ok(stopped)
    }
}

impl Kind for Ocf {
    /// What an agent needs beside itself only its start tells: that can be on a disk which comes with the group.
    fn fits(&mut self) -> Outcome {
        self.agent.check_parameters()
    }

    fn start(&mut self, say: &mut dyn FnMut(&str)) -> Outcome {
        self.note.begin()?;
        let checked = self.agent.check_parameters();
        self.lacks_something = checked.is_err();
        checked?;
        if let Some(address) = self.address.as_ref().filter(|_| !self.note.has_acted()) {
            // An agent takes an address that is there already for its own, and would take it away.
            address.is_free()?;
        }
        self.note.put(Stage::Acts, "")?;
        self.handed_on = self.agent.handed_on();
        self.agent.note_promoted(true)?;
        let answer = self.agent.act("start", say)?;
        self.lacks_something = answer.is_about_this_node();
        if !self.agent.is_promotable() {
            return answer.done();
        }
        // One that is promoted already says so.
        if answer.status != Answer::PROMOTED {
            answer.done()?;
            self.promote(say)?;
        }
        Ok(())
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        let answer = self.agent.monitor(thorough)?;
        match answer.status {
            Answer::PROMOTED | Answer::DEGRADED_PROMOTED => Ok(()),
            Answer::DONE | Answer::DEGRADED if self.agent.is_promotable() => {
                Err(Trouble("it runs, but is not promoted any more".to_owned()))
            }
            Answer::DONE | Answer::DEGRADED => Ok(()),
            _ => Err(answer.trouble()),
        }
    }

    fn remark(&self) -> Option<String> {
        self.handed_on.as_ref().map(HandedOn::to_string)
    }

    fn cannot_run_here(&self) -> bool {
        self.lacks_something
    }

    fn stop(&mut self, say: &mut dyn FnMut(&str)) -> Outcome {
        self.end(say)?.done()?;
        self.note.remove();
        Ok(())
    }

    fn silence(&mut self) -> Outcome {
        let address = self.address.as_mut();
        let brought = address.filter(|_| !self.note.has_only_looked());
        brought.map_or(Ok(()), Foreign::hide)
    }

    fn restore(&mut self) -> Outcome {
        self.address.as_mut().map_or(Ok(()), Foreign::show)
    }

    /// An agent cleans up behind dead processes when it is told to stop.
    fn clear(&mut self) -> Outcome {
        // One that is not here has started nothing here.
        if self.agent.is_here().is_ok() && !self.note.has_only_looked() {
            let stopped = self.end(&mut |_still| {})?;
            let is_off = stopped.status == Answer::DONE
                || [Answer::NOT_RUNNING, Answer::NOT_INSTALLED]
                    .contains(&self.agent.probe()?.status);
            if !is_off {
                return Err(stopped.trouble());
            }
        }
        self.note.remove();
        Ok(())
    }
}
