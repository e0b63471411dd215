//! The thread that runs a node's campaigns, one after another.

use super::candidate::Candidate;
use super::events::Level;
use super::follower::Follower;
use super::pending::Promise;
use super::{Error, ErrorKind, Leader, State, term};
use crate::process::threads;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

pub(super) type Campaign<S> = Promise<Result<Leader<S>, Error>>;

/// Starts the thread. It exits when the sender is gone and the last term has ended.
pub(super) fn start<S: State + 'static>(
    candidate: Arc<Candidate>,
    follower: Arc<Follower<S>>,
) -> Result<Sender<Campaign<S>>, Error> {
    let (sender, campaigns) = channel();
    let serve = move || {
        // This thread feeds the arbiter, which reports a lack of privileges itself.
        let _reported = candidate.options.scheduling.apply_to_thread();
        for campaign in campaigns {
            run(&candidate, &follower, campaign);
        }
    };
    threads::spawn("election", serve).map_err(|_| Error::thread_failed())?;
    Ok(sender)
}

/// Contends until the campaign is won and its term is over, or it is abandoned or hopeless.
fn run<S: State + 'static>(
    candidate: &Arc<Candidate>,
    follower: &Arc<Follower<S>>,
    campaign: Campaign<S>,
) {
    let mut campaign = Some(campaign);
    while campaign.as_ref().is_some_and(|it| !it.is_abandoned()) {
        let (error, pause) = match term::run(candidate, follower, &mut campaign) {
            Ok(end) => (end.failure.map(|it| explain(it, follower)), end.pause),
            Err(error) => (Some(error), candidate.times().challenge_wait),
        };
        if let Some(error) = error {
            candidate.events.emit(Level::Warning, &error);
            if let Some(hopeless) = campaign.take_if(|_| !error.is_transient()) {
                hopeless.fulfil(Err(error));
            }
        }
        std::thread::sleep(pause);
    }
}

/// Replaces a refusal by the log's own, which says what differs. A node that was paused while the
/// log got other times meets the new key, or fails its claim, before it has read the new label.
fn explain<S: State + 'static>(error: Error, follower: &Follower<S>) -> Error {
    if !matches!(error.kind(), ErrorKind::InUse | ErrorKind::InvalidInput) {
        return error;
    }
    let of_the_log = follower.catch_up(|| false).err();
    (of_the_log.filter(|it| it.kind() == ErrorKind::InvalidInput)).unwrap_or(error)
}
