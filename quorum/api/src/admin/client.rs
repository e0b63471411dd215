//! The client with which `qctl` sends requests to the local service.

use super::address::uri;
use super::blocking::BlockingRuntime;
use super::typed::EncodedRequest;
use super::{
    Failed, LATEST, POSITION_HEADER, Problem, REPLY_BYTES_MAX, STALE_HEADER, WITHIN_HEADER,
};
use crate::documents::Changed;
use crate::requests::{self, Method, Terms};
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use quorum_core::ids::Position;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::UnixStream;

/// Extra time beyond a request's timeout, so that the service can report the timeout itself.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(2);

/// A blocking client for the service on this host.
#[derive(Clone, Debug)]
pub struct AdminClient {
    socket: PathBuf,
}

/// The result of a read, and how current it is.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Reading<T> {
    /// The value that was read.
    pub value: T,
    /// The position of the node's replica, or `None` from a service before version 0.1.3.
    pub position: Option<Position>,
    /// Whether the node had no current lease, in which case the cluster may have a newer state.
    pub is_stale: bool,
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// The service is not running on this host.
    #[error("the cluster service is not running on this node (cannot connect to {})", .0.display())]
    NotRunning(PathBuf),
    /// The user may not connect to the service.
    #[error("permission denied while connecting to the cluster service (at {})", .0.display())]
    NotPermitted(PathBuf),
    /// The service refused or failed the request, or a name is invalid.
    #[error("{0}")]
    Problem(Problem),
    /// The connection broke. The request may still have been carried out.
    #[error("no response from the cluster service: {0}")]
    Broken(String),
    /// A local error, such as a failure to create a socket.
    #[error("cannot contact the cluster service: {0}")]
    Host(io::Error),
}

impl AdminClient {
    /// Creates a client for the service at `socket`.
    #[must_use]
    pub fn new(socket: &Path) -> Self {
        Self {
            socket: socket.to_owned(),
        }
    }

    /// Sends a request and waits for its reply.
    ///
    /// # Errors
    /// [`AdminError`].
    pub fn ask<R: requests::Request>(
        &self,
        request: &R,
        within: Duration,
    ) -> Result<R::Answer, AdminError> {
        const {
            assert!(
                !matches!(R::METHOD, Method::Stream),
                "use `follow` for a stream, not `ask`"
            );
        }
        let parts = EncodedRequest::of(request)?;
        match R::METHOD {
            Method::Get | Method::Stream => {
                let query = parts.query();
                let query = query.iter().map(|(name, text)| (*name, text.as_str()));
                self.get(&parts.path, &query.collect::<Vec<_>>(), within)
            }
            Method::Post => self.post(&parts.path, &parts.fields, within),
        }
    }

    /// Reads from this node's database replica, and reports how current the replica is.
    ///
    /// # Errors
    /// [`AdminError`].
    pub fn read<R: requests::Request>(
        &self,
        request: &R,
        within: Duration,
    ) -> Result<Reading<R::Answer>, AdminError> {
        self.read_with(request, None, within)
    }

    /// Reads the latest state. It includes every change that any node acknowledged before this
    /// call.
    ///
    /// # Errors
    /// [`AdminError`], also if no owner of the quorum disk confirms the state in time.
    pub fn read_latest<R: requests::Request>(
        &self,
        request: &R,
        within: Duration,
    ) -> Result<Reading<R::Answer>, AdminError> {
        self.read_with(request, Some((LATEST, "true")), within)
    }

    fn read_with<R: requests::Request>(
        &self,
        what: &R,
        more: Option<(&str, &str)>,
        within: Duration,
    ) -> Result<Reading<R::Answer>, AdminError> {
        const {
            assert!(matches!(R::METHOD, Method::Get), "only a GET is a read");
        }
        let parts = EncodedRequest::of(what)?;
        let query = parts.query();
        let query = query.iter().map(|(name, text)| (*name, text.as_str()));
        let uri = uri(&parts.path, &query.chain(more).collect::<Vec<_>>());
        self.exchange(build_request("GET", &uri, within, Vec::new())?, within)
    }

    /// Requests a change to the cluster, with the given terms.
    ///
    /// # Errors
    /// [`AdminError`].
    pub fn change<R: requests::Request<Answer = Changed>>(
        &self,
        request: &R,
        terms: &Terms,
        within: Duration,
    ) -> Result<Changed, AdminError> {
        let parts = EncodedRequest::of(request)?.with_terms(terms)?;
        self.post(&parts.path, &parts.fields, within)
    }

    /// Sends a streaming request, and returns an iterator over the replies.
    ///
    /// # Errors
    /// [`AdminError`].
    pub fn follow<R: requests::Request>(
        &self,
        request: &R,
    ) -> Result<impl Iterator<Item = Result<R::Answer, AdminError>> + use<R>, AdminError> {
        const {
            assert!(
                matches!(R::METHOD, Method::Stream),
                "only a stream can be followed"
            );
        }
        let parts = EncodedRequest::of(request)?;
        let query = parts.query();
        let query = query.iter().map(|(name, text)| (*name, text.as_str()));
        let lines = self.stream(&parts.path, &query.collect::<Vec<_>>())?;
        let read = |line| {
            serde_json::from_value(line).map_err(|error| AdminError::Broken(error.to_string()))
        };
        Ok(lines.map(move |line| line.and_then(read)))
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// [`AdminError`].
    pub fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
        within: Duration,
    ) -> Result<T, AdminError> {
        let request = build_request("GET", &uri(path, query), within, Vec::new())?;
        Ok(self.exchange(request, within)?.value)
    }

