//! The planner's input about a group, and its clock.

use crate::ids::Position;
use crate::migration::ObservedStep;
use crate::views::Views;
use minicbor::{Decode, Encode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The reported state of one group.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct ObservedGroup {
    /// The assignment that is online.
    #[n(0)]
    pub online: Option<Position>,
    /// How long the group has been continuously online under its reported assignment.
    #[n(1)]
    pub online_for: Duration,
    /// The failed resources without which the group stays online.
    #[n(2)]
    pub failed_resources: BTreeSet<String>,
    /// The assignment that has resources waiting to start or restart.
    #[n(3)]
    pub pending: Option<Position>,
    /// The assignment that the node has stopped after being instructed to. A failure does not count
    /// as a stop.
    #[n(4)]
    pub stopped: Option<Position>,
    /// The failure of an assignment whose resources have used up their restarts.
    #[n(5)]
    pub failed: Option<ObservedFailure>,
    /// The nodes that currently cannot run the group, each with a reason such as a leftover mount.
    #[n(6)]
    pub unable: BTreeMap<String, String>,
    /// The results of the group's migration steps.
    #[n(7)]
    pub steps: Vec<ObservedStep>,
}

/// A group's failure as reported by its node.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct ObservedFailure {
    /// The assignment that has failed.
    #[n(0)]
    pub assignment: Position,
    /// A description of which resource failed, and why.
    #[n(1)]
    pub why: String,
    /// The name of the failed resource, if known.
    #[n(2)]
    pub resource: Option<String>,
}

/// Wall-clock time, used for periods on the order of hours and never for ordering events.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Encode, Decode)]
pub struct Clock {
    /// Milliseconds since 1970.
    #[n(0)]
    pub wall_ms: u64,
    /// Local time in minutes since midnight, including daylight saving time.
    #[n(1)]
    pub minute: u16,
}

impl Clock {
    /// Returns the local day of the week, where Monday is 0.
    ///
    /// The two fields determine the UTC offset only modulo one day. The offset is assumed to lie
    /// between -10:00 and +13:59, so the day is off by one in the zones UTC-11 and UTC+14.
    #[must_use]
    pub(crate) fn weekday(self) -> u8 {
        const MINUTES_PER_DAY: u64 = 24 * 60;
        const WEST_OFFSET_MINUTES_MAX: u64 = 10 * 60;
        // 1 January 1970 was a Thursday. A week is added to avoid underflow.
        let westmost = self.wall_ms / 60_000 + (3 + 7) * MINUTES_PER_DAY - WEST_OFFSET_MINUTES_MAX;
        let ahead = (u64::from(self.minute) + MINUTES_PER_DAY - westmost % MINUTES_PER_DAY)
            % MINUTES_PER_DAY;
        u8::try_from((westmost + ahead) / MINUTES_PER_DAY % 7).unwrap_or(0)
    }
}

/// Returns the groups whose reports are needed to determine the state of `groups`: these themselves
/// and those that they wait for.
#[must_use]
pub fn needed_for<'a>(
    views: &'a Views,
    groups: impl IntoIterator<Item = &'a str>,
) -> BTreeSet<String> {
    let (mut needed, mut visited, mut open) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for name in groups {
        needed.insert(name.to_owned());
        let group = views.configured_group(name).into_iter();
        open.extend(group.flat_map(|one| &one.after).map(String::as_str));
        open.push(name);
    }
    while let Some(name) = open.pop() {
        if let Some(one) = views
            .configured_group(name)
            .filter(|_| visited.insert(name))
        {
            needed.extend(views.members_of(name).map(|member| member.name.clone()));
            open.extend(one.requirements().map(String::as_str));
        }
    }
    needed
}

#[cfg(test)]
mod tests {
    use super::Clock;

    #[test]
    fn weekday_follows_the_local_clock() {
        // Friday, 15 January 2027, 08:00 UTC.
        let wall_ms = 1_800_000_000_000;
        let weekday = |minute| Clock { wall_ms, minute }.weekday();
        // Honolulu, Los Angeles, London, Kathmandu, Auckland in summer.
        let minutes = [22 * 60, 0, 8 * 60, 13 * 60 + 45, 21 * 60];
        assert_eq!(minutes.map(weekday), [3, 4, 4, 4, 4]);
    }
}
