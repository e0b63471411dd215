//! Compares the results of the nodes' self-checks.

use super::Finding;
use super::self_check::Look;
use crate::base::conditions::reported::slow_disk;
use crate::disks;
use crate::history::latency::fast_profile_finding;
use quorum_api::documents::Versions;
use quorum_arbiter::disk::disk_fit;
use quorum_arbiter::disk::disk_fit::Fit;
use quorum_core::times::{ClusterTimes, Profile};
use quorum_core::verdict::NodeDetails;
use quorum_core::views::{Content, DiskSet, Views};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum tolerated skew between wall clocks. Ordering never depends on clocks, but operators
/// compare the times of events.
const CLOCK_SKEW_MAX_MS: u64 = 1000;

/// One node's reply.
pub(super) struct CheckReply {
    pub(super) self_check: Look,
    /// The comparing node's wall-clock time when the reply arrived.
    pub(super) clock_ms: u64,
}

/// The inputs of the comparison.
pub(super) struct Comparison<'a> {
    pub(super) views: &'a Views,
    pub(super) times: &'a ClusterTimes,
    /// Replies by node name.
    pub(super) replies: BTreeMap<String, CheckReply>,
    /// The names of the current members.
    pub(super) online: BTreeSet<String>,
    /// The nodes that must not start with their old state.
    pub(super) excluded: BTreeSet<String>,
    /// Whether the comparing node is the owner or has a lease from it.
    pub(super) has_owner: bool,
    /// Whether a change of the profile is open, during which the nodes' profiles may differ.
    pub(super) is_profile_changing: bool,
    pub(super) programs: BTreeMap<String, BTreeSet<String>>,
    pub(super) versions: Versions,
}

