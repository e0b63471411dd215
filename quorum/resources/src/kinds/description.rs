//! The self-description of a third-party resource type: its parameters and timeouts.

use super::subprocess::SEARCH_PATH;
use super::{Outcome, Trouble, spelling};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

/// The description of a resource type and its parameters.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Description {
    /// A one-line summary.
    pub about: String,
    /// The parameters that the type accepts.
    pub parameters: Vec<Parameter>,
    /// The timeout of each action.
    pub times: BTreeMap<String, Duration>,
    /// The files that a node needs to run this type.
    pub needs: Vec<RequiredFile>,
}

/// A file that has to be on a node: a program, or a disk.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RequiredFile {
    /// The full path, or the name of a program.
    pub file: String,
    /// Where to get the file, such as a package.
    pub from: String,
}

/// One parameter of a type.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Parameter {
    /// The parameter's name.
    pub name: String,
    /// A one-line summary.
    pub about: String,
    /// Whether every resource needs this parameter.
    pub is_required: bool,
    /// The default value.
    pub default: Option<String>,
    /// The allowed values. If empty, any value is allowed.
    pub choice: Vec<String>,
}

impl Description {
    /// Checks that this node has everything that the type needs.
    ///
    /// # Errors
    /// Returns an error that lists all missing files.
    pub(crate) fn check_required_files(&self) -> Outcome {
        let missing = self.needs.iter().filter(|need| !need.exists_on_this_node());
        let missing: Vec<String> = missing.map(RequiredFile::to_string).collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(Trouble(format!("this node lacks {}", missing.join(", "))))
    }

    /// Validates parameters. Error messages quote the type's own description.
    ///
    /// # Errors
    /// Fails if a parameter is missing, is unknown, or has a value that is not allowed.
    pub fn check(&self, given: &BTreeMap<String, String>) -> Outcome {
        for (name, value) in given {
            let Some(known) = self.parameters.iter().find(|known| known.name == *name) else {
                let advice = self.advice_on_unknown(name);
                return Err(Trouble(format!("unknown parameter \"{name}\"; {advice}")));
            };
            if !known.choice.is_empty() && !known.choice.contains(value) {
                let choice = known.choice.join(", ");
                let why = format!("invalid value \"{value}\" for {known}; valid values: {choice}");
                return Err(Trouble(why));
            }
        }
        let is_missing = |known: &&Parameter| {
            known.is_required && known.default.is_none() && !given.contains_key(&known.name)
        };
        match self.parameters.iter().find(is_missing) {
            Some(missing) => Err(Trouble(format!("a parameter is missing: {missing}"))),
            None => Ok(()),
        }
    }

    /// Suggests the setting that was probably meant, or else describes all parameters.
    fn advice_on_unknown(&self, name: &str) -> String {
        let own = Vec::from_iter(self.parameters.iter().map(|one| one.name.as_str()));
        // All types that describe themselves have the same settings as an agent.
        match spelling::nearest(super::ocf::TYPE, name, &own) {
            Some(meant) if !own.contains(&meant) => format!("did you mean {meant}?"),
            _ if own.is_empty() => "this type has no parameters".to_owned(),
            _ => {
                let described = Vec::from_iter(self.parameters.iter().map(Parameter::to_string));
                format!("valid parameters:\n  {}", described.join("\n  "))
            }
        }
    }
}

impl RequiredFile {
    /// Returns whether the file exists on this node.
    fn exists_on_this_node(&self) -> bool {
        if self.file.contains('/') {
            return Path::new(&self.file).exists();
        }
        SEARCH_PATH
            .split(':')
            .any(|directory| Path::new(directory).join(&self.file).exists())
    }
}

impl fmt::Display for RequiredFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file)?;
        if self.from.is_empty() {
            return Ok(());
        }
        write!(f, " (from {})", self.from)
    }
}

impl fmt::Display for Parameter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.name)?;
        if !self.about.is_empty() {
            write!(f, " ({})", self.about)?;
        }
        match &self.default {
            Some(default) if !default.is_empty() => write!(f, ", by default {default}"),
            _ => Ok(()),
        }
    }
}
