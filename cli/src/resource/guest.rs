//! Validates the parameters of a virtual machine.

use qctl_toolkit::common::exit::Failure;
use quorum_api::requests::Settings;
use quorum_core::fencing::FencingMethod;
use quorum_core::guest::with_fencing_method;
use quorum_resources::kinds::vm;

pub(crate) const VM_HELP_COMMAND: &str = "qctl resource kinds vm";

/// Checks the parameters of a new or changed guest. For a change, `before` holds the previous
/// parameters. `method` is the fencing method that is set for the guest's group.
pub(crate) fn check_parameters(
    name: &str,
    before: Option<&Settings>,
    after: &Settings,
    method: Option<FencingMethod>,
) -> Result<(), Failure> {
    vm::check_change(before, &with_fencing_method(after, method)).map_err(|why| {
        Failure::usage(
            format!("invalid settings for {name}: {why}"),
            VM_HELP_COMMAND,
        )
    })
}