impl Comparison<'_> {
    /// Returns one finding for each check that passes on all nodes, and one for each problem.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let parts = [
            ("nodes", self.node_issues(), "all nodes respond"),
            (
                "disk",
                self.disk_issues(),
                if self.views.nodes.values().all(|node| node.has_disk) {
                    "all nodes can read the quorum disk"
                } else {
                    "all nodes except those with disk=no can read the quorum disk"
                },
            ),
            (
                "times",
                self.timing_issues(),
                "disk and timer latencies are within the cluster's limits",
            ),
            ("clocks", self.clock_issues(), "all clocks are in sync"),
            (
                "networks",
                self.network_issues(),
                "all addresses are reachable from every node",
            ),
            (
                "versions",
                self.version_issues(),
                "all nodes run the same version",
            ),
            (
                "programs",
                self.program_issues(),
                "every node has the programs that its groups need",
            ),
        ];
        let parts = parts.into_iter().map(|(about, troubles, ok_text)| {
            let finding = |good, text: String, next| Finding {
                about: about.to_owned(),
                good,
                text,
                next,
            };
            if troubles.is_empty() {
                return vec![finding(true, ok_text.to_owned(), None)];
            }
            let troubles = troubles.into_iter();
            troubles
                .map(|Issue(text, next)| finding(false, text, Some(next)))
                .collect()
        });
        let latencies = self.self_checks().map(|(node, one)| (node, one.latencies));
        let is_slow = self.disks_rated(Fit::Marginal).next().is_some();
        let wants_slower = is_slow
            || !self.timing_issues().is_empty()
            || self.has_rehearsal_objection()
            || self.has_change_too_slow_for_fast();
        let fast = fast_profile_finding(self.times, wants_slower, latencies);
        let findings = parts.flatten().chain(fast).chain(self.takeover_findings());
        let certificates = self
            .self_checks()
            .filter_map(|(node, check)| Some(check.certificate?.finding(node, check.clock_ms)));
        let https_failures = self.self_checks().filter_map(|(node, check)| {
            let why = check.https_failure.as_ref()?;
            Some(crate::probes::certificate::failure_finding(node, why))
        });
        findings
            .chain(self.exclusion_findings())
            .chain(self.rehearsal_findings())
            .chain(certificates)
            .chain(https_failures)
            .chain(self.warnings())
            .collect()
    }

    fn self_checks(&self) -> impl Iterator<Item = (&String, &Look)> {
        let answers = self.replies.iter();
        answers.map(|(node, answer)| (node, &answer.self_check))
    }

    fn self_checks_with_disk(&self) -> impl Iterator<Item = (&String, &Look)> {
        self.self_checks()
            .filter(|(node, _)| self.views.uses_disk(node))
    }

    fn node_issues(&self) -> Vec<Issue> {
        let nodes = self.views.nodes.values();
        let nodes = nodes.filter(|node| !(node.leaving || node.evicted));
        let unresponsive = nodes.filter(|node| !self.replies.contains_key(&node.name));
        unresponsive
            .map(|node| {
                let name = &node.name;
                if self.online.contains(name) {
                    let text = format!("{name} is online, but its check timed out");
                    let next = format!(
                        "repeat the command; if the problem persists, run on {name}: qctl events"
                    );
                    return Issue(text, next);
                }
                let text = format!("{name} is unreachable and was not checked");
                if self.excluded.contains(name) {
                    let next = format!(
                        "qctl status   (shows how to replace {name}, which must not start with its old state)"
                    );
                    return Issue(text, next);
                }
                if !self.has_owner {
                    return Issue(text, crate::base::conditions::CHECK_ELSEWHERE.to_owned());
                }
                let next = format!(
                    "start {name}, or run qctl cluster start on it. If it is gone for good, \
                     replace it: qctl cluster invite --replaces {name}. If it gets no replacement: \
                     qctl node evict {name}"
                );
                Issue(text, next)
            })
            .chain(self.state_issues())
            .collect()
    }

    fn state_issues(&self) -> impl Iterator<Item = Issue> {
        self.self_checks().filter_map(|(node, check)| {
            let why = check.state_fault.clone()?;
            let text = NodeDetails::StateDirectory { why }.advice(node).text;
            Some(Issue(
                text,
                format!("free up space on {node}, or repair that file system"),
            ))
        })
    }

    /// Returns the problems of a set of disks.
    fn disk_set_issues(&self, set: &DiskSet) -> Vec<Issue> {
        let unseen = self.self_checks_with_disk().flat_map(|(node, self_check)| {
            self_check.unseen.iter().map(move |(disk, why)| {
                let text = format!("{node} cannot see the quorum disk {disk}: {why}");
                Issue(text, format!("qctl disk list   (on {node})"))
            })
        });
        let shared = disks::shared_failure_domains(&set.present)
            .into_iter()
            .map(|text| {
                let next =
                    "qctl cluster disk replace OLD NEW   (with a disk on independent hardware)";
                Issue(text, next.to_owned())
            });
        unseen.chain(shared).collect()
    }

    fn disk_issues(&self) -> Vec<Issue> {
        if let Some(set) = &self.views.cluster.disks {
            return self.disk_set_issues(set);
        }
        let wanted = self.views.cluster.disk.as_deref().unwrap_or_default();
        let trouble = |(node, self_check): (&String, &Look)| {
            let what = match (&self_check.disk_trouble, &self_check.wwid) {
                (Some(why), _) => format!("cannot read the quorum disk: {why}"),
                (None, Some(wwid)) if wwid != wanted => {
                    format!("sees the disk {wwid} instead of {wanted}")
                }
                (None, _) => return None,
            };
            let text = format!("{node} {what}. That node cannot take over as owner");
            let cure = self.rehearsed_cure(node, "large-transfers");
            let next = cure.unwrap_or_else(|| format!("qctl disk check   (on {node})"));
            Some(Issue(text, next))
        };
        self.self_checks_with_disk().filter_map(trouble).collect()
    }

    fn timing_issues(&self) -> Vec<Issue> {
        let profile = self.views.cluster.profile.as_deref().unwrap_or_default();
        let times = &self.times.arbitration;
        let mut troubles = Vec::new();
        for (node, self_check) in self.self_checks() {
            if self_check.profile != profile && !self.is_profile_changing {
                let text = format!(
                    "{node} uses the timing profile \"{}\", but the cluster uses \"{profile}\"",
                    self_check.profile
                );
                troubles.push(Issue(
                    text,
                    format!("qctl status   (on {node}; shows a change of the profile)"),
                ));
            }
            let late = Duration::from_micros(self_check.late_us);
            if late > times.lateness {
                let text = format!(
                    "on {node}, a timer was late by {} ms, but profile \"{profile}\" allows only {} ms",
                    late.as_millis(),
                    times.lateness.as_millis()
                );
                let mut next = "reduce the load on the machine".to_owned();
                let allows = |one: &Profile| late <= one.times(self.times.mode).lateness;
                if let Some(slower) = Profile::ALL.into_iter().rfind(allows) {
                    next += &format!(", or run: qctl cluster set profile={}", slower.name());
                }
                troubles.push(Issue(text, next));
            }
        }
        let too_slow = self.disks_rated(Fit::TooSlow);
        troubles.extend(too_slow.map(|(text, next)| Issue(text, next)));
        troubles
    }

    /// Returns a text and a next step for each node on which the quorum disk has this rating.
    pub(super) fn disks_rated(&self, fit: Fit) -> impl Iterator<Item = (String, String)> {
        let times = &self.times.arbitration;
        self.self_checks().filter_map(move |(node, self_check)| {
            let took = Duration::from_micros(self_check.disk_us);
            (Fit::of(times, took) == fit).then(|| {
                let text = format!(
                    "on {node}, the quorum disk {}",
                    disk_fit::describe(times, took)
                );
                (text, slow_disk::advice(times, took))
            })
        })
    }

    fn clock_issues(&self) -> Vec<Issue> {
        let trouble = |(node, answer): (&String, &CheckReply)| {
            let (there, here) = (answer.self_check.clock_ms, answer.clock_ms);
            let apart = there.abs_diff(here);
            (apart > CLOCK_SKEW_MAX_MS).then(|| {
                let how = if there > here { "ahead of" } else { "behind" };
                let seconds = apart / 1000;
                let text = format!("the clock on {node} is {seconds} s {how} this node's clock");
                Issue(text, "timedatectl set-ntp true   (on both)".to_owned())
            })
        };
        self.replies.iter().filter_map(trouble).collect()
    }

    fn network_issues(&self) -> Vec<Issue> {
        let name = |number: u8| {
            let mut nodes = self.views.nodes.values();
            let node = nodes.find(|node| node.number.0 == number);
            node.map_or_else(|| format!("node {number}"), |node| node.name.clone())
        };
        let troubles = self.self_checks().flat_map(|(node, self_check)| {
            self_check.silent.iter().map(move |(other, address)| {
                let text = format!(
                    "{node} receives no heartbeats from {} at {address}",
                    name(*other)
                );
                let next = "check that network; UDP ports 3343 and 3344 must be open";
                Issue(text, next.to_owned())
            })
        });
        troubles.collect()
    }

    /// Reports mixed versions as a problem. They come first among the version notes; the remaining
    /// notes are only warnings.
    fn version_issues(&self) -> Vec<Issue> {
        let notes = self.versions.notes.iter();
        let mixed = notes.take(usize::from(self.versions.mixed));
        mixed
            .map(|note| Issue(note.text.clone(), note.next.clone()))
            .collect()
    }

    fn program_issues(&self) -> Vec<Issue> {
        let mut troubles = Vec::new();
        for (program, groups) in &self.programs {
            for name in groups {
                let only = self.views.groups.get(name).map(|group| &group.only);
                let may_run =
                    |node: &String| only.is_none_or(|only| only.is_empty() || only.contains(node));
                let missing = self.self_checks().filter(|(node, self_check)| {
                    may_run(node) && self_check.missing.contains(program)
                });
                let missing: Vec<&str> = missing.map(|(node, _)| node.as_str()).collect();
                if missing.is_empty() {
                    continue;
                }
                let there = self.self_checks().filter(|(node, self_check)| {
                    may_run(node) && !self_check.missing.contains(program)
                });
                let there: Vec<&str> = there.map(|(node, _)| node.as_str()).collect();
                let program = Content::Command.harmless_part(program);
                let text = format!(
                    "{name} cannot run on {}: {program} is missing there",
                    missing.join(" and ")
                );
                let next = if there.is_empty() {
                    "install the program on the nodes that lack it".to_owned()
                } else {
                    format!(
                        "install it there, or: qctl group set {name} only={}",
                        there.join(",")
                    )
                };
                troubles.push(Issue(text, next));
            }
        }
        troubles
    }
}

