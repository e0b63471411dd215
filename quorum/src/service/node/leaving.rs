//! A machine that has left its cluster, or was evicted, forgets it: then it may join again, or another one.
//!
//! Nothing is deleted. What it knew is renamed, and the serials of its keys stay in force.

use super::{Places, Seat, Service, clock};
use crate::host::now;
use crate::service::admin::{Ask, Problem};
use crate::service::identity::Identity;
use crate::service::requests::{Forgotten, ReturnToCluster, Returned};
use crate::service::{files, store};
use quorum_core::change::code;
use quorum_core::ids::{NodeNumber, Position};
use quorum_core::membership::Role;
use quorum_core::resource::{GroupStage, Report};
use quorum_core::views::Views;
use std::collections::BTreeSet;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// What a former member knew, in its state folder.
const KNOWN: [&str; 3] = ["seat.json", "database", "database.last"];

/// The ending of what is set aside.
const LEFT: &str = "left";

/// The exit code of what may work in a moment.
const NOT_YET: u8 = 2;

/// What this machine had set aside before it forgot a cluster. So it can have that one's place back.
#[derive(Debug)]
pub struct SetAside {
    places: Places,
    before: BTreeSet<PathBuf>,
}

impl SetAside {
    /// Looks what is set aside so far.
    ///
    /// # Errors
    /// The state folder cannot be read.
    pub fn so_far(places: &Places) -> io::Result<Self> {
        Ok(Self {
            places: places.clone(),
            before: entries(&places.state)?,
        })
    }

    /// Takes back what was set aside since, if nothing has taken its place, and the machine may return there: it has left by
    /// itself. True, if so.
    ///
    /// # Errors
    /// Its files cannot be read or renamed.
    pub fn take_back(self) -> io::Result<bool> {
        let state = &self.places.state;
        if Seat::read(state)?.is_some() {
            return Ok(false);
        }
        let now = entries(state)?;
        for path in KNOWN.map(|name| state.join(name)) {
            let left = files::beside(&path, LEFT);
            let left = left.as_os_str().as_bytes();
            let mut new = now.difference(&self.before);
            let aside = new.find(|one| one.as_os_str().as_bytes().starts_with(left));
            if let Some(aside) = aside {
                std::fs::rename(aside, path)?;
            }
        }
        let Some(seat) = Seat::read(state)? else {
            return Ok(false);
        };
        let copy = store::look(state, seat.id())?;
        let fingerprint = fingerprint(&self.places)?;
        let may_return = copy.is_some_and(|copy| {
            let views = Views::of(copy.database());
            let own = views.own(seat.number(), &fingerprint);
            own.is_some_and(|own| own.leaving && !own.evicted)
        });
        if !may_return {
            set_aside(state)?;
        }
        Ok(may_return)
    }
}

fn entries(folder: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let entries = std::fs::read_dir(folder)?;
    entries.map(|entry| Ok(entry?.path())).collect()
}

/// Does the own copy of a machine whose service does not run say that it is no node any more?
///
/// # Errors
/// When it cannot be read.
pub fn is_out(places: &Places, seat: &Seat) -> io::Result<bool> {
    let Some(copy) = store::look(&places.state, seat.id())? else {
        return Ok(false);
    };
    let fingerprint = fingerprint(places)?;
    let views = Views::of(copy.database());
    Ok(has_left(&views, seat.number(), &fingerprint))
}

/// Forgets the cluster on such a machine.
///
/// # Errors
/// When its files cannot be read or renamed.
pub fn forget_if_left(places: &Places, seat: &Seat) -> io::Result<bool> {
    let left = is_out(places, seat)?;
    if left {
        set_aside(&places.state)?;
    }
    Ok(left)
}

/// What the others know this machine by. Without its key they know it no more.
fn fingerprint(places: &Places) -> io::Result<String> {
    let identity = Identity::open(&places.config).map_err(io::Error::other)?;
    let fingerprint = identity.map(|identity| identity.fingerprint().to_string());
    Ok(fingerprint.unwrap_or_default())
}

