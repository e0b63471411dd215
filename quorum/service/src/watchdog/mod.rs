//! The service's side of the watchdog: configures the watchdog keeper, keeps it running, and
//! records its findings in the database.

pub(crate) mod requests;
mod start_guard;

pub(crate) use start_guard::StartGuard;

use crate::base::Context;
use crate::base::event_text::trouble_event;
use crate::base::evidence::{Evidence, Probes};
use crate::base::schedule::{Part, ResultSender, Results, Topics, Wait};
use crate::disks::hosting::Hosting;
use quorum_arbiter::host::now;
use quorum_core::Instant;
use quorum_core::change::Verb;
use quorum_core::conditions::Probe;
use quorum_core::views::Node;
use quorum_core::watchdog::{Report, Watchdog};
use quorum_resources::watchdog::{Client, Configuration, Settings, Status, Test};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// Interval between requests to the keeper. Without systemd, they also restart a dead keeper.
const CONTACT_INTERVAL: Duration = Duration::from_millis(500);

/// Minimum interval between two reports to the owner.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The file in the state directory in which the keeper measures a test.
const TEST_FILE: &str = "watchdog-test.json";

/// A configuration, and the keeper's reply to it.
type Reply = (Configuration, Result<Status, String>);

/// The node's handle to the thread that talks to the keeper.
pub(crate) struct KeeperLink {
    configurations: Sender<Configuration>,
    replies: Results<Reply>,
    thread: JoinHandle<Client>,
    sent: Option<Configuration>,
    next_report: Instant,
}

impl KeeperLink {
    pub(crate) fn start(probes: &Probes, program: PathBuf, run_dir: &Path) -> io::Result<Self> {
        let evidence = probes.expect(Probe::Watchdog, None);
        let client = Client::new(program, run_dir);
        let ((configurations, inbox), replies) = (channel(), Results::default());
        let outbox = replies.sender();
        let thread = std::thread::Builder::new()
            .name("watchdog".into())
            .spawn(move || {
                contact_keeper(&client, &evidence, &inbox, &outbox);
                client
            })?;
        Ok(Self {
            configurations,
            replies,
            thread,
            sent: None,
            next_report: Instant::ZERO,
        })
    }

    /// Lets the keeper disarm the device, because this machine forgets its cluster.
    pub(crate) fn release(self, cx: &Context) {
        // End the thread first, so that it cannot send the old settings again.
        drop(self.configurations);
        if let Ok(client) = self.thread.join()
            && client.files.is_armed()
            && let Err(why) = client.configure(Configuration::default())
        {
            let why = format!("it may stay armed until the next boot: {why}");
            cx.journal.log_event(trouble_event("watchdog", why));
        }
    }
}

impl Part for KeeperLink {
    type Uses<'a> = &'a Hosting;

    /// Passes changed settings to the keeper, and proposes a record of any new findings.
    fn handle(&mut self, cx: &mut Context, hosting: Self::Uses<'_>, wait: &mut Wait<'_>) {
        wait.on(Topics::CLUSTER | Topics::HOSTS);
        // Without settings, the keeper still watches its entries until they are drained.
        let own = own_watchdog(cx).filter(|(node, _)| !node.evicted && !cx.is_shut_out());
        let wanted = own
            .map(|(node, watchdog)| configuration(cx, hosting, node, watchdog))
            .unwrap_or_default();
        if self.sent.as_ref() != Some(&wanted) {
            let _ended = self
                .configurations
                .send(self.sent.insert(wanted.clone()).clone());
        }
        let reply = self
            .replies
            .take_last(wait)
            .filter(|(asked, _)| *asked == wanted);
        if let Some(((node, watchdog), (_, reply))) = own.zip(reply)
            && let Some(report) = new_report(watchdog, reply)
            && now() >= self.next_report
            && cx.node.lease().acts(now())
        {
            self.next_report = now() + REPORT_INTERVAL;
            let name = node.name.clone();
            let verb = Verb::RecordWatchdog {
                node: name.clone(),
                report,
            };
            cx.propose(verb, name, String::new());
        }
    }
}

fn contact_keeper(
    client: &Client,
    evidence: &Evidence,
    inbox: &Receiver<Configuration>,
    outbox: &ResultSender<Reply>,
) {
    let mut next = inbox.recv().ok();
    while let Some(wanted) = inbox.try_iter().last().or(next) {
        evidence.renew(Duration::ZERO);
        let mut pause = Duration::MAX;
        if wanted.settings.is_some() || client.files.is_armed() {
            outbox.send((wanted.clone(), client.configure(wanted.clone())));
            pause = CONTACT_INTERVAL;
        }
        evidence.renew(pause);
        next = match inbox.recv_timeout(pause) {
            Err(RecvTimeoutError::Timeout) => Some(wanted),
            received => received.ok(),
        };
    }
}

/// Returns this node's record and its watchdog, if it has one.
pub(crate) fn own_watchdog(cx: &Context) -> Option<(&Node, &Watchdog)> {
    let node = cx.node.views().nodes.get(cx.node.name_of(cx.me)?)?;
    Some((node, node.watchdog.as_ref()?))
}

fn settings(watchdog: &Watchdog) -> Settings {
    Settings {
        device: watchdog.device.clone(),
        timeout_s: watchdog.timeout_s,
    }
}

fn configuration(
    cx: &Context,
    hosting: &Hosting,
    node: &Node,
    watchdog: &Watchdog,
) -> Configuration {
    let test = watchdog.pending_test.map(|position| Test {
        id: format!("{} {position}", cx.seat.cluster),
        file: cx.places.state.join(TEST_FILE),
        may_begin: cx.node.lease().acts(now())
            && cx.node.views().groups_on(&node.name).next().is_none()
            && hosting.quorum_loss_without(cx, &node.name).is_none(),
    });
    Configuration {
        settings: Some(settings(watchdog)),
        is_always_armed: watchdog.is_always_armed,
        retries_now: watchdog.check.is_none(),
        test,
    }
}

/// Returns a report if the keeper's reply differs from the database.
fn new_report(watchdog: &Watchdog, reply: Result<Status, String>) -> Option<Report> {
    let (check, result) = match reply {
        Ok(status) => (Ok(status.probe?.into()), status.test),
        Err(why) => (Err(why), None),
    };
    let test = watchdog.pending_test.zip(result);
    let is_new = test.is_some() || watchdog.check.as_ref() != Some(&check);
    is_new.then(|| Report {
        settings_id: watchdog.settings_id(),
        check,
        test,
    })
}
