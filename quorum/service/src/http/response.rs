//! HTTP responses: a document, a stream of lines, or a refusal with its status.

use crate::base::client::JSON;
use crate::base::client::reply::Freshness;
use hyper::body::{Body, Bytes, Frame, SizeHint};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use quorum_api::admin::{Failed, POSITION_HEADER, Problem, STALE_HEADER};
use serde::Serialize;
use std::convert::Infallible;
use std::fs::File;
use std::io::{Read, Take};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc;

/// A problem, and the HTTP status that it is sent with.
#[derive(Debug)]
pub(super) struct Refusal {
    status: StatusCode,
    problem: Problem,
}

impl Refusal {
    pub(super) const fn new(status: StatusCode, problem: Problem) -> Self {
        Self { status, problem }
    }

    pub(super) fn into_response(self) -> Response<ResponseBody> {
        let mut response = document_response(&Failed {
            error: self.problem,
        });
        *response.status_mut() = self.status;
        response
    }
}

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Self {
        let status = match problem.code {
            1 => StatusCode::BAD_REQUEST,
            2 => StatusCode::SERVICE_UNAVAILABLE,
            33 => StatusCode::GATEWAY_TIMEOUT,
            105 => StatusCode::NOT_FOUND,
            112 => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::CONFLICT,
        };
        Self { status, problem }
    }
}

/// Responds with a short document of strings and numbers, whose serialization cannot fail.
pub(super) fn document_response(document: &impl Serialize) -> Response<ResponseBody> {
    let bytes = serde_json::to_vec(document).unwrap_or_default();
    response(StatusCode::OK, JSON, ResponseBody::Whole(bytes.into()))
}

pub(super) const JSON_LINES: &str = "application/jsonl";

pub(super) fn response(
    status: StatusCode,
    kind: &'static str,
    body: ResponseBody,
) -> Response<ResponseBody> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let kind = HeaderValue::from_static(kind);
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

/// Adds the headers that say how current a read is.
pub(super) fn with_freshness(
    mut response: Response<ResponseBody>,
    freshness: Option<&Freshness>,
) -> Response<ResponseBody> {
    let Some(freshness) = freshness else {
        return response;
    };
    let headers = response.headers_mut();
    // Cannot fail: a position has only digits and a dot.
    if let Ok(position) = HeaderValue::try_from(freshness.position.to_string()) {
        headers.insert(POSITION_HEADER, position);
    }
    if freshness.is_stale {
        headers.insert(STALE_HEADER, HeaderValue::from_static("true"));
    }
    response
}

/// Number of bytes that are read from a file at a time.
const PIECE_BYTES: u64 = 64 << 10;

/// The body of a response.
pub(super) enum ResponseBody {
    /// One document, which is emptied once sent.
    Whole(Bytes),
    /// The rest of a document in a memory file, whose reads never block.
    File(Take<File>),
    /// A stream of lines.
    Lines(mpsc::Receiver<Bytes>),
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = match &mut *self {
            Self::Whole(bytes) if bytes.is_empty() => Poll::Ready(None),
            Self::Whole(bytes) => Poll::Ready(Some(std::mem::take(bytes))),
            Self::File(file) => {
                let mut piece = Vec::new();
                // After an error, the client notices that the body is too short.
                let read = file.take(PIECE_BYTES).read_to_end(&mut piece);
                Poll::Ready(read.is_ok_and(|count| count > 0).then(|| piece.into()))
            }
            Self::Lines(lines) => lines.poll_recv(context),
        };
        next.map(|next| next.map(|bytes| Ok(Frame::data(bytes))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::File(file) => SizeHint::with_exact(file.limit()),
            Self::Lines(_) => SizeHint::default(),
        }
    }
}
