//! Takes the disks of some resources.
//!
//! ```text
//!   resolve, compare ─► admit ─► remove old mappings ─► log ─► take, all disks at once
//!      ▲                                                        │
//!      └──────── the previous node may have added a disk until now
//! ```

use super::DiskEvent;
use super::chores::RESEND_INTERVAL;
use super::run::Run;
use super::verifying::describe_gap;
use quorum_arbiter::host::now;
use quorum_core::data_disks::{
    Disk, HeldDisk, Mismatch, Policy, Record, Source, Traits, check_claim, records_of,
    sources_before, sources_of,
};
use quorum_core::resource::{StepId, StorageAccess};
use quorum_core::views::{Group, Resource, Views};
use quorum_resources::kinds::{
    GroupFence, Phase, check_mountable, foreign_use, in_parallel, members, remove_mappings,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A disk or source that is not protected.
pub(super) struct Gap {
    source: Source,
    /// Whether a resource with this source must not start.
    is_fatal: bool,
    pub(super) text: String,
}

/// The state of one call of [`Run::reserve`].
struct Pass<'a> {
    views: &'a Views,
    group: &'a Group,
    phase: Phase,
    sources: BTreeMap<Source, &'a Resource>,
    gaps: Vec<Gap>,
}

/// A disk that sources lead to.
struct Candidate {
    disk: Disk,
    sources: BTreeSet<Source>,
    traits: Traits,
    /// Whether version 0.1.3 reserved it too.
    is_named: bool,
    /// Whether version 0.1.3 would not have started without its reservation either.
    is_required: bool,
}

/// Why a disk is not taken.
enum Rejection {
    /// It cannot be reserved, which `proof` can make up for.
    Unable(String),
    /// Using it could damage data, whatever `proof` says.
    Unsafe(String),
}

impl Pass<'_> {
    fn add_gap(&mut self, source: &Source, is_required: bool, text: &str) {
        let policy = Policy::of(self.group, source);
        if policy != Policy::Accept {
            let is_fatal = is_required || policy == Policy::Refuse;
            self.gaps.push(Gap {
                source: source.clone(),
                is_fatal,
                text: text.to_owned(),
            });
        }
    }

    fn reject(&mut self, candidate: &Candidate, why: &Rejection) {
        for source in &candidate.sources {
            match why {
                Rejection::Unable(text) => self.add_gap(source, candidate.is_required, text),
                Rejection::Unsafe(text) => {
                    let device = Source::Device(candidate.disk.name.clone());
                    self.gaps.push(Gap {
                        source: source.clone(),
                        is_fatal: candidate.is_required
                            || Policy::of(self.group, &device) == Policy::Refuse,
                        text: text.clone(),
                    });
                }
            }
        }
    }

    /// Returns whether a start is bound to fail, and so should change nothing.
    fn is_refused(&self, source: &Source) -> bool {
        let resource = |source| self.sources.get(source).map(|one| &one.name);
        self.phase == Phase::Starting
            && self
                .gaps
                .iter()
                .any(|gap| gap.is_fatal && resource(&gap.source) == resource(source))
    }
}

impl Run {
    /// Reserves the disks for some starts, and reports the outcome of each.
    pub(super) fn prepare(&mut self, starts: &[StepId]) {
        let (views, shared) = (self.shared.views(), Arc::clone(&self.shared));
        let reply = |id: &StepId, outcome| shared.send(DiskEvent::Prepared(id.clone(), outcome));
        let Some(group) = views.groups.get(&self.holdings.group) else {
            return;
        };
        let (saved, mut ready) = (self.save(), BTreeMap::new());
        for id in starts {
            let Some(resource) = group.resources.get(&id.unit.resource) else {
                continue;
            };
            let usable = check_mountable(self.place(resource)).map_err(|why| why.0);
            match saved.clone().and(usable) {
                Ok(()) if !self.holdings.is_legacy => drop(ready.insert(id, resource)),
                outcome => reply(id, outcome),
            }
        }
        let resources = Vec::from_iter(ready.values().copied());
        let gaps = self.reserve(&views, group, &resources, Phase::Starting);
        for (id, resource) in ready {
            let sources = sources_of(&views, group, resource);
            // An agent may attach the disks that are listed above it, but must not get wrong ones.
            let mut needed = sources_before(&views, group, resource);
            needed.retain(|source| {
                let mismatch = self
                    .members
                    .get(source)
                    .and_then(|all| all.mismatch.as_ref());
                mismatch.is_some_and(Mismatch::is_wrong_disk)
            });
            needed.extend(sources.iter().cloned());
            if let Some(gap) = gaps
                .iter()
                .find(|gap| gap.is_fatal && needed.contains(&gap.source))
            {
                reply(id, Err(gap.text.clone()));
            } else {
                self.holdings.started.insert(resource.name.clone(), sources);
                reply(id, self.save());
            }
        }
    }

