//! `qctl pacemaker import`: translates a CIB into a configuration file.
//!
//! | file | purpose |
//! |---|---|
//! | [`cib`] | the XML: elements by id, attribute sets, scores and times |
//! | [`draft`] | the intermediate state |
//! | [`cluster`], [`nodes`], [`power`] | properties and alerts; nodes; fence devices |
//! | [`resources`], [`ping`] | groups and clones |
//! | [`primitive`], [`agents`] | a member's settings; its type and parameters |
//! | [`credentials`] | values that must stay out of the file |
//! | [`locations`], [`rules`] | where each member may run |
//! | [`constraints`], [`pairs`] | colocation and order |
//! | [`inheritance`] | what a resource inherits from those that it depends on |
//! | [`placement`], [`capacity`], [`storage`], [`fencing`] | the settings of the merged groups |
//! | [`validation`], [`report`] | what a cluster accepts of the draft; the result |
//!
//! Invariants:
//! * every setting that has an effect is either translated or listed with a reason;
//! * a resource that may run when it would not in Pacemaker, or the reverse, is named;
//! * a group that has lost a member, a fence or a mandatory constraint is imported stopped, and so
//!   is every group that depends on it;
//! * `fence=none` is written only for a file system on its group's own mirror.
//!
//! `tests/labs/import-lab` checks the second invariant against Pacemaker's scheduler.

mod agents;
mod capacity;
mod cib;
mod cluster;
mod constraints;
mod credentials;
mod draft;
mod fencing;
mod inheritance;
mod locations;
mod nodes;
mod pairs;
mod ping;
mod placement;
mod power;
mod primitive;
mod report;
mod resources;
mod rules;
mod storage;
mod validation;

pub(crate) use report::Imported;

use cib::Cib;
use draft::{Draft, DrbdDevice};
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::{Context, Run, text_file};
use quorum_service::requests::configuration::OfflineCluster;
use std::path::PathBuf;

/// Maximum input size. Most of a large CIB is its status section.
const CIB_BYTES_MAX: usize = 64 * 1024 * 1024;

/// `qctl pacemaker import`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
Prints a file for `qctl config apply`, and changes nothing. Anything that cannot
be translated is listed at the top of that file, with the reason. Run it on a
Pacemaker node: it reads that host's agents, DRBD resources and guests.

Examples:
  pcs cluster cib > cib.xml
  qctl pacemaker import cib.xml > web.toml
  qctl config simulate web.toml
  qctl config apply web.toml")]
pub(crate) struct Args {
    /// The CIB as XML, or - for standard input
    file: PathBuf,
    /// A DRBD resource's backing volume and minor number (default: ask drbdadm); may be repeated
    #[arg(long, value_name = "NAME=VOLUME:MINOR", value_parser = parse_drbd_resource)]
    drbd: Vec<(String, DrbdDevice)>,
}

fn parse_drbd_resource(text: &str) -> Result<(String, DrbdDevice), &'static str> {
    let parse = || {
        let (name, device) = text.split_once('=')?;
        let (volume, minor) = device.rsplit_once(':')?;
        Some((name.to_owned(), (volume.to_owned(), minor.parse().ok()?)))
    };
    parse().ok_or("expected NAME=VOLUME:MINOR, such as r0=/dev/vg0/db:0")
}

impl Run for Args {
    fn run(self, context: &mut Context) -> Result<Exit, Failure> {
        let text = text_file::read(&self.file, CIB_BYTES_MAX)?;
        let name = text_file::name(&self.file);
        let not_a_cib = |why: String| {
            let next = "cibadmin --query > cib.xml   (on a Pacemaker node)";
            Failure::usage(format!("{name} is not a CIB: {why}"), next)
        };
        let document = cib::parse(&text).map_err(not_a_cib)?;
        let cib = Cib::of(&document).map_err(not_a_cib)?;
        let mut draft = Draft::default();
        draft.drbd.extend(self.drbd);
        let imported = import(&cib, draft).map_err(|why| {
            let next = "remove that part from a copy of the CIB, and import the copy";
            Failure::usage(format!("cannot import {name}: {why}"), next)
        })?;
        context.output.report(&imported)?;
        if !context.output.is_json() {
            for message in imported.messages() {
                context.output.message(&message);
            }
        }
        Ok(Exit::Done)
    }
}

/// Returns the file for a CIB, as on a host that has no agents, no guests, and only the DRBD
/// resource `r0`. Reads no file and starts no program, whatever the CIB names.
#[must_use]
pub fn import_without_host(text: &str) -> Option<String> {
    let document = cib::parse(text).ok()?;
    let mut draft = Draft::default();
    draft.ignores_host = true;
    draft.drbd.insert("r0".into(), ("/dev/vg0/db".into(), 0));
    Some(import(&Cib::of(&document).ok()?, draft).ok()?.file)
}

fn import(cib: &Cib<'_>, mut draft: Draft) -> Result<Imported, String> {
    draft.fences_only_disks = fencing::covers_only_disks(cib);
    cluster::translate(cib, &mut draft);
    power::translate(cib, &mut draft);
    resources::translate(cib, &mut draft);
    cluster::apply_to_groups(cib, &mut draft);
    locations::translate(cib, &mut draft);
    constraints::translate(cib, &mut draft);
    inheritance::inherit_bans_and_stops(&mut draft);
    inheritance::report_wider_waits(&mut draft);
    placement::translate(&mut draft);
    capacity::translate(&mut draft);

    let mut offline = OfflineCluster::new(&draft.file).map_err(|errors| errors.to_string())?;
    validation::add_power_methods(&mut draft, &mut offline);
    storage::translate(&mut draft);
    fencing::translate(cib, &mut draft);
    validation::add_groups(&mut draft, &mut offline);
    inheritance::inherit_holds(&mut draft);
    Ok(Imported::of(cib, draft))
}
