//! Serves the requests for keys and for the leader's name.

use super::protocol::{self, Code, Event, Found, Freshness};
use super::socket::Reply;
use super::tasks::Work;
use crate::common::clock::ms;
use quorum_arbiter::election::{
    Change, Conflict, Election, Entry, Error, InDoubt, KeyValues, Leader, Reading,
};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The size at which a reply with many keys is cut, in bytes of keys and values.
const PAGE_BYTES: usize = 256 << 10;

/// What an entry adds to a reply, besides its key and value.
const ENTRY_OVERHEAD_BYTES: usize = 48;

/// A read of one key or of several.
#[derive(Clone)]
pub(super) enum Query {
    Key(String),
    Range {
        prefix: String,
        after: Option<String>,
    },
}

/// The entries that fit in one reply.
#[derive(Default)]
struct Page {
    entries: Vec<Found>,
    more: bool,
    as_of: u64,
}

impl Page {
    fn of<'a>(state: &KeyValues, all: impl Iterator<Item = (&'a str, Option<&'a Entry>)>) -> Self {
        let (mut page, mut bytes) = (Self::default(), 0);
        page.as_of = state.revision();
        for (key, entry) in all {
            page.more = bytes >= PAGE_BYTES;
            if page.more {
                break;
            }
            bytes += ENTRY_OVERHEAD_BYTES + key.len() + entry.map_or(0, |it| it.value.len());
            page.entries.push(found(key, entry));
        }
        page
    }

    /// `age` is `None` for a read by the leader.
    fn freshness(&self, age: Option<Duration>) -> Freshness {
        Freshness {
            as_of: self.as_of,
            linearizable: age.is_none(),
            age_ms: age.map_or(0.0, ms),
        }
    }
}

fn found(key: &str, entry: Option<&Entry>) -> Found {
    Found {
        key: key.to_owned(),
        value: entry.map(|it| it.value.clone()),
        revision: entry.map_or(0, |it| it.revision),
    }
}

impl Query {
    /// Refuses a text that no key can match, which would only occupy memory.
    pub(super) fn check_limits(&self) -> Result<(), Event> {
        match self {
            Self::Key(key) => check_limits(&Change::delete(key)),
            Self::Range { prefix, after } => [prefix]
                .into_iter()
                .chain(after)
                .try_for_each(|text| check_prefix(text)),
        }
    }

    fn view(&self) -> impl Fn(&KeyValues) -> Page + Clone + Send + use<> {
        let query = self.clone();
        move |state| match &query {
            Self::Key(key) => Page::of(state, [(key.as_str(), state.get(key))].into_iter()),
            Self::Range { prefix, after } => {
                let all = state.with_prefix(prefix).map(|(key, it)| (key, Some(it)));
                Page::of(
                    state,
                    all.skip_while(|(key, _)| Some(*key) <= after.as_deref()),
                )
            }
        }
    }

    fn reply(&self, mut page: Page, age: Option<Duration>) -> Event {
        let freshness = page.freshness(age);
        match self {
            Self::Key(key) => Event::Value {
                found: page.entries.pop().unwrap_or_else(|| found(key, None)),
                freshness,
            },
            Self::Range { .. } => Event::Entries {
                entries: page.entries,
                more: page.more,
                freshness,
            },
        }
    }
}

pub(super) fn check_limits(change: &Change) -> Result<(), Event> {
    (change.check_limits()).map_err(|why| Event::error(Code::Invalid, why.to_string()))
}

pub(super) fn check_prefix(prefix: &str) -> Result<(), Event> {
    if prefix.is_empty() {
        return Ok(());
    }
    check_limits(&Change::delete(prefix))
}

/// Submits the change at once, so that writes take effect in the order of their requests.
pub(super) fn write(leader: &Leader<KeyValues>, key: String, change: Change, reply: Reply) -> Work {
    let commit = leader.commit(change, KeyValues::revision);
    Box::pin(async move {
        reply.finish(match commit.await {
            Ok(revision) => Event::Written { revision },
            Err(error) => match Conflict::of(&error) {
                Some(conflict) => Event::Conflict {
                    found: found(&key, conflict.found.as_ref()),
                },
                None => error.into(),
            },
        });
    })
}

pub(super) fn read_as_leader(leader: &Leader<KeyValues>, query: Query, reply: Reply) -> Work {
    let read = leader.read(query.view());
    Box::pin(async move {
        reply.finish((read.await).map_or_else(Event::from, |page| query.reply(page, None)));
    })
}

