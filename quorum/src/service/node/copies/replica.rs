//! The thread of one replicated group: it looks at this node's copies, asks the [`Steward`] for the
//! next step, and carries that out.
//!
//! | file of a resource | meaning |
//! |---|---|
//! | `follows`, until the next boot | the assignment whose primary it follows |
//! | `history`, durable | the last accepted loss that it has followed or was promoted after |

use super::Note;
use super::report::{Keys, Report};
use crate::kinds::standby::gate::{self, Verdict};
use crate::kinds::standby::{self, Sight, Site, Source, Stand, Standby, files};
use crate::kinds::{Outcome, Place, Trouble};
use crate::service::node::Places;
use crate::service::random;
use data_encoding::HEXLOWER;
use quorum_core::copies::{Data, Duty, Look, Question, Role, Step, Steward};
use quorum_core::ids::Position;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

/// The time between two looks where the group is elsewhere.
const STANDBY_EVERY: Duration = Duration::from_millis(500);
/// The same while a resource may be about to ask for its promotion.
const STARTING_EVERY: Duration = Duration::from_millis(30);
/// A question without an answer is asked anew after this time.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The pause after a step that has failed doubles from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Trouble is reported when it has lasted this long, because each start and stop causes some.
const TROUBLE_AFTER: Duration = Duration::from_secs(5);
const TEXT_MAX: usize = 400;

/// What the service knows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Charge {
    pub(super) duty: Duty,
    pub(super) site: Site,
    /// The replicated resources.
    pub(super) places: Vec<Place>,
    /// The passwords of those that are primary on the node that has the group.
    pub(super) keys: Keys,
}

impl Charge {
    fn assignment(&self) -> Option<Position> {
        self.duty.assignment.as_ref().map(|one| one.at)
    }

    /// The assignment, as text, if the group is on this node.
    fn own_assignment(&self) -> Option<String> {
        let assignment = self.duty.assignment.as_ref();
        let own = assignment.filter(|one| one.node == self.duty.me);
        own.map(|one| one.at.to_string())
    }

    /// The last accepted loss.
    fn history(&self) -> Option<String> {
        Some(self.duty.record.as_ref()?.accepted?.to_string())
    }
}

pub(super) enum Mail {
    Charge(Box<Charge>),
    /// The entry that answers the question of this number; none if it was refused.
    Answer(u64, Option<Position>),
    /// This node no longer keeps a copy.
    Retire,
}

/// Starts the thread. When the sender is dropped it ends, and leaves the copies as they are.
pub(super) fn start(
    places: &Places,
    group: &str,
    charge: Charge,
    tell: impl Fn(Note) + Send + 'static,
) -> io::Result<Sender<Mail>> {
    let (mail, mailbox) = channel();
    let (folder, notes) = (places.copies(), places.state.join("copies").join(group));
    let lock = folder.join(format!(".{group}.lock"));
    let run = move || {
        // The thread of an earlier life of the service, or of a deleted group, may still be at work.
        let lock = files::make_folder(&folder).map(|()| File::create(lock));
        if let Ok(Ok(lock)) = &lock {
            let _or_without = lock.lock();
        }
        let post = Post {
            mailbox,
            tell: Box::new(tell),
            charge,
            answer: None,
            end: None,
            report: Report::default(),
            sent: None,
            filling: None,
        };
        Replica::new(post, notes).run();
    };
    std::thread::Builder::new()
        .name("copies".into())
        .spawn(run)?;
    Ok(mail)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Leave,
    Retire,
}

/// The thread's connection to the service.
struct Post {
    mailbox: Receiver<Mail>,
    tell: Box<dyn Fn(Note)>,
    charge: Charge,
    answer: Option<(u64, Option<Position>)>,
    end: Option<End>,
    report: Report,
    sent: Option<Report>,
    /// When this copy was first seen to be filled, and how far it was.
    filling: Option<(Instant, u16)>,
}

impl Post {
    /// Takes all mail, waiting at most this long for the first.
    fn collect(&mut self, mut within: Duration) {
        while self.end.is_none() {
            match self.mailbox.recv_timeout(std::mem::take(&mut within)) {
                Ok(Mail::Charge(charge)) => self.charge = *charge,
                Ok(Mail::Answer(number, entry)) => self.answer = Some((number, entry)),
                Ok(Mail::Retire) => self.end = Some(End::Retire),
                Err(RecvTimeoutError::Disconnected) => self.end = Some(End::Leave),
                Err(RecvTimeoutError::Timeout) => return,
            }
        }
    }

    fn send_report(&mut self) {
        if self.sent.as_ref() != Some(&self.report) {
            self.sent = Some(self.report.clone());
            (self.tell)(Note::Report(self.report.clone()));
        }
    }

