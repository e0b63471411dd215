//! The gate before each promotion: a worker starts a replicated resource only after the service has
//! recorded this node's copy as the only current one.
//!
//! | file in the resource's folder | written by | content |
//! |---|---|---|
//! | `wish` | the worker | its assignment, and a text that no other start has |
//! | `answer` | the service | that wish, and on the next line `yes`, `force` or `no` with a reason |
//! | `key` | the service | an assignment, and the password of its standbys |

use super::{files, folder};
use crate::kinds::{Kind, Outcome, Place, Ring, Trouble};
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// What the service answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict<'a> {
    Yes,
    /// An operator has chosen this copy.
    Force,
    No(&'a str),
}

/// The wish under this assignment that has no answer yet.
pub(crate) fn open_wish(folder: &Path, assignment: &str) -> Option<String> {
    let wish = files::read(&folder.join("wish"))?;
    let is_due = wish.split(' ').next() == Some(assignment);
    (is_due && answer_to(folder, &wish).is_none()).then_some(wish)
}

/// Answers a wish.
pub(crate) fn answer(folder: &Path, wish: &str, verdict: Verdict<'_>) -> Outcome {
    let text = match verdict {
        Verdict::Yes => format!("{wish}\nyes"),
        Verdict::Force => format!("{wish}\nforce"),
        Verdict::No(why) => format!("{wish}\nno {why}"),
    };
    files::put(&folder.join("answer"), &text)
}

fn answer_to(folder: &Path, wish: &str) -> Option<String> {
    let answer = files::read(&folder.join("answer"))?;
    let (to, verdict) = answer.split_once('\n')?;
    (to == wish).then(|| verdict.to_owned())
}

/// Whether the last promotion that was allowed is an operator's choice.
pub(crate) fn is_forced(folder: &Path) -> bool {
    files::read(&folder.join("answer")).is_some_and(|answer| answer.ends_with("\nforce"))
}

/// The password of the standbys under this assignment.
pub(crate) fn key(folder: &Path, assignment: &str) -> Option<String> {
    let text = files::read(&folder.join("key"))?;
    let (of, key) = text.split_once(' ')?;
    (of == assignment).then(|| key.to_owned())
}

/// Sets that password.
pub(crate) fn set_key(folder: &Path, assignment: &str, key: &str) -> Outcome {
    files::put(&folder.join("key"), &format!("{assignment} {key}"))
}

/// A replicated resource behind its gate.
pub(in crate::kinds) struct Gated {
    place: Place,
    inner: Box<dyn Kind>,
    is_refused: bool,
}

impl Gated {
    pub(in crate::kinds) const fn new(place: Place, inner: Box<dyn Kind>) -> Self {
        Self {
            place,
            inner,
            is_refused: false,
        }
    }

    /// Waits for the answer. The worker's own time limit ends a wait that is too long.
    fn pass(&mut self, say: &mut dyn FnMut(&str)) -> Outcome {
        let folder = folder(&self.place)?;
        files::make_folder(folder)?;
        let since_boot = crate::host::now().elapsed_since_zero().as_nanos();
        let wish = format!("{} {since_boot}", self.place.assignment);
        files::put(&folder.join("wish"), &wish)?;
        say("waits until its copy is recorded as the current one");
        loop {
            let Some(verdict) = answer_to(folder, &wish) else {
                sleep(LOOK_AGAIN);
                continue;
            };
            if ["yes", "force"].contains(&verdict.as_str()) {
                say("its copy is being promoted");
                return Ok(());
            }
            self.is_refused = true;
            let why = verdict.strip_prefix("no ").unwrap_or(&verdict);
            return Err(Trouble(why.to_owned()));
        }
    }
}

impl Kind for Gated {
    fn fits(&mut self) -> Outcome {
        self.inner.fits()
    }

    fn start(&mut self, say: &mut dyn FnMut(&str)) -> Outcome {
        self.pass(say)?;
        self.inner.start(say)
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        self.inner.check(thorough)
    }

    fn listen(&mut self, ring: Ring) {
        self.inner.listen(ring);
    }

    fn remark(&self) -> Option<String> {
        self.inner.remark()
    }

    fn cannot_run_here(&self) -> bool {
        self.is_refused || self.inner.cannot_run_here()
    }

    fn stop(&mut self, say: &mut dyn FnMut(&str)) -> Outcome {
        self.inner.stop(say)
    }

    fn silence(&mut self) -> Outcome {
        self.inner.silence()
    }

    fn restore(&mut self) -> Outcome {
        self.inner.restore()
    }

    /// A start that never passed the gate has left nothing. What is there then is the standby's.
    fn clear(&mut self) -> Outcome {
        let folder = folder(&self.place)?;
        let wish = files::read(&folder.join("wish")).unwrap_or_default();
        if answer_to(folder, &wish).is_some_and(|verdict| !verdict.starts_with("no")) {
            self.inner.clear()?;
        }
        files::remove(&folder.join("wish"))
    }
}
