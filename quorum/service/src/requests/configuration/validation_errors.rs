//! The validation errors of a file, with their line numbers.

use quorum_api::admin::Problem;
use quorum_core::change::code;
use quorum_core::database::Refusal;
use std::fmt;

/// Maximum number of errors in one message.
const ERRORS_SHOWN_MAX: usize = 20;

/// Maximum length of one error, in characters.
const TEXT_MAX: usize = 1024;

/// Similarity above which a name is suggested, where 1 means identical.
const SIMILARITY_MIN: f64 = 0.8;

/// Why a file cannot be applied.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ValidationErrors {
    found: Vec<(Option<usize>, String)>,
    /// The number of further errors that are not shown.
    more: usize,
    /// The exit code, if the file is valid but the cluster refuses it.
    refused: Option<u8>,
}

impl ValidationErrors {
    /// Records an error. `text` is called only if the error will be shown.
    pub(super) fn record_error(&mut self, line: Option<usize>, text: impl FnOnce() -> String) {
        if self.found.len() == ERRORS_SHOWN_MAX {
            self.more += 1;
            return;
        }
        let text = text();
        let text = text.chars().take(TEXT_MAX);
        let text = text.map(|c| if c.is_control() { ' ' } else { c });
        self.found.push((line, text.collect()));
        self.found.sort();
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Returns `value`, or the errors if there are any.
    pub(super) fn into_result<T>(self, value: T) -> Result<T, Self> {
        if self.is_empty() {
            Ok(value)
        } else {
            Err(self)
        }
    }

    /// Converts the errors into the reply to a request about the named file.
    #[must_use]
    pub fn problem(&self, file: &str) -> Problem {
        let next = "correct the file, and run the same command again";
        let (code, next) = match self.refused {
            Some(code) if code == code::REFUSED => (code, ""),
            Some(code) => (code, next),
            None => (code::USAGE, next),
        };
        Problem::new(code, self.text(file), next)
    }

    fn text(&self, file: &str) -> String {
        let lines = self.found.iter().map(|(line, text)| match line {
            Some(line) if file.is_empty() => format!("line {line}: {text}"),
            Some(line) => format!("{file}, line {line}: {text}"),
            None => text.clone(),
        });
        let more = (self.more > 0).then(|| format!("and {} more", self.more));
        lines.chain(more).collect::<Vec<_>>().join("\n       ")
    }
}

impl From<Refusal> for ValidationErrors {
    fn from(refusal: Refusal) -> Self {
        Self {
            found: vec![(None, refusal.text)],
            more: 0,
            refused: Some(refusal.code),
        }
    }
}

impl fmt::Display for ValidationErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(""))
    }
}

impl std::error::Error for ValidationErrors {}

/// Returns the most similar known name, if any is similar enough.
pub(super) fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let name: String = name.chars().take(128).collect();
    let name = name.to_lowercase();
    let alike = known.map(|known| (strsim::jaro_winkler(known, &name), known));
    let best = alike.max_by(|(one, _), (other, _)| one.total_cmp(other));
    best.filter(|(likeness, _)| *likeness > SIMILARITY_MIN)
        .map(|(_, known)| known)
}

/// Returns a "did you mean" hint, or else lists the first known names.
pub(super) fn suggestion<'a>(name: &str, known: impl Iterator<Item = &'a str> + Clone) -> String {
    if let Some(meant) = nearest(name, known.clone()) {
        return format!("did you mean {meant}?");
    }
    match &known.take(16).collect::<Vec<_>>()[..] {
        [] => "this type has no parameters".to_owned(),
        all => format!("valid values: {}", all.join(", ")),
    }
}
