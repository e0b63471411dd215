//! The static files of the console page, and the headers with which they are served.

/// The page's `Content-Security-Policy`. It requires Trusted Types but allows no policy for them,
/// so the browser refuses to parse any string as markup.
pub const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

/// The headers that go with every file of the page, with their names in lower case.
pub const HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", CONTENT_POLICY),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// One file of the page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Asset {
    /// The file's `Content-Type`.
    pub content_type: &'static str,
    /// The file's content.
    pub bytes: &'static [u8],
}

macro_rules! files {
    ($($name:literal)*) => { &[$(($name, include_bytes!(concat!("page/", $name)))),*] };
}

const FILES: &[(&str, &[u8])] = files! {
    "index.html" "theme.css" "layout.css" "parts.css"
    "good.svg" "warn.svg" "bad.svg" "unknown.svg"
    "main.js" "api.js" "feed.js" "history.js" "dom.js" "standing.js" "words.js" "login.js"
    "verdict.js" "problems.js" "failures.js" "machines.js" "groups.js" "events.js" "timeline.js" "source.js"
    "actions.js" "forecast.js" "why.js" "details.js" "definition.js" "outages.js" "witnesses.js"
    "editor.js" "form.js" "pickers.js" "tasks.js" "roll.js" "output.js"
};

/// Returns the file for a request path: `/` is the page, and its parts are under `/page/`.
#[must_use]
pub fn asset(path: &str) -> Option<Asset> {
    let name = match path {
        "/" => "index.html",
        other => other.strip_prefix("/page/")?,
    };
    let (_, bytes) = FILES.iter().find(|(known, _)| *known == name)?;
    let content_type = match name.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => return None,
    };
    Some(Asset {
        content_type,
        bytes,
    })
}
