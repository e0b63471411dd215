//! `preempt`: removes a key's registrations, and takes over its reservation.
//!
//! A GOOD status from PREEMPT does not mean that this host holds the reservation. PREEMPT takes
//! over the reservation only if the victim is the holder (SPC-4 5.13.11.2.5). The state is
//! therefore read back and validated.

use super::action::{Operation, PreparedChange};
use super::actor::{self, Actor};
use super::own_key::{self, OwnPreempt};
use super::{hold, register};
use crate::common::args::KeyArg;
use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::disk::aptpl::Aptpl;
use crate::disk::change::{self, Change, Step};
use crate::disk::condition::Condition;
use crate::disk::plan::Consent;
use crate::disk::session::Session;
use crate::disk::{guard, view};
use scsi::procedures::own::Attribution;
use scsi::reservation::{Key, ReservationType, Verb};
use scsi::session::Reading;
use std::str::FromStr;

/// `qctl disk pr preempt`.
#[derive(clap::Args, Debug)]
#[command(after_help = "\
This host must be registered. Preempting the holder takes over its reservation;
preempting any other key only removes its registrations. The victim's queued
commands are also aborted, unless --no-abort is given.

An All Registrants reservation has no single holder. In that case --victim
holder (or 0x0) removes all other registrants and takes the reservation in one
step.

--own-key preempts this host's own key. That removes it from dead paths and old
sessions, or changes the type without a gap. The working paths are registered
again.

Examples:
  qctl disk pr preempt DISK --victim 0x1a2b
      prints what would happen, and a token
  qctl disk pr preempt DISK --victim 0x1a2b --yes --if TOKEN
  qctl disk pr preempt DISK --victim nexus:iqn.2026-01.example:node2 \\
      --no-abort --dry-run
  qctl disk pr preempt DISK --victim holder
  qctl disk pr preempt DISK --own-key --type ea-ro")]
pub(super) struct Args {
    /// The registrations to remove: a key, or `holder`
    #[arg(long, value_name = "KEY", required_unless_present = "own_key")]
    victim: Option<Victim>,
    /// Allow this host's own key as the victim, and make it the default for --victim
    #[arg(long)]
    own_key: bool,
    /// Send PREEMPT instead of PREEMPT AND ABORT
    #[arg(long)]
    no_abort: bool,
    /// The type to hold if the victim is the holder (default: the current type)
    #[arg(long = "type", value_name = "TYPE", value_parser = crate::common::named::reservation_type_parser())]
    kind: Option<ReservationType>,
    /// This host's key (default: the one that the disk reports)
    #[arg(long, value_name = "KEY")]
    key: Option<KeyArg>,
    #[command(flatten)]
    consent: Consent,
}

/// The argument of `--victim`.
#[derive(Clone, Debug)]
enum Victim {
    Key(KeyArg),
    /// The holder's key, or key 0 under an All Registrants type.
    Holder,
    /// Key 0, which is valid only under an All Registrants type.
    Zero,
}

impl FromStr for Victim {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let digits = text.strip_prefix("0x").unwrap_or(text);
        if text == "holder" {
            Ok(Self::Holder)
        } else if !digits.is_empty() && digits.bytes().all(|digit| digit == b'0') {
            Ok(Self::Zero)
        } else {
            text.parse().map(Self::Key)
        }
    }
}

impl Victim {
    /// Returns the key to preempt, or `None` for all other registrants.
    fn resolve(&self, reading: &Reading, disk: &str) -> Result<Option<Key>, Failure> {
        let state = &reading.state;
        let missing = |message| {
            let next = format!("qctl disk show {}   (who is registered)", quoted(disk));
            Failure::new(Exit::NoSuch, message, next)
        };
        match (self, state.reservation) {
            (Self::Key(key), _) => match key.resolve(state, disk)? {
                key if state.has_key(key) => Ok(Some(key)),
                key => Err(missing(format!("{key} is not registered on {disk}"))),
            },
            (Self::Holder, Some(held)) => Ok(held.key),
            (Self::Holder, None) => Err(missing(format!("{disk} has no reservation"))),
            (Self::Zero, Some(held)) if held.kind.all_registrants() => Ok(None),
            (Self::Zero, held) => Err(Failure::usage(
                format!(
                    "key 0 can be preempted only under an All Registrants type; current reservation: {}",
                    view::describe_reservation(held.as_ref())
                ),
                "name a key, or use --victim holder",
            )),
        }
    }
}

