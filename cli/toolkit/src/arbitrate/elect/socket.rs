//! The socket to the command, with one thread for each direction.
//!
//! Invariants:
//! * Sending never blocks, so a command that does not read cannot delay the end of its term.
//! * Memory is bounded. A request is read only while few enough replies are outstanding, and a
//!   stream makes its next message only after the previous one has been written.

use super::protocol::{Code, Event, Id, LINE_BYTES_MAX, Malformed, Message, Operation, Request};
use crate::common::report::Merged;
use quorum_arbiter::process::threads;
use serde::Serialize;
use std::future::poll_fn;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::task::Poll;

/// The most requests whose last reply has not been written.
const OUTSTANDING_MAX: usize = 512;

/// A message, and what to do once it has been written.
type Outgoing = (Message, Box<dyn FnOnce() + Send>);

/// Queues messages for the command.
#[derive(Clone)]
pub(super) struct Outbox(Sender<Outgoing>);

/// The way to reply to one request, which is outstanding until this is gone.
pub(super) struct Reply {
    pub(super) id: Option<Id>,
    outbox: Outbox,
    permit: Permit,
}

/// Lets the reader take another request when it is dropped.
struct Permit(Sender<()>);

impl Drop for Permit {
    fn drop(&mut self) {
        let _reader_has_exited = self.0.send(());
    }
}

#[derive(Serialize)]
struct SchemaField {
    schema: &'static str,
}

/// Starts the threads. `deliver` gets each valid request.
pub(super) fn start(
    socket: UnixStream,
    deliver: impl Fn(Operation, Reply) + Send + 'static,
) -> io::Result<Outbox> {
    let (sender, messages) = channel::<Outgoing>();
    let mut writer = socket.try_clone()?;
    threads::spawn("elect-write", move || {
        for (message, when_written) in messages {
            let schema = "elect-message/1";
            let line = serde_json::to_string(&Merged::new(message, SchemaField { schema }));
            let _command_has_exited = line.map(|line| writer.write_all((line + "\n").as_bytes()));
            when_written();
        }
    })?;
    let outbox = Outbox(sender);
    let for_replies = outbox.clone();
    threads::spawn("elect-read", move || read(socket, &for_replies, deliver))?;
    Ok(outbox)
}

fn read(socket: UnixStream, outbox: &Outbox, deliver: impl Fn(Operation, Reply)) -> io::Result<()> {
    let mut socket = BufReader::new(socket);
    let (returned, permits) = channel();
    (0..OUTSTANDING_MAX).for_each(|_| drop(Permit(returned.clone())));
    for () in permits {
        let permit = Permit(returned.clone());
        let mut line = Vec::new();
        let mut bounded = socket.by_ref().take(LINE_BYTES_MAX as u64);
        if bounded.read_until(b'\n', &mut line)? == 0 {
            break;
        }
        let reply = |id| Reply {
            id,
            outbox: outbox.clone(),
            permit,
        };
        if !line.ends_with(b"\n") {
            let why = format!("a request must end with a newline within {LINE_BYTES_MAX} bytes");
            reply(None).finish(Event::error(Code::Invalid, why));
            socket.skip_until(b'\n')?;
        } else if !line.trim_ascii().is_empty() {
            match Request::parse(&line) {
                Ok(Request { id, operation }) => deliver(operation, reply(id)),
                Err(Malformed { id, why }) => reply(id).finish(Event::error(Code::Invalid, why)),
            }
        }
    }
    Ok(())
}

impl Outbox {
    /// Sends a message that replies to no request.
    pub(super) fn notify(&self, event: Event) {
        self.send(Message { event, id: None }, || {});
    }

    fn send(&self, message: Message, when_written: impl FnOnce() + Send + 'static) {
        let _writer_outlives_senders = self.0.send((message, Box::new(when_written)));
    }
}

impl Reply {
    /// Sends the request's last reply.
    pub(super) fn finish(self, event: Event) {
        let Self { id, outbox, permit } = self;
        outbox.send(Message { event, id }, move || drop(permit));
    }

    /// Sends one message of a stream, and waits until it has been written.
    pub(super) async fn update(&self, event: Event) {
        let id = self.id.clone();
        let mut unsent = Some(Message { event, id });
        let is_written = Arc::new(AtomicBool::new(false));
        poll_fn(|context| {
            if let Some(message) = unsent.take() {
                let (is_written, waker) = (Arc::clone(&is_written), context.waker().clone());
                self.outbox.send(message, move || {
                    is_written.store(true, Ordering::Release);
                    waker.wake();
                });
            }
            if is_written.load(Ordering::Acquire) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }
}
