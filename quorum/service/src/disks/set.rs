//! Describes a set of quorum disks for `status`, `plan` and `cluster check`.

use quorum_api::documents;
use quorum_api::documents::{Plan, SetDisk};
use quorum_api::extensible::Fields;
use quorum_core::placement::Votes;
use quorum_core::verdict::{Condition, is_damaged};
use quorum_core::views::{Cluster, DiskPlace, DiskSet};
use quorum_net::seat::Seat;

/// Number of leading digits of a type 6 world-wide name that identify the vendor and, for most
/// vendors, the array.
const WWID_ARRAY_PREFIX_DIGITS: usize = 20;

/// Returns the world-wide name of the disk in the membership record `seat`.
pub(crate) fn wwid_of(seat: &Seat, cluster: &Cluster) -> String {
    let own = seat.wwid.as_ref().filter(|_| cluster.disks.is_some());
    own.or(cluster.disk.as_ref()).cloned().unwrap_or_default()
}

pub(crate) fn disk_set_document(set: &DiskSet) -> documents::DiskSet {
    let disk = |place: &DiskPlace| {
        let is_in = |disks: &[DiskPlace]| disks.iter().any(|one| one.wwid == place.wwid);
        let (counts, wanted) = (set.is_voter(&place.wwid), is_in(set.target_voters()));
        let state = match (set.responds(&place.wwid), counts, wanted) {
            (false, ..) => "not-responding",
            (true, true, _) => "current",
            (true, false, true) => "catching-up",
            (true, false, false) => "spare",
        };
        SetDisk {
            disk: place.name.clone(),
            wwid: place.wwid.clone(),
            state: state.to_owned(),
            counts,
            wanted,
            spare: is_in(&set.spares),
        }
    };
    documents::DiskSet {
        needed: set.needed(),
        may_fail: set.tolerable_failures(),
        changing: !(set.wanted.is_empty() && set.next.is_empty()),
        list: set.all().into_iter().map(disk).collect(),
    }
}

/// Like `document`, for when there is no owner to keep the recorded disk states current. A disk's
/// state is then known only if its probe has failed.
pub(crate) fn document_without_owner(set: &DiskSet, votes: &Votes) -> documents::DiskSet {
    let mut document = disk_set_document(set);
    document.may_fail = 0;
    for disk in &mut document.list {
        let has_failed = votes.host_responds(&disk.wwid) == Some(false);
        let state = if has_failed {
            "not-responding"
        } else {
            "unknown"
        };
        state.clone_into(&mut disk.state);
    }
    document
}

/// Corrects the state of the disks for which `known` reports damage.
pub(crate) fn with_damage(
    mut document: documents::DiskSet,
    known: &[Condition],
) -> documents::DiskSet {
    for disk in &mut document.list {
        if is_damaged(known, &disk.wwid) {
            "damaged".clone_into(&mut disk.state);
        }
    }
    document
}

/// Returns the effect of losing one more disk, if a majority would remain.
pub(crate) fn plan_for_next_disk_loss(set: &DiskSet) -> Option<Plan> {
    let (all, needed) = (set.present.len(), set.needed());
    let healthy = set.present.iter().filter(|one| set.responds(&one.wwid));
    let left = healthy.count().saturating_sub(1);
    (set.tolerable_failures() > 0).then(|| Plan::from(Fields::<Plan> {
        what: format!(
            "one of the {all} quorum disks fails ({left} still respond, and {needed} are needed)"
        ),
        groups: Vec::new(),
        absorbed: None,
fencing: std::collections::BTreeMap::new(), conditions: Vec::new(), remarks: Vec::new(),
    }))
}

/// Returns a disk's failure domain: the host that serves it, or its array.
fn failure_domain(place: &DiskPlace) -> Option<String> {
    if let Some(rest) = place.name.strip_prefix("iscsi://") {
        let portal = rest.split(['/', ',']).next()?;
        let host = match portal.split_once(']') {
            Some((address, _)) => address.trim_start_matches('['),
            None => portal.split(':').next()?,
        };
        return Some(format!("the host {host}"));
    }
    let digits = place.wwid.strip_prefix("naa.")?;
    let array = digits
        .get(..WWID_ARRAY_PREFIX_DIGITS)
        .filter(|_| digits.starts_with('6'));
    array.map(|array| format!("the same array, judging by their world-wide names (naa.{array}…)"))
}

/// Returns a message for each host or array whose failure would take out more than one of these
/// disks.
pub(crate) fn shared_failure_domains(disks: &[DiskPlace]) -> Vec<String> {
    let mut domains: std::collections::BTreeMap<String, Vec<&str>> = [].into();
    for place in disks {
        if let Some(domain) = failure_domain(place) {
            domains.entry(domain).or_default().push(&place.name);
        }
    }
    let shared = domains.into_iter().filter(|(_, names)| names.len() > 1);
    let message = |(domain, names): (String, Vec<&str>)| {
        let names = names.join(" and ");
        format!("the quorum disks {names} are on {domain}, so they can fail together")
    };
    shared.map(message).collect()
}

/// Returns the short name of a disk, unless it is the cluster's only one.
pub(crate) fn name_in_set<'a>(cx: &'a crate::base::Context, wwid: &str) -> Option<&'a str> {
    let set = cx.node.views().cluster.disks.as_ref()?;
    Some(set.place(wwid)?.short_name())
}

#[cfg(test)]
mod tests {
    use super::shared_failure_domains;
    use quorum_core::views::DiskPlace;

    #[test]
    fn disks_of_one_host_or_array_are_named() {
        let disk = |wwid: &str, name: &str| DiskPlace::new(wwid.into(), name.into(), None);
        let apart = [
            disk("naa.600a098038304437415d4b6a59684a52", "/dev/sdb"),
            disk("naa.6001405abcdef0123456789abcdef012", "/dev/sdc"),
            disk("naa.1", "iscsi://[fd00::1]:3260/iqn.2026-01.test:a/0"),
            disk("naa.2", "iscsi://[fd00::2]:3260/iqn.2026-01.test:a/0"),
        ];
        assert_eq!(shared_failure_domains(&apart), [""; 0]);
        let more = [
            disk("naa.600a098038304437415d4b6a59684a53", "/dev/sdd"),
            disk("naa.3", "iscsi://[fd00::2]:3261/iqn.2026-01.test:b/0"),
        ];
        let found = shared_failure_domains(&[&apart[..], &more].concat());
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[1].contains("/dev/sdb and /dev/sdd are on the same array"));
        assert!(found[0].contains("are on the host fd00::2"));
    }
}
