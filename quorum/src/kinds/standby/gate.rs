//! The gate before each promotion: a worker starts a replicated resource only when the service
//! allows it. A type that starts closed waits a second time before it opens, and again at the end
//! of its stop.
//!
//! The two communicate through these files in the resource's directory:
//!
//! | file | writer | content |
//! |---|---|---|
//! | `wish` | worker | the request: its assignment, and a text unique to this start |
//! | `answer` | service | the request, and on the next line `yes`, `force` or `no` with a reason |
//! | `progress` | worker | the request, and `starting`, `running` or `stopped` |
//! | `leave` | service | the request, and `open`, `finish` or `no` with a reason |
//! | `unstarted` | worker | marks that the last allowed start failed before any write |
//! | `key` | service | an assignment, and the password of its standbys |

use super::{files, folder};
use crate::kinds::{Kind, Outcome, Place, Ring, Trouble};
use quorum_core::copies::Phase;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

const LOOK_AGAIN: Duration = Duration::from_millis(2);
/// A stop waits this long for the record of its last position.
const FINISH_WITHIN: Duration = Duration::from_secs(2);

/// The service's reply to a promotion request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict<'a> {
    Yes,
    /// An operator has chosen this copy.
    Force,
    No(&'a str),
}

/// The next step that the service permits for a type that starts closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Leave<'a> {
    Open,
    Finish,
    No(&'a str),
}

/// Returns the promotion request of the worker that runs under `assignment`.
pub(crate) fn wish(folder: &Path, assignment: &str) -> Option<String> {
    let wish = files::read(&folder.join("wish"))?;
    (wish.split(' ').next() == Some(assignment)).then_some(wish)
}

/// Returns whether the request has no reply yet.
pub(crate) fn is_open(folder: &Path, wish: &str) -> bool {
    answer_to(folder, wish).is_none()
}

/// Returns whether the requesting worker supports closed starts.
pub(crate) fn can_start_closed(folder: &Path, wish: &str) -> bool {
    said(folder, "progress", wish).is_some()
}

/// Returns the worker's phase. `own` is its request, if that belongs to the current assignment.
pub(crate) fn phase(folder: &Path, own: Option<&String>, starts_closed: bool) -> Phase {
    if !starts_closed {
        let is_unstarted = folder.join("unstarted").exists();
        return if is_unstarted {
            Phase::Unstarted
        } else {
            Phase::Steady
        };
    }
    let wish = own.cloned().or_else(|| files::read(&folder.join("wish")));
    let wish = wish.unwrap_or_default();
    let is_allowed = answer_to(folder, &wish).is_some_and(|verdict| !verdict.starts_with("no"));
    let progress = said(folder, "progress", &wish).filter(|_| is_allowed);
    match (progress.as_deref(), said(folder, "leave", &wish).as_deref()) {
        (Some("stopped"), Some("open")) if own.is_some() => Phase::Stopped,
        (None, _) | (_, Some("open" | "finish")) => Phase::Steady,
        (Some("running"), None) if own.is_some() => Phase::Closed,
        (Some(_), _) => Phase::Starting,
    }
}

/// Returns whether the current worker's closed start has reached the running state.
pub(crate) fn has_run(folder: &Path) -> bool {
    let wish = files::read(&folder.join("wish")).unwrap_or_default();
    said(folder, "progress", &wish).is_some_and(|progress| progress != "starting")
}

/// Returns everything that the worker has written for the service. It changes when the worker
/// begins to wait.
pub(crate) fn requests(folder: &Path) -> [Option<String>; 2] {
    ["wish", "progress"].map(|name| files::read(&folder.join(name)))
}

/// Sends a permission, or a refusal, to the waiting worker.
pub(crate) fn leave(folder: &Path, wish: &str, leave: Leave<'_>) -> Outcome {
    let text = match leave {
        Leave::Open => format!("{wish}\nopen"),
        Leave::Finish => format!("{wish}\nfinish"),
        Leave::No(why) => format!("{wish}\nno {why}"),
    };
    files::put(&folder.join("leave"), &text)
}

