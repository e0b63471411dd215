//! Requests represented as data, used to describe the interface and to look up a request by its
//! path.

use super::{AccessRequirement, Kind, Method, ROUTES};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use std::marker::PhantomData;

/// One request of the interface.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// How the request is sent.
    pub method: Method,
    /// The path after the version prefix, with fields in braces.
    pub path: &'static str,
    /// The name of the request's type.
    pub name: &'static str,
    pub(super) need: AccessRequirement,
    pub(super) kind: Kind,
    pub(super) request: fn(&mut SchemaGenerator) -> Schema,
    pub(super) answer: fn(&mut SchemaGenerator) -> Schema,
}

impl Kind {
    /// Looks up the request for a `GET` or `POST` of this path.
    #[must_use]
    pub fn of(is_post: bool, path: &str) -> Option<Self> {
        let matches = |route: &&Route| {
            (route.method == Method::Post) == is_post && match_path(route.path, path).is_some()
        };
        ROUTES.iter().find(matches).map(|route| route.kind)
    }
}

/// Returns the field name if this path segment is a placeholder.
pub(crate) fn placeholder_name(part: &'static str) -> Option<&'static str> {
    part.strip_prefix('{')?.strip_suffix('}')
}

/// Matches a path against a pattern. Returns the placeholders with their values, or `None` if the
/// path does not match.
pub fn match_path<'a>(
    pattern: &'static str,
    path: &'a str,
) -> Option<Vec<(&'static str, &'a str)>> {
    // Fast path: a request is compared with many patterns, nearly all of which begin differently.
    let mut start = pattern
        .bytes()
        .skip(1)
        .zip(path.trim_start_matches('/').bytes());
    if start
        .find(|(wanted, is)| wanted != is || *wanted == b'{')
        .is_some_and(|(wanted, _)| wanted != b'{')
    {
        return None;
    }
    let mut names = Vec::new();
    let mut parts = path.trim_matches('/').split('/');
    for wanted in pattern.split('/').skip(1) {
        let part = parts.next()?;
        match placeholder_name(wanted) {
            Some(field) => names.push((field, part)),
            None if wanted == part => {}
            None => return None,
        }
    }
    parts.next().is_none().then_some(names)
}

/// The schema of a type.
pub(super) struct SchemaOf<T>(PhantomData<T>);

impl<T: JsonSchema> SchemaOf<T> {
    pub(super) fn inline(generator: &mut SchemaGenerator) -> Schema {
        T::json_schema(generator)
    }

    pub(super) fn reference(generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<T>()
    }
}
