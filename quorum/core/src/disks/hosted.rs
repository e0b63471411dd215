//! Chooses which hosted disks vote and which are spares. These disks are hosted by nodes and
//! witnesses. The owner applies the choice.
//!
//! | machines with a disk | the set |
//! |---|---|
//! | one or two | the disk of one node, because a set of two would fail twice as often |
//! | three or more | three disks, witnesses first; five if an operator has chosen five |
//!
//! The nodes in a set are in as many sites as possible, and then in as many racks.
//!
//! This module does not replace an unresponsive voting disk. The owner gives the disk time to
//! recover before replacing it with a spare.

use super::location::{Location, choose_spread};
use super::manager::{Guard, Guards};
use crate::change::Verb;
use crate::views::{Cluster, DiskPlace, DiskSet};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Maximum number of hosted spare disks. More spares bring no benefit, and the owner has to write
/// the log to each spare.
const SPARES_MAX: usize = 2;

/// A node or a witness.
#[derive(Clone, Debug)]
pub struct Host {
    /// The hosted disk.
    pub disk: DiskPlace,
    /// Whether the host is a witness rather than a node.
    pub is_witness: bool,
    /// Whether the disk responded to the last probe.
    pub responds: bool,
    /// Whether the host is paused or leaving, and so may be switched off soon.
    pub is_stopping: bool,
}

/// Disks that vote, and spares.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Layout {
    /// The voting disks.
    pub disks: Vec<DiskPlace>,
    /// The spares, which the owner keeps current.
    pub spares: Vec<DiskPlace>,
}

/// A predicate that returns whether a disk is hosted, as opposed to shared.
pub type IsHosted = fn(&DiskPlace) -> bool;

/// The disk layout as recorded in a database replica. It is the starting point for choosing the
/// next layout.
#[derive(Clone, Debug)]
pub struct Choice {
    layout: Layout,
    /// The target disks of a pending change.
    pending: Vec<DiskPlace>,
    /// Whether a requested change is waiting for an unresponsive disk.
    is_stalled: bool,
    /// The world-wide names of the disks to which the owner cannot write.
    unresponsive: Vec<String>,
    /// The locations of the nodes, by the world-wide names of their disks.
    locations: BTreeMap<String, Location>,
    is_hosted: IsHosted,
    guards: Guards,
}

impl Choice {
    /// Reads the layout from `cluster`. `first` is the disk on which the cluster was created; the
    /// database does not record that disk's name.
    #[must_use]
    pub fn of(cluster: &Cluster, first: DiskPlace, is_hosted: IsHosted) -> Self {
        let single = || DiskSet::of(vec![cluster.came_to.clone().unwrap_or(first)]);
        let set = cluster.disks.clone().unwrap_or_else(single);
        // If a hosted disk stops responding before it becomes a voter, it must not block all later
        // changes.
        let added = set.wanted.iter().filter(|disk| !set.is_voter(&disk.wwid));
        let stalled = added.filter(|disk| !set.responds(&disk.wwid) && is_hosted(disk));
        let stalled: Vec<&DiskPlace> = stalled.collect();
        let is_stalled = set.next.is_empty() && !stalled.is_empty();
        let pending = set.wanted.iter().chain(&set.next).chain(&cluster.next_disk);
        let spares = set.spares.iter().filter(|disk| !set.is_voter(&disk.wwid));
        let spares = stalled.into_iter().chain(spares).take(DiskSet::SPARES_MAX);
        Self {
            layout: Layout {
                disks: set.present.clone(),
                spares: spares.cloned().collect(),
            },
            pending: pending.cloned().collect(),
            is_stalled,
            unresponsive: set.silent,
            locations: BTreeMap::new(),
            is_hosted,
            guards: Guards::ALL_ON,
        }
    }

    /// Sets the locations of the nodes, by the world-wide names of their disks.
    #[must_use]
    pub fn with_locations(mut self, locations: BTreeMap<String, Location>) -> Self {
        self.locations = locations;
        self
    }

    /// Replaces the guards, so that tests can disable one.
    #[must_use]
    pub const fn with_guards(mut self, guards: Guards) -> Self {
        self.guards = guards;
        self
    }

    /// Returns the current voting disks and spares.
    #[must_use]
    pub const fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Returns whether a change to the set of quorum disks is requested or in progress. A stalled
    /// change does not count.
    #[must_use]
    pub const fn is_changing(&self) -> bool {
        !self.pending.is_empty() && !self.is_stalled
    }

    /// Returns whether the cluster uses any hosted disk.
    #[must_use]
    pub fn has_hosted_disks(&self) -> bool {
        let Layout { disks, spares } = &self.layout;
        let mut named = disks.iter().chain(spares).chain(&self.pending);
        named.any(self.is_hosted)
    }

