//! Compares the results of the nodes' self-checks.

use super::Finding;
use super::look::Look;
use crate::service::documents::Versions;
use crate::service::node::disks;
use quorum_core::times::ClusterTimes;
use quorum_core::views::DiskSet;
use quorum_core::views::Views;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum tolerated skew between wall clocks. Ordering never depends on clocks, but operators
/// compare the times of events.
const CLOCKS_APART_MS: u64 = 1000;

/// One node's reply.
pub(super) struct Answer {
    pub(super) look: Look,
    /// The comparing node's wall-clock time when the reply arrived.
    pub(super) clock_ms: u64,
}

/// The inputs of the comparison.
pub(super) struct Compared<'a> {
    pub(super) views: &'a Views,
    pub(super) times: &'a ClusterTimes,
    /// Replies by node name.
    pub(super) answers: BTreeMap<String, Answer>,
    /// The names of the current members.
    pub(super) online: BTreeSet<String>,
    pub(super) programs: BTreeMap<String, BTreeSet<String>>,
    pub(super) versions: Versions,
}

impl Compared<'_> {
    /// Returns one finding for each check that passes on all nodes, and one for each problem.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let parts = [
            ("nodes", self.nodes(), "every node answers"),
            ("disk", self.disk(), "every node reads the quorum disk"),
            (
                "times",
                self.times(),
                "disk and timers are as fast as the cluster's times want them",
            ),
            ("clocks", self.clocks(), "all clocks say the same"),
            (
                "networks",
                self.networks(),
                "every address is heard by every node",
            ),
            (
                "versions",
                self.versions(),
                "all nodes run the same version",
            ),
            (
                "programs",
                self.programs(),
                "every node has the programs of its groups",
            ),
        ];
        let parts = parts.into_iter().map(|(about, troubles, well)| {
            let finding = |good, text: String, next| Finding {
                about: about.to_owned(),
                good,
                text,
                next,
            };
            if troubles.is_empty() {
                return vec![finding(true, well.to_owned(), None)];
            }
            let troubles = troubles.into_iter();
            troubles
                .map(|Trouble(text, next)| finding(false, text, Some(next)))
                .collect()
        });
        let findings = parts.flatten().chain(self.takeover());
        findings.chain(self.warnings()).collect()
    }

    fn looks(&self) -> impl Iterator<Item = (&String, &Look)> {
        let answers = self.answers.iter();
        answers.map(|(node, answer)| (node, &answer.look))
    }

    fn nodes(&self) -> Vec<Trouble> {
        let nodes = self.views.nodes.values();
        let nodes = nodes.filter(|node| !(node.leaving || node.evicted));
        let silent = nodes.filter(|node| !self.answers.contains_key(&node.name));
        silent
            .map(|node| {
                let name = &node.name;
                if self.online.contains(name) {
                    let text = format!("{name} is online, and was not looked at in time");
                    let next = format!("the same command again; if it says so again, on {name}: qctl events");
                    return Trouble(text, next);
                }
                let text = format!("{name} does not answer, and was not looked at");
                let next = format!(
                    "start {name}, or on it: qctl cluster start. If it is gone for good: qctl node evict {name} --yes"
                );
                Trouble(text, next)
            })
            .collect()
    }

    /// Returns the problems of a set of disks.
    fn disks(&self, set: &DiskSet) -> Vec<Trouble> {
        let unseen = self.looks().flat_map(|(node, look)| {
            look.unseen.iter().map(move |(disk, why)| {
                let text = format!("{node} does not see the quorum disk {disk}: {why}");
                Trouble(text, format!("qctl disk list   (on {node})"))
            })
        });
        let shared = disks::sharing(&set.present).into_iter().map(|text| {
            let next = "qctl cluster disk replace OLD NEW   (with a disk that fails by itself)";
            Trouble(text, next.to_owned())
        });
        unseen.chain(shared).collect()
    }

    fn disk(&self) -> Vec<Trouble> {
        if let Some(set) = &self.views.cluster.disks {
            return self.disks(set);
        }
        let wanted = self.views.cluster.disk.as_deref().unwrap_or_default();
        let trouble = |(node, look): (&String, &Look)| {
            let what = match (&look.disk_trouble, &look.wwid) {
                (Some(why), _) => format!("cannot read the quorum disk: {why}"),
                (None, Some(wwid)) if wwid != wanted => {
                    format!("has the disk {wwid} in place of {wanted}")
                }
                (None, _) => return None,
            };
            let text = format!("{node} {what}. It cannot take the owner's place");
            Some(Trouble(text, format!("qctl disk check   (on {node})")))
        };
        self.looks().filter_map(trouble).collect()
    }

    fn times(&self) -> Vec<Trouble> {
        let profile = self.views.cluster.profile.as_deref().unwrap_or_default();
        let times = &self.times.arbitration;
        let mut troubles = Vec::new();
        for (node, look) in self.looks() {
            if look.profile != profile {
                let text = format!(
                    "{node} lives by the times \"{}\", the cluster by \"{profile}\"",
                    look.profile
                );
                troubles.push(Trouble(
                    text,
                    format!("qctl node leave {node}, and let it join again"),
                ));
            }
            for (what, took, most) in [
                ("the quorum disk took", look.disk_us, times.round_trip),
                ("a timer was late by", look.late_us, times.lateness),
            ] {
                if u128::from(took) > most.as_micros() {
                    let text = format!(
                        "on {node} {what} {} ms, and \"{profile}\" allows for {} ms",
                        took / 1000,
                        most.as_millis()
                    );
                    let next =
                        "a quieter machine or disk, or a cluster with slower times: qctl sim times";
                    troubles.push(Trouble(text, next.to_owned()));
                }
            }
        }
        troubles
    }

    fn clocks(&self) -> Vec<Trouble> {
        let trouble = |(node, answer): (&String, &Answer)| {
            let (there, here) = (answer.look.clock_ms, answer.clock_ms);
            let apart = there.abs_diff(here);
            (apart > CLOCKS_APART_MS).then(|| {
                let how = if there > here { "ahead of" } else { "behind" };
                let seconds = apart / 1000;
                let text = format!("the clock of {node} is {seconds} s {how} this node's");
                Trouble(text, "timedatectl set-ntp true   (on both)".to_owned())
            })
        };
        self.answers.iter().filter_map(trouble).collect()
    }

    fn networks(&self) -> Vec<Trouble> {
        let name = |number: u8| {
            let mut nodes = self.views.nodes.values();
            let node = nodes.find(|node| node.number.0 == number);
            node.map_or_else(|| format!("node {number}"), |node| node.name.clone())
        };
        let troubles = self.looks().flat_map(|(node, look)| {
            look.silent.iter().map(move |(other, address)| {
                let text = format!("{node} does not hear {} at {address}", name(*other));
                let next = "look at that network; UDP ports 3343 and 3344 have to be open";
                Trouble(text, next.to_owned())
            })
        });
        troubles.collect()
    }

    /// Reports mixed versions, which are the first of the notes. The other notes are only warnings.
    fn versions(&self) -> Vec<Trouble> {
        let notes = self.versions.notes.iter();
        let mixed = notes.take(usize::from(self.versions.mixed));
        mixed
            .map(|note| Trouble(note.text.clone(), note.next.clone()))
            .collect()
    }

    fn programs(&self) -> Vec<Trouble> {
        let mut troubles = Vec::new();
        for (program, groups) in &self.programs {
            for name in groups {
                let only = self.views.groups.get(name).map(|group| &group.only);
                let may_run =
                    |node: &String| only.is_none_or(|only| only.is_empty() || only.contains(node));
                let missing = self
                    .looks()
                    .filter(|(node, look)| may_run(node) && look.missing.contains(program));
                let missing: Vec<&str> = missing.map(|(node, _)| node.as_str()).collect();
                if missing.is_empty() {
                    continue;
                }
                let there = self
                    .looks()
                    .filter(|(node, look)| may_run(node) && !look.missing.contains(program));
                let there: Vec<&str> = there.map(|(node, _)| node.as_str()).collect();
                let text = format!(
                    "{name} cannot run on {}: {program} is missing there",
                    missing.join(" and ")
                );
                let next = if there.is_empty() {
                    "install it there".to_owned()
                } else {
                    format!(
                        "install it there, or: qctl group set {name} only={}",
                        there.join(",")
                    )
                };
                troubles.push(Trouble(text, next));
            }
        }
        troubles
    }
}

