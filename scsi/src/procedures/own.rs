//! Identifies this host's registrations by nexus. A key alone is never enough, because a key that
//! looks like ours may belong to a dead nexus or to another node.

use crate::disk::{AccessMethod, Path};
use crate::reservation::{Key, NexusId, PersistentState, Registration};
use crate::wire::transport_id::TransportId;

/// The nexus that a registration belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attribution {
    /// The local path with this index.
    Path(usize),
    /// Another nexus.
    Other,
    /// The disk or the path does not report its nexus.
    Unknown,
}

/// Attributes each registration to a nexus, in the disk's order. Paths can look alike, such as two
/// kernel iSCSI sessions to one target port. Their registrations are then matched one to one.
#[must_use]
pub fn attribute_registrations(state: &PersistentState, paths: &[Path]) -> Vec<Attribution> {
    attribute_except(state, paths, &[])
}

/// Like [`attribute_registrations`], but the paths with these indices are known to have none.
#[must_use]
pub fn attribute_except(
    state: &PersistentState,
    paths: &[Path],
    unregistered: &[usize],
) -> Vec<Attribution> {
    let mut attributed = Vec::new();
    for entry in &state.registrations {
        attributed.push(attribute_registration(
            entry,
            paths,
            unregistered,
            &attributed,
        ));
    }
    attributed
}

fn attribute_registration(
    entry: &Registration,
    paths: &[Path],
    unregistered: &[usize],
    earlier: &[Attribution],
) -> Attribution {
    let Some(theirs) = &entry.nexus else {
        return Attribution::Unknown;
    };
    let same = |path: &Path| {
        path.nexus
            .as_ref()
            .is_some_and(|ours| same_nexus(ours, theirs))
    };
    let matching =
        (0..paths.len()).filter(|index| same(&paths[*index]) && !unregistered.contains(index));
    // A disk may list a registration that several paths share more than once.
    let is_shared = is_shared_with(entry, theirs);
    let is_taken = |index: &usize| !is_shared && earlier.contains(&Attribution::Path(*index));
    match matching.min_by_key(is_taken) {
        Some(index) => Attribution::Path(index),
        None if paths.iter().any(|path| path.nexus.is_none()) => Attribution::Unknown,
        None => Attribution::Other,
    }
}

/// Returns whether nothing that is known rules out that the registration covers this path.
#[must_use]
pub fn may_cover(path: &Path, entry: &Registration) -> bool {
    let both = path.nexus.as_ref().zip(entry.nexus.as_ref());
    both.is_none_or(|(ours, theirs)| same_nexus(ours, theirs))
}

/// Returns whether the registration covers this path, with no part of the nexus left unknown.
#[must_use]
pub fn certainly_covers(path: &Path, entry: &Registration) -> bool {
    let Some((ours, theirs)) = path.nexus.as_ref().zip(entry.nexus.as_ref()) else {
        return false;
    };
    let is_complete = |nexus: &NexusId| match (iscsi_port(Some(nexus)), nexus) {
        (Some((_, None)), _) => false,
        // Our own initiator has another ISID for each portal.
        (
            _,
            NexusId::Scsi {
                relative_target_port: None,
                ..
            },
        ) => entry.all_target_ports || path.way == AccessMethod::Iscsi,
        _ => true,
    };
    same_nexus(ours, theirs) && is_complete(ours) && is_complete(theirs)
}

fn same_nexus(ours: &NexusId, theirs: &NexusId) -> bool {
    match (ours, theirs) {
        (NexusId::Nvme { host: ours }, NexusId::Nvme { host: theirs }) => ours == theirs,
        (
            NexusId::Scsi {
                initiator,
                relative_target_port,
            },
            NexusId::Scsi {
                initiator: their_initiator,
                relative_target_port: their_target_port,
            },
        ) => {
            // With ALL_TG_PT, or if a path's target port is unknown, compare only the initiators.
            let same_target = match (relative_target_port, their_target_port) {
                (Some(ours), Some(theirs)) => ours == theirs,
                (None, _) | (_, None) => true,
            };
            same_target && same_port(initiator, their_initiator)
        }
        (NexusId::Nvme { .. }, NexusId::Scsi { .. })
        | (NexusId::Scsi { .. }, NexusId::Nvme { .. }) => false,
    }
}