/// This node's own copy of the state.
#[derive(Clone)]
pub(super) struct Follower(pub(super) Rc<Election<KeyValues>>);

impl Follower {
    pub(super) fn read(self, query: Query, min_revision: u64, reply: Reply) -> Work {
        Box::pin(async move {
            let read = async {
                let mut reading = self.0.read(query.view()).await?;
                while reading.value.as_of < min_revision {
                    reading = self.next(&reading, query.view()).await?;
                }
                Ok::<_, Error>(query.reply(reading.value, Some(reading.age)))
            };
            reply.finish(read.await.unwrap_or_else(Event::from));
        })
    }

    pub(super) fn settle(self, term: u64, reply: Reply) -> Work {
        let settled = self.0.settle(InDoubt::new(term, None), KeyValues::revision);
        Box::pin(async move {
            let settled = settled.await.map(|it| Event::Settled { as_of: it.value });
            reply.finish(settled.unwrap_or_else(Event::from));
        })
    }

    pub(super) fn observe(self, reply: Reply) -> Work {
        Box::pin(async move {
            let Err(error) = self.stream_leaders(&reply).await;
            reply.finish(error.into());
        })
    }

    pub(super) fn watch(self, prefix: String, reply: Reply) -> Work {
        Box::pin(async move {
            let Err(error) = self.stream_changes(&prefix, &reply).await;
            reply.finish(error.into());
        })
    }

    async fn stream_leaders(&self, reply: &Reply) -> Result<Infallible, Error> {
        let mut reading = self.0.read(|_| ()).await?;
        loop {
            let shown = reading.leader.clone();
            let leader = shown.as_ref().map(|it| protocol::Leader {
                node: it.node,
                term: it.term,
                value: String::from_utf8_lossy(&it.value).into_owned(),
            });
            let age_ms = ms(reading.age);
            reply.update(Event::Leader { leader, age_ms }).await;
            while reading.leader == shown {
                reading = self.next(&reading, |_| ()).await?;
            }
        }
    }

    async fn stream_changes(&self, prefix: &str, reply: &Reply) -> Result<Infallible, Error> {
        let mut shown = Arc::<BTreeMap<String, u64>>::default();
        let mut reading = self.0.read(differences(prefix, &shown)).await?;
        loop {
            let (entries, more) = (
                std::mem::take(&mut reading.value.entries),
                reading.value.more,
            );
            let revisions = Arc::make_mut(&mut shown);
            for entry in &entries {
                match entry.value {
                    Some(_) => revisions.insert(entry.key.clone(), entry.revision),
                    None => revisions.remove(&entry.key),
                };
            }
            let freshness = reading.value.freshness(Some(reading.age));
            let changed = Event::Changed {
                entries,
                more,
                freshness,
            };
            reply.update(changed).await;
            if more {
                reading = self.0.read(differences(prefix, &shown)).await?;
                continue;
            }
            while reading.value.entries.is_empty() {
                reading = self.next(&reading, differences(prefix, &shown)).await?;
            }
        }
    }

    /// Waits for a reading that differs from `known`, for as long as the disk is unreachable.
    async fn next<K, T: Send + 'static>(
        &self,
        known: &Reading<K>,
        view: impl Fn(&KeyValues) -> T + Clone + Send + 'static,
    ) -> Result<Reading<T>, Error> {
        loop {
            match self.0.watch(known, view.clone()).await {
                Err(error) if error.is_transient() => {}
                result => return result,
            }
        }
    }
}

/// Returns a view of the keys with `prefix` whose revisions are not those in `shown`.
fn differences(
    prefix: &str,
    shown: &Arc<BTreeMap<String, u64>>,
) -> impl Fn(&KeyValues) -> Page + Clone + Send + use<> {
    let (prefix, shown) = (prefix.to_owned(), Arc::clone(shown));
    move |state| {
        let removed = shown.keys().filter(|key| state.get(key).is_none());
        let stored = state.with_prefix(&prefix);
        let stored = stored.filter(|(key, entry)| shown.get(*key) != Some(&entry.revision));
        let removed = removed.map(|key| (key.as_str(), None));
        Page::of(
            state,
            removed.chain(stored.map(|(key, it)| (key, Some(it)))),
        )
    }
}