/// A problem and its remedy.
struct Trouble(String, String);

#[cfg(test)]
mod tests {
    use super::{Answer, Compared, Look};
    use quorum_core::arbitration::Mode;
    use quorum_core::change::{Change, Verb};
    use quorum_core::database::Database;
    use quorum_core::ids::{Epoch, Position};
    use quorum_core::placement::Seen;
    use quorum_core::times::{ClusterTimes, Profile};
    use quorum_core::views::Views;
    use std::collections::{BTreeMap, BTreeSet};

    const YEAR_MS: u64 = 365 * 24 * 3600 * 1000;

    fn after(database: &Database, verb: Verb) -> Database {
        let next = Position {
            epoch: Epoch(1),
            place: database.names_below("nodes").count() as u64 + 1,
        };
        let effects = Change::from(verb).judge(database, &Seen::default(), next);
        database.with(&effects.expect("it is possible"))
    }

    fn views() -> Views {
        let create = Verb::CreateCluster {
            name: "alpha".into(),
            disk: "naa.1".into(),
            mode: "pr".into(),
            profile: "default".into(),
            node: "a".into(),
            fingerprint: "key of a".into(),
            addresses: Vec::new(),
        };
        let admit = Verb::AdmitNode {
            node: "b".into(),
            fingerprint: "key of b".into(),
            addresses: Vec::new(),
            replaces: false,
        };
        let database = after(&Database::new(), create);
        Views::of(&after(&database, admit))
    }