    /// Notes how far the copy is filled, in thousandths, and estimates the rest.
    fn fill(&mut self, filled: Option<u16>) {
        let first = filled.map(|filled| {
            let earlier = self.filling.filter(|(_, first)| *first <= filled);
            earlier.unwrap_or((Instant::now(), filled))
        });
        self.filling = first;
        self.report.percent = filled.and_then(|filled| u8::try_from(filled / 10).ok());
        self.report.left_s = first.zip(filled).and_then(|((since, first), filled)| {
            let rest = since.elapsed() * u32::from(1000u16.saturating_sub(filled));
            Some(rest.checked_div(u32::from(filled - first))?.as_secs())
        });
    }

    /// Reports a long action, and ends it when the group has gone elsewhere.
    fn progress(&mut self, began: Option<Position>, doing: &str, filled: Option<u16>) -> Outcome {
        self.collect(Duration::ZERO);
        self.report.doing = Some(line(doing));
        self.fill(filled);
        self.send_report();
        match self.end.is_none() && self.charge.assignment() == began {
            true => Ok(()),
            false => Err(Trouble("the group has moved meanwhile".into())),
        }
    }
}

/// This node's copy of one resource.
struct Part {
    place: Place,
    folder: PathBuf,
    notes: PathBuf,
    standby: Box<dyn Standby>,
    /// The open wish for a promotion at the last look.
    wish: Option<String>,
}

impl Part {
    fn open(place: &Place, notes: PathBuf) -> Result<Self, Trouble> {
        let folder = place.folder.clone().unwrap_or_default();
        files::make_folder(&folder)?;
        files::make_folder(&notes)?;
        Ok(Self {
            standby: standby::open(place.clone(), notes.clone())?,
            place: place.clone(),
            folder,
            notes,
            wish: None,
        })
    }

    fn retire(mut self, site: &Site) -> Outcome {
        self.standby.retire(site)?;
        for folder in [&self.folder, &self.notes] {
            fs::remove_dir_all(folder).map_err(files::at(folder))?;
            let _has_others = folder.parent().map(fs::remove_dir);
        }
        Ok(())
    }

    /// Whether a loss was accepted that this copy knows nothing of.
    fn is_behind(&self, charge: &Charge) -> bool {
        let history = charge.history();
        history.is_some() && files::read(&self.notes.join("history")) != history
    }

    fn note_history(&self, charge: &Charge) -> Outcome {
        match charge.history().filter(|_| self.is_behind(charge)) {
            Some(history) => files::keep(&self.notes.join("history"), &history),
            None => Ok(()),
        }
    }

    fn look(&mut self, charge: &Charge) -> Result<(Look, Option<u16>), Trouble> {
        let own = charge.own_assignment();
        self.wish = own.and_then(|own| gate::open_wish(&self.folder, &own));
        let Sight {
            data,
            stand,
            links,
            filled,
        } = self.standby.look(&charge.site)?;
        let followed = || files::read(&self.folder.join("follows"))?.parse().ok();
        let role = match stand {
            Stand::Apart => Role::Apart,
            Stand::Standby => Role::Follows(followed()),
            Stand::Primary => Role::Primary,
        };
        let look = Look {
            data,
            role,
            wants_promotion: self.wish.is_some(),
            links,
        };
        Ok((look, filled))
    }

    fn answer(&mut self, verdict: Verdict<'_>) -> Outcome {
        let wish = self.wish.take();
        wish.map_or(Ok(()), |wish| gate::answer(&self.folder, &wish, verdict))
    }

    fn promote(&mut self, charge: &Charge) -> Outcome {
        let (is_forced, own) = (self.is_behind(charge), charge.own_assignment());
        let own = own.unwrap_or_default();
        if gate::key(&self.folder, &own).is_none() {
            let key = random::bytes::<24>().map_err(|why| Trouble(why.to_string()))?;
            gate::set_key(&self.folder, &own, &HEXLOWER.encode(&key))?;
        }
        match self.standby.prepare(&charge.site, is_forced) {
            Ok(()) if is_forced => self.answer(Verdict::Force),
            Ok(()) => self.answer(Verdict::Yes),
            Err(Trouble(why)) => self.answer(Verdict::No(&line(&why))),
        }
    }
}

struct Replica {
    post: Post,
    notes: PathBuf,
    parts: Vec<Part>,
    steward: Steward,
    /// The open question, with its number and its time.
    asked: Option<(u64, Question, Instant)>,
    questions: u64,
    /// No copy follows before this time, unless the assignment changes.
    rests: Option<(Option<Position>, Instant)>,
    pause: Duration,
    /// Since when something has been wrong.
    trouble: Option<Instant>,
}