    /// Takes the disks of `resources`, and returns what remains unprotected.
    pub(super) fn reserve(
        &mut self,
        views: &Views,
        group: &Group,
        resources: &[&Resource],
        phase: Phase,
    ) -> Vec<Gap> {
        let sources = resources.iter().flat_map(|resource| {
            let mut sources = sources_of(views, group, resource);
            if phase == Phase::Starting && sources.is_empty() {
                sources.extend(sources_before(views, group, resource));
            }
            sources.into_iter().map(|source| (source, *resource))
        });
        let mut pass = Pass {
            views,
            group,
            phase,
            sources: sources.collect(),
            gaps: Vec::new(),
        };
        let mut tried = BTreeSet::new();
        loop {
            let mut found = self.resolve(&mut pass);
            found.retain(|one| tried.insert(one.disk.wwid.clone()));
            let mut admitted = self.admit(&mut pass, found);
            if admitted.is_empty() {
                return pass.gaps;
            }
            if phase == Phase::Starting {
                self.remove_old_mappings(&mut pass);
            }
            admitted.retain(|one| !one.sources.iter().all(|source| pass.is_refused(source)));
            let taken = self
                .record(&admitted)
                .map(|()| self.take(group, &admitted, phase));
            let taken = taken.unwrap_or_else(|why| vec![Err(why); admitted.len()]);
            for (candidate, outcome) in admitted.iter().zip(taken) {
                // An earlier holder may have the disk, so not even an old group may skip it.
                let gaps = candidate
                    .sources
                    .iter()
                    .zip(outcome.err().into_iter().cycle());
                pass.gaps.extend(gaps.map(|(source, text)| Gap {
                    source: source.clone(),
                    is_fatal: true,
                    text,
                }));
            }
            if phase == Phase::Running {
                return pass.gaps;
            }
        }
    }

    fn resolve(&mut self, pass: &mut Pass<'_>) -> Vec<Candidate> {
        let sources = Vec::from_iter(pass.sources.clone());
        let results = in_parallel(&sources, |(source, resource)| {
            let before = self.previous_members.get(source);
            members(
                pass.views,
                &self.place(resource),
                source,
                pass.phase,
                before,
            )
        });
        let mut found: BTreeMap<String, Candidate> = BTreeMap::new();
        for ((source, resource), mut members) in sources.into_iter().zip(results) {
            if let Some(text) = members.describe_mismatch(&pass.group.name, &source) {
                pass.gaps.push(Gap {
                    source: source.clone(),
                    is_fatal: true,
                    text,
                });
                // A partial result retires no recorded disk.
                members.is_partial = true;
                self.members.insert(source, members);
                continue;
            }
            let own = sources_of(pass.views, pass.group, resource);
            // Only the operator knows which disks are behind a device such as a loop device.
            let is_vouched = matches!(source, Source::Device(_))
                && own.iter().any(|one| matches!(one, Source::Listed(_)));
            if let Some(why) = &members.error {
                pass.add_gap(&source, !source.is_activated() && !is_vouched, why);
            }
            if !members.advice.is_empty() {
                self.warn(members.advice.join(". Also, "));
            }
            for why in members.unreservable.iter().filter(|_| !is_vouched) {
                if source.is_activated() {
                    let text = format!("{why}. The volume itself needs proof=power or proof=lease");
                    pass.add_gap(&source, false, &text);
                } else {
                    pass.add_gap(&source, members.disks.is_empty(), why);
                }
            }
            if source.is_redundant() && pass.phase == Phase::Starting {
                // A leg that the log does not record as stale may be the only current one.
                let recorded = records_of(pass.views, &pass.group.name);
                let legs = recorded.filter(|record| record.sources.contains(&source));
                members.disks.extend(legs.map(|record| record.disk.clone()));
            }
            let is_only_fence = matches!(source, Source::Device(_)) && members.named.is_empty();
            for disk in &members.disks {
                let entry = found.entry(disk.wwid.clone()).or_insert_with(|| Candidate {
                    disk: disk.clone(),
                    sources: BTreeSet::new(),
                    traits: Traits::default(),
                    is_named: false,
                    is_required: false,
                });
                entry.sources.insert(source.clone());
                if let Some(traits) = members.traits.get(&disk.wwid) {
                    entry.traits.merge(traits);
                }
                entry.is_named |= !is_vouched && members.named.contains(&disk.wwid);
                entry.is_required |= entry.is_named || !is_vouched && is_only_fence;
            }
            self.members.insert(source, members);
        }
        for one in found.values_mut() {
            // A node's view replaces the recorded one only once all of it has proved to work.
            let record = Record::of(pass.views, &one.disk.wwid).filter(|record| {
                pass.phase == Phase::Starting
                    || record
                        .sources
                        .iter()
                        .any(|source| !pass.sources.contains_key(source))
            });
            if let Some(recorded) = record.and_then(|record| record.traits.as_ref()) {
                one.traits.merge(recorded);
            }
        }
        found.into_values().collect()
    }

