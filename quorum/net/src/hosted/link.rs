//! A node's connection to a hosted disk. Connects on demand, and reconnects after any failure.

use super::client::Caller;
use super::dial::{Connection, Dial};
use super::name::DiskName;
use super::wire::{Reply, Request, RequestResult};
use scsi::device::DeviceError;
use scsi::reservation::Unsent;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

/// A reconnecting link to one hosted disk.
pub(super) struct Link {
    caller: Arc<Caller>,
    name: DiskName,
    connection: Option<Connection>,
    dial: Option<Dial>,
    /// The era of this node's own disk when it last replied on this link. Each barrier begins a new
    /// era.
    era: Option<u64>,
}

impl Link {
    pub(super) const fn new(caller: Arc<Caller>, name: DiskName) -> Self {
        Self {
            caller,
            name,
            connection: None,
            dial: None,
            era: None,
        }
    }

    /// Sends one request. Returns `None` if a barrier overtook the request, or its network has
    /// failed. It was then not executed, and may be resent.
    pub(super) fn send_request(
        &mut self,
        request: &Request,
        until: Instant,
    ) -> Result<Option<RequestResult>, DeviceError> {
        let reply = match self.caller.own_disk(self.name.fingerprint) {
            Some(unit) => {
                let era = self.era.get_or_insert_with(|| unit.barrier_era());
                unit.handle_request(self.name.fingerprint, era, request)
            }
            None => self.exchange(request, until)?,
        };
        match reply {
            Reply::Done(done) => {
                self.caller
                    .record_change_count(self.name.fingerprint, done.count);
                Ok(Some(done))
            }
            Reply::Overtaken => Ok(None),
            Reply::Refused(why) => Err(DeviceError::NotSent(Unsent::NoPath(why))),
            Reply::Failed(why) => Err(DeviceError::Transport(why)),
        }
    }

    /// Begins to connect, so that the next request waits less.
    pub(super) fn dial_ahead(&mut self) {
        self.dial = Some(Dial::start(&self.caller, &self.name));
    }

    /// Returns the address of the open connection.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.connection.as_ref().map(|one| one.address)
    }

    /// Closes the connection, so that the next request makes a new one.
    pub(super) fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Blocks until the link is connected.
    pub(super) fn connect(&mut self, until: Instant) -> Result<(), String> {
        self.connection = Some(self.take_connection(until)?);
        Ok(())
    }

    fn take_connection(&mut self, until: Instant) -> Result<Connection, String> {
        let is_usable = |one: &Connection| {
            one.is_open() && !self.caller.is_abandoned(self.name.fingerprint, one.address)
        };
        if let Some(connection) = self.connection.take().filter(is_usable) {
            return Ok(connection);
        }
        let start = || Dial::start(&self.caller, &self.name);
        let connection = self.dial.get_or_insert_with(start).wait(until)?;
        self.dial = None;
        Ok(connection)
    }

    /// Withdraws the unanswered request on `old` over another network, if the host responds there.
    /// A failed write would end the term of an owner whose disks all use the same network.
    fn withdraw_request(&mut self, old: &Connection, until: Instant) -> bool {
        if Instant::now() >= until || !self.caller.is_abandoned(self.name.fingerprint, old.address)
        {
            return false;
        }
        let Ok(mut new) = self.take_connection(until) else {
            return false;
        };
        let is_withdrawn = new.retire(old, until).unwrap_or(false);
        self.connection = is_withdrawn.then_some(new);
        is_withdrawn
    }

    fn exchange(&mut self, request: &Request, until: Instant) -> Result<Reply, DeviceError> {
        let connection = self.take_connection(until);
        let mut connection = connection.map_err(|why| DeviceError::NotSent(Unsent::NoPath(why)))?;
        let (host, address) = (self.name.fingerprint, connection.address);
        let is_abandoned: &dyn Fn() -> bool = &|| self.caller.is_abandoned(host, address);
        let has_other_address = self.caller.addresses(&self.name).len() > 1;
        match connection.exchange(request, until, has_other_address.then_some(is_abandoned)) {
            Ok(reply) => {
                self.connection = Some(connection);
                Ok(reply)
            }
            Err(why) => {
                if self.withdraw_request(&connection, until) {
                    connection.reset();
                    return Ok(Reply::Overtaken);
                }
                self.caller.avoid(&self.name, address);
                self.caller.record_failed_request(host, address);
                connection.reset();
                // Reconnect now. Otherwise, on a high-latency link, one lost command would also
                // make the owner miss its next reservation check.
                self.dial_ahead();
                Err(if why.kind() == io::ErrorKind::TimedOut {
                    DeviceError::TimedOut
                } else {
                    DeviceError::Transport(why.to_string())
                })
            }
        }
    }
}
