//! The script commands for data disks.
//!
//! ```text
//! data hold G WWID [--legacy]    the node of G asks to take the disk; a selector may follow
//! data leads G WWID[:HOW]...     a node compares what the source of G leads to with the records
//! data retire WWID               the disk leaves its group's stack
//! data reach N WWID HOW          N reports its paths: present, lost or overdue
//! data finds N WWID HOW          N finds its paths so, and decides what to report
//! data chores N [--dirty]        N does what is due; with `--dirty` it has torn nothing down
//! data status                    prints warnings, problems and records
//! ```

use super::world::World;
use quorum_core::Instant;
use quorum_core::data_disks::{
    Chore, Disk, HeldDisk, Holdings, NodeId, Reach, Record, Resolution, Source, Traits, Update,
    chores, problems, records, sources_of, warnings,
};
use quorum_core::views::{Group, Views};
use quorum_sim::typed::{Words, format_refusal};
use std::time::Duration;

pub(crate) fn run(world: &mut World, words: &Words) -> Result<String, String> {
    let views = &world.database.views().clone();
    let update = match words.at(0)? {
        "hold" => {
            let group = views.groups.get(words.at(1)?).ok_or("which group?")?;
            let holdings = Holdings {
                group: group.name.clone(),
                assignment: group.assignment.as_ref().ok_or("it has no node")?.at,
                is_legacy: words.has("--legacy"),
                ..Holdings::default()
            };
            let (wwid, resources) = (words.at(2)?, group.resources.values());
            holdings.hold(vec![HeldDisk {
                disk: Disk {
                    wwid: wwid.into(),
                    name: wwid.into(),
                    is_in_sysfs: true,
                },
                token: world.next_position().place,
                traits: words.at(3).ok().map(|selector| Traits {
                    selectors: [(first_source(views, group), [selector.to_owned()].into())].into(),
                    ..Traits::default()
                }),
                sources: resources
                    .flat_map(|one| sources_of(views, group, one))
                    .collect(),
            }])
        }
        "retire" => {
            let record = Record::of(views, words.at(1)?).ok_or("which disk?")?;
            Update::Retire(record.disk.wwid.clone(), record.assignment)
        }
        verb @ ("reach" | "finds") => {
            let node = views.nodes.get(words.at(1)?).ok_or("which node?")?;
            let mut reach = match words.at(3)? {
                "present" => Reach::Present,
                "lost" => Reach::Lost,
                "overdue" => Reach::Overdue,
                other => return Err(format!("unknown state {other}")),
            };
            if verb == "finds" {
                let record = Record::of(views, words.at(2)?).ok_or("which disk?")?;
                let mut others = Vec::from_iter(views.nodes.values());
                others.retain(|one| one.name != node.name && world.seen.is_member(&one.name));
                let now = Instant::ZERO + Duration::from_millis(world.clock.wall_ms);
                let outages = world.outages.entry(node.name.clone()).or_default();
                reach = outages.reach_to_report(now, views, record, reach, &others);
            }
            Update::Reach(vec![words.at(2)?.into()], NodeId::of(node), reach)
        }
        "chores" => return do_chores(world, words.at(1)?, words.has("--dirty")),
        "leads" => return compare(views, words),
        "status" => return Ok(status(world)),
        other => return Err(format!("unknown command {other}")),
    };
    Ok(request(world, &update))
}

fn first_source(views: &Views, group: &Group) -> Source {
    let mut sources = group
        .resources
        .values()
        .flat_map(|one| sources_of(views, group, one));
    sources.next().expect("the group has a source")
}

fn compare(views: &Views, words: &Words) -> Result<String, String> {
    let group = views.groups.get(words.at(1)?).ok_or("which group?")?;
    let (mut seen, source) = (Resolution::default(), first_source(views, group));
    for word in (2..).map_while(|index| words.at(index).ok()) {
        match Vec::from_iter(word.split(':'))[..] {
            ["partial"] => seen.is_partial = true,
            [wwid] => seen.found.extend([wwid.into()]),
            [wwid, "absent"] => seen.absent.extend([wwid.into()]),
            [wwid, "departed"] => seen.departed.extend([wwid.into()]),
            [wwid, "like", other] => seen.copies.extend([(wwid.into(), other.into())]),
            [wwid, "by", selector] => {
                seen.found.insert(wwid.into());
                seen.selected.insert(selector.into(), [wwid.into()].into());
            }
            _ => return Err(format!("unknown finding {word}")),
        }
    }
    let verdict = seen.check(views, &group.name, &source);
    Ok(verdict.map_or_else(
        |why| why.describe(&group.name, &source),
        |()| "may start".into(),
    ))
}

fn request(world: &mut World, update: &Update) -> String {
    let text = update.describe(world.database.views());
    let answer = world.ask(&update.to_verb().into());
    answer.map_or_else(|refusal| format_refusal(&refusal), |_| text + "\n")
}

fn do_chores(world: &mut World, node: &str, is_dirty: bool) -> Result<String, String> {
    let mut text = String::new();
    for _ in 0..16 {
        let views = world.database.views();
        let me = views.nodes.get(node).ok_or("which node?")?;
        let update = match chores(
            views,
            me,
            |one| world.seen.is_member(&one.name),
            |_, _| is_dirty,
        )
        .pop()
        {
            Some(Chore::Log(update)) => update,
            Some(Chore::Release(record)) => {
                Update::Released(record.disk.wwid.clone(), record.assignment)
            }
            None => return Ok(text),
        };
        text += &request(world, &update);
    }
    Err("the chores never end".into())
}

fn status(world: &World) -> String {
    let views = world.database.views();
    let found = problems(views, |name| world.seen.is_member(name));
    let mut lines = Vec::from_iter(found.iter().map(|one| format!("problem: {one:?}")));
    for (name, group) in &views.groups {
        lines.extend(warnings(views, group).map(|text| format!("warning: {name} {text}")));
    }
    for record in records(views) {
        let state = record.taken_by.as_ref().map_or("free", |_| "reserved");
        let former = String::from_iter(record.former.keys().map(|name| format!(", was of {name}")));
        let (wwid, holders) = (&record.disk.wwid, record.holders.len());
        lines.push(format!(
            "{wwid} of {}: {state}, holders: {holders}{former}",
            record.group
        ));
    }
    lines.join("\n")
}