/// Records the worker's progress, and returns its request.
fn report(folder: &Path, progress: &str) -> Result<String, Trouble> {
    let wish = files::read(&folder.join("wish")).unwrap_or_default();
    files::put(&folder.join("progress"), &format!("{wish}\n{progress}")).map(|()| wish)
}

/// Reports that the closed primary runs, and waits until the service has opened it. Fails if
/// `check_alive` does.
pub(in crate::kinds) fn await_opening(folder: &Path, lives: &dyn Fn() -> Outcome) -> Outcome {
    let wish = report(folder, "running")?;
    loop {
        if let Some(leave) = said(folder, "leave", &wish) {
            let refusal = leave.strip_prefix("no ");
            return refusal.map_or(Ok(()), |why| Err(Trouble(why.to_owned())));
        }
        lives()?;
        sleep(LOOK_AGAIN);
    }
}

/// Reports that the primary has stopped, and gives the service time to record its final position.
pub(in crate::kinds) fn await_finish(folder: &Path) -> Outcome {
    let (wish, began) = (report(folder, "stopped")?, Instant::now());
    while said(folder, "leave", &wish).is_some_and(|leave| leave == "open")
        && began.elapsed() < FINISH_WITHIN
    {
        sleep(LOOK_AGAIN);
    }
    Ok(())
}

/// Records that the start failed and certainly wrote nothing.
pub(in crate::kinds) fn note_unstarted(folder: &Path) -> Outcome {
    files::put(&folder.join("unstarted"), "")
}

/// Replies to a promotion request.
pub(crate) fn answer(folder: &Path, wish: &str, verdict: Verdict<'_>) -> Outcome {
    files::remove(&folder.join("unstarted"))?;
    let text = match verdict {
        Verdict::Yes => format!("{wish}\nyes"),
        Verdict::Force => format!("{wish}\nforce"),
        Verdict::No(why) => format!("{wish}\nno {why}"),
    };
    files::put(&folder.join("answer"), &text)
}

fn answer_to(folder: &Path, wish: &str) -> Option<String> {
    said(folder, "answer", wish)
}

/// Returns the value in `file`, if it refers to `request`.
fn said(folder: &Path, file: &str, wish: &str) -> Option<String> {
    let text = files::read(&folder.join(file))?;
    let (about, said) = text.split_once('\n')?;
    (about == wish).then(|| said.to_owned())
}

/// Returns whether an operator forced the last allowed promotion.
pub(crate) fn is_forced(folder: &Path) -> bool {
    files::read(&folder.join("answer")).is_some_and(|answer| answer.ends_with("\nforce"))
}

/// The password of the standbys under this assignment.
pub(crate) fn key(folder: &Path, assignment: &str) -> Option<String> {
    let text = files::read(&folder.join("key"))?;
    let (of, key) = text.split_once(' ')?;
    (of == assignment).then(|| key.to_owned())
}

/// Sets the password of the standbys under this assignment.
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

    /// Requests the promotion and waits for the reply. The worker's own timeout limits the wait.
    fn pass(&mut self, say: &mut dyn FnMut(&str)) -> Outcome {
        let folder = folder(&self.place)?;
        files::make_folder(folder)?;
        let since_boot = crate::host::now().elapsed_since_zero().as_nanos();
        let wish = format!("{} {since_boot}", self.place.assignment);
        files::put(&folder.join("progress"), &format!("{wish}\nstarting"))?;
        files::put(&folder.join("wish"), &wish)?;
        say("waits until its copy may be promoted");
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
        let started = self.inner.start(say);
        let folder = folder(&self.place)?;
        let wish = files::read(&folder.join("wish")).unwrap_or_default();
        self.is_refused = said(folder, "leave", &wish).is_some_and(|leave| leave.starts_with("no"));
        started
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

    /// Clears only after a start that passed the gate. Otherwise any state belongs to the standby.
    fn clear(&mut self) -> Outcome {
        let folder = folder(&self.place)?;
        let wish = files::read(&folder.join("wish")).unwrap_or_default();
        if answer_to(folder, &wish).is_some_and(|verdict| !verdict.starts_with("no")) {
            self.inner.clear()?;
        }
        files::remove(&folder.join("wish"))
    }
}