    /// Returns the candidates that the group may reserve.
    fn admit(&self, pass: &mut Pass<'_>, found: Vec<Candidate>) -> Vec<Candidate> {
        let own = self.own_devices(pass);
        let verdicts = in_parallel(&found, |one| self.check_candidate(pass, one, &own));
        let admitted = found
            .into_iter()
            .zip(verdicts)
            .filter_map(|(candidate, verdict)| {
                verdict.map_err(|why| pass.reject(&candidate, &why)).ok()?;
                Some(candidate)
            });
        admitted.collect()
    }

    fn check_candidate(
        &self,
        pass: &Pass<'_>,
        candidate: &Candidate,
        own: &[String],
    ) -> Result<(), Rejection> {
        let disk = &candidate.disk;
        check_claim(pass.views, pass.group, disk).map_err(Rejection::Unsafe)?;
        if self.holdings.taken.contains(&disk.wwid) {
            return Ok(());
        }
        let users = self.fence(pass.views, disk).inspect().map_err(|why| {
            match Record::of(pass.views, &disk.wwid) {
                Some(_) => Rejection::Unsafe(why.0),
                None => Rejection::Unable(why.0),
            }
        })?;
        if let Some(why) = users.foreign_key {
            return Err(Rejection::Unsafe(why.0));
        }
        let is_old = |source| Policy::of(pass.group, source) == Policy::Degrade;
        let was_reserved = candidate.is_named && candidate.sources.iter().any(is_old);
        match foreign_use(&users.on_this_host, own).filter(|_| !was_reserved) {
            Some(usage) => Err(Rejection::Unsafe(format!(
                "{} cannot be reserved, because this node uses it outside the group: {usage}",
                disk.name
            ))),
            None => Ok(()),
        }
    }

    /// Returns the devices on which every mount is the group's.
    fn own_devices(&self, pass: &Pass<'_>) -> Vec<String> {
        let resources = pass.group.resources.values();
        let mut own = Vec::new();
        for source in resources.flat_map(|one| sources_of(pass.views, pass.group, one)) {
            let is_own =
                matches!(source, Source::Device(_)) || self.holdings.activated.contains(&source);
            let members = self.members.get(&source).filter(|_| is_own);
            own.extend(members.into_iter().flat_map(|all| all.devices.clone()));
            if let Source::Device(name) = source {
                own.push(name);
            }
        }
        own
    }

    /// Removes the mappings from before this run. They may predate a change on another node.
    fn remove_old_mappings(&mut self, pass: &mut Pass<'_>) {
        for source in Vec::from_iter(pass.sources.keys().cloned()) {
            let is_new = source.is_activated() && !self.holdings.activated.contains(&source);
            if is_new && pass.gaps.iter().all(|gap| gap.source != source) {
                match remove_mappings([&source]) {
                    Ok(()) => drop(self.holdings.activated.insert(source)),
                    Err(why) => pass.add_gap(&source, false, &why.0),
                }
            }
        }
    }

