//! Rehearses the takeover while this node waits, prints what would fail, and shows the verdict.

use super::{Message, Session};
use crate::arbitrate::record::What;
use crate::common::Global;
use crate::disk::opening::open_without_usages;
use quorum_arbiter::host::presence::PresenceFile;
use quorum_arbiter::rehearsal::{Report, Takeover, Update, WaitingRehearsal};
use quorum_arbiter::setup::OPEN_TIMEOUT;
use quorum_protocol::arbitration::Config;
use quorum_protocol::tenancy::Phase;
use scsi::disk::Options;
use std::sync::mpsc::SyncSender;

impl Session<'_> {
    /// Starts the rehearsal, which lasts as long as its handle. Blocks matter only to a log on this
    /// disk and to a file system.
    pub(super) fn start_rehearsal(
        &mut self,
        config: &Config,
        global: &Global,
    ) -> Option<WaitingRehearsal> {
        let has_log = self.log.as_ref().is_some_and(|log| log.lun().is_some());
        let (name, global) = (self.args.disk.clone(), global.clone());
        let open = move || {
            let options = Options {
                bound: OPEN_TIMEOUT,
                ..Options::default()
            };
            open_without_usages(&name, &global, &options).ok()
        };
        let open = (has_log || self.args.mount.is_some()).then(|| Box::new(open) as _);
        let report = self.inbox.sender(Message::Rehearsal);
        WaitingRehearsal::start(&self.term.arbiter, config, open, report)
            .inspect_err(|why| self.print_remark(&format!("cannot rehearse a takeover: {why}")))
            .ok()
    }

    /// Starts to check what the mount needs, for as long as the handle lasts.
    pub(super) fn start_mount_rehearsal(&self) -> Option<SyncSender<()>> {
        let report = self.inbox.sender(Message::MountObstacle);
        let mount = self.args.mount.clone()?;
        Some(mount.rehearse(self.mount_permit(), report))
    }

    pub(super) fn on_mount_obstacle(&mut self, obstacle: Option<String>) {
        let what = self.describe_mount();
        let words = match &obstacle {
            Some(why) => format!("a takeover would fail to mount {what}: {why}"),
            None => format!("nothing prevents the mount of {what} any more"),
        };
        let obstacle = obstacle.map(|why| format!("{what} cannot be mounted: {why}"));
        self.set_obstacle("mount", "cannot-mount", obstacle, words);
    }

    pub(super) fn on_address_obstacle(&mut self, obstacle: Option<String>) {
        let words = match &obstacle {
            Some(why) => format!("a takeover would fail to take the address: {why}"),
            None => "this host could take the address again".to_owned(),
        };
        self.set_obstacle("address", "cannot-take-address", obstacle, words);
    }

    /// Shows `why` in the verdict, or withdraws it, and prints `words`.
    fn set_obstacle(
        &mut self,
        step: &str,
        cause: &'static str,
        why: Option<String>,
        words: String,
    ) {
        let failed = why.is_some();
        match why {
            Some(why) => self.history.obstacles.insert(cause, why),
            None => self.history.obstacles.remove(cause),
        };
        self.show_takeover();
        self.print(What::Rehearsal {
            failed,
            would_fail: failed,
            step: step.to_owned(),
            path: None,
            cause: cause.to_owned(),
            words,
        });
    }

    pub(super) fn on_rehearsal_update(&mut self, update: Update) {
        match update {
            Update::Step(report) => self.print_step(&report),
            Update::Verdict(takeover) => {
                self.history.takeover = takeover;
                self.show_takeover();
            }
        }
    }

    /// Shows the verdict in the metrics, in the presence file and to the service manager.
    pub(super) fn show_takeover(&self) {
        if self.term.phase() != Phase::Contending {
            return;
        }
        let history = &self.history;
        let takeover = match (&history.takeover, history.obstacles.first_key_value()) {
            (Takeover::Unknown | Takeover::Ready, Some((cause, words))) => Takeover::WouldFail {
                cause: (*cause).to_owned(),
                words: words.clone(),
            },
            (of_disk, _) => of_disk.clone(),
        };
        self.manager
            .set_status(&format!("contending for the disk; {takeover}"));
        self.status.set_takeover(takeover);
        self.presence_file.iter().for_each(PresenceFile::refresh);
    }

    fn print_step(&mut self, report: &Report) {
        let (failure, words) = (&report.failure, report.to_string());
        self.print(What::Rehearsal {
            failed: !report.has_ended,
            would_fail: report.would_fail,
            step: failure.step.name().to_owned(),
            path: failure.path.clone(),
            cause: failure.cause.name().to_owned(),
            words,
        });
    }
}