/// Returns whether both IDs name the same initiator port. An iSCSI ID without a session matches
/// every session of its initiator. Case is ignored, because LIO reports names in lower case.
fn same_port(ours: &TransportId, theirs: &TransportId) -> bool {
    match (ours, theirs) {
        (
            TransportId::Iscsi { name: ours, isid },
            TransportId::Iscsi {
                name: theirs,
                isid: their_isid,
            },
        ) => {
            let isids = known_isid(*isid).zip(known_isid(*their_isid));
            ours.eq_ignore_ascii_case(theirs)
                && isids.is_none_or(|(isid, their_isid)| isid == their_isid)
        }
        _ => ours == theirs,
    }
}

/// Treats a zero ISID as unknown. A target reports zero if it keeps one registration for all
/// sessions of an initiator.
fn known_isid(isid: Option<[u8; 6]>) -> Option<[u8; 6]> {
    isid.filter(|isid| *isid != [0; 6])
}

/// Returns whether the registration covers several paths, including the nexus `ours`. A
/// registration with ALL_TG_PT covers all target ports, but only for the initiator port that
/// registered.
#[must_use]
pub fn is_shared_with(entry: &Registration, ours: &NexusId) -> bool {
    let spans_sessions = matches!(
        entry.nexus,
        Some(NexusId::Scsi {
            initiator: TransportId::Iscsi {
                isid: Some([0, 0, 0, 0, 0, 0]),
                ..
            },
            ..
        })
    );
    (entry.all_target_ports || spans_sessions)
        && (entry.nexus.as_ref()).is_some_and(|theirs| same_nexus(ours, theirs))
}

/// Returns whether a registration with this attribution belongs to the path with this index and
/// nexus, or is shared with it.
#[must_use]
pub fn covers(
    entry: &Registration,
    owner: Attribution,
    path: usize,
    nexus: Option<&NexusId>,
) -> bool {
    owner == Attribution::Path(path) || nexus.is_some_and(|ours| is_shared_with(entry, ours))
}

/// Returns whether the registration may belong to an earlier session of this path. The kernel does
/// not expose the ISID of its iSCSI sessions, so a kernel iSCSI path matches every session of its
/// initiator.
#[must_use]
pub fn may_be_earlier_session(path: &Path, entry: &Registration) -> bool {
    matches!(
        (
            iscsi_port(path.nexus.as_ref()),
            iscsi_port(entry.nexus.as_ref())
        ),
        (Some((_, None)), Some((_, Some(_))))
    )
}

/// Returns the initiator name and the ISID of an iSCSI nexus.
#[must_use]
pub fn iscsi_port(nexus: Option<&NexusId>) -> Option<(&str, Option<[u8; 6]>)> {
    match nexus {
        Some(NexusId::Scsi {
            initiator: TransportId::Iscsi { name, isid },
            ..
        }) => Some((name, known_isid(*isid))),
        _ => None,
    }
}

/// Returns the key that `path` has registered, `Ok(None)` if it has none, or `Err` if that cannot
/// be determined.
pub fn key_of_path(
    state: &PersistentState,
    own: &[Attribution],
    path: usize,
) -> Result<Option<Key>, UnknownRegistrant> {
    let mine = state
        .registrations
        .iter()
        .zip(own)
        .find(|(_, own)| **own == Attribution::Path(path));
    match mine {
        Some((entry, _)) => Ok(Some(entry.key)),
        None if own.contains(&Attribution::Unknown) => Err(UnknownRegistrant),
        None => Ok(None),
    }
}

