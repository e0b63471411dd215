//! Lets the senders of a large cluster dial one after another.

use crate::comms::dial_pacer::DialPacer;
use quorum_core::ids::NodeNumber;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, watch};

#[derive(Debug, Default)]
pub(super) struct DialQueue {
    /// Held by the first sender in the queue. The lock is fair.
    front: Mutex<()>,
    pacer: Mutex<DialPacer>,
    /// The nodes that are dialled without waiting.
    pub(super) urgent: watch::Sender<BTreeSet<NodeNumber>>,
}

impl DialQueue {
    /// Waits until `node` may be dialled.
    pub(super) async fn wait_for_turn(&self, node: NodeNumber) {
        let turn = async {
            let _front = self.front.lock().await;
            while let Err(wait) = self.try_dial().await {
                tokio::time::sleep(wait).await;
            }
        };
        let mut urgent = self.urgent.subscribe();
        tokio::select! {
            biased;
            _ = urgent.wait_for(|urgent| urgent.contains(&node)) => {}
            () = turn => {}
        }
    }

    async fn try_dial(&self) -> Result<(), Duration> {
        self.pacer.lock().await.try_dial(Instant::now())
    }

    pub(super) async fn on_connected(&self, took: Duration, peers: usize) {
        self.pacer.lock().await.on_connected(took, peers);
    }
}
