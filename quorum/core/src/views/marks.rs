//! The marks in the record of a group's current copies, and their stored form.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// For each resource of a group, the point in its history that every current copy contains.
pub type Marks = BTreeMap<String, Mark>;

/// A point in the history of replicated data. Every current copy contains the point that the
/// cluster has recorded.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Mark {
    /// Distinguishes this data from unrelated data.
    pub identity: u64,
    /// The name that identifies one start of a primary.
    pub start: u64,
    /// A position in the data written under the primary start that `start` identifies.
    pub position: u64,
}

/// Parses `N` hexadecimal numbers separated by `/`.
pub(crate) fn parse_hex_numbers<const N: usize>(text: &str) -> Result<[u64; N], String> {
    let numbers = text.split('/').map(|one| u64::from_str_radix(one, 16).ok());
    let numbers: Option<Vec<u64>> = numbers.take(N + 1).collect();
    let numbers = numbers.and_then(|all| all.try_into().ok());
    numbers.ok_or_else(|| format!("is not {N} hexadecimal numbers"))
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:x}/{:x}/{:x}",
            self.identity, self.start, self.position
        )
    }
}

impl FromStr for Mark {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let [identity, start, position] = parse_hex_numbers(text)?;
        Ok(Self {
            identity,
            start,
            position,
        })
    }
}

/// Formats each mark as `RESOURCE=MARK` for storage and transmission.
pub(crate) fn marks_as_texts(marks: &Marks) -> Vec<String> {
    let text = |(resource, mark)| format!("{resource}={mark}");
    marks.iter().map(text).collect()
}

/// Parses the output of [`marks_as_texts`].
pub(crate) fn parse_marks(texts: &[String]) -> Result<Marks, String> {
    let parse = |text: &String| {
        let (resource, mark) = text.split_once('=').ok_or("has no resource name")?;
        Ok((resource.to_owned(), mark.parse::<Mark>()?))
    };
    texts.iter().map(parse).collect()
}
