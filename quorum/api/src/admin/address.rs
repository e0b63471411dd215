//! Percent-encodes and decodes the paths and queries of requests.

use hyper::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::collections::BTreeMap;

/// What is encoded in a path: all but the characters of group names and keys.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b':')
    .remove(b'@')
    .remove(b'+')
    .remove(b'=');

/// Builds a URI from a path and a query.
pub(super) fn uri(path: &str, query: &[(&str, &str)]) -> String {
    let path = utf8_percent_encode(path, ENCODED);
    if query.is_empty() {
        return path.to_string();
    }
    let mut pairs = form_urlencoded::Serializer::new(String::new());
    format!("{path}?{}", pairs.extend_pairs(query).finish())
}

/// Returns the decoded path. Invalid UTF-8 is converted lossily, since it cannot match any name.
pub fn path(uri: &Uri) -> String {
    percent_decode_str(uri.path()).decode_utf8_lossy().into()
}

/// Returns the decoded query parameters. A missing value is empty.
pub fn query(uri: &Uri) -> BTreeMap<String, String> {
    let query = uri.query().unwrap_or_default();
    form_urlencoded::parse(query.as_bytes())
        .into_owned()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{path, query, uri};

    #[test]
    fn query_round_trips() {
        let sent = [("below", "apps/a b&c=d+é"), ("follow", "")];
        let read = query(&uri("/events", &sent).parse().unwrap());
        assert!(
            read.iter()
                .map(|(name, value)| (&**name, &**value))
                .eq(sent)
        );
        let typed = query(&"/events?&of=a+b%2B&follow".parse().unwrap());
        let wanted = [("follow", ""), ("of", "a b+")];
        assert!(
            typed
                .iter()
                .map(|(name, value)| (&**name, &**value))
                .eq(wanted)
        );
        assert!(query(&"/events".parse().unwrap()).is_empty());
    }

    #[test]
    fn user_text_is_escaped_in_paths_and_queries() {
        assert_eq!(uri("/config/apps/a:b", &[]), "/config/apps/a:b");
        let query = [("since", "7.12"), ("of", "a b&c=d+é")];
        let wanted = "/events?since=7.12&of=a+b%26c%3Dd%2B%C3%A9";
        assert_eq!(uri("/events", &query), wanted);
        for text in ["/groups/a b?c#d%41é", "/groups/web"] {
            assert_eq!(path(&uri(text, &[]).parse().unwrap()), text);
        }
        for cut in ["/%", "/%4", "/%+1"] {
            assert_eq!(path(&cut.parse().unwrap()), cut);
        }
    }
}
