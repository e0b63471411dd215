//! Posts an event as JSON to a URL that is stored in a file.
//!
//! `curl` sends the request, so the host's certificates and proxy settings apply. A chat webhook's
//! URL contains a secret, so it is passed to `curl` on standard input and never appears in
//! arguments or messages.

use crate::base::journal::Event;
use quorum_core::alarms::Failure;
use quorum_host::process::children;
use quorum_net::files;
use serde_json::json;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

pub(super) const PROGRAM: &str = "curl";

const FILE_BYTES_MAX: u64 = 8 * 1024;

/// With these limits the whole request fits into a pipe, so writing it never blocks.
const TEXT_CHARS_MAX: usize = 2000;
const NAMES_MAX: usize = 16;

/// The options of `curl`: at most three attempts, which finish within the alert's timeout. `-q`
/// must come first.
const CURL_OPTIONS: &str = "-q --silent --globoff --proto =http,https --max-time 10 --retry 2 \
    --retry-max-time 15 --output /dev/null --write-out %{http_code} --config -";

/// Posts the event, and waits for the response.
pub(super) fn post(
    file: &str,
    cluster: &str,
    node: &str,
    event: &Event,
) -> Result<(), (Failure, String)> {
    // The file may be missing only for now, as on a new node or while the secret is replaced.
    let url = read_url(file).map_err(|why| (Failure::Temporary, why))?;
    let text: String = event.text.chars().take(TEXT_CHARS_MAX).collect();
    let mut body = json!({
        // Slack and Mattermost show this field.
        "text": format!("{cluster}: {text}"),
        "cluster": cluster,
        "node": node,
        "kind": event.kind,
        "of": event.of.iter().take(NAMES_MAX).collect::<Vec<_>>(),
        "time": event.time,
        "number": event.number,
    });
    for name in ["cause", "severity"] {
        if let Some(value) = super::episode_detail(event, name) {
            body[name] = value.into();
        }
    }
    let request = format!(
        "url = {}\nheader = \"Content-Type: application/json\"\ndata-raw = {}\n",
        quote_for_curl(&url),
        quote_for_curl(&body.to_string())
    );
    let mut curl = Command::new(PROGRAM);
    curl.args(CURL_OPTIONS.split(' ')).current_dir("/");
    let Output { status, stdout, .. } =
        children::output(&mut curl, request.as_bytes(), super::RUN_TIMEOUT)
            .map_err(|why| (Failure::Temporary, why.to_string()))?;
    let answer = String::from_utf8_lossy(&stdout).into_owned();
    let why = match status.code() {
        Some(0) if answer.starts_with('2') => return Ok(()),
        Some(0) => format!("the server returned HTTP status {answer}"),
        Some(6) => "cannot resolve the host name".to_owned(),
        Some(7) => "the server is unreachable".to_owned(),
        Some(28) => "the request timed out".to_owned(),
        Some(35 | 60 | 77) => "TLS failed, or the server's certificate is not trusted".to_owned(),
        Some(_) | None => format!("{PROGRAM} failed ({status})"),
    };
    let is_busy = answer.starts_with('5') || matches!(answer.as_str(), "408" | "429");
    let failure = if status.success() && !is_busy {
        Failure::Permanent
    } else {
        Failure::Temporary
    };
    Err((failure, format!("cannot post to the URL in {file}: {why}")))
}

/// Quotes a value for a `curl` configuration file.
fn quote_for_curl(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Reads the URL from the file. Errors never include the file's contents.
pub(super) fn read_url(file: &str) -> Result<String, String> {
    // Opening a FIFO would block forever.
    if !Path::new(file).is_file() {
        return Err(format!("{file} does not exist or is not a regular file"));
    }
    let bytes = files::read(Path::new(file), FILE_BYTES_MAX);
    let bytes = bytes.map_err(|why| format!("{file}: {why}"))?;
    let text = scsi::text::decode(&bytes.unwrap_or_default());
    let text = text.map_err(|why| format!("{file}: {why}; save it as UTF-8"))?;
    let url = parse_single_url(&text).map(str::to_owned);
    url.ok_or_else(|| format!("{file} must contain one URL that begins with https:// or http://"))
}

/// Whether users other than its owner and its group may read the file.
pub(super) fn is_world_readable(file: &str) -> bool {
    std::fs::metadata(file).is_ok_and(|found| found.permissions().mode() & 0o004 != 0)
}

fn parse_single_url(text: &str) -> Option<&str> {
    let lines = text.lines().map(str::trim);
    let mut lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let url = lines.next()?.trim_matches(['"', '\'']);
    let is_web = url.starts_with("https://") || url.starts_with("http://");
    let is_word = url.bytes().all(|byte| byte.is_ascii_graphic());
    (is_web && is_word && lines.next().is_none()).then_some(url)
}

#[cfg(test)]
mod tests {
    use super::parse_single_url;

    #[test]
    fn url_file_may_have_comments_and_quotes_but_only_one_url() {
        let url = "https://chat.example/hooks/x";
        for saved in [
            format!("{url}\n"),
            format!("# the ops room\r\n  \"{url}\" \r\n\r\n"),
        ] {
            assert_eq!(parse_single_url(&saved), Some(url));
        }
        for wrong in ["", "file:///tmp/x", "http://a b", "http://a\nhttp://b"] {
            assert_eq!(parse_single_url(wrong), None, "{wrong}");
        }
    }
}