    fn versions() -> super::Versions {
        super::Versions {
            level: 2,
            newest_level: 2,
            mixed: false,
            upgrade_pending: false,
            machines: Vec::new(),
            notes: Vec::new(),
        }
    }

    fn look() -> Look {
        Look {
            profile: "default".into(),
            wwid: Some("naa.1".into()),
            clock_ms: 50 * YEAR_MS,
            ..Look::default()
        }
    }

    /// Returns the problems that are reported if node b has this result and node a is healthy.
    fn troubles(found: Look) -> Vec<String> {
        let answer = |look| Answer {
            look,
            clock_ms: 50 * YEAR_MS,
        };
        let answers = [("a", look()), ("b", found)];
        let answers = answers.map(|(node, look)| (node.to_owned(), answer(look)));
        let views = views();
        let compared = Compared {
            views: &views,
            times: &ClusterTimes::of(Profile::Default, Mode::Persistent),
            answers: answers.into(),
            online: BTreeSet::new(),
            programs: BTreeMap::new(),
            versions: versions(),
        };
        let findings = compared.findings().into_iter();
        let troubles = findings.filter(|one| !one.good);
        troubles
            .map(|one| format!("{}: {}", one.about, one.text))
            .collect()
    }

    #[test]
    fn whatever_differs_between_nodes_is_told_with_its_node() {
        assert_eq!(troubles(look()), [""; 0]);
        let clock = Look {
            clock_ms: 47 * YEAR_MS,
            ..look()
        };
        let told = "clocks: the clock of b is 94608000 s behind this node's";
        assert_eq!(troubles(clock), [told]);
        let disk = Look {
            wwid: Some("naa.2".into()),
            silent: vec![(1, "192.0.2.1:3343".parse().expect("an address"))],
            ..look()
        };
        let told = [
            "disk: b has the disk naa.2 in place of naa.1. It cannot take the owner's place",
            "networks: b does not hear a at 192.0.2.1:3343",
        ];
        assert_eq!(troubles(disk), told);
    }

    #[test]
    fn nobody_is_advised_to_evict_a_node_that_is_heard() {
        let views = views();
        let answer = Answer {
            look: look(),
            clock_ms: 50 * YEAR_MS,
        };
        let mut compared = Compared {
            views: &views,
            times: &ClusterTimes::of(Profile::Default, Mode::Persistent),
            answers: [("a".to_owned(), answer)].into(),
            online: BTreeSet::new(),
            programs: BTreeMap::new(),
            versions: versions(),
        };
        let advises = |compared: &Compared<'_>| {
            let findings = compared.findings().into_iter();
            let nodes = findings.filter(|one| one.about == "nodes" && !one.good);
            let next: Vec<String> = nodes.filter_map(|one| one.next).collect();
            assert_eq!(next.len(), 1);
            next[0].contains("qctl node evict b")
        };
        assert!(advises(&compared));
        compared.online.insert("b".to_owned());
        assert!(!advises(&compared));
    }
}
