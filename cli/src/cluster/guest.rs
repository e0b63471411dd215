//! Virtual machines on the command line: `group create --vm`, `group define`, and sizes of memory.

use super::change::Change;
use super::config::pair;
use crate::Context;
use crate::exit::{Exit, Failure, Outcome};
use crate::text_file;
use quorum::kinds::Trouble;
use quorum::kinds::vm::{self, Definition};
use quorum::service::node::{NodeStatus, Status};
use quorum::service::requests::{SetResource, Settings};
use quorum_core::migration::GUEST;
use quorum_core::views::{check_name, memory_text};
use std::io::{self, Write};
use std::path::Path;

const HELP: &str = "qctl resource kinds vm";

fn wrong(why: Trouble) -> Failure {
    Failure::usage(why.0, HELP)
}

/// The name of a guest of libvirt, if that is what was typed, and not a file.
fn libvirts(typed: &str) -> Option<&str> {
    let path = Path::new(typed);
    let is_file = path.is_file() || path.extension().is_some_and(|ending| ending == "xml");
    (!is_file && check_name(typed).is_ok()).then_some(typed)
}

/// The definition in this file, or that of libvirt's guest with this name.
fn definition(typed: &str) -> Result<Definition, Failure> {
    let text = match libvirts(typed) {
        Some(name) => vm::defined_here(name).map_err(|why| {
            let message = format!(
                "there is no file {name}, and libvirt's guest of that name cannot be taken: {why}"
            );
            Failure::usage(message, "virsh list --all")
        })?,
        None => text_file::read(Path::new(typed), Definition::FILE_BYTES_MAX)?,
    };
    Definition::parse(&text).map_err(wrong)
}

/// The guest that the words after `--vm` name, and its parameters.
pub(super) fn typed(
    source: &str,
    words: &[String],
) -> Result<(Definition, Vec<(String, String)>), Failure> {
    let definition = definition(source)?;
    let mut parameters = definition.parameters();
    parameters.retain(|(_, value)| !value.is_empty());
    for word in words {
        let setting = pair(word).map_err(|_| {
            let message = format!("--vm takes one definition, and {word} is no KEY=VALUE");
            Failure::usage(message, HELP)
        })?;
        parameters.push(setting);
    }
    Ok((definition, parameters))
}

/// Creates the group of a guest. If that is libvirt's, only the cluster starts it from now on, unless nothing is created.
pub(super) fn take_from_libvirt(
    source: Option<&str>,
    create: impl FnOnce() -> Result<Exit, Failure>,
) -> Result<Exit, Failure> {
    let Some(name) = source.and_then(libvirts) else {
        return create();
    };
    let had_autostart = vm::has_autostart(name);
    vm::disable_autostart(name).map_err(wrong)?;
    create().map_err(|mut failure| {
        if had_autostart
            && matches!(failure.outcome, Outcome::None)
            && let Err(Trouble(why)) = vm::enable_autostart(name)
        {
            failure.message += &format!(". libvirt's autostart of {name} is still off: {why}");
        }
        failure
    })
}

/// `qctl group define`.
#[derive(clap::Args, Debug)]
pub(super) struct Define {
    /// The group
    group: String,
    /// A libvirt definition, or - for standard input
    #[arg(value_name = "FILE")]
    file: String,
    #[command(flatten)]
    change: Change,
}

impl Define {
    pub(super) fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let Self {
            group,
            file,
            change,
        } = self;
        let text = text_file::read(Path::new(&file), Definition::FILE_BYTES_MAX)?;
        let settings = Definition::parse(&text).map_err(wrong)?.parameters();
        let found = change
            .host
            .status()?
            .groups
            .into_iter()
            .find(|one| one.name == group);
        let mut guests = found
            .into_iter()
            .flat_map(|group| group.resources)
            .filter(|(_, one)| one.kind == GUEST);
        let (Some((resource, guest)), None) = (guests.next(), guests.next()) else {
            let message = format!("there is no group {group} with exactly one guest");
            return Err(Failure::new(Exit::NoSuch, message, "qctl resource list"));
        };
        let mut all = guest.parameters;
        all.extend(settings.iter().cloned());
        let all: Vec<_> = all
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .collect();
        super::resource::check(&resource, GUEST, &all)?;
        let settings = settings.into_iter().collect();
        change.make(
            context,
            &SetResource {
                group,
                resource,
                settings,
            },
        )
    }
}

/// The database has memory in MiB. A value with a unit is converted.
pub(super) fn plain_memory(settings: &mut Settings) -> Result<(), Failure> {
    let has_unit = |typed: &&mut String| typed.ends_with(char::is_alphabetic);
    if let Some(typed) = settings.get_mut("memory").filter(has_unit) {
        let bytes = crate::args::size(typed)
            .map_err(|why| Failure::usage(format!("memory: {why}"), "such as 4GiB"))?;
        *typed = bytes.div_ceil(1 << 20).to_string();
    }
    Ok(())
}

/// What groups take of a node, for its line in `status`.
pub(super) fn room(node: &NodeStatus, page: &mut dyn Write) -> io::Result<()> {
    let Some(room) = node.room.as_ref().filter(|room| room.memory_mib > 0) else {
        return Ok(());
    };
    let (taken, all) = (
        memory_text(room.memory_taken_mib),
        memory_text(room.memory_mib),
    );
    write!(page, "  {taken} of {all}")?;
    if room.processors_taken > 0 {
        write!(
            page,
            ", {} of {} processors",
            room.processors_taken, room.processors
        )?;
    }
    Ok(())
}

/// Whether the other nodes could take the groups of any one that fails. Only a cluster that counts room has this line.
pub(super) fn reserve(status: &Status, page: &mut dyn Write) -> io::Result<()> {
    if !status.nodes.iter().any(|node| node.room.is_some()) {
        return Ok(());
    }
    let stranded = status
        .groups
        .iter()
        .filter(|group| group.state == "online" && group.next.is_none());
    let mut nodes: Vec<&str> = stranded.filter_map(|group| group.node.as_deref()).collect();
    nodes.sort_unstable();
    nodes.dedup();
    match nodes.first() {
        None => writeln!(page, "\nROOM      the loss of any one node can be absorbed"),
        Some(first) => {
            let nodes = nodes.join(" or ");
            writeln!(
                page,
                "\nROOM      the loss of {nodes} cannot be absorbed: qctl plan node-fails {first}"
            )
        }
    }
}