impl Operation for Args {
    fn consent(&self) -> Option<&Consent> {
        Some(&self.consent)
    }

    fn prepare(&self, session: &mut Session, reading: &Reading) -> Result<PreparedChange, Failure> {
        if let Some(zero @ Victim::Zero) = &self.victim {
            // Report an invalid argument before any problem with this host's registration.
            zero.resolve(reading, session.name())?;
        }
        let actor = actor::find(session, reading, self.key.as_ref())?;
        let victim = match &self.victim {
            Some(victim) => victim.resolve(reading, session.name())?,
            None => Victim::Key(KeyArg::Value(actor.key)).resolve(reading, session.name())?,
        };
        let Some(victim) = victim else {
            return self.prepare_for_all_registrants(session, reading, actor);
        };
        let own_keys = reading.entries().filter_map(|(entry, own)| match own {
            Attribution::Path(_) => Some(entry.key),
            Attribution::Other | Attribution::Unknown => None,
        });
        let is_own =
            (own_keys.chain([actor.key])).find_map(|own| guard::own_key_refusal(victim, own));
        if is_own.is_some() && self.own_key {
            own_key::refuse_type_change(reading, victim, self.kind)?;
            // If only a dead path has the victim's key, the code below preempts it using another of
            // this host's keys.
            if let Ok(actor) = actor::find(session, reading, Some(&KeyArg::Value(victim))) {
                own_key::refuse_unregistered(session, reading, actor)?;
                let aptpl = Aptpl::preserving_current(session)?;
                let preempt = OwnPreempt {
                    session,
                    reading,
                    actor,
                    kind: self.kind,
                    abort: !self.no_abort,
                    aptpl,
                };
                return Ok(preempt.prepare(self.preempt_step(reading, actor, None).verb.name()));
            }
        }
        let mut prepared = self.prepare_for_key(session, reading, actor, victim);
        if let Some(why) = is_own.filter(|_| !self.own_key) {
            if prepared.refusals.is_empty() {
                let remedy = "add --own-key, which also registers the working paths again";
                prepared.remedy = Some(remedy.to_owned());
            }
            prepared.refusals.push(why);
        }
        Ok(prepared)
    }
}

impl Args {
    fn prepare_for_key(
        &self,
        session: &Session,
        reading: &Reading,
        actor: Actor,
        victim: Key,
    ) -> PreparedChange {
        let kind = self.kind_to_hold(reading);
        let Effect {
            losses: words,
            takes,
        } = effect_of_preempt(reading, victim, !self.no_abort);
        let mut remarks = session.disk.remarks.clone();
        if !takes && (reading.state.reservation).is_some_and(|held| held.kind != kind) {
            remarks.push(format!(
                "--type {kind} has no effect, because the reservation is not taken over; to take it over, use --victim holder"
            ));
        }
        let step = self.preempt_step(reading, actor, Some(victim));
        let disk = session.name().to_owned();
        let change = Change {
            name: step.verb.name(),
            steps: vec![step],
            expectation: Box::new(move |after| {
                verify_preempted(after, actor, victim, takes, kind, &disk)
            }),
            spc2: false,
            remarks,
        };
        PreparedChange {
            losses: words,
            refusals: guard::in_use_refusals(&session.disk),
            ..change.into()
        }
    }

