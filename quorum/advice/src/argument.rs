//! Writes the arguments of a step so that a shell passes them on unchanged.

use std::fmt::Display;

/// One or several words of a command line. A word in capitals is a placeholder.
pub trait Argument {
    /// Returns the words, quoted where necessary.
    fn quoted(&self) -> String;
}

/// An argument that has one word for each item.
#[derive(Clone, Copy, Debug)]
pub struct Several<'a, T>(pub &'a [T]);

impl<T: Display> Argument for T {
    fn quoted(&self) -> String {
        let word = self.to_string();
        // Unlike `shlex`, this leaves settings and instances bare, as people type them.
        let is_bare = |c: char| c.is_ascii_alphanumeric() || "-_.,:/@+=%".contains(c);
        let Some(first_special) = word.find(|c| !is_bare(c)) else {
            return if word.is_empty() { "''".into() } else { word };
        };
        let value = word[..first_special].find('=').map_or(0, |at| at + 1);
        let (name, value) = word.split_at(value);
        format!("{name}'{}'", value.replace('\'', r"'\''"))
    }
}

impl<T: Display> Argument for Several<'_, T> {
    fn quoted(&self) -> String {
        Vec::from_iter(self.0.iter().map(Argument::quoted)).join(" ")
    }
}
