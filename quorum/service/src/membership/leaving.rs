//! Lets a machine forget a cluster that it has left or was evicted from. The machine can then
//! rejoin that cluster or join another.
//!
//! Only secrets are deleted. The state files are renamed, and the serial numbers of the machine's
//! keys stay in effect.

use super::shutdown;
use crate::base::client::{Ask, is_validation_only};
use crate::base::schedule::Topics;
use crate::base::{Context, clock, store};
use crate::disks::Disks;
use quorum_api::admin::Problem;
use quorum_api::documents::Changed;
use quorum_api::exit::Exit;
use quorum_api::requests::{Forgotten, LeaveNode, ReturnToCluster, Returned, Terms};
use quorum_arbiter::host::node_files::Places;
use quorum_arbiter::host::now;
use quorum_core::change::code;
use quorum_core::coordination::Failure;
use quorum_core::ids::NodeNumber;
use quorum_core::membership::Role;
use quorum_core::views::Views;
use quorum_core::{Step, advice};
use quorum_net::files;
use quorum_net::identity::Identity;
use quorum_net::seat::Seat;
use std::collections::BTreeSet;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The files in the state directory that tie a machine to its cluster.
const STATE_FILES: [&str; 3] = ["seat.json", "database", "database.last"];

/// The extension of files that are set aside.
const SET_ASIDE_EXTENSION: &str = "left";

/// Exit code for a temporary failure.
const EXIT_TRY_AGAIN: u8 = Exit::NotReady.code();

/// A listing of the state files, taken before this machine leaves its cluster so that leaving can
/// be undone.
#[derive(Debug)]
pub struct SetAside {
    places: Places,
    before: BTreeSet<PathBuf>,
}

impl SetAside {
    /// Records which files have been set aside so far.
    ///
    /// # Errors
    /// When the state directory cannot be read.
    pub fn record_existing(places: &Places) -> io::Result<Self> {
        Ok(Self {
            places: places.clone(),
            before: entries(&places.state)?,
        })
    }