/// The error for a disk that does not report which nexus registered which key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnknownRegistrant;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reservation::{Answer, Capabilities, Exchange, Verb};
    use crate::reservations::Reservations;
    use std::time::Duration;

    struct StubReservations;

    impl Reservations for StubReservations {
        fn capabilities(&self) -> Capabilities {
            Capabilities::default()
        }

        fn perform(&mut self, _: &Verb, _: Duration) -> Exchange {
            Answer::Unsupported.into()
        }
    }

    fn path(initiator: Option<TransportId>, port: Option<u16>) -> Path {
        Path {
            name: "p".to_owned(),
            way: AccessMethod::SgIo,
            nexus: initiator.map(|initiator| NexusId::Scsi {
                initiator,
                relative_target_port: port,
            }),
            lock_names: vec!["p".to_owned()],
            reservations: Box::new(StubReservations),
            device: None,
        }
    }

    fn state(key: u64, initiator: TransportId, port: Option<u16>) -> PersistentState {
        PersistentState {
            registrations: vec![Registration {
                key: Key::new(key).unwrap(),
                nexus: Some(NexusId::Scsi {
                    initiator,
                    relative_target_port: port,
                }),
                holder: None,
                all_target_ports: false,
            }],
            ..PersistentState::default()
        }
    }

    const A: TransportId = TransportId::Sas([1; 8]);
    const B: TransportId = TransportId::Sas([2; 8]);

    #[test]
    fn own_registration_is_recognised_by_its_nexus() {
        let paths = [path(Some(A), Some(1)), path(Some(A), Some(2))];
        assert_eq!(
            attribute_registrations(&state(7, A, Some(2)), &paths),
            [Attribution::Path(1)]
        );
        assert_eq!(
            attribute_registrations(&state(7, B, Some(2)), &paths),
            [Attribution::Other]
        );
        assert_eq!(
            attribute_registrations(&state(7, A, Some(3)), &paths),
            [Attribution::Other]
        );
        // Registered through all target ports at once.
        assert_eq!(
            attribute_registrations(&state(7, A, None), &paths),
            [Attribution::Path(0)]
        );
    }

    #[test]
    fn sessions_to_one_target_port_get_one_registration_each() {
        let port = |isid| TransportId::Iscsi {
            name: "iqn.a".to_owned(),
            isid,
        };
        let paths = [(); 2].map(|()| path(Some(port(None)), Some(1)));
        let [mut both, second] = [1, 2].map(|isid| state(7, port(Some([isid; 6])), Some(1)));
        both.registrations.extend(second.registrations);
        assert_eq!(
            attribute_registrations(&both, &paths),
            [Attribution::Path(0), Attribution::Path(1)]
        );
    }

    #[test]
    fn registrant_is_unknown_if_the_path_has_no_nexus_id() {
        let paths = [path(None, None)];
        let state = state(7, A, Some(1));
        let own = attribute_registrations(&state, &paths);
        assert_eq!(own, [Attribution::Unknown]);
        assert_eq!(key_of_path(&state, &own, 0), Err(UnknownRegistrant));
    }

    #[test]
    fn an_iscsi_session_with_another_isid_is_another_nexus() {
        let port = |isid| TransportId::Iscsi {
            name: "iqn.a".to_owned(),
            isid,
        };
        let paths = [path(Some(port(Some([1; 6]))), None)];
        let mine = state(7, port(Some([1; 6])), Some(1));
        let earlier = state(7, port(Some([2; 6])), Some(1));
        assert_eq!(
            attribute_registrations(&mine, &paths),
            [Attribution::Path(0)]
        );
        assert_eq!(
            attribute_registrations(&earlier, &paths),
            [Attribution::Other]
        );
        assert_eq!(
            key_of_path(&earlier, &attribute_registrations(&earlier, &paths), 0),
            Ok(None)
        );
    }
}
