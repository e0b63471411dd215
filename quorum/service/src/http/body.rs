//! Reads the body of a request, and checks its size before the node's thread sees it.

use super::response::Refusal;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::StatusCode;
use hyper::body::{Body, Bytes, Incoming};
use quorum_api::admin::Problem;
use quorum_core::change::code;
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::fmt;
use std::time::Duration;

/// Timeout for receiving a request's body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of JSON values in a request. The largest change has fewer, and the time and the
/// memory for parsing depend on this number more than on the length.
const VALUES_MAX: usize = 65_536;

/// Reads a body of at most `bytes_max` bytes. A body that announces more is rejected unread.
pub(super) async fn read_body(body: Incoming, bytes_max: usize) -> Result<Bytes, Refusal> {
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_large(bytes_max, "bytes"));
    }
    let body = tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, bytes_max).collect());
    let body = body.await.map_err(|_elapsed| {
        let next = "send the whole request without pausing";
        Problem::new(code::USAGE, "timed out reading the request body", next)
    })?;
    match body {
        Ok(body) => Ok(body.to_bytes()),
        Err(why) if why.is::<LengthLimitError>() => Err(too_large(bytes_max, "bytes")),
        Err(_broken) => {
            let what = "the request body is incomplete or wrongly framed";
            let next = "send as many bytes as the request announces";
            Err(Problem::new(code::USAGE, what, next).into())
        }
    }
}

/// Refuses a body with too many values. Reporting invalid JSON is left to its parser, which stops
/// at the same place.
pub(super) fn check_values(body: &[u8]) -> Result<(), Refusal> {
    let mut count = 0;
    if body.len() > VALUES_MAX {
        let mut parser = serde_json::Deserializer::from_slice(body);
        let _invalid = Counter(&mut count).deserialize(&mut parser);
    }
    if count > VALUES_MAX {
        return Err(too_large(VALUES_MAX, "JSON values"));
    }
    Ok(())
}

fn too_large(limit: usize, unit: &str) -> Refusal {
    let message = format!("the request exceeds the limit of {limit} {unit}");
    let problem = Problem::new(code::USAGE, message, "send a smaller request");
    Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, problem)
}

/// Counts values without storing them, and stops above [`VALUES_MAX`].
struct Counter<'a>(&'a mut usize);

impl<'de> DeserializeSeed<'de> for Counter<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        *self.0 += 1;
        if *self.0 > VALUES_MAX {
            return Err(Error::custom("too many values"));
        }
        value.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Counter<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(Counter(self.0))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        while object.next_key::<IgnoredAny>()?.is_some() {
            object.next_value_seed(Counter(self.0))?;
        }
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }
}
