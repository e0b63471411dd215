//! Retires the log on a disk that a recovery has left, so that no version claims it again.
//!
//! Invariant: a disk is contended for only if it shows this cluster's log from before the recovery,
//! and is written only if it still does under this node's reservation.

use super::contender::open;
use super::recognition::is_wwid;
use super::writer::RivalReport;
use super::{Contender, Seat};
use qlog::{LogId, OpenError, Recovered, Storage};
use quorum_arbiter::arbiter::Ownership;
use quorum_arbiter::host::now;
use quorum_arbiter::log::{ExpectedCluster, LogError, claim_opened};
use quorum_arbiter::lun::Lun;
use quorum_arbiter::setup::OPEN_TIMEOUT;
use quorum_core::database::Database;
use quorum_core::disks::encryption::NoKeys;
use quorum_core::disks::manager::{ArbiterOrder, SlotEvent};
use quorum_core::disks::recovery::predates;
use quorum_core::ids::DiskSince;
use quorum_core::times::Times;
use quorum_net::hosted::{ReadPurpose, open_log};
use scsi::disk::has_name;
use std::io;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// How long one attempt waits for its arbiter to win, or to stop.
const ARBITER_TIMEOUT: Duration = Duration::from_secs(60);

/// One disk that a recovery has left.
pub(crate) struct Retirement {
    pub(crate) seat: Seat,
    /// The disk's WWID, or its name if it has none.
    pub(crate) wwid: String,
    /// The times with which the cluster was created.
    pub(crate) founding: Times,
    /// The cluster's present disk.
    pub(crate) since: DiskSince,
}

type Events = Receiver<(SlotEvent, Option<Ownership>)>;

impl Retirement {
    /// Makes one attempt, which ends early unless `is_wanted`. Returns `false` if the disk has no
    /// log that needs it.
    pub(crate) fn attempt(&self, is_wanted: impl Fn() -> bool) -> Result<bool, String> {
        if !self.needs_retirement()? {
            return Ok(false);
        }
        let (sender, events) = channel();
        let contender = Contender::for_slot(
            self.seat.clone(),
            self.founding,
            is_wwid(&self.wwid).then(|| self.wwid.clone()),
            RivalReport::default(),
            Box::new(move |update, ownership| drop(sender.send((update, ownership)))),
        );
        let contender = contender.map_err(|why| why.to_string())?;
        // The mark is in the log, so it needs no reservation that survives a power loss.
        contender.accept_no_aptpl(&[self.wwid.clone(), self.seat.disk.clone()]);
        contender.feed(true);
        contender.contend();
        let won = self.wait_for_disk(&contender, &events, is_wanted);
        let retired = won.and_then(|(lun, right)| self.retire(&contender, &lun, &right));
        // A disk that was reserved stays so, because its lost owner may have queued writes.
        contender.send_arbiter_order(ArbiterOrder::StandDown);
        let until = now() + ARBITER_TIMEOUT;
        while contender.lun().is_some() && now() < until {
            drop(events.recv_timeout(self.seat.feed_interval()));
        }
        contender.leave();
        retired.map(|()| true)
    }

    fn needs_retirement(&self) -> Result<bool, String> {
        let (disk, lun) = open(&self.seat, OPEN_TIMEOUT, OPEN_TIMEOUT)?;
        let is_named = is_wwid(&self.wwid);
        if is_named && !has_name(&disk.identity, &self.wwid) {
            return Err("its name leads to another disk".to_owned());
        }
        match self.open_outdated(&lun, lun.reader()) {
            Ok(Some(_)) => Ok(true),
            Err(OpenError::Inactive(_)) => Ok(false),
            // Without a WWID, other contents do not show that this is the disk.
            Ok(None) | Err(OpenError::NotALog) if is_named => Ok(false),
            Ok(None) => Err("its name leads to another log".to_owned()),
            Err(why) => Err(why.to_string()),
        }
    }

    /// Opens the log, and returns it if it is this cluster's from before the recovery.
    fn open_outdated<S: Storage + Clone>(
        &self,
        lun: &Lun,
        storage: S,
    ) -> Result<Option<Recovered<S>>, OpenError> {
        let (log, replayed) = open_log(
            lun,
            storage,
            ReadPurpose::Claim,
            (&Database::new(), &NoKeys),
        )?;
        let is_outdated = log.cluster().name == self.seat.log_name()
            && replayed
                .database()
                .is_some_and(|state| predates(state, self.since));
        Ok(is_outdated.then_some(log))
    }

    fn wait_for_disk(
        &self,
        contender: &Contender,
        events: &Events,
        is_wanted: impl Fn() -> bool,
    ) -> Result<(Lun, Ownership), String> {
        let until = now() + ARBITER_TIMEOUT;
        while is_wanted() && now() < until {
            contender.feed(true);
            match events.recv_timeout(self.seat.feed_interval()) {
                Ok((SlotEvent::Owner(_), ownership)) => {
                    let won = contender.lun().zip(ownership);
                    return won.ok_or_else(|| "this node has lost it again".to_owned());
                }
                Ok((SlotEvent::CannotContend(why), _)) => return Err(why),
                Ok(_) | Err(_) => {}
            }
        }
        Err("another machine holds it".to_owned())
    }

    fn retire(&self, contender: &Contender, lun: &Lun, right: &Ownership) -> Result<(), String> {
        let open = || {
            let found = self.open_outdated(lun, lun.owned_by(right.clone()))?;
            let changed = || LogError::Storage(io::Error::other("its log has been replaced"));
            let mut log = found.ok_or_else(changed)?;
            // The cluster may have several logs, so the mark names the cluster.
            qlog::maintenance::retire_with_claim(&mut log, LogId(self.seat.cluster.1.0));
            Ok((log, ()))
        };
        let claim = || {
            let (name, node) = (self.seat.log_name(), u32::from(self.seat.node.0));
            let claimed = claim_opened(open, right, ExpectedCluster::from(name.as_str()), node);
            let log = claimed.map_err(|why| why.to_string())?.log;
            log.close().map_err(|why| why.to_string())
        };
        // Reading a large log can take longer than the arbiter defends the disk unfed.
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("log-retire".into());
            let thread = thread.spawn_scoped(scope, claim);
            let thread = thread.map_err(|why| why.to_string())?;
            while !thread.is_finished() {
                contender.feed(true);
                std::thread::sleep(self.seat.feed_interval());
            }
            thread.join().map_err(|_| "its thread failed".to_owned())?
        })
    }
}
