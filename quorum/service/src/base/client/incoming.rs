//! An incoming request, and the parsing of its typed form from the path, query and body.

use super::reply::Reply;
use hyper::body::Bytes;
use quorum_api::admin::Problem;
use quorum_api::requests::{Method, Request, match_path};
use quorum_core::Instant;
use quorum_core::change::code;
use quorum_core::node::Consent;
use serde::de::value::{Error as TextError, MapDeserializer};
use serde::de::{
    DeserializeOwned, Deserializer, Error as _, IntoDeserializer, Unexpected, Visitor,
};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// An incoming request with its reply handle.
#[derive(Debug)]
pub struct Ask {
    /// The requester.
    pub who: RequesterIdentity,
    /// Whether the request reads or changes.
    pub verb: Verb,
    /// The path, such as `/groups/web`.
    pub path: String,
    /// The query parameters.
    pub query: BTreeMap<String, String>,
    /// When the requester stops waiting.
    pub until: Instant,
    /// The handle for sending the reply.
    pub reply: Reply,
    pub(crate) body: Bytes,
    pub(crate) ingress: Ingress,
    /// Whether the client wants metrics in Prometheus' text format.
    pub(crate) wants_prometheus: bool,
    /// What this node showed when the request arrived, if its change needs a confirmation.
    pub(crate) consent: Option<Consent>,
}

/// How a request has reached this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ingress {
    /// Through the Unix socket.
    Socket,
    /// Over HTTPS, with a token that authorizes this request.
    Token,
}

impl Ask {
    /// Returns whether the requester may make the requested change.
    #[must_use]
    pub fn may_change(&self) -> bool {
        self.is_remote() || self.who.is_operator()
    }

    /// Returns whether the request arrived over the network.
    #[must_use]
    pub fn is_remote(&self) -> bool {
        self.ingress == Ingress::Token
    }

    /// Parses the JSON body.
    ///
    /// # Errors
    /// Returns the problem to reply with if the body is invalid.
    pub fn body<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        let bytes: &[u8] = if self.body.is_empty() {
            b"null"
        } else {
            &self.body
        };
        serde_json::from_slice(bytes).map_err(|error| invalid_request_problem(&error))
    }
}

/// The method of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verb {
    /// A read-only request.
    Get,
    /// A request that may change something.
    Post,
}

/// The requester's identity, according to the kernel or a token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequesterIdentity {
    /// The user ID. An administrative token gets the service's own user ID. Any other token gets an
    /// ID that belongs to no user.
    pub uid: u32,
    /// The user and the node, for the log: `anna@b`.
    pub name: String,
}

impl RequesterIdentity {
    /// Returns whether the user may make changes, as root or the service's own user.
    #[must_use]
    pub fn is_operator(&self) -> bool {
        is_operator(self.uid)
    }
}

pub(crate) fn is_operator(uid: u32) -> bool {
    uid == 0 || uid == nix::unistd::geteuid().as_raw()
}

impl Ask {
    /// Returns whether the method and path match the request type `R`.
    #[must_use]
    pub fn is<R: Request>(&self) -> bool {
        let verb = match R::METHOD {
            Method::Get | Method::Stream => Verb::Get,
            Method::Post => Verb::Post,
        };
        self.verb == verb && match_path(R::PATH, &self.path).is_some()
    }

    /// Parses the request as type `R`.
    ///
    /// # Errors
    /// Returns the problem to reply with if the request is invalid.
    pub fn read<R: Request>(&self) -> Result<R, Problem> {
        let names = match_path(R::PATH, &self.path).unwrap_or_default();
        if self.verb == Verb::Get {
            let text_of = |text| ParameterDeserializer { text };
            let mut texts: BTreeMap<&str, ParameterDeserializer<'_>> = BTreeMap::new();
            let query = self.query.iter();
            texts.extend(query.map(|(name, text)| (name.as_str(), text_of(text.as_str()))));
            texts.extend(names.into_iter().map(|(name, text)| (name, text_of(text))));
            let texts = MapDeserializer::<_, TextError>::new(texts.into_iter());
            return R::deserialize(texts).map_err(|why| invalid_request_problem(&why));
        }
        if names.is_empty()
            && let Some(request) = self.body()?
        {
            return Ok(request);
        }
        let fields: Option<Map<String, Value>> = self.body()?;
        let mut fields = fields.unwrap_or_default();
        let names = names.into_iter();
        fields.extend(names.map(|(name, text)| (name.to_owned(), Value::from(text))));
        serde_json::from_value(Value::Object(fields)).map_err(|why| invalid_request_problem(&why))
    }

    /// Removes the parameter `latest` from the query, and returns its value.
    pub(crate) fn take_latest_parameter(&mut self) -> Result<bool, Problem> {
        let Some(text) = self.query.remove(quorum_api::admin::LATEST) else {
            return Ok(false);
        };
        let text = text.as_str();
        serde::Deserialize::deserialize(ParameterDeserializer { text })
            .map_err(|why| invalid_request_problem(&why))
    }

    /// Parses the request and passes it to `handle`, or replies with the parse error.
    pub(crate) fn parse_and_handle<R: Request>(self, handle: impl FnOnce(Self, R)) {
        match self.read() {
            Ok(request) => handle(self, request),
            Err(problem) => self.reply.fail(problem),
        }
    }
}

pub(crate) fn invalid_request_problem(why: &impl std::fmt::Display) -> Problem {
    Problem::new(
        code::USAGE,
        format!("invalid request: {why}"),
        "use the same version of qctl as the service, or see the service's documentation",
    )
}

/// Deserializes a path segment or query value as the type that the request expects.
struct ParameterDeserializer<'a> {
    text: &'a str,
}

impl IntoDeserializer<'_, TextError> for ParameterDeserializer<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for ParameterDeserializer<'_> {
    type Error = TextError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TextError> {
        visitor.visit_str(self.text)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TextError> {
        match self.text {
            "" | "1" | "true" => visitor.visit_bool(true),
            "0" | "false" => visitor.visit_bool(false),
            other => Err(TextError::invalid_value(
                Unexpected::Str(other),
                &"`true` or `false`",
            )),
        }
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TextError> {
        match self.text.parse() {
            Ok(number) => visitor.visit_u64(number),
            Err(_) => Err(TextError::invalid_value(
                Unexpected::Str(self.text),
                &"a number",
            )),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TextError> {
        visitor.visit_some(self)
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 i128 u8 u16 u32 u128 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct
        seq tuple tuple_struct map struct enum identifier ignored_any
    }
}