impl Replica {
    fn new(post: Post, notes: PathBuf) -> Self {
        Self {
            post,
            notes,
            parts: Vec::new(),
            steward: Steward::default(),
            asked: None,
            questions: 0,
            rests: None,
            pause: PAUSE_MIN,
            trouble: None,
        }
    }

    fn run(mut self) {
        while self.post.end.is_none() {
            let pause = self.turn().unwrap_or_else(|why| self.failed(&why));
            self.post.send_report();
            self.post.collect(pause);
        }
        if self.post.end == Some(End::Retire) {
            for part in std::mem::take(&mut self.parts) {
                self.retire(part);
            }
        }
    }

    fn retire(&self, part: Part) {
        if let Err(Trouble(why)) = part.retire(&self.post.charge.site) {
            (self.post.tell)(Note::Trouble(line(&why)));
        }
    }

    /// Notes what went wrong, and returns the pause before the next try.
    fn failed(&mut self, Trouble(why): &Trouble) -> Duration {
        let (why, since) = (line(why), *self.trouble.get_or_insert_with(Instant::now));
        self.post.report.doing = None;
        if since.elapsed() < TROUBLE_AFTER {
            return PAUSE_MIN;
        }
        if self.post.report.trouble.replace(why.clone()).is_none() {
            (self.post.tell)(Note::Trouble(why));
        }
        STANDBY_EVERY
    }

    /// One look and at most one step. Returns the pause before the next turn.
    fn turn(&mut self) -> Result<Duration, Trouble> {
        let charge = self.post.charge.clone();
        if let Some(steps) = self.answer() {
            if steps.is_empty() {
                // A refused question is not repeated at once: each takes room in the log.
                return Ok(PAUSE_MIN);
            }
            for step in steps {
                self.carry_out(&charge, step)?;
            }
        }
        // The steps that an answer allows name parts by their index.
        if self.asked.is_none() {
            self.open_parts(&charge)?;
        }
        let looks = self.looks(&charge)?;
        let mut duty = charge.duty.clone();
        duty.is_forced = self.parts.iter().any(|part| part.is_behind(&charge));
        let step = self.steward.next(&duty, &looks);
        let is_resting = self.rests.is_some_and(|(assignment, until)| {
            assignment == charge.assignment() && Instant::now() < until
        });
        match step {
            Some(Step::Follow(_)) if is_resting => return Ok(PAUSE_MIN),
            Some(step) => {
                let goes_on = self.carry_out(&charge, step)?;
                // A step that changes nothing must not be repeated without a pause.
                return Ok(if goes_on {
                    STARTING_EVERY
                } else {
                    STANDBY_EVERY
                });
            }
            None => {}
        }
        let (is_mine, mut pause) = (charge.own_assignment().is_some(), STANDBY_EVERY);
        for (part, look) in self.parts.iter_mut().zip(&looks).filter(|_| is_mine) {
            if look.role == Role::Primary {
                if gate::is_forced(&part.folder) && self.asked.is_none() {
                    part.note_history(&charge)?;
                }
                part.standby.tend(&charge.site)?;
            }
            pause = pause.min(part.standby.interval());
        }
        (self.trouble, self.post.report.trouble) = (None, None);
        Ok(pause)
    }

    /// The steps that the answer to the open question allows, if it has come.
    fn answer(&mut self) -> Option<Vec<Step>> {
        let answer = self.post.answer.take();
        let (number, question, since) = self.asked.take()?;
        match answer.filter(|(to, _)| *to == number) {
            Some((_, entry)) => return Some(self.steward.answered(&question, entry)),
            None if since.elapsed() > ANSWER_MAX => self.steward.give_up(),
            None => self.asked = Some((number, question, since)),
        }
        None
    }

    /// Brings the parts in line with the group's resources.
    fn open_parts(&mut self, charge: &Charge) -> Outcome {
        if self.parts.iter().map(|part| &part.place).eq(&charge.places) {
            return Ok(());
        }
        let mut before = BTreeMap::new();
        for part in std::mem::take(&mut self.parts) {
            let mut places = charge.places.iter();
            if places.any(|place| place.resource == part.place.resource) {
                before.insert(part.place.resource.clone(), part);
            } else {
                self.retire(part);
            }
        }
        for place in &charge.places {
            let same = before
                .remove(&place.resource)
                .filter(|part| part.place == *place);
            let open = || Part::open(place, self.notes.join(&place.resource));
            self.parts.push(same.map_or_else(open, Ok)?);
        }
        Ok(())
    }

