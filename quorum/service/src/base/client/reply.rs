//! The one-shot handle through which the node replies to a request.

use crate::base::client::JSON;
use hyper::body::Bytes;
use quorum_api::admin::Problem;
use quorum_core::ids::Position;
use serde::Serialize;
use std::fmt;
use std::fs::File;
use std::io::Take;
use std::sync::{Arc, OnceLock};
use std::task::Waker;
use tokio::sync::{mpsc, oneshot};

/// Maximum number of lines buffered for a slow reader.
pub(crate) const LINES_MAX: usize = 64;

/// The remaining work for a reply, which runs on the administration threads.
pub(crate) enum ReplyWork {
    /// Serializes one document.
    Document(DocumentBuilder),
    /// Builds one document of this media type. The work could delay other requests.
    Expensive(&'static str, DocumentBuilder),
    /// A document in a memory file, with its length as the limit.
    File(Take<File>),
    /// Writes any number of lines.
    Stream(Box<dyn FnOnce(LineWriter) + Send>),
    /// The request failed.
    Problem(Problem),
}

/// A function that builds and serializes a document.
pub(crate) type DocumentBuilder = Box<dyn FnOnce() -> serde_json::Result<Vec<u8>> + Send>;

/// A batch of replies, each with the channel to its request's task.
pub(crate) type ReplyBatch = Vec<(oneshot::Sender<ReplyWork>, ReplyWork)>;

/// The handle for replying to a request. If it is dropped, the client gets an error with an unknown
/// outcome.
pub struct Reply {
    pub(crate) requester: oneshot::Sender<ReplyWork>,
    /// The queue for all replies, so that a batch wakes the administration thread once.
    pub(crate) queue: mpsc::UnboundedSender<ReplyBatch>,
    /// Shared with the task that writes the headers of the response.
    pub(crate) freshness: Arc<OnceLock<Freshness>>,
}

/// The freshness of the state from which a read was served.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Freshness {
    pub(crate) position: Position,
    pub(crate) is_stale: bool,
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}

impl Reply {
    /// Records the position and staleness of the state from which a read is served. Only the first
    /// call has an effect.
    pub(crate) fn record_freshness(&self, position: Position, is_stale: bool) {
        self.freshness
            .get_or_init(|| Freshness { position, is_stale });
    }

    /// Replies with one document, which is serialized on another thread.
    pub fn answer(self, document: impl Serialize + Send + 'static) {
        self.send(document_of(document));
    }

    /// Like `answer`, but adds the reply to the batch `others`, whose replies are sent together.
    pub(crate) fn answer_with(
        self,
        others: &mut Envelope,
        document: impl Serialize + Send + 'static,
    ) {
        others.replies.push((self.requester, document_of(document)));
        others.queue.get_or_insert(self.queue);
    }

    /// Replies with the result of `find`, which runs on a thread where it blocks no other work. For
    /// read-only callers, only one `find` runs at a time.
    pub(crate) fn answer_in_background<T: Serialize>(
        self,
        find: impl FnOnce() -> T + Send + 'static,
    ) {
        self.answer_with_json(move || serde_json::to_vec(&find()));
    }

    /// Like `answer_in_background`, for a document that the caller encodes.
    pub(crate) fn answer_with_json(
        self,
        encode: impl FnOnce() -> serde_json::Result<Vec<u8>> + Send + 'static,
    ) {
        self.send(ReplyWork::Expensive(JSON, Box::new(encode)));
    }

    /// Replies with the JSON in a memory file, which this process never holds as a whole.
    pub(crate) fn answer_with_file(self, json: Take<File>) {
        self.send(ReplyWork::File(json));
    }

    /// Like `answer_in_background`, for a document that is not JSON.
    pub(crate) fn answer_with_text(
        self,
        media_type: &'static str,
        write: impl FnOnce() -> String + Send + 'static,
    ) {
        let build = Box::new(move || Ok(write().into_bytes()));
        self.send(ReplyWork::Expensive(media_type, build));
    }

    /// Replies with an error.
    pub fn fail(self, problem: Problem) {
        self.send(ReplyWork::Problem(problem));
    }

    /// Replies with a stream of documents, one per line. `write` runs on its own thread and may
    /// block. It must return when the writer reports that the client is gone.
    pub fn stream(self, write: impl FnOnce(LineWriter) + Send + 'static) {
        self.send(ReplyWork::Stream(Box::new(write)));
    }

    /// Returns whether the client is still waiting.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        !self.requester.is_closed()
    }

    /// Like [`Self::is_wanted`], and has `waker` woken when the client stops waiting.
    pub(crate) fn is_wanted_until_woken(&mut self, waker: &Waker) -> bool {
        let mut context = std::task::Context::from_waker(waker);
        self.requester.poll_closed(&mut context).is_pending()
    }

    fn send(self, answer: ReplyWork) {
        // A client that has disconnected can retry.
        drop(self.queue.send(vec![(self.requester, answer)]));
    }
}

fn document_of(document: impl Serialize + Send + 'static) -> ReplyWork {
    ReplyWork::Document(Box::new(move || serde_json::to_vec(&document)))
}

/// A batch of replies from one service. Dropping the batch sends all its replies together.
#[derive(Default)]
pub struct Envelope {
    replies: ReplyBatch,
    queue: Option<mpsc::UnboundedSender<ReplyBatch>>,
}

impl fmt::Debug for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} answers", self.replies.len())
    }
}

impl Drop for Envelope {
    fn drop(&mut self) {
        if let Some(queue) = &self.queue {
            // A client that has disconnected can retry.
            drop(queue.send(std::mem::take(&mut self.replies)));
        }
    }
}

/// Writes the lines of a stream.
#[derive(Debug)]
pub struct LineWriter(pub(crate) mpsc::Sender<Bytes>);

/// The client has stopped reading the stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the client has stopped reading")]
pub struct Gone;

impl LineWriter {
    /// Writes one document as a line, and waits while the reader is slow.
    ///
    /// # Errors
    /// [`Gone`].
    pub fn write(&mut self, document: &impl Serialize) -> Result<(), Gone> {
        // Skip a document that cannot be serialized, and keep the stream going.
        let Ok(mut line) = serde_json::to_vec(document) else {
            return Ok(());
        };
        line.push(b'\n');
        self.0.blocking_send(line.into()).map_err(|_closed| Gone)
    }

    /// Returns whether the client is still reading. Useful while there is nothing to write.
    #[must_use]
    pub fn is_wanted(&self) -> bool {
        !self.0.is_closed()
    }
}
