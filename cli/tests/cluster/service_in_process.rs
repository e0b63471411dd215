//! An example of the low-level API: it founds or joins a cluster, and runs the service in its own
//! process with `qctl` as the monitor.

use quorum_arbiter::host::node_files::Places;
use quorum_core::arbitration::Mode;
use quorum_core::times::Profile;
use quorum_service::membership::founding;
use quorum_service::membership::founding::{Founding, LocalNode, Overwrite, prepare_disk};
use quorum_service::runtime::Service;
use scsi::disk::Options;
use std::error::Error;
use std::path::Path;
use std::time::Duration;

const USAGE: &str =
    "usage: FOLDER [found NODE ADDRESS DISK CLUSTER | join NODE ADDRESS DISK < TOKEN]";

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// Runs the service until it exits. Returns whether it should be restarted.
pub(crate) fn run(arguments: &[&str]) -> Outcome<bool> {
    let (directory, rest) = arguments.split_first().ok_or(USAGE)?;
    let places = Places::under(Path::new(directory));
    match *rest {
        ["found", node, address, disk, cluster] => {
            create_cluster(&places, local_node(node, address)?, disk, cluster)?;
        }
        ["join", node, address, disk] => join(&places, &local_node(node, address)?, disk)?,
        [] => {}
        _ => return Err(USAGE.into()),
    }
    let service = Service::open(&places, "qctl".into())?;
    Ok(service.run())
}

fn local_node(name: &str, address: &str) -> Outcome<LocalNode> {
    Ok(LocalNode::new(name.to_owned(), vec![address.parse()?]))
}

fn create_cluster(places: &Places, node: LocalNode, disk: &str, cluster: &str) -> Outcome {
    let founding = Founding::new(places, cluster, Mode::Persistent, Profile::Default, node)?;
    let disk = scsi::disk::open(disk, &Options::default())?;
    let log = prepare_disk(disk, founding.label(), Overwrite::Nothing, &mut |_, _| {})?;
    founding.finish(&log)?;
    Ok(())
}

fn join(places: &Places, node: &LocalNode, disk: &str) -> Outcome {
    let mut token = String::new();
    std::io::stdin().read_line(&mut token)?;
    let token = token.trim().parse()?;
    let within = Duration::from_secs(60);
    founding::join(places, &token, node, Some(disk.to_owned()), within)?;
    Ok(())
}
