//! The service's part of `qctl disk held`.

use quorum_api::admin::AdminClient;
use quorum_api::requests::GetStatus;
use quorum_arbiter::host::presence::Presence;
use std::path::Path;
use std::time::Duration;

/// Timeout for the request to the service. It is short because the service replies from memory.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the cluster's quorum disk, if the local service is running and owns it.
pub(crate) fn held_by_service(socket: &Path) -> Option<Presence> {
    let status = AdminClient::new(socket).ask(&GetStatus {}, SERVICE_TIMEOUT);
    let status = status.ok()?;
    if status.role != "owner" {
        return None;
    }
    let own = status.nodes.iter().find(|node| node.owner);
    Some(Presence {
        disk: status.disk.name,
        wwid: status.disk.wwid,
        cluster: status.cluster,
        node: own.map_or(0, |node| node.number),
        state: "owner".to_owned(),
        ..Presence::default()
    })
}