    /// Returns whether the owner chooses the layout. This is the case if every voting disk is
    /// hosted. Any other set was chosen by an operator.
    #[must_use]
    pub fn is_chosen_by_owner(&self) -> bool {
        let disks = &self.layout.disks;
        !disks.is_empty() && disks.iter().all(self.is_hosted)
    }

    /// Returns the next disk layout, or `None` if no change is needed or a change is in progress.
    /// Ties go to the host that is listed first.
    #[must_use]
    pub fn next(&self, mut hosts: Vec<Host>) -> Option<Layout> {
        if self.is_changing() || !self.is_chosen_by_owner() {
            return None;
        }
        for host in &mut hosts {
            host.responds &= !self.unresponsive.contains(&host.disk.wwid);
            host.is_stopping &= self.guards.stands(Guard::DecisionMovesFirst);
        }
        let withdrawn = || self.is_stalled.then(|| self.layout.clone());
        self.best_layout(&hosts).or_else(withdrawn)
    }

    /// Returns the disks that would vote after a move from shared disks to these hosts.
    #[must_use]
    pub fn first_hosted_disks(&self, hosts: &[Host]) -> Vec<DiskPlace> {
        let empty = Self {
            layout: Layout::default(),
            ..self.clone()
        };
        empty.best_layout(hosts).unwrap_or_default().disks
    }

    /// Returns the change that leads to `layout`.
    #[must_use]
    pub fn verb_for(&self, layout: &Layout) -> Option<Verb> {
        Some(Verb::WantDisks {
            disks: layout.disks.clone(),
            spares: layout.spares.clone(),
            present: self.layout.disks.first()?.clone(),
        })
    }

    /// Returns the best layout for these hosts, if it differs from the current one.
    fn best_layout(&self, hosts: &[Host]) -> Option<Layout> {
        let present = &self.layout;
        let votes = |host: &Host| find_same_disk(&present.disks, &host.disk).is_some();
        let is_spare = |host: &Host| find_same_disk(&present.spares, &host.disk).is_some();
        let mut usable: Vec<&Host> = hosts.iter().filter(|h| h.responds || votes(h)).collect();
        let size = match (present.disks.len(), usable.len(), hosts.len()) {
            (5, 5.., _) => 5,
            // Do not shrink the set if a machine that could fill the gap is merely offline. Nothing
            // would be gained.
            (5, _, 5..) | (3.., ..3, 3..) => return None,
            (_, 3.., _) if self.guards.stands(Guard::ThreeMachinesVote) => 3,
            _ => 1,
        };
        if size == 1 {
            // If a witness hosted the only voting disk, the whole cluster would depend on that
            // third machine.
            usable.retain(|host| !host.is_witness);
            let is_shrinking = present.disks.len() > 1;
            usable.sort_by_key(|h| (is_shrinking && !h.responds, h.is_stopping, !votes(h)));
        } else {
            // A working voter is never given up for a better spread while another is missing.
            let all_respond = usable.iter().all(|h| h.responds);
            let location = |h: &&Host| self.locations.get(&h.disk.wwid).filter(|_| all_respond);
            usable = choose_spread(usable, size, location, |h, overlap| {
                (
                    h.is_stopping,
                    Reverse(h.is_witness),
                    overlap,
                    !votes(h),
                    !h.responds,
                )
            });
        }
        // If the layout already lists the disk, keep the recorded name.
        let recorded = |host: &Host| {
            let known = find_same_disk(&present.disks, &host.disk)
                .or_else(|| find_same_disk(&present.spares, &host.disk));
            known.unwrap_or(&host.disk).clone()
        };
        let disks: Vec<DiskPlace> = usable.get(..size)?.iter().map(|h| recorded(h)).collect();
        let others = hosts
            .iter()
            .filter(|h| find_same_disk(&disks, &h.disk).is_none());
        let mut others: Vec<&Host> = others
            .filter(|h| h.responds || votes(h) || is_spare(h))
            .collect();
        others.sort_by_key(|h| (!h.responds, !is_spare(h)));
        let shared = present.spares.iter().filter(|disk| !(self.is_hosted)(disk));
        let hosted = others.into_iter().take(SPARES_MAX).map(recorded);
        let spares: Vec<DiskPlace> = shared.cloned().chain(hosted).collect();
        let same = |new: &[DiskPlace], old: &[DiskPlace]| {
            new.len() == old.len() && new.iter().all(|disk| find_same_disk(old, disk).is_some())
        };
        let stays = same(&disks, &present.disks) && same(&spares, &present.spares);
        (!stays).then_some(Layout { disks, spares })
    }
}

