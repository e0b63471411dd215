//! Decides which run of a node's self-check answers a request.
//!
//! The asker repeats its request until the reply arrives, so a repeat can cross the reply. Such a
//! repeat must not start a run: the asker's next check would join that run, and get a result from
//! before whatever the operator has changed in between.

use quorum_core::ids::NodeNumber;

/// The node that asks, and its ticket.
pub(super) type Request = (NodeNumber, u64);

/// The requests that wait for a result, and the last result that was sent.
#[derive(Debug, Default)]
pub(super) struct Requests<T> {
    /// The requests for the current run; empty if none is running.
    waiting: Vec<Request>,
    answered: Vec<Request>,
    last_result: T,
    /// The answered requests to which a reply is due: the first, or another after a repeat.
    due: Vec<Request>,
}

impl<T> Requests<T> {
    /// Records a request, and returns whether it needs a new run.
    pub(super) fn add(&mut self, request: Request) -> bool {
        let is_answered = self.answered.contains(&request);
        let needs_run = !is_answered && self.waiting.is_empty();
        let list = if is_answered {
            &mut self.due
        } else {
            &mut self.waiting
        };
        if !list.contains(&request) {
            list.push(request);
        }
        needs_run
    }

    /// Forgets the requests for a run that could not start.
    pub(super) fn abandon(&mut self) {
        self.waiting.clear();
    }

    /// Stores the result of the current run, which makes a reply due to each of its requests.
    pub(super) fn finish(&mut self, result: T) {
        self.last_result = result;
        self.answered = std::mem::take(&mut self.waiting);
        self.due.clone_from(&self.answered);
    }

    /// Returns the requests to which a reply is due, and the result for them.
    pub(super) fn take_due(&mut self) -> (Vec<Request>, &mut T) {
        (std::mem::take(&mut self.due), &mut self.last_result)
    }
}

#[cfg(test)]
mod tests {
    use super::{NodeNumber, Request, Requests};

    const FIRST: Request = (NodeNumber(1), 7);
    const SECOND: Request = (NodeNumber(1), 8);

    #[test]
    fn concurrent_requests_share_a_run() {
        let mut requests = Requests::default();
        let starts = [FIRST, FIRST, SECOND].map(|request| requests.add(request));
        assert_eq!(starts, [true, false, false]);
        assert_eq!(requests.take_due().0, []);
        requests.finish("result");
        assert_eq!(requests.take_due(), (vec![FIRST, SECOND], &mut "result"));
        assert_eq!(requests.take_due().0, []);
    }

    #[test]
    fn repeat_that_crosses_its_reply_leaves_the_next_check_a_run_of_its_own() {
        let mut requests = Requests::default();
        assert!(requests.add(FIRST));
        requests.finish("before the change");
        requests.take_due();

        assert!(!requests.add(FIRST));
        assert!(requests.add(SECOND));
        assert_eq!(requests.take_due(), (vec![FIRST], &mut "before the change"));
        requests.finish("after it");
        assert_eq!(requests.take_due(), (vec![SECOND], &mut "after it"));
    }
}
