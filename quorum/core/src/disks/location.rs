//! Spreads hosted quorum disks over sites and racks, as given by the labels `site` and `rack`.

use crate::ids::NodeNumber;
use crate::views::{Node, Views};

/// Maximum number of candidates, so that a large cluster does not probe every pair of nodes.
const CANDIDATES_MAX: usize = 7;

/// Where a node stands, as far as its labels say.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Location {
    site: Option<String>,
    rack: Option<String>,
}

/// How much a host has in common with those already chosen: by site, then by rack. Lower is better.
pub(super) type Overlap = (usize, usize);

impl Location {
    /// Reads a node's location from its labels.
    #[must_use]
    pub fn of(node: &Node) -> Self {
        Self::new(node.label("site"), node.label("rack"))
    }

    /// Creates a location from the values of the two labels.
    #[must_use]
    pub fn new(site: Option<&str>, rack: Option<&str>) -> Self {
        Self {
            site: site.map(str::to_owned),
            rack: rack.map(str::to_owned),
        }
    }

    /// An unknown site or rack ranks after a known one that was chosen equally often.
    fn overlap(&self, chosen: &[&Self]) -> Overlap {
        let in_site = chosen.iter().filter(|other| other.site == self.site);
        let in_rack = in_site.clone().filter(|other| other.rack == self.rack);
        (
            2 * in_site.count() + usize::from(self.site.is_none()),
            2 * in_rack.count() + usize::from(self.rack.is_none()),
        )
    }
}

/// Returns the nodes whose disks may become voters or spares: the first of each site and rack.
/// Nodes that are offline or about to stop come last.
#[must_use]
pub fn candidate_nodes(views: &Views) -> Vec<NodeNumber> {
    let nodes = views.nodes.values().filter(|node| !node.evicted);
    let nodes: Vec<_> = nodes.map(|node| (node, Location::of(node))).collect();
    let chosen = choose_spread(
        nodes.iter().collect(),
        CANDIDATES_MAX,
        |&(_, location)| Some(location),
        |(node, _), overlap| {
            let is_stopping = node.is_withdrawn() || node.leaving;
            (
                node.incarnation.is_none(),
                is_stopping,
                overlap,
                node.number,
            )
        },
    );
    chosen.iter().map(|(node, _)| node.number).collect()
}

/// Chooses up to `count` hosts one by one, each time the first with the lowest `rank`. A host
/// without a location overlaps with no other.
pub(super) fn choose_spread<'a, T, R: Ord>(
    mut hosts: Vec<T>,
    count: usize,
    location: impl Fn(&T) -> Option<&'a Location>,
    rank: impl Fn(&T, Overlap) -> R,
) -> Vec<T> {
    let (mut chosen, mut locations) = (Vec::new(), Vec::new());
    while chosen.len() < count {
        let best = hosts.iter().enumerate().min_by_key(|(_, host)| {
            let overlap = location(host).map(|location| location.overlap(&locations));
            rank(host, overlap.unwrap_or_default())
        });
        let Some((index, _)) = best else {
            break;
        };
        let host = hosts.remove(index);
        locations.extend(location(&host));
        chosen.push(host);
    }
    chosen
}