fn find_same_disk<'a>(disks: &'a [DiskPlace], disk: &DiskPlace) -> Option<&'a DiskPlace> {
    disks.iter().find(|one| one.wwid == disk.wwid)
}

#[cfg(test)]
mod tests {
    use super::{Choice, Cluster, DiskPlace, DiskSet, Host, Layout};

    /// Capital letters are witnesses, digits are shared disks.
    fn place(letter: char) -> DiskPlace {
        DiskPlace::new(letter.to_string(), letter.to_string(), None)
    }

    fn choice(set: DiskSet) -> Choice {
        let cluster = Cluster {
            disks: Some(set),
            ..Cluster::default()
        };
        let is_hosted = |disk: &DiskPlace| !disk.wwid.starts_with(char::is_numeric);
        Choice::of(&cluster, place('0'), is_hosted)
    }

    fn wanted_layout(layout: &Layout, hosts: &[Host]) -> Option<Layout> {
        let set = DiskSet {
            spares: layout.spares.clone(),
            ..DiskSet::of(layout.disks.clone())
        };
        choice(set).next(hosts.to_vec())
    }

    fn host(word: &str) -> Host {
        Host {
            disk: place(word.chars().next().unwrap()),
            is_witness: word.starts_with(char::is_uppercase),
            responds: !word.contains('-'),
            is_stopping: word.contains('!'),
        }
    }

    /// Layouts are written as `disks+spares`. A host's suffix `-` means unresponsive, and `!` means
    /// stopping.
    fn next_layout(layout: &str, hosts: &str) -> Option<String> {
        let (disks, spares) = layout.split_once('+').unwrap();
        let present = Layout {
            disks: disks.chars().map(place).collect(),
            spares: spares.chars().map(place).collect(),
        };
        let hosts: Vec<Host> = hosts.split(' ').map(host).collect();
        let next = wanted_layout(&present, &hosts)?;
        assert_eq!(
            wanted_layout(&next, &hosts),
            None,
            "{layout} does not settle"
        );
        let letters = |disks: &[DiskPlace]| {
            let mut letters: Vec<&str> = disks.iter().map(|disk| disk.wwid.as_str()).collect();
            letters.sort_unstable();
            letters.concat()
        };
        Some(format!(
            "{}+{}",
            letters(&next.disks),
            letters(&next.spares)
        ))
    }

    #[test]
    fn change_is_withdrawn_only_if_it_waits_for_an_unresponsive_disk() {
        let hosts = || ["a", "b", "W"].map(host).to_vec();
        let mut set = DiskSet::of(vec![place('a')]);
        set.wanted = "abW".chars().map(place).collect();
        assert_eq!(choice(set.clone()).next(hosts()), None);
        set.silent = vec!["W".into()];
        let withdrawn = choice(set).next(hosts()).unwrap();
        assert_eq!(withdrawn.disks, [place('a')]);
    }

    #[test]
    fn layout_converges_to_the_best_for_the_available_hosts() {
        for (layout, hosts, expected) in [
            ("a+", "a", None),
            ("a+", "a b-", None),
            ("a+", "a b", Some("a+b")),
            ("a+", "a W", Some("a+W")),
            ("a+b", "a b-", None),
            // A planned stop moves the vote to another node, if one is available.
            ("a+b", "a! b", Some("b+a")),
            ("b+a", "a b", None),
            ("a+b", "a! b-", None),
            ("a+b", "a! b!", None),
            ("a+W", "a! W", None),
            // Three machines.
            ("a+b", "a b W-", None),
            ("a+b", "a b W", Some("Wab+")),
            ("a+b", "a b c", Some("abc+")),
            ("Wab+", "a! b W-", None),
            ("abc+", "a b c W", Some("Wab+c")),
            ("abc+", "a b- c W", Some("Wac+b")),
            ("Wab+c", "a! b c W", Some("Wbc+a")),
            ("Wab+c", "a b c W-", None),
            ("abc+", "a b c d e f", Some("abc+de")),
            // Machines that are removed.
            ("Wab+c", "b c W", Some("Wbc+")),
            ("Wab+c", "b c- W", None),
            ("Wab+", "a b", Some("a+b")),
            ("Wab+", "a- b", Some("b+a")),
            ("Wab+", "b W", Some("b+W")),
            ("a+b", "b", Some("b+")),
            // Layouts that an operator has chosen.
            ("abcde+", "a b c d e", None),
            ("abcde+", "a b c d f", Some("abcdf+")),
            ("abcde+", "a b c d", Some("abc+d")),
            ("1+", "a b W", None),
            ("ab1+", "a b W", None),
            ("a+1", "a b", Some("a+1b")),
        ] {
            assert_eq!(
                next_layout(layout, hosts).as_deref(),
                expected,
                "{layout}: {hosts}"
            );
        }
    }
}
