//! A node's power devices and fencing state, as the database records them.

mod device;
mod sent;

pub(super) use device::check_methods;
pub use device::{Device, Method};
pub(crate) use sent::SentOff;

use super::read::{Broken, Reader};
use crate::ids::Position;

/// A node's power devices and fencing state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Power {
    /// The alternative ways to switch the node off, in the order in which they are tried.
    pub methods: Vec<Method>,
    /// Whether the node is left off after it has been fenced.
    pub stays_off: bool,
    /// The identifiers of the devices that reported "off" while the node was running.
    pub distrusted: Vec<String>,
    /// An operator's `node fence` that has not finished.
    pub demand: Option<Demand>,
    /// The open fencing request.
    pub request: Option<FencingRequest>,
    /// Why the last `node fence` failed.
    pub failure: Option<String>,
    /// When the node was last switched off other than for a test, in milliseconds since 1970.
    pub switched_off_ms: Option<u64>,
    /// Whether the operator accepts the methods without proof that they switch the node off.
    pub(crate) is_trusted: bool,
    /// Whether a method without that proof or consent is left unused. It is not set while the node
    /// has such a method from before level 7, on which its groups may rely.
    pub(crate) is_strict: bool,
    /// The identifiers of the methods whose last test has passed.
    pub(crate) passed: Vec<String>,
    /// The identifiers of the methods whose last test has failed.
    pub(crate) failed: Vec<String>,
    /// The `off` commands of the open request whose outcome is not known yet.
    pub(crate) sent: Vec<SentOff>,
    /// Whether a test opened the request. The test itself may have ended.
    pub(crate) is_test_request: bool,
}

/// What an operator has asked for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Demand {
    /// Switch the node off with any trusted method.
    Fence,
    /// Switch an idle member off, to show that one method works.
    Test {
        /// The index in [`Power::methods`].
        method: usize,
    },
}

/// The record that allows the owner to switch a node off, and denies that node a lease.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct FencingRequest {
    /// The log entry that opened the request.
    pub opened: Position,
    /// Who has seen the node off since then.
    pub confirmed: Option<Confirmation>,
    /// Whether an operator's confirmation opened the request, so that no agent ever ran for it.
    pub by_hand: bool,
    /// The index of the method that has yet to switch the node on again.
    pub then_on: Option<usize>,
}

/// The source of the knowledge that a node was off.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Confirmation {
    /// Every device of one method.
    Device,
    /// An operator, with `node fence --confirm`.
    Operator,
}

/// How far a method is known to switch its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TestResult {
    /// No test is on record.
    Untested,
    /// The last test switched the node off.
    Passed,
    /// The last test failed, or the method is distrusted.
    Failed,
}

/// Why a method's "off" does not prove that its node has stopped for good.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Doubt {
    /// It has passed no test, so it may switch another machine.
    NoTest,
    /// Its agent reports a suspended machine as off, which can write again when it resumes.
    Suspension,
}

impl Power {
    /// Returns whether the device's reports count as evidence.
    #[must_use]
    pub fn trusts(&self, device: &Device) -> bool {
        self.distrusted.is_empty()
            || !device
                .target_ids()
                .iter()
                .any(|id| self.distrusted.contains(id))
    }

    /// Returns whether the method's reports count as evidence.
    #[must_use]
    pub fn trusts_method(&self, method: &Method) -> bool {
        self.trusts_devices_of(method) && !(self.is_strict && self.doubt(method).is_some())
    }

    /// Returns whether no device of the method is distrusted.
    #[must_use]
    pub fn trusts_devices_of(&self, method: &Method) -> bool {
        method.devices.iter().all(|device| self.trusts(device))
    }

    /// Returns why an "off" of the method may be false, unless the operator has accepted that.
    #[must_use]
    pub fn doubt(&self, method: &Method) -> Option<Doubt> {
        if self.is_trusted {
            None
        } else if method.devices.iter().any(Device::reports_suspended_as_off) {
            Some(Doubt::Suspension)
        } else {
            (self.test_result(method) != TestResult::Passed).then_some(Doubt::NoTest)
        }
    }

    /// Returns whether the node has a trusted method.
    #[must_use]
    pub fn can_fence(&self) -> bool {
        self.methods.iter().any(|method| self.trusts_method(method))
    }

    /// Returns whether the node was seen off and has had no lease since.
    #[must_use]
    pub fn is_confirmed_off(&self) -> bool {
        self.request.is_some_and(|open| open.confirmed.is_some())
    }

    /// Returns how far one of the node's methods has been tested.
    #[must_use]
    pub fn test_result(&self, method: &Method) -> TestResult {
        let is_in = |ids: &[String]| !ids.is_empty() && ids.contains(&method.id());
        if is_in(&self.failed) || !self.trusts_devices_of(method) {
            TestResult::Failed
        } else if is_in(&self.passed) {
            TestResult::Passed
        } else {
            TestResult::Untested
        }
    }

    /// Returns whether a test has shown that the method switches this node. A new test questions
    /// the earlier one.
    pub(crate) fn is_proven(&self, index: usize) -> bool {
        !self.is_test_request && self.test_result(&self.methods[index]) == TestResult::Passed
    }

    /// Returns the `off` with an unknown outcome that went through the method with this index.
    pub(crate) fn sent_through(&self, index: usize) -> Option<&SentOff> {
        self.sent
            .iter()
            .find(|sent| sent.method == self.methods[index].id())
    }

    /// Returns each `off` with an unknown outcome, and the index of its method.
    pub(crate) fn unresolved(&self) -> impl Iterator<Item = (usize, &SentOff)> {
        (0..self.methods.len()).filter_map(|index| Some((index, self.sent_through(index)?)))
    }

    /// Returns whether fencing has been asked for or is under way.
    pub(crate) const fn is_busy(&self) -> bool {
        self.demand.is_some() || self.request.is_some()
    }
}

pub(super) fn read(read: &Reader<'_>) -> Result<Power, Broken> {
    // The database numbers methods from 1, as operators do.
    let index = |field| Ok::<_, Broken>((read.number(field, 0)? as usize).checked_sub(1));
    let demand = index("off_test")?.map_or(Demand::Fence, |method| Demand::Test { method });
    let confirmed = read.text("off_confirmed")?.map(|by| match by.as_str() {
        "operator" => Confirmation::Operator,
        _ => Confirmation::Device,
    });
    let (by_hand, then_on) = (read.flag("off_by_hand")?, index("off_then_on")?);
    Ok(Power {
        methods: read.parsed_list("power")?,
        stays_off: read.text("power_then")?.as_deref() == Some("off"),
        distrusted: read.list("power_distrusted")?,
        is_trusted: read.flag("power_trust")?,
        is_strict: read.flag("power_strict")?,
        passed: read.list("power_passed")?,
        failed: read.list("power_failed")?,
        sent: read.parsed_list("off_sent")?,
        is_test_request: read.flag("off_for_test")?,
        demand: read.flag("off_demand")?.then_some(demand),
        request: read.position("off")?.map(|opened| FencingRequest {
            opened,
            confirmed,
            by_hand,
            then_on,
        }),
        failure: read.text("off_failure")?,
        switched_off_ms: read.timestamp_ms("off_ms")?,
    })
}
