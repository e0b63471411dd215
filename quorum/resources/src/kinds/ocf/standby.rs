//! The standby part of a promotable agent: an unpromoted instance on each other node.
//!
//! An agent cannot hold back writes, and does not report how much data its standbys have. A copy
//! therefore counts as current if it runs as a standby of the present primary and its agent has not
//! set a negative score.
//!
//! | file in the resource's folder | meaning |
//! |---|---|
//! | `tools` | stand-ins for the programs of Pacemaker that agents call |
//! | `primary` | the address of the primary, while this copy is a standby |
//! | `promoted` | this copy is the primary |
//! | `attribute.NAME` | what the agent has stored with those programs |

use super::agent::{ActionResult, Agent};
use super::{ROOT, redis};
use crate::kinds::standby::{
    CopyObservation, Progress, Site, Source, Stand, Standby, awaited, files, shared_directory,
};
use crate::kinds::{Outcome, Place, Trouble};
use quorum_core::copies::{Data, Link};
use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const PACEMAKER_TOOLS: [&str; 4] = ["crm_attribute", "crm_master", "crm_mon", "cibadmin"];
const MONITOR_EVERY: Duration = Duration::from_secs(5);

pub(super) fn new_standby(place: Place, notes: &Path) -> Result<Box<dyn Standby>, Trouble> {
    let folder = shared_directory(&place)?.to_owned();
    // Programs cannot be run from /run on most hosts.
    let tools = notes.join("tools");
    files::create_directory(&tools)?;
    for name in PACEMAKER_TOOLS {
        let tool = tools.join(name);
        files::put(&tool, include_str!("tools.sh"))?;
        fs::set_permissions(&tool, Permissions::from_mode(0o755))
            .map_err(files::error_with_path(&tool))?;
    }
    if !folder.join("tools").exists() {
        symlink(&tools, folder.join("tools")).map_err(files::error_with_path(&folder))?;
    }
    Ok(Box::new(Instance {
        redis_config: redis::config_file(&place),
        agent: Agent::new(Path::new(ROOT), place)?,
        directory: folder,
        monitored: None,
    }))
}

struct Instance {
    agent: Agent,
    redis_config: Option<PathBuf>,
    directory: PathBuf,
    /// When the instance was last checked, and whether it was running.
    monitored: Option<(Instant, bool)>,
}

impl Instance {
    fn is_running(&mut self) -> Result<bool, Trouble> {
        if let Some((_, runs)) = self
            .monitored
            .filter(|(at, _)| at.elapsed() < MONITOR_EVERY)
        {
            return Ok(runs);
        }
        let runs = [ActionResult::DONE, ActionResult::DEGRADED]
            .contains(&self.agent.monitor(false)?.status);
        self.monitored = Some((Instant::now(), runs));
        if !runs {
            self.stop()?;
        }
        Ok(runs)
    }

    fn stop(&mut self) -> Outcome {
        if self.agent.probe()?.status == ActionResult::PROMOTED {
            self.agent.run_action("demote", &mut |_progress| {})?;
        }
        self.agent
            .run_action("stop", &mut |_progress| {})?
            .require_success()?;
        self.monitored = None;
        files::remove(&self.directory.join("primary"))
    }
}

impl Standby for Instance {
    fn inspect(&mut self, site: &Site) -> Result<CopyObservation, Trouble> {
        let fault = self
            .redis_config
            .as_deref()
            .and_then(redis::persistence_fault);
        if !self.directory.join("promoted").exists() {
            let runs = self.directory.join("primary").exists() && self.is_running()?;
            let score = files::read(&self.directory.join("attribute.score"));
            let is_unfit = runs && score.is_some_and(|score| score.starts_with('-'));
            let data = if is_unfit { Data::Partial } else { Data::Whole };
            let stand = if runs { Stand::Standby } else { Stand::Apart };
            let mut sight = CopyObservation::new(data, stand);
            let config = self.redis_config.as_deref().filter(|_| !runs);
            sight.content = config.and_then(redis::content);
            sight.cannot_serve.extend(fault);
            return Ok(sight);
        }
        let (awaited, _) = awaited::read(&self.directory);
        let mut sight = CopyObservation::new(Data::Whole, Stand::Primary);
        sight.move_losses.unlogged = fault.as_ref().map(|_| "all data of Redis".to_owned());
        sight.faults.extend(fault);
        sight
            .links
            .extend(awaited.iter().map(|node| (node.clone(), Link::Lost)));
        for peer in site.peers.iter().filter(|peer| peer.is_following) {
            let link = match awaited.contains(&peer.name) {
                true => Link::Current,
                false => Link::Ready,
            };
            sight.links.insert(peer.name.clone(), link);
        }
        Ok(sight)
    }

    /// Does nothing, because an agent creates its data when it starts.
    fn create(&mut self, _: &Site, _: &mut Progress<'_>) -> Outcome {
        Ok(())
    }

    fn follow(&mut self, _: &Site, source: &Source<'_>, progress: &mut Progress<'_>) -> Outcome {
        let primary = source.peer.address(None)?.to_string();
        files::put(&self.directory.join("primary"), &primary)?;
        progress("is starting as a standby", None)?;
        let started = self
            .agent
            .run_action("start", &mut |text| drop(progress(text, None)));
        let started = started.and_then(ActionResult::require_success);
        let followed = started.and_then(|()| self.agent.notify_promotion(&source.peer.name));
        self.monitored = None;
        if followed.is_err() {
            self.stop()?;
        }
        followed
    }

    /// Stops the instance if it is a standby. The monitor process stops a primary whose node has
    /// lost the group.
    fn part(&mut self, _: &Site) -> Outcome {
        match self.directory.join("primary").exists() {
            true => self.stop(),
            false => Ok(()),
        }
    }

    fn wait_for(&mut self, _: &Site, nodes: &BTreeSet<String>) -> Outcome {
        awaited::write_note(&self.directory, nodes, true)
    }
}
