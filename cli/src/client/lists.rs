//! Reads a setting that is a list, such as the labels of nodes, for a report.

use crate::client::host::Host;
use qctl_toolkit::common::exit::Failure;
use std::collections::BTreeMap;

/// The non-empty lists, by the name of their object.
pub(crate) type Lists = BTreeMap<String, Vec<String>>;

/// Reads `setting` of the objects at or below a key such as `nodes` or `nodes/a`.
pub(crate) fn fetch(host: &Host, below: &str, setting: &str) -> Result<Lists, Failure> {
    let values = host.config(below)?;
    let lists = values.iter().filter_map(|(key, value)| {
        let (object, name) = key.split_once('/')?.1.split_once('/')?;
        let entries = value.split(',').map(|entry| entry.trim().to_owned());
        (name == setting && !value.is_empty()).then(|| (object.to_owned(), entries.collect()))
    });
    Ok(lists.collect())
}
