//! What is wrong with a file, line by line.

use crate::service::admin::Problem;
use quorum_core::change::code;
use quorum_core::database::Refusal;
use std::fmt;

/// A message lists at most this many mistakes.
const SHOWN_MAX: usize = 20;

/// A message repeats at most this many characters about one mistake.
const TEXT_MAX: usize = 1024;

/// Two names are alike from here on, where 1 is the same name.
const ALIKE: f64 = 0.8;

/// Why a file cannot be applied.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Mistakes {
    found: Vec<(Option<usize>, String)>,
    /// How many more there are.
    more: usize,
    /// The exit code, if the cluster refuses a file that is correct in itself.
    refused: Option<u8>,
}

impl Mistakes {
    /// Notes a mistake. Its text is only made if it will be shown.
    pub(super) fn note(&mut self, line: Option<usize>, text: impl FnOnce() -> String) {
        if self.found.len() == SHOWN_MAX {
            self.more += 1;
            return;
        }
        let text = text();
        let text = text.chars().take(TEXT_MAX);
        let text = text.map(|c| if c.is_control() { ' ' } else { c });
        self.found.push((line, text.collect()));
        self.found.sort();
    }

    /// The value, unless there is a mistake.
    pub(super) fn or<T>(self, value: T) -> Result<T, Self> {
        if self.found.is_empty() {
            Ok(value)
        } else {
            Err(self)
        }
    }

    /// As the answer to a request about the file with this name.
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

impl From<Refusal> for Mistakes {
    fn from(refusal: Refusal) -> Self {
        Self {
            found: vec![(None, refusal.text)],
            more: 0,
            refused: Some(refusal.code),
        }
    }
}

impl fmt::Display for Mistakes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(""))
    }
}

impl std::error::Error for Mistakes {}

/// The known name that is most like this one, if any is.
pub(super) fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let name: String = name.chars().take(128).collect();
    let name = name.to_lowercase();
    let alike = known.map(|known| (strsim::jaro_winkler(known, &name), known));
    let best = alike.max_by(|(one, _), (other, _)| one.total_cmp(other));
    best.filter(|(likeness, _)| *likeness > ALIKE)
        .map(|(_, known)| known)
}

/// The nearest known name as a question, or else the first of the known ones.
pub(super) fn suggestion<'a>(name: &str, known: impl Iterator<Item = &'a str> + Clone) -> String {
    if let Some(meant) = nearest(name, known.clone()) {
        return format!("did you mean {meant}?");
    }
    match &known.take(16).collect::<Vec<_>>()[..] {
        [] => "there are none".to_owned(),
        all => format!("possible are {}", all.join(", ")),
    }
}
