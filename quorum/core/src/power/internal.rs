//! What the service and the simulator need to know about methods. Not part of the supported API.

pub use crate::views::power::TestResult;

use super::{DeviceCheck, Method, Power};

/// Returns how far one of the node's methods has been tested.
#[must_use]
pub fn test_result(power: &Power, method: &Method) -> TestResult {
    power.test_result(method)
}

/// Returns the identifier under which facts about a whole method are stored and reported.
#[must_use]
pub fn method_id(method: &Method) -> String {
    method.id()
}

/// Returns the identifier of what a check's fault is about. A feed that is off concerns its method,
/// because the device itself works.
#[must_use]
pub fn fault_subject(check: &DeviceCheck) -> String {
    check
        .partly_off
        .clone()
        .unwrap_or_else(|| check.device.id())
}
