//! Reads a node's power devices and fencing state.

use super::read::{Broken, Reader};
use crate::power::{Confirmation, Demand, FencingRequest, Power};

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