    /// Waits until the log names this node as a holder of all `candidates`.
    fn record(&mut self, candidates: &[Candidate]) -> Result<(), String> {
        let token = quorum_net::random::bytes().map_err(|why| why.to_string())?;
        let (mut token, mut wanted) = (u64::from_be_bytes(token), Vec::new());
        let (views, mut is_outdated) = (self.shared.views(), false);
        for Candidate {
            disk,
            sources,
            traits,
            ..
        } in candidates
        {
            token = token.wrapping_add(1);
            let new = HeldDisk {
                disk: disk.clone(),
                token,
                traits: None,
                sources: BTreeSet::new(),
            };
            let held = self.holdings.disks.entry(disk.wwid.clone()).or_insert(new);
            held.sources.extend(sources.iter().cloned());
            held.traits = Some(traits.clone());
            is_outdated |= held
                .record(&views)
                .is_some_and(|record| record.traits != held.traits);
            wanted.push(held.clone());
        }
        self.save()?;
        if is_outdated {
            self.log(self.holdings.hold(wanted.clone()));
        }
        let (name, mut last_request) = (&self.holdings.group, None);
        self.shared.wait_for(|state| {
            let (views, access) = (&state.views, state.access(name));
            let is_over =
                state.is_closed || matches!(access, StorageAccess::Ending | StorageAccess::Ended);
            let Some(group) = views.groups.get(name).filter(|_| !is_over) else {
                return Some(Err(format!("{name} has stopped")));
            };
            if let Err(why) = wanted
                .iter()
                .try_for_each(|held| check_claim(views, group, &held.disk))
            {
                return Some(Err(why));
            }
            if access != StorageAccess::Granted {
                return None;
            }
            if wanted.iter().all(|held| held.record(views).is_some()) {
                let is_busy = wanted
                    .iter()
                    .any(|held| state.releasing.contains(&held.disk.wwid));
                return (!is_busy).then_some(Ok(()));
            }
            if last_request.is_none_or(|at| now() >= at + RESEND_INTERVAL) {
                last_request = Some(now());
                self.log(self.holdings.hold(wanted.clone()));
            }
            None
        })
    }

    fn take(
        &mut self,
        group: &Group,
        candidates: &[Candidate],
        phase: Phase,
    ) -> Vec<Result<(), String>> {
        let views = self.shared.views();
        let outcomes = in_parallel(candidates, |Candidate { disk, .. }| {
            let fence = self.fence(&views, disk);
            let is_taken = self.holdings.taken.contains(&disk.wwid);
            let is_intact = || {
                fence
                    .verify()
                    .and_then(|()| fence.check_and_repair())
                    .is_ok()
            };
            if self.holdings.is_legacy || is_taken && (phase == Phase::Running || is_intact()) {
                return Ok(Vec::new());
            }
            let mut warn = |text: &str| self.shared.send(DiskEvent::Warning(text.to_owned()));
            let gaps = fence.take(&mut warn).map_err(|why| why.0)?;
            for gap in &gaps {
                match Policy::for_defect(&views, group, gap.is_missing_aptpl) {
                    Policy::Refuse => return Err(describe_gap(group, gap)),
                    Policy::Degrade | Policy::Accept => warn(&gap.text),
                }
            }
            Ok(gaps)
        });
        let outcomes = candidates.iter().zip(outcomes).map(|(one, outcome)| {
            let (wwid, gaps) = (&one.disk.wwid, outcome?);
            self.holdings.taken.insert(wwid.clone());
            self.verification
                .gaps
                .entry(wwid.clone())
                .or_default()
                .extend(gaps);
            Ok(())
        });
        outcomes.collect()
    }

    pub(super) fn fence(&self, views: &Views, disk: &Disk) -> GroupFence {
        let (shared, group) = (Arc::clone(&self.shared), self.holdings.group.clone());
        let record = Record::of(views, &disk.wwid);
        GroupFence::new(
            &shared.cluster,
            (&group, self.holdings.assignment),
            disk,
            record,
        )
        .only_while(move || shared.state().access(&group) == StorageAccess::Granted)
    }
}
