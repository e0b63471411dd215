//! Copies the log's record of each guest's images to this node's disk. That disk may be slow, so
//! this has its own thread.

use super::watch::{Report, Reporter};
use quorum_core::SharedMap;
use quorum_core::views::Group;
use quorum_resources::kinds::vm::remember_images;
use std::io;
use std::sync::mpsc::{Sender, channel};
use std::thread::Builder;

pub(super) type Groups = SharedMap<String, Group>;

/// Starts the thread. It exits when the sender is dropped and every version has been read.
pub(super) fn start(report: Reporter) -> io::Result<Sender<Groups>> {
    let (versions, inbox) = channel::<Groups>();
    Builder::new().name("guest images".into()).spawn(move || {
        let mut before = Groups::default();
        for groups in inbox {
            for (name, old, new) in groups.changes_since(&before) {
                for guest in new.into_iter().flat_map(Group::guests) {
                    let known = old.and_then(|of| of.resources.get(&guest.name));
                    if let Some(running) = guest.running()
                        && known.is_none_or(|known| known.running() != Some(running))
                        && let Err(why) = remember_images(&guest.parameters, running)
                    {
                        let text = format!("cannot record the old images of {name}: {why}");
                        report(Report::Event(name.clone(), text));
                    }
                }
            }
            before = groups;
        }
    })?;
    Ok(versions)
}