    /// Prepares a PREEMPT of key 0, which unregisters every other nexus, including this host's
    /// other paths.
    fn prepare_for_all_registrants(
        &self,
        session: &mut Session,
        reading: &Reading,
        actor: Actor,
    ) -> Result<PreparedChange, Failure> {
        let kind = self.kind_to_hold(reading);
        let aptpl = Aptpl::preserving_current(session)?;
        let mut steps = vec![self.preempt_step(reading, actor, None)];
        steps.extend(own_key::register_other_paths(
            session, reading, actor, &aptpl,
        ));
        let paths: Vec<usize> = steps.iter().map(|step| step.path).collect();
        let others = reading
            .entries()
            .filter(|(_, own)| *own != Attribution::Path(actor.path));
        let mut losses: Vec<String> = others
            .map(|(entry, own)| {
                let exception = match own {
                    Attribution::Path(path) if paths.contains(&path) => ", and is registered again",
                    Attribution::Unknown if entry.key == actor.key => {
                        ", unless it is a working path of this host"
                    }
                    Attribution::Path(_) | Attribution::Other | Attribution::Unknown => "",
                };
                let nexus = view::describe_nexus(entry);
                format!("{} at {nexus} loses its registration{exception}", entry.key)
            })
            .collect();
        losses.push(format!(
            "this host takes the reservation, as {}",
            kind.full_name()
        ));
        let before = reading.state.clone();
        let disk = session.name().to_owned();
        let expectation = move |after: &Condition| {
            let now = &change::require_read_back(after, &disk)?.state;
            let mut victims = before.registrations.iter().map(|entry| entry.key);
            if let Some(key) = victims.find(|key| *key != actor.key && now.has_key(*key)) {
                let what = format!("{key} is still registered, or was registered again");
                return Err(change::read_back_mismatch(&what, &disk));
            }
            register::verify_registered(after, actor.key, &paths, &disk)?;
            hold::verify_held(after, actor, kind, &disk)
        };
        let change = Change {
            name: steps[0].verb.name(),
            steps,
            expectation: Box::new(expectation),
            spc2: false,
            remarks: session.disk.remarks.clone(),
        };
        Ok(PreparedChange {
            losses,
            refusals: guard::in_use_refusals(&session.disk),
            ..change.into()
        })
    }

    fn preempt_step(&self, reading: &Reading, actor: Actor, victim: Option<Key>) -> Step {
        let verb = Verb::Preempt {
            key: actor.key,
            victim,
            kind: self.kind_to_hold(reading),
            abort: !self.no_abort,
        };
        let path = actor.path;
        Step { path, verb }
    }

    /// Returns the reservation type to send, which defaults to the current type. The type matters
    /// only if the preempted key holds the reservation.
    fn kind_to_hold(&self, reading: &Reading) -> ReservationType {
        let in_force = reading.state.reservation.map(|held| held.kind);
        self.kind
            .or(in_force)
            .unwrap_or(ReservationType::WriteExclusive)
    }
}

/// The predicted effect of preempting a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Effect {
    /// A description of each loss, one per line.
    pub(crate) losses: Vec<String>,
    /// Whether the PREEMPT would take over the reservation.
    pub(crate) takes: bool,
}

/// Predicts the effect of preempting `victim` in the state `reading` (SPC-4 5.13.11.2).
pub(crate) fn effect_of_preempt(reading: &Reading, victim: Key, abort: bool) -> Effect {
    let held = reading.state.reservation;
    let takes = held.is_some_and(|held| held.key == Some(victim));
    let mut words = Vec::new();
    for (entry, own) in reading.entries().filter(|(entry, _)| entry.key == victim) {
        let nexus = view::describe_nexus(entry);
        let whose = match own {
            Attribution::Path(_) => " (this host!)",
            Attribution::Other | Attribution::Unknown => "",
        };
        let abort = if abort {
            ", and its queued commands are aborted"
        } else {
            ""
        };
        words.push(format!(
            "{victim} at {nexus}{whose} loses its registration{abort}"
        ));
    }
    words.push(match held {
        None => "there is no reservation to take over".to_owned(),
        Some(held) if takes => format!("{victim} loses its {} reservation", held.kind.full_name()),
        Some(held) if held.kind.all_registrants() => {
            "all registrants are holders, so the remaining ones keep the reservation".to_owned()
        }
        Some(held) => format!(
            "the reservation is unchanged: {}; nothing is taken over",
            view::describe_reservation(Some(&held))
        ),
    });
    Effect {
        losses: words,
        takes,
    }
}

fn verify_preempted(
    after: &Condition,
    actor: Actor,
    victim: Key,
    takes: bool,
    kind: ReservationType,
    disk: &str,
) -> Result<(), Failure> {
    let state = &change::require_read_back(after, disk)?.state;
    if state.has_key(victim) {
        let what = format!("{victim} is still registered, or was registered again");
        return Err(change::read_back_mismatch(&what, disk));
    }
    if takes {
        hold::verify_held(after, actor, kind, disk)
    } else {
        Ok(())
    }
}