    /// Restores the files that were set aside after this list was made, and returns whether it did.
    /// The machine must have no new seat. It must also have left voluntarily, which allows it to
    /// return.
    ///
    /// # Errors
    /// When the files cannot be read or renamed.
    #[expect(clippy::disallowed_methods, reason = "undoes `set_aside`")]
    pub fn take_back(self) -> io::Result<bool> {
        let state = &self.places.state;
        if Seat::read(state)?.is_some() {
            return Ok(false);
        }
        let now = entries(state)?;
        for path in STATE_FILES.map(|name| state.join(name)) {
            let left = files::with_suffix(&path, SET_ASIDE_EXTENSION);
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
        let replica = store::peek_replica(state, seat.id())?;
        let fingerprint = fingerprint(&self.places)?;
        let may_return = replica.is_some_and(|replica| {
            let views = Views::of(replica.database());
            let own = views.node_by_identity(seat.number(), &fingerprint);
            own.is_some_and(|own| own.leaving && !own.evicted)
        });
        if !may_return {
            set_aside(state)?;
        }
        Ok(may_return)
    }
}

fn entries(dir: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let entries = std::fs::read_dir(dir)?;
    entries.map(|entry| Ok(entry?.path())).collect()
}

/// Returns whether the local replica shows that this machine is no longer a node. For use while the
/// service is not running.
///
/// # Errors
/// When the replica cannot be read.
pub fn has_left_cluster(places: &Places, seat: &Seat) -> io::Result<bool> {
    let Some(replica) = store::peek_replica(&places.state, seat.id())? else {
        return Ok(false);
    };
    let fingerprint = fingerprint(places)?;
    let views = Views::of(replica.database());
    Ok(has_left(&views, seat.number(), &fingerprint))
}

/// Forgets the cluster if the local replica shows that this machine is no longer a node. For use
/// while the service is not running.
///
/// # Errors
/// When the files cannot be read or renamed.
pub fn forget_if_left(places: &Places, seat: &Seat) -> io::Result<bool> {
    let left = has_left_cluster(places, seat)?;
    if left {
        crate::secrets::erase(places)?;
        set_aside(&places.state)?;
    }
    Ok(left)
}

/// Returns the fingerprint of this machine's key. If the machine has no key, returns an empty
/// string, which matches no node.
fn fingerprint(places: &Places) -> io::Result<String> {
    let identity = Identity::open(&places.config).map_err(io::Error::other)?;
    let fingerprint = identity.map(|identity| identity.fingerprint().to_string());
    Ok(fingerprint.unwrap_or_default())
}

/// Returns whether the database shows that this machine is no longer a node. Another machine may
/// have taken over the node number.
fn has_left(views: &Views, me: NodeNumber, fingerprint: &str) -> bool {
    let is_given = views.nodes.values().any(|node| node.number == me);
    let own = views.node_by_identity(me, fingerprint);
    is_given && own.is_none_or(|own| own.leaving || own.evicted)
}

/// Renames the state files of a former member.
///
/// # Errors
/// When a file cannot be renamed.
pub fn set_aside(state: &Path) -> io::Result<()> {
    for name in STATE_FILES {
        let path = state.join(name);
        if path.try_exists()? {
            files::set_aside(&path, SET_ASIDE_EXTENSION)?;
        }
    }
    Ok(())
}

/// Handles a request to forget the cluster. The machine must already have left the cluster or
/// been evicted.
pub(crate) fn forget_cluster(cx: &mut Context, ask: Ask) {
    match forget_refusal(cx) {
        Some(problem) => ask.reply.fail(problem),
        None => {
            let cluster = cx.seat.name.clone();
            ask.reply.answer(Forgotten { cluster });
            (cx.exit.forget_cluster, cx.exit.requested) = (true, true);
        }
    }
}

fn forget_refusal(cx: &mut Context) -> Option<Problem> {
    let cluster = &cx.seat.name;
    let belongs = format!("this machine already belongs to the cluster {cluster}");
    let fingerprint = cx.identity.fingerprint().to_string();
    let has_left = has_left(cx.node.views(), cx.me, &fingerprint);
    let is_out = has_left || cx.is_shut_out() || cx.refused_by.any_confirmed();
    let role = cx.node.role(now());
    let has_a_seat = matches!(role, Role::Member { .. } | Role::Owner { .. });
    if has_a_seat && !is_out {
        let next = advice!(
            "{}; to leave the cluster: {}",
            Step::status(),
            Step::leave_here()
        );
        return Some(Problem::new(code::REFUSED, belongs, next));
    }
    if role != Role::Seeking {
        let what = format!("{belongs}, and its lease in that cluster has not expired");
        return Some(Problem::new(EXIT_TRY_AGAIN, what, "try again"));
    }
    if !is_out {
        let what = format!("{belongs}, but cannot reach any of its nodes");
        let next = format!(
            "start one of those nodes; if this machine's address has changed: qctl cluster \
                 start --address NEW\n\
                 if {cluster} is permanently gone, stop this machine's service and run: mv {0} \
                 {0}.old",
            cx.places.state.display()
        );
        return Some(Problem::new(EXIT_TRY_AGAIN, what, next));
    }
    // Terminate the groups that are frozen on this node, because they will never get a lease
    // again.
    cx.node.end_groups(clock());
    let group = cx.node.reports().get(&cx.me)?.any_running_group()?;
    let what = format!("{group} is still stopping on this machine");
    Some(Problem::new(EXIT_TRY_AGAIN, what, "try again"))
}

/// Returns whether the operator asks this machine itself to leave, without any condition. A
/// shutdown is excluded, because it stops the groups itself and must learn that none has moved.
pub(crate) fn is_own_leave(cx: &Context, ask: &Ask) -> bool {
    let is_own = |LeaveNode { node }| node == cx.seat.own_name || node == cx.name_of(cx.me);
    let is_plain = |terms: Terms| terms.only_at.is_none() && terms.reason != shutdown::REASON;
    ask.is::<LeaveNode>()
        && !is_validation_only(ask)
        && ask.read().is_ok_and(is_own)
        && ask
            .body()
            .is_ok_and(|terms: Option<Terms>| terms.is_none_or(is_plain))
}

/// Handles `node leave` on a machine that is shut out, for which no owner would record it. The
/// machine is a node again if it gets a lease. It keeps its files, and its secrets unless its
/// eviction is confirmed.
pub(crate) fn leave_alone(cx: &mut Context, ask: Ask) {
    let was_out = std::mem::replace(&mut cx.has_left_alone, true);
    cx.changed |= Topics::STANDING;
    let result = "this machine terminates its groups, and gives its systemd units back";
    let remark = "to keep it out after a reboot: systemctl disable qctl";
    let secrets = if cx.is_eviction_confirmed() {
        "it deletes its secrets"
    } else {
        "it keeps its secrets, because not all other nodes have confirmed that it was evicted"
    };
    ask.reply.answer(Changed {
        changed: !was_out,
        position: cx.node.replica().position().to_string(),
        everywhere: false,
        result: Some(result.to_owned()),
        remarks: vec![remark.to_owned(), secrets.to_owned()],
    });
}

/// Handles a request to return to the cluster. Restarts the service, because a node that has left
/// rejoins only as a new incarnation.
pub(crate) fn return_to_cluster(
    cx: &mut Context,
    disks: &mut Disks,
    ask: Ask,
    request: &ReturnToCluster,
) {
    if request.from_disk {
        disks.abandon_recovery(cx);
    }
    if request.alone {
        cx.node.start_alone(clock());
    }
    if request.from_disk {
        cx.node.take_log(clock());
    }
    let has_left = cx.node.has_left();
    ask.reply.answer(Returned { had_left: has_left });
    if has_left {
        (cx.exit.restart, cx.exit.requested) = (true, true);
    }
}

/// Returns the error for requests to a machine that has left.
pub(crate) fn has_left_error(cx: &Context) -> Problem {
    Failure::has_left(&cx.seat.name).into()
}

/// Returns the error for change requests to an evicted machine.
pub(crate) fn evicted_error(cx: &Context) -> Problem {
    let cluster = &cx.seat.name;
    let what = format!("the other nodes report that this machine is no longer a node of {cluster}");
    let own = &cx.seat.own_name;
    let next = advice!(
        "on one of those nodes: {}; then on this machine: {}. If they list {own} as offline, \
         invite with --replaces {own}",
        Step::invite(),
        Step::join()
    );
    Problem::new(code::REFUSED, what, next)
}
