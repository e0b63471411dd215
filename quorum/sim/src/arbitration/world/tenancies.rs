//! What a node does with its disk while it has it, by the shipped [`Tenancy`]: here it is told what has happened, and what it leaves
//! is done to the world.
//!
//! The command is whatever a node runs that the disk cannot fence. It acts from its start until all that was written has ended;
//! where the disk is lost, until the stop time after the last proof is over.

use super::World;
use crate::arbitration::node::Belief;
use quorum_core::Machine as _;
use quorum_core::arbitration::{self, Arbitration, Config, Stage};
use quorum_core::tenancy::{Input, LogPlace, Output, Phase, Plan, Right, Tenancy};

/// A node's tenancy, and what is still to be done for it.
pub(crate) struct Tenant {
    tenancy: Tenancy,
    /// What came while the process stood still.
    unheard: Vec<Input>,
    /// Its next write claims the epoch.
    pub(super) must_claim: bool,
    /// Its command ends as soon as nothing of it is under way.
    ends: bool,
    /// Comes when nothing of this node is under way any more.
    farewell: Option<Farewell>,
    /// The mark was sent: nothing is waited for behind it.
    marked: bool,
    /// Its people have asked for the end.
    asked: bool,
}

/// What the disk hears last.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Farewell {
    Mark,
    Park,
    Release,
}

impl Tenant {
    /// One that has not begun.
    pub(crate) fn new(config: &Config) -> Self {
        let mut plan = Plan::new(config.times.stop_time);
        plan.command = true;
        plan.log = config.policy.has_log.then_some(LogPlace::OnTheDisk);
        Self {
            tenancy: Tenancy::new(plan),
            unheard: Vec::new(),
            must_claim: false,
            ends: false,
            farewell: None,
            marked: false,
            asked: false,
        }
    }

    /// Nothing is begun any more.
    pub(crate) fn leaves(&self) -> bool {
        !matches!(self.tenancy.phase(), Phase::Contending | Phase::Owning)
    }

    /// May it write at all? A claim that was begun goes on.
    pub(crate) fn writes(&self) -> bool {
        self.must_claim || !self.leaves()
    }
}

impl World {
    /// Something has happened that concerns what a node does with its disk.
    pub(super) fn tell_tenancy(&mut self, index: usize, input: Input) {
        if self.nodes[index].paused {
            return self.nodes[index].tenant.unheard.push(input);
        }
        let right = self.right(index);
        let node = &mut self.nodes[index];
        let shows = node.clock.shows(self.now);
        let tenancy = &mut node.tenant.tenancy;
        tenancy.sees(right);
        tenancy.handle(shows, input);
        let outputs: Vec<Output> = tenancy.drain().collect();
        for output in outputs {
            self.oblige(index, &output);
        }
    }

    /// What came while the process stood still.
    pub(super) fn hear_tenancy(&mut self, index: usize) {
        for input in std::mem::take(&mut self.nodes[index].tenant.unheard) {
            self.tell_tenancy(index, input);
        }
    }

    /// Time passes. True when the process has ended, since something hangs.
    pub(super) fn tenancy_is_over(&mut self, index: usize) -> bool {
        self.tell_tenancy(index, Input::Tick);
        self.nodes[index].tenant.tenancy.is_over()
    }

    /// What the driver of a node's machine says of its right to the disk.
    fn right(&self, index: usize) -> Right {
        let node = &self.nodes[index];
        let proved_until = node.proved_until;
        match node.machine.as_ref().map(Arbitration::stage) {
            Some(Stage::Held | Stage::Owner) if node.clock.shows(self.now) < proved_until => {
                Right::Proved {
                    until: proved_until,
                }
            }
            Some(Stage::RetakeRegistering | Stage::Retaking) => Right::Retaking { proved_until },
            _ if node.belief != Belief::Nothing => Right::Over { proved_until },
            _ => Right::NoTerm,
        }
    }