    /// Sends a POST request.
    ///
    /// # Errors
    /// [`AdminError`].
    pub fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
        within: Duration,
    ) -> Result<T, AdminError> {
        let body = serde_json::to_vec(body).map_err(|error| AdminError::Host(error.into()))?;
        let request = build_request("POST", &uri(path, &[]), within, body)?;
        Ok(self.exchange(request, within)?.value)
    }

    /// Reads a stream of documents until it ends. To resume, request the documents after the last
    /// position received.
    ///
    /// # Errors
    /// [`AdminError`].
    pub fn stream(&self, path: &str, query: &[(&str, &str)]) -> Result<Lines, AdminError> {
        let header_timeout = Duration::from_secs(30);
        let request = build_request("GET", &uri(path, query), header_timeout, Vec::new())?;
        let runtime = BlockingRuntime::new()?;
        let body = runtime.block_on(async {
            let response = self.send(request);
            let response = tokio::time::timeout(header_timeout + TIMEOUT_MARGIN, response).await;
            let response = response.map_err(|_elapsed| timeout_error())??;
            if response.status() != StatusCode::OK {
                return Err(parse_error_reply(&read_body(response).await?));
            }
            Ok(response.into_body())
        })?;
        Ok(Lines {
            runtime,
            body: Some(body),
            read: Vec::new(),
        })
    }

    fn exchange<T: DeserializeOwned>(
        &self,
        request: Request<Full<Bytes>>,
        within: Duration,
    ) -> Result<Reading<T>, AdminError> {
        let (status, headers, bytes) = BlockingRuntime::new()?.block_on(async {
            let answered = tokio::time::timeout(within.saturating_add(TIMEOUT_MARGIN), async {
                let response = self.send(request).await?;
                let (status, headers) = (response.status(), response.headers().clone());
                Ok((status, headers, read_body(response).await?))
            });
            answered.await.map_err(|_elapsed| timeout_error())?
        })?;
        if status != StatusCode::OK {
            return Err(parse_error_reply(&bytes));
        }
        let value = serde_json::from_slice(&bytes);
        let header = |name: &str| headers.get(name)?.to_str().ok();
        Ok(Reading {
            value: value.map_err(|error| AdminError::Broken(error.to_string()))?,
            position: header(POSITION_HEADER).and_then(|text| text.parse().ok()),
            is_stale: header(STALE_HEADER) == Some("true"),
        })
    }

    async fn send(&self, request: Request<Full<Bytes>>) -> Result<Response<Incoming>, AdminError> {
        let stream = UnixStream::connect(&self.socket).await;
        let stream = stream.map_err(|error| self.unreachable_error(error))?;
        let broken = |error: hyper::Error| AdminError::Broken(error.to_string());
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .map_err(broken)?;
        // Connection errors surface through the response.
        drop(tokio::spawn(connection));
        sender.send_request(request).await.map_err(broken)
    }

    fn unreachable_error(&self, error: io::Error) -> AdminError {
        let is = |kind| error.kind() == kind;
        if is(io::ErrorKind::NotFound) || is(io::ErrorKind::ConnectionRefused) {
            AdminError::NotRunning(self.socket.clone())
        } else if is(io::ErrorKind::PermissionDenied) {
            AdminError::NotPermitted(self.socket.clone())
        } else {
            AdminError::Host(error)
        }
    }
}

/// An iterator over the documents of a stream.
#[derive(Debug)]
pub struct Lines {
    runtime: BlockingRuntime,
    body: Option<Incoming>,
    read: Vec<u8>,
}

impl Iterator for Lines {
    type Item = Result<serde_json::Value, AdminError>;

    /// Waits for the next document. Returns `None` when the service has closed the stream cleanly.
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(end) = self.read.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.read.drain(..=end).collect();
                let document = serde_json::from_slice(&line);
                return Some(document.map_err(|error| AdminError::Broken(error.to_string())));
            }
            let body = self.body.as_mut()?;
            let broken = |error: hyper::Error| AdminError::Broken(error.to_string());
            let frame = async { body.frame().await.transpose().map_err(broken) };
            let why = match self.runtime.block_on(frame) {
                Ok(Some(frame)) if self.read.len() <= REPLY_BYTES_MAX => {
                    self.read.extend(frame.into_data().into_iter().flatten());
                    continue;
                }
                Ok(Some(_)) => AdminError::Broken("unterminated line".to_owned()),
                Err(why) => why,
                Ok(None) => {
                    self.body = None;
                    return None;
                }
            };
            self.body = None;
            return Some(Err(why));
        }
    }
}

fn build_request(
    method: &str,
    uri: &str,
    within: Duration,
    body: Vec<u8>,
) -> Result<Request<Full<Bytes>>, AdminError> {
    Request::builder()
        .method(method)
        .uri(format!("{}{uri}", requests::openapi::PREFIX))
        .header("host", "qctl")
        .header(WITHIN_HEADER, within.as_millis().to_string())
        .body(Full::new(body.into()))
        .map_err(|error| AdminError::Host(io::Error::other(error)))
}

async fn read_body(response: Response<Incoming>) -> Result<Bytes, AdminError> {
    let body = Limited::new(response.into_body(), REPLY_BYTES_MAX);
    let body = body.collect().await;
    let body = body.map_err(|error| AdminError::Broken(error.to_string()))?;
    Ok(body.to_bytes())
}

fn timeout_error() -> AdminError {
    AdminError::Broken("deadline exceeded".to_owned())
}

fn parse_error_reply(bytes: &[u8]) -> AdminError {
    match serde_json::from_slice::<Failed>(bytes) {
        Ok(failed) => AdminError::Problem(failed.error),
        Err(error) => AdminError::Broken(error.to_string()),
    }
}