    fn looks(&mut self, charge: &Charge) -> Result<Vec<Look>, Trouble> {
        let (mut looks, mut filled) = (Vec::new(), Vec::new());
        for part in &mut self.parts {
            match part.look(charge) {
                Ok((look, how_far)) => {
                    looks.push(look);
                    filled.extend(how_far);
                }
                Err(why) => {
                    // A start would otherwise wait for its whole time limit, and not learn the reason.
                    if self
                        .trouble
                        .is_some_and(|since| since.elapsed() >= TROUBLE_AFTER)
                    {
                        part.answer(Verdict::No(&line(&why.0)))?;
                    }
                    return Err(why);
                }
            }
        }
        self.post.fill(filled.into_iter().min());
        let own = charge.own_assignment();
        let key = |(part, look): (&Part, &Look)| {
            let key = gate::key(&part.folder, own.as_ref()?);
            Some((
                part.place.resource.clone(),
                key.filter(|_| look.role == Role::Primary)?,
            ))
        };
        let follows = |look: &Look| look.role == Role::Follows(charge.assignment());
        let follows = charge.assignment().filter(|_| looks.iter().all(follows));
        let report = &mut self.post.report;
        report.keys = Keys(self.parts.iter().zip(&looks).filter_map(key).collect());
        report.leads = own.filter(|_| !report.keys.0.is_empty());
        report.follows = follows.map(|at| at.to_string());
        report.has_looked = true;
        report.has_data = looks.iter().any(|look| look.data == Data::Whole);
        report.is_whole = looks.iter().all(|look| look.data == Data::Whole);
        report.is_partial = looks
            .iter()
            .any(|look| matches!(look.data, Data::Empty | Data::Partial));
        report.doing = None;
        Ok(looks)
    }

    /// Returns whether the next step may follow soon.
    fn carry_out(&mut self, charge: &Charge, step: Step) -> Result<bool, Trouble> {
        let (site, began, post) = (&charge.site, charge.assignment(), &mut self.post);
        let mut progress = |doing: &str, filled| post.progress(began, doing, filled);
        match step {
            Step::Ask(question) => {
                self.questions += 1;
                self.asked = Some((self.questions, question.clone(), Instant::now()));
                (self.post.tell)(Note::Ask(self.questions, question));
                // The answer wakes this thread.
                return Ok(false);
            }
            Step::Create(index) => {
                let part = &mut self.parts[index];
                if let Err(Trouble(why)) = part.standby.create(site, &mut progress) {
                    part.answer(Verdict::No(&line(&why)))?;
                }
            }
            Step::Follow(index) => return self.follow(charge, index),
            Step::Part(index) => {
                let part = &mut self.parts[index];
                files::remove(&part.folder.join("follows"))?;
                part.standby.part(site)?;
            }
            Step::WaitFor(index, nodes) => self.parts[index].standby.wait_for(site, &nodes)?,
            Step::Promote(index) => self.parts[index].promote(charge)?,
            Step::Refuse(index, why) => self.parts[index].answer(Verdict::No(&why))?,
        }
        Ok(true)
    }

    fn follow(&mut self, charge: &Charge, index: usize) -> Result<bool, Trouble> {
        let (part, post) = (&mut self.parts[index], &mut self.post);
        let (site, assignment) = (&charge.site, charge.duty.assignment.as_ref());
        let peer = assignment.and_then(|one| site.peers.iter().find(|peer| peer.name == one.node));
        // The key comes when the primary is promoted.
        let key = charge.keys.0.get(&part.place.resource);
        let (Some(assignment), Some(peer), Some(key)) = (assignment, peer, key) else {
            return Ok(false);
        };
        let anew = part.is_behind(charge);
        let mut progress = |doing: &str, filled| post.progress(Some(assignment.at), doing, filled);
        files::put(&part.folder.join("follows"), &assignment.at.to_string())?;
        let followed = part
            .standby
            .follow(site, &Source { peer, key, anew }, &mut progress);
        // A copy that drops its connection at once is not set up again at once either.
        let is_again = self.rests.is_some_and(|(earlier, until)| {
            earlier == Some(assignment.at) && until.elapsed() < 2 * PAUSE_MAX
        });
        self.pause = if is_again {
            PAUSE_MAX.min(self.pause * 2)
        } else {
            PAUSE_MIN
        };
        self.rests = Some((Some(assignment.at), Instant::now() + self.pause));
        followed?;
        part.note_history(charge)?;
        Ok(true)
    }
}

/// A text from a tool, as one bounded line.
fn line(text: &str) -> String {
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    text.chars().map(plain).take(TEXT_MAX).collect()
}