/// Does the database say that this machine is no node any more? Another one may have its number.
fn has_left(views: &Views, me: NodeNumber, fingerprint: &str) -> bool {
    let is_given = views.nodes.values().any(|node| node.number == me);
    let own = views.own(me, fingerprint);
    is_given && own.is_none_or(|own| own.leaving || own.evicted)
}

/// Renames what a former member knew.
///
/// # Errors
/// When a file cannot be renamed.
pub fn set_aside(state: &Path) -> io::Result<()> {
    for name in KNOWN {
        let path = state.join(name);
        if path.try_exists()? {
            files::set_aside(&path, LEFT)?;
        }
    }
    Ok(())
}

impl Service {
    /// Somebody wants this machine to belong to no cluster. It has to be out of this one already.
    pub(super) fn forget_cluster(&mut self, ask: Ask) {
        match self.refuse_to_forget() {
            Some(problem) => ask.reply.fail(problem),
            None => {
                let cluster = self.seat.name.clone();
                ask.reply.answer(Forgotten { cluster });
                (self.forgets, self.asked_to_stop) = (true, true);
            }
        }
    }

    /// Whoever has left takes part again in its service's next life. So that begins now, if it has.
    pub(super) fn return_to_cluster(&mut self, ask: Ask, wish: &ReturnToCluster) {
        if wish.from_disk {
            self.abandon_recovery();
        }
        if wish.alone {
            self.node.start_alone(clock());
        }
        if wish.from_disk {
            self.node.take_log(clock());
        }
        let has_left = self.node.has_left();
        ask.reply.answer(Returned { had_left: has_left });
        if has_left {
            (self.starts_again, self.asked_to_stop) = (true, true);
        }
    }

    /// What anybody is told on a machine that has left.
    pub(super) fn left(&self) -> Problem {
        let what = format!("this machine has left the cluster {}", self.seat.name);
        let next = "to rejoin: qctl cluster start";
        Problem::new(code::REFUSED, what, next)
    }

    /// Do the others say that this machine is no node any more?
    pub(super) fn is_put_out(&self) -> bool {
        self.net.refused_by.is_any() && self.node.role(now()) == Role::Seeking
    }

    /// What anybody is told then who wants to change something here.
    pub(super) fn put_out(&self) -> Problem {
        let cluster = &self.seat.name;
        let what = format!("the others say that this machine is no node of {cluster} any more");
        let next = "on one of them: qctl cluster invite; here: qctl cluster join";
        Problem::new(code::REFUSED, what, next)
    }

    fn refuse_to_forget(&mut self) -> Option<Problem> {
        let cluster = &self.seat.name;
        let belongs = format!("this machine belongs to the cluster {cluster} already");
        let fingerprint = self.identity.fingerprint().to_string();
        let has_left = has_left(self.node.views(), self.me, &fingerprint);
        let is_out = has_left || self.net.refused_by.is_any();
        let role = self.node.role(now());
        let has_a_seat = matches!(role, Role::Member { .. } | Role::Owner { .. });
        if has_a_seat && !is_out {
            let next = "qctl status; to leave it: qctl node leave";
            return Some(Problem::new(code::REFUSED, belongs, next));
        }
        if role != Role::Seeking {
            let what = format!("{belongs}, and its lease there has not expired");
            return Some(Problem::new(NOT_YET, what, "the same command again"));
        }
        if !is_out {
            let what = format!("{belongs}, and hears none of its nodes");
            let next = format!(
                "start one of them; if this machine has another address now: qctl cluster start --address NEW\n\
                 if {cluster} is gone for good, end this machine's service, and: mv {0} {0}.old",
                self.state.display()
            );
            return Some(Problem::new(NOT_YET, what, next));
        }
        // What stands still here never gets its lease back.
        self.node.end_groups(clock());
        let own = self.node.states().get(&self.me);
        let mut groups = own.into_iter().flat_map(|state| &state.groups);
        // A group that cannot run here has no assignment, and nothing of it is here.
        let runs = |report: &Report| {
            report.stage != GroupStage::Stopped && report.assignment != Position::START
        };
        let (group, _) = groups.find(|(_, report)| runs(report))?;
        let what = format!("{group} is being ended on this machine");
        Some(Problem::new(NOT_YET, what, "the same command again"))
    }
}
