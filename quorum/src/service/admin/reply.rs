//! How the node answers a request, once.

use super::Problem;
use hyper::body::Bytes;
use quorum_core::ids::Position;
use serde::Serialize;
use std::fmt;
use std::sync::{Arc, OnceLock};
use tokio::sync::{mpsc, oneshot};

/// Lines that wait for a slow reader.
pub(super) const LINES_MAX: usize = 64;

/// What is left to do for an answer. It is done on the threads of administration.
pub(super) enum Answer {
    /// Makes the one document.
    Document(Make),
    /// The same, and that takes long enough to hold up others.
    Look(Make),
    /// Writes line after line, for as long as it wants.
    Stream(Box<dyn FnOnce(LineWriter) + Send>),
    /// There is none.
    Problem(Problem),
}

/// Makes a document.
pub(super) type Make = Box<dyn FnOnce() -> serde_json::Result<Vec<u8>> + Send>;

/// Answers on their way to the tasks of their requests.
pub(super) type Answered = Vec<(oneshot::Sender<Answer>, Answer)>;

/// The way back to whoever asked. Without an answer the sender is told that the outcome is unknown.
pub struct Reply {
    pub(super) whom: oneshot::Sender<Answer>,
    /// One queue for all answers: those that go together wake the thread of administration once.
    pub(super) post: mpsc::UnboundedSender<Answered>,
    /// Shared with the task that writes the headers of the response.
    pub(super) freshness: Arc<OnceLock<Freshness>>,
}

/// How current the state is from which a read is answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Freshness {
    pub(super) position: Position,
    pub(super) is_stale: bool,
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}

impl Reply {
    /// Records the state that a read is answered from. The first call counts.
    pub(in crate::service) fn mark(&self, position: Position, is_stale: bool) {
        self.freshness
            .get_or_init(|| Freshness { position, is_stale });
    }

    /// Answers with one document. It is written on another thread than this one.
    pub fn answer(self, document: impl Serialize + Send + 'static) {
        self.send(document_of(document));
    }

    /// The same, when the others in this envelope go.
    pub fn answer_with(self, others: &mut Envelope, document: impl Serialize + Send + 'static) {
        others.answers.push((self.whom, document_of(document)));
        others.post.get_or_insert(self.post);
    }

    /// Answers with what this finds out, on a thread where that holds up nobody. Of those who only look one has a turn at a time.
    pub fn look<T: Serialize>(self, find: impl FnOnce() -> T + Send + 'static) {
        self.send(Answer::Look(Box::new(move || serde_json::to_vec(&find()))));
    }

    /// Answers that it was not done, and why.
    pub fn fail(self, problem: Problem) {
        self.send(Answer::Problem(problem));
    }

    /// Answers with a stream of documents, a line each. `write` runs on a thread of its own, may wait as it likes, and ends
    /// when the writer says that nobody reads any more.
    pub fn stream(self, write: impl FnOnce(LineWriter) + Send + 'static) {
        self.send(Answer::Stream(Box::new(write)));
    }

    /// Does anybody still wait for it?
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        !self.whom.is_closed()
    }

    fn send(self, answer: Answer) {
        // Who has gone asks again.
        drop(self.post.send(vec![(self.whom, answer)]));
    }
}

fn document_of(document: impl Serialize + Send + 'static) -> Answer {
    Answer::Document(Box::new(move || serde_json::to_vec(&document)))
}

/// Answers of one service that go out together, when this is dropped.
#[derive(Default)]
pub struct Envelope {
    answers: Answered,
    post: Option<mpsc::UnboundedSender<Answered>>,
}

impl fmt::Debug for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} answers", self.answers.len())
    }
}

impl Drop for Envelope {
    fn drop(&mut self) {
        if let Some(post) = &self.post {
            // Who has gone asks again.
            drop(post.send(std::mem::take(&mut self.answers)));
        }
    }
}

/// Writes the lines of a stream.
#[derive(Debug)]
pub struct LineWriter(pub(super) mpsc::Sender<Bytes>);

/// Nobody reads any more.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("nobody reads any more")]
pub struct Gone;

impl LineWriter {
    /// Writes one document as a line, and waits while the reader is slow.
    ///
    /// # Errors
    /// [`Gone`].
    pub fn write(&mut self, document: &impl Serialize) -> Result<(), Gone> {
        // A document that cannot be written is left out, and not the ones behind it.
        let Ok(mut line) = serde_json::to_vec(document) else {
            return Ok(());
        };
        line.push(b'\n');
        self.0.blocking_send(line.into()).map_err(|_closed| Gone)
    }

    /// Does anybody still read? For a writer that has nothing to write at the moment.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        !self.0.is_closed()
    }
}