    fn oblige(&mut self, index: usize, output: &Output) {
        let tenant = &mut self.nodes[index].tenant;
        match output {
            Output::ClaimLog => tenant.must_claim = true,
            Output::Start => self.start_command(index),
            Output::Stop | Output::Kill => {
                tenant.ends = true;
                self.ends_under_way(index);
            }
            Output::Mark => self.bid(index, Farewell::Mark),
            Output::Park => self.bid(index, Farewell::Park),
            Output::Release => self.bid(index, Farewell::Release),
            // At a loss its keeper ends the command within the times, which the checkers count on; the rest is told to people.
            _ => {}
        }
    }

    fn start_command(&mut self, index: usize) {
        let node = &self.nodes[index];
        let (number, until) = (node.number, node.acts_until());
        let fresh = self.knows_the_time(index);
        let checker = &mut self.checkers.one_owner;
        let found = checker.told_owner(self.now, number, until, fresh);
        self.hold_one_owner(number, found);
    }

    // -------------------------------------------------------------- farewell

    /// The owner is asked to leave, and hands its disk over where it has a log.
    pub fn ask_to_park(&mut self, number: u8) {
        let index = self.at(number);
        if self.nodes[index].belief == Belief::Owner {
            self.ask_to_leave(index);
        }
    }

    /// A node is asked to give back what it has.
    pub fn ask_to_release(&mut self, number: u8) {
        let index = self.at(number);
        self.ask_to_leave(index);
    }

    /// Once: whoever is asked twice leaves the disk as it is.
    fn ask_to_leave(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.machine.is_some() && !std::mem::replace(&mut node.tenant.asked, true) {
            self.tell_tenancy(index, Input::AskedToStop);
        }
    }

    fn bid(&mut self, index: usize, farewell: Farewell) {
        self.nodes[index].tenant.farewell = Some(farewell);
        self.ends_under_way(index);
    }

    /// Something that a node wrote has ended: what waits for the last of it comes.
    pub(super) fn ends_under_way(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        if node.writes_out > 0 && !node.tenant.marked {
            return;
        }
        let number = node.number;
        if std::mem::take(&mut node.tenant.ends) {
            self.checkers.one_owner.dies(number);
            self.tell_tenancy(index, Input::Ended { status: 0 });
        }
        match self.nodes[index].tenant.farewell.take() {
            None => {}
            Some(Farewell::Mark) => self.send_mark(index),
            Some(Farewell::Park) => {
                self.leave(index, arbitration::Input::Park);
                self.tell_of_the_hand_over(index);
            }
            Some(Farewell::Release) => {
                // Whoever tells a node to give back what it has knows that the disk is open then.
                self.opened_by_operator = true;
                self.leave(index, arbitration::Input::Release);
            }
        }
    }

    /// All that it started has ended.
    fn leave(&mut self, index: usize, farewell: arbitration::Input) {
        let node = &mut self.nodes[index];
        node.belief = Belief::Nothing;
        let number = node.number;
        self.checkers.one_owner.dies(number);
        self.give(index, farewell);
    }

    /// A write as any other, and whatever comes of it: there is no way back.
    fn send_mark(&mut self, index: usize) {
        let key = self.nodes[index].key;
        if !self.may_write(index) {
            return self.marked(index, false);
        }
        self.nodes[index].tenant.marked = true;
        match key {
            _ if self.log.is_some() => self.park_log(index),
            Some(key) => self.write_mark(index, key),
            // Under SCSI-2 there is no key that a mark could name.
            None => self.marked(index, true),
        }
    }

    /// The mark was written, or nobody knows.
    pub(super) fn marked(&mut self, index: usize, well: bool) {
        let error = (!well).then(|| String::from("no answer"));
        let arrived = false;
        self.tell_tenancy(index, Input::Marked { error, arrived });
    }

    /// Half of the others hear of it.
    fn tell_of_the_hand_over(&mut self, parked: usize) {
        for index in 0..self.nodes.len() {
            let hears = index != parked && self.nodes[index].machine.is_some();
            if hears && self.rng.chance(500) {
                self.give(index, arbitration::Input::HandedOver);
            }
        }
    }
}