/// A problem and its remedy.
struct Issue(String, String);

#[cfg(test)]
mod tests {
    use super::{CheckReply, Comparison, Look};
    use quorum_core::arbitration::Mode;
    use quorum_core::change::{Change, Verb};
    use quorum_core::database::Database;
    use quorum_core::ids::{Epoch, Position};
    use quorum_core::placement::Facts;
    use quorum_core::times::{ClusterTimes, Profile};
    use quorum_core::views::Views;
    use std::collections::{BTreeMap, BTreeSet};

    const YEAR_MS: u64 = 365 * 24 * 3600 * 1000;

    fn database_after(database: &Database, verb: Verb) -> Database {
        let next = Position {
            epoch: Epoch(1),
            place: database.names_below("nodes").count() as u64 + 1,
        };
        let effects = Change::from(verb).validate(database, &Facts::default(), next);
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
        let database = database_after(&Database::new(), create);
        Views::of(&database_after(&database, admit))
    }

    fn versions() -> super::Versions {
        quorum_api::extensible::Fields::<super::Versions> {
            level: 2,
            newest_level: 2,
            mixed: false,
            upgrade_pending: false,
            machines: Vec::new(),
            notes: Vec::new(),
        }
        .into()
    }

    fn healthy_check() -> Look {
        Look {
            profile: "default".into(),
            wwid: Some("naa.1".into()),
            clock_ms: 50 * YEAR_MS,
            latencies: serde_json::from_str(r#"{"observed_ms": 60000, "worst_ms": [1, 1, 1]}"#)
                .ok(),
            ..Look::default()
        }
    }

    /// Returns the findings if node b has this result and node a is healthy.
    fn findings_with(found: Look) -> Vec<super::Finding> {
        let answer = |self_check| CheckReply {
            self_check,
            clock_ms: 50 * YEAR_MS,
        };
        let answers = [("a", healthy_check()), ("b", found)];
        let answers = answers.map(|(node, self_check)| (node.to_owned(), answer(self_check)));
        let views = views();
        let compared = Comparison {
            views: &views,
            times: &ClusterTimes::of(Profile::Default, Mode::Persistent),
            replies: answers.into(),
            online: BTreeSet::new(),
            excluded: BTreeSet::new(),
            has_owner: true,
            is_profile_changing: false,
            programs: BTreeMap::new(),
            versions: versions(),
        };
        compared.findings()
    }

    fn reported_problems(found: Look) -> Vec<String> {
        let troubles = findings_with(found).into_iter().filter(|one| !one.good);
        troubles
            .map(|one| format!("{}: {}", one.about, one.text))
            .collect()
    }

    #[test]
    fn differences_between_nodes_are_reported_with_the_node_name() {
        assert_eq!(reported_problems(healthy_check()), [""; 0]);
        let clock = Look {
            clock_ms: 47 * YEAR_MS,
            ..healthy_check()
        };
        let expected = "clocks: the clock on b is 94608000 s behind this node's clock";
        assert_eq!(reported_problems(clock), [expected]);
        let disk = Look {
            wwid: Some("naa.2".into()),
            silent: vec![(1, "192.0.2.1:3343".parse().expect("invalid address"))],
            ..healthy_check()
        };
        let expected = [
            "disk: b sees the disk naa.2 instead of naa.1. That node cannot take over as owner",
            "networks: b receives no heartbeats from a at 192.0.2.1:3343",
        ];
        assert_eq!(reported_problems(disk), expected);
    }

    #[test]
    fn a_slow_disk_is_a_warning_until_it_is_too_slow() {
        let finding = |disk_us| {
            let all = findings_with(Look {
                disk_us,
                ..healthy_check()
            });
            let one = all
                .into_iter()
                .find(|one| one.text.contains("disk takes"))?;
            Some((
                one.good,
                one.next?.ends_with("qctl cluster set profile=medium"),
            ))
        };
        assert_eq!(finding(20_000), None);
        assert_eq!(finding(40_000), Some((true, true)));
        assert_eq!(finding(200_000), Some((false, true)));
    }

    #[test]
    fn faster_times_are_not_suggested_beside_slower_ones() {
        let suggests_fast = |found| {
            findings_with(found)
                .iter()
                .any(|one| one.text.contains("would have held"))
        };
        assert!(suggests_fast(healthy_check()));
        assert!(!suggests_fast(Look {
            disk_us: 90_000,
            ..healthy_check()
        }));
        assert!(!suggests_fast(Look {
            late_us: 90_000,
            ..healthy_check()
        }));
    }

    #[test]
    fn eviction_is_not_suggested_for_a_reachable_node() {
        let views = views();
        let answer = CheckReply {
            self_check: healthy_check(),
            clock_ms: 50 * YEAR_MS,
        };
        let mut compared = Comparison {
            views: &views,
            times: &ClusterTimes::of(Profile::Default, Mode::Persistent),
            replies: [("a".to_owned(), answer)].into(),
            online: BTreeSet::new(),
            excluded: BTreeSet::new(),
            has_owner: true,
            is_profile_changing: false,
            programs: BTreeMap::new(),
            versions: versions(),
        };
        let advises = |compared: &Comparison<'_>| {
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
