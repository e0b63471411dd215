//! Which hosted disks vote, and which are spares. A pure function that the owner applies.
//!
//! | machines with a disk | the set |
//! |---|---|
//! | one or two | the disk of one node, because a set of two would fail twice as often |
//! | three or more | three disks, witnesses first; five if an operator has chosen five |
//!
//! A voting disk that does not respond is not replaced here: the owner gives it time to return before a spare takes
//! its place.

use super::name::DiskName;
use quorum_core::views::DiskPlace;
use std::cmp::Reverse;

/// More spares add nothing, and the owner writes the log to each.
const SPARES_MAX: usize = 2;

/// A node or a witness.
#[derive(Clone, Debug)]
pub(in crate::service) struct Host {
    pub(in crate::service) disk: DiskPlace,
    pub(in crate::service) is_witness: bool,
    pub(in crate::service) responds: bool,
    /// It is paused or leaving, so its machine may be switched off soon.
    pub(in crate::service) is_stopping: bool,
}

/// Disks that vote, and spares.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(in crate::service) struct Layout {
    pub(in crate::service) disks: Vec<DiskPlace>,
    pub(in crate::service) spares: Vec<DiskPlace>,
}

impl Layout {
    /// Whether every voting disk is hosted. Any other set was made by an operator.
    pub(in crate::service) fn is_hosted(&self) -> bool {
        !self.disks.is_empty() && self.disks.iter().all(is_hosted)
    }
}

fn is_hosted(disk: &DiskPlace) -> bool {
    DiskName::parse(&disk.name).is_some()
}

fn find<'a>(disks: &'a [DiskPlace], disk: &DiskPlace) -> Option<&'a DiskPlace> {
    disks.iter().find(|one| one.wwid == disk.wwid)
}

/// The layout to change to; none if the present one stays. Earlier hosts win ties.
pub(in crate::service) fn wanted(present: &Layout, hosts: &[Host]) -> Option<Layout> {
    if !present.is_hosted() {
        return None;
    }
    let votes = |host: &Host| find(&present.disks, &host.disk).is_some();
    let is_spare = |host: &Host| find(&present.spares, &host.disk).is_some();
    let mut usable: Vec<&Host> = hosts.iter().filter(|h| h.responds || votes(h)).collect();
    let size = match (present.disks.len(), usable.len(), hosts.len()) {
        (5, 5.., _) => 5,
        // Shrinking gains nothing while a machine that could fill the gap is only off.
        (5, _, 5..) | (3.., ..3, 3..) => return None,
        (_, 3.., _) => 3,
        _ => 1,
    };
    if size == 1 {
        // A lone witness would be a third machine that everything depends on.
        usable.retain(|host| !host.is_witness);
        let is_shrinking = present.disks.len() > 1;
        usable.sort_by_key(|h| (is_shrinking && !h.responds, h.is_stopping, !votes(h)));
    } else {
        usable.sort_by_key(|h| (h.is_stopping, Reverse(h.is_witness), !votes(h), !h.responds));
    }
    // A disk keeps the name under which it is recorded.
    let recorded = |host: &Host| {
        let known = find(&present.disks, &host.disk).or_else(|| find(&present.spares, &host.disk));
        known.unwrap_or(&host.disk).clone()
    };
    let disks: Vec<DiskPlace> = usable.get(..size)?.iter().map(|h| recorded(h)).collect();
    let others = hosts.iter().filter(|h| find(&disks, &h.disk).is_none());
    let mut others: Vec<&Host> = others
        .filter(|h| h.responds || votes(h) || is_spare(h))
        .collect();
    others.sort_by_key(|h| (!h.responds, !is_spare(h)));
    let shared = present.spares.iter().filter(|disk| !is_hosted(disk));
    let hosted = others.into_iter().take(SPARES_MAX).map(recorded);
    let spares: Vec<DiskPlace> = shared.cloned().chain(hosted).collect();
    let same = |new: &[DiskPlace], old: &[DiskPlace]| {
        new.len() == old.len() && new.iter().all(|disk| find(old, disk).is_some())
    };
    let stays = same(&disks, &present.disks) && same(&spares, &present.spares);
    (!stays).then_some(Layout { disks, spares })
}

#[cfg(test)]
mod tests {
    use super::{DiskPlace, Host, Layout, wanted};

    /// Capital letters are witnesses, digits are shared disks.
    fn place(letter: char) -> DiskPlace {
        let name = if letter.is_ascii_digit() {
            format!("/dev/sd{letter}")
        } else {
            format!("node:x@10.0.0.1:3343/{:064x}", u32::from(letter))
        };
        DiskPlace::new(letter.to_string(), name, None)
    }

    /// Layouts read `disks+spares`. After a host, `-` says that it does not respond and `!` that it is stopping.
    fn next(layout: &str, hosts: &str) -> Option<String> {
        let (disks, spares) = layout.split_once('+').unwrap();
        let present = Layout {
            disks: disks.chars().map(place).collect(),
            spares: spares.chars().map(place).collect(),
        };
        let host = |word: &str| Host {
            disk: place(word.chars().next().unwrap()),
            is_witness: word.starts_with(char::is_uppercase),
            responds: !word.contains('-'),
            is_stopping: word.contains('!'),
        };
        let hosts: Vec<Host> = hosts.split(' ').map(host).collect();
        let next = wanted(&present, &hosts)?;
        assert_eq!(wanted(&next, &hosts), None, "{layout} does not settle");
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
    fn each_layout_leads_to_the_one_that_its_machines_allow() {
        for (layout, hosts, expected) in [
            ("a+", "a", None),
            ("a+", "a b-", None),
            ("a+", "a b", Some("a+b")),
            ("a+", "a W", Some("a+W")),
            ("a+b", "a b-", None),
            // A planned stop moves the decision, if there is somewhere to move it.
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
            // What an operator has chosen.
            ("abcde+", "a b c d e", None),
            ("abcde+", "a b c d f", Some("abcdf+")),
            ("abcde+", "a b c d", Some("abc+d")),
            ("1+", "a b W", None),
            ("ab1+", "a b W", None),
            ("a+1", "a b", Some("a+1b")),
        ] {
            assert_eq!(
                next(layout, hosts).as_deref(),
                expected,
                "{layout}: {hosts}"
            );
        }
    }
}
