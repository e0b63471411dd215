//! The thread that allocates serial numbers for reservation keys. Allocation has its own thread
//! because it syncs a file, which can take seconds.
//!
//! Whenever the disk's state is read, this node's highest registered serial is recorded. Comparing
//! it with the high-water mark reveals a mark that was restored from a backup.

use super::alarm::Alarm;
use super::notice::{ArbiterEvent, Notices};
use super::serials::{Block, Serials};
use quorum_protocol::arbitration::{ClusterTag, KeyParts, NodeNumber, is_canary};
use scsi::reservation::{Answer, Exchange, PersistentState, Reply};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, SyncSender, sync_channel};

/// Capacity of the request queue. The state machine requests one block of serial numbers at a time.
const REQUESTS_MAX: usize = 2;

/// The driver's handle to the serial worker.
pub(super) struct SerialWorker {
    requests: SyncSender<Option<u32>>,
    cluster: ClusterTag,
    node: NodeNumber,
    /// The highest serial seen among this node's registered keys on the disk.
    highest: Option<u32>,
}

impl SerialWorker {
    /// Starts the thread, which exits when the handle is dropped.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub(super) fn start(
        serials: Serials,
        (cluster, node): (ClusterTag, NodeNumber),
        blocks: Sender<io::Result<Block>>,
        notices: Notices,
        alarm: Arc<Alarm>,
    ) -> io::Result<Self> {
        let (requests, requests_in) = sync_channel(REQUESTS_MAX);
        std::thread::Builder::new()
            .name(String::from("serials"))
            .spawn(move || {
                serve_block_requests(serials, &requests_in, &blocks, &notices, &alarm);
            })?;
        Ok(Self {
            requests,
            cluster,
            node,
            highest: None,
        })
    }

    /// Requests a block of key serial numbers above the highest serial number seen on the disk.
    pub(super) fn request_block(&self) {
        let asked = self.requests.try_send(self.highest);
        assert!(asked.is_ok(), "only one block is requested at a time");
    }

    /// Records the serial numbers of this node's keys that appear in a response from the disk.
    pub(super) fn observe(&mut self, exchange: &Exchange) {
        if let Answer::Done(Reply::State(state)) = &exchange.answer {
            self.observe_state(state);
        }
    }

    fn observe_state(&mut self, state: &PersistentState) {
        let serials = state
            .registrations
            .iter()
            .filter(|registration| !is_canary(registration.key))
            .filter_map(|registration| KeyParts::decode(registration.key))
            .filter(|parts| parts.cluster == self.cluster && parts.node == self.node)
            .map(|parts| parts.serial);
        self.highest = self.highest.into_iter().chain(serials).max();
    }
}

fn serve_block_requests(
    mut serials: Serials,
    requests: &Receiver<Option<u32>>,
    blocks: &Sender<io::Result<Block>>,
    notices: &Notices,
    alarm: &Alarm,
) {
    while let Ok(registered) = requests.recv() {
        let block = serials.allocate_block(registered).map(|(block, warnings)| {
            warnings
                .into_iter()
                .for_each(|notice| notices.emit(ArbiterEvent::Serials(notice)));
            block
        });
        if blocks.send(block).is_err() {
            return;
        }
        alarm.ring();
    }
}
