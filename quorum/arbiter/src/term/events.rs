//! Turns events into the machine's inputs, each under the current right to use the disk.

use super::Term;
use crate::arbiter::{ArbiterEvent, Notice, now};
use quorum_protocol::arbitration::Event;
use quorum_protocol::tenancy::{FreezeInput, Input, Tenancy, handle_freeze};

/// Something that the machine must know.
pub enum TermEvent {
    /// A notice of the arbiter.
    Notice(Notice),
    /// A request, or the result of an output.
    Input(Input),
    /// A step of a freeze or a thaw.
    Freeze(FreezeInput),
    /// The log was claimed with this incarnation.
    Claimed(u64),
    /// The log's handle is dead. The next claim decides whether the term can continue.
    WriteFailed,
    /// The log works again after a failure.
    WriteSucceeded,
}

impl Term {
    /// An event that is no [`Input`] goes to the machine here, and a tick collects its outputs.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most notices only inform")]
    pub(super) fn input_for(&mut self, event: TermEvent) -> Option<Input> {
        Some(match event {
            TermEvent::Notice(Notice { at, what }) => match what {
                ArbiterEvent::Arbitration(event) => match event {
                    Event::Held { .. } => Input::Held,
                    Event::Owner { .. } => Input::Owner,
                    Event::Retaken { .. } => Input::Retaken,
                    Event::Defended { proved_at } => Input::Defended { proved_at },
                    Event::Stopped(why) => Input::Stopped { at, why },
                    _ => return None,
                },
                ArbiterEvent::SelfStopTimer { .. } => Input::Fenced,
                _ => return None,
            },
            TermEvent::Input(input) => input,
            TermEvent::Freeze(input) => {
                handle_freeze(self.with_current_right(), now(), input);
                Input::Tick
            }
            TermEvent::Claimed(incarnation) => {
                self.incarnation = incarnation;
                Input::LogClaimed
            }
            TermEvent::WriteFailed => {
                self.with_current_right().write_failed(now());
                Input::Tick
            }
            TermEvent::WriteSucceeded => {
                self.tenancy.write_succeeded();
                return None;
            }
        })
    }

    /// Gives the machine the current right, and reports if that belongs to a resumed term.
    pub(super) fn with_current_right(&mut self) -> &mut Tenancy {
        if let Some(ownership) = self.arbiter.ownership() {
            self.tenancy.set_access_right(ownership.access_right());
            if std::mem::replace(&mut self.number, ownership.term()) != ownership.term() {
                handle_freeze(&mut self.tenancy, now(), FreezeInput::Resumed);
                if let Some(command) = &self.command {
                    command.follow(ownership);
                }
            }
        }
        &mut self.tenancy
    }
}
