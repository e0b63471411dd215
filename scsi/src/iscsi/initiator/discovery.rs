//! Lists the disks behind a portal: its targets by SendTargets (RFC 7143 appendix C), and their
//! logical units by REPORT LUNS.

#![expect(
    clippy::disallowed_methods,
    reason = "the session driver reads the clock"
)]

use super::device::{ConnectError, IscsiDevice, Nexus, Options as SessionOptions};
use super::disk::{bad_name, plan_sessions_of};
use super::link::Link;
use super::login::LoginError;
use super::url::Url;
use crate::device::{Data, Device};
use crate::disk::{OpenError, Options};
use crate::iscsi::name::check_sendable;
use crate::iscsi::pdu::{Lun, NO_TAG, Response};
use crate::iscsi::text::{Pairs, TextAssembler};
use crate::wire::cdb::Command;
use crate::wire::status::Status;
use std::time::{Duration, Instant};

/// The length of the header of REPORT LUNS data, and of each of its entries.
const ENTRY_BYTES: usize = 8;

/// The allocation length of REPORT LUNS, which fits every LUN that a URL can name.
const LIST_BYTES: u32 = 8 + 8 * 0x4000;

/// The length of the mandatory part of the standard INQUIRY data.
const INQUIRY_BYTES: u16 = 36;

/// Returns the URLs of the disks that `iscsi://[user@]host[:port]` offers to this initiator. A
/// target that does not list its units appears with LUN 0, so that opening it shows the reason.
///
/// # Errors
/// Fails if the portal cannot be reached, or refuses the discovery.
pub fn discover(portal: &str, options: &Options<'_>) -> Result<Vec<String>, OpenError> {
    let url = Url::for_discovery(portal).map_err(|why| bad_name(portal, why))?;
    let session = plan_sessions_of(portal, &url, None, options)?
        .0
        .swap_remove(0);
    let name = format!("iscsi://{}", session.portal);
    let targets = list_targets(session.clone(), options.bound).map_err(|error| {
        let why = format!("cannot list its targets: {error}");
        match error {
            ConnectError::Login(_) => OpenError::CannotOpen { name, why },
            ConnectError::Connection(_) | ConnectError::TimedOut => {
                OpenError::Transport { name, why }
            }
        }
    })?;
    let user = url.user.map_or_else(String::new, |user| format!("{user}@"));
    let mut urls = Vec::new();
    for target in targets {
        let prefix = format!("iscsi://{user}{}/{target}", session.portal);
        let session = SessionOptions {
            target,
            ..session.clone()
        };
        let numbers = list_disks(&session, options.bound).unwrap_or_else(|| vec![0]);
        urls.extend(numbers.iter().map(|number| format!("{prefix}/{number}")));
    }
    Ok(urls)
}

fn list_targets(session: SessionOptions, bound: Duration) -> Result<Vec<String>, ConnectError> {
    let (mut nexus, deadline) = (Nexus::new(session), Instant::now() + bound);
    nexus.log_in(deadline, &|| true)?;
    let link = nexus.link.as_mut().ok_or(ConnectError::TimedOut)?;
    let pairs = send_targets(link, deadline)?;
    nexus.log_out(deadline);
    let names = pairs.iter().filter(|(key, _)| *key == "TargetName");
    let checked = names.map(|(_, name)| check_sendable(name).map(|()| name.to_owned()));
    Ok(checked
        .collect::<Result<_, _>>()
        .map_err(LoginError::Protocol)?)
}

fn send_targets(link: &mut Link, deadline: Instant) -> Result<Pairs, ConnectError> {
    let mut gathered = TextAssembler::default();
    let mut request = Some(link.session.send_targets(NO_TAG));
    while Instant::now() < deadline {
        if let Some(request) = request.take() {
            link.connection.queue(&request);
            link.connection
                .flush(deadline)
                .map_err(|(error, _)| error)?;
        }
        let response = link.connection.receive(deadline)?;
        let Response::Text(text) = response else {
            link.handle_response(response, &[], deadline)?;
            continue;
        };
        link.session.acknowledge_text(&text);
        if let Some(pairs) = gathered
            .push(&text.text, !text.is_final)
            .map_err(LoginError::from)?
        {
            return Ok(pairs);
        }
        request = Some(link.session.send_targets(text.transfer_tag));
    }
    Err(ConnectError::TimedOut)
}

/// Returns the numbers of a target's units, without those that are known not to be disks.
fn list_disks(session: &SessionOptions, bound: Duration) -> Option<Vec<u16>> {
    let query = |lun, command: Command, reply: &mut [u8]| {
        let mut device = IscsiDevice::connect(
            SessionOptions {
                lun,
                ..session.clone()
            },
            bound,
        )
        .ok()?;
        let done = device
            .execute(&command.cdb(), Data::In(reply), bound)
            .ok()?;
        (done.status == Status::GOOD).then_some(done.transferred)
    };
    let mut list = vec![0; LIST_BYTES as usize];
    let report = Command::ReportLuns {
        select_report: 0,
        allocation_length: LIST_BYTES,
    };
    let received = query(session.lun, report, &mut list)?;
    let listed = u32::from_be_bytes(*list.first_chunk()?) as usize;
    let entries = list.get(ENTRY_BYTES..received.min(listed.saturating_add(ENTRY_BYTES)))?;
    let is_disk = |lun: &Lun| {
        let mut data = [0; INQUIRY_BYTES as usize];
        let inquiry = Command::Inquiry {
            vpd: None,
            allocation_length: INQUIRY_BYTES,
        };
        // The first byte is 0 for a block device that is connected.
        query(*lun, inquiry, &mut data).is_none() || data[0] == 0
    };
    let luns = entries
        .as_chunks::<ENTRY_BYTES>()
        .0
        .iter()
        .copied()
        .map(Lun);
    Some(
        luns.filter(is_disk)
            .filter_map(|lun| lun.number())
            .collect(),
    )
}
