//! Condenses the findings about resources into what this node reports about their groups.

use crate::base::conditions::reported::standby::{Fault, Readiness};
use quorum_core::data_disks::records_of;
use quorum_core::views::Views;
use quorum_resources::kinds::{Finding, Place};
use std::cmp::Reverse;

pub(super) fn summarize(views: &Views, mut findings: Vec<(&Place, &Finding)>) -> Readiness {
    // The gravest finding of a group comes last, and replaces the others.
    findings.sort_by_key(|(_, finding)| Reverse(*finding));
    let mut all = Readiness::default();
    for (
        Place {
            group, resource, ..
        },
        finding,
    ) in findings
    {
        let (why, is_unfit, is_fault) = match finding {
            Finding::WrongDisk(why) => (why, true, true),
            Finding::Missing(why) | Finding::LateDisk(why) => (why, true, false),
            Finding::Doubt(why) => (why, false, true),
        };
        if is_unfit {
            all.unfit
                .insert(group.clone(), format!("{resource}: {why}"));
        }
        if is_fault {
            let fault = Fault {
                group: group.clone(),
                resource: resource.clone(),
                is_wrong_disk: is_unfit,
                why: why.clone(),
            };
            all.faults.insert(group.clone(), fault);
        }
    }
    // A failed start on disks rarely names its cure, which the rehearsal does.
    let is_idle = |name: &&String| {
        let has_disks = records_of(views, name).next().is_some();
        views
            .groups
            .get(*name)
            .is_none_or(|group| !group.wanted || group.failed.is_some() && !has_disks)
    };
    all.idle = all.faults.keys().filter(is_idle).cloned().collect();
    all
}
