//! The settings of one node of an election.

use super::candidate::Candidate;
use super::follower::Follower;
use super::log_format::LOG_BYTES;
use super::{
    Access, Election, Error, ErrorKind, Event, Profile, State, Timing, campaign, observer,
};
use crate::arbiter::Scheduling;
use crate::setup::SharedContent;
use qlog::maintenance::VALUE_BYTES_MAX;
use quorum_protocol::arbitration::Mode;
use quorum_protocol::times::{Demand, Times};
use scsi::disk::{Disk, OpenError, Options, open_promptly};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The longest name that fits in a log's label.
const NAME_BYTES_MAX: usize = 48;

type OpenDisk = dyn Fn(&str, &Options<'_>) -> Result<Disk, OpenError> + Send + Sync;

/// The settings of an [`Election`]. [`Self::open`] validates them.
#[derive(Clone)]
#[must_use = "call `open`"]
pub struct Builder {
    pub(super) disk: String,
    pub(super) name: String,
    pub(super) node: u8,
    pub(super) access: Access,
    pub(super) creates_log: bool,
    pub(super) log_bytes: u64,
    pub(super) advertised: Vec<u8>,
    pub(super) accepts_no_aptpl: bool,
    pub(super) accepts_no_barrier: bool,
    pub(super) accepted_wwid: Option<String>,
    pub(super) shared_content: SharedContent,
    pub(super) health_timeout: Option<Duration>,
    pub(super) scheduling: Scheduling,
    pub(super) on_event: Arc<dyn Fn(&Event) + Send + Sync>,
    pub(crate) times: Result<Times, Error>,
    pub(crate) simulated_host: Option<PathBuf>,
    pub(crate) open_disk: Arc<OpenDisk>,
}

impl Builder {
    pub(super) fn new(disk: String, name: String, node: u8) -> Self {
        Self {
            disk,
            name,
            node,
            access: Access::new(),
            creates_log: false,
            log_bytes: LOG_BYTES,
            advertised: Vec::new(),
            accepts_no_aptpl: false,
            accepts_no_barrier: false,
            accepted_wwid: None,
            shared_content: SharedContent::Refused,
            health_timeout: None,
            scheduling: Scheduling::Ordinary,
            on_event: Arc::new(|_| {}),
            times: Ok(Profile::Default.times(Mode::Persistent)),
            simulated_host: None,
            open_disk: Arc::new(open_promptly),
        }
    }

    /// Sets the initiator name and the CHAP file, which an `iscsi://` disk needs.
    pub fn access(mut self, access: Access) -> Self {
        self.access = access;
        self
    }

    /// Reads `QCTL_INITIATOR`, `QCTL_CHAP_FILE` and `QCTL_HOST_FILES`, as `qctl` does. This
    /// replaces [`Self::access`].
    pub fn with_env(mut self) -> Self {
        self.simulated_host = self.simulated_host.or_else(crate::host::host_files);
        self.access(Access::from_env())
    }

    /// Lets the first leader create the log, at the start of the disk. Its range and the
    /// disk's last mebibyte must contain only zeros. Any number of nodes may set this. A host
    /// that has seen the log on this disk never creates it again.
    pub fn create_log_if_blank(mut self) -> Self {
        self.creates_log = true;
        self
    }

    /// Sets the size of a new log, from 1 MiB to 256 MiB, unless the disk is smaller. The default
    /// of 32 MiB holds a state of 5 MiB, and the largest one of 64 MiB. A log keeps its size.
    pub fn log_bytes(mut self, bytes: u64) -> Self {
        self.log_bytes = bytes;
        self
    }

    /// Sets up to 256 bytes, such as an address, that all nodes can [read](Election::read) while
    /// this one leads. So can anybody else with access to the disk.
    pub fn advertise(mut self, value: impl Into<Vec<u8>>) -> Self {
        self.advertised = value.into();
        self
    }

    /// Selects the times. The log records them, and refuses nodes with others until
    /// `qctl log retime` changes it. See also [`Self::profile_named`].
    pub fn profile(mut self, profile: Profile) -> Self {
        self.times = Ok(profile.times(Mode::Persistent));
        self
    }

    /// Selects a profile by the name that `qctl` uses: `fast`, `default`, `medium` or `classic`.
    pub fn profile_named(mut self, name: &str) -> Self {
        let times = Profile::from_name(name).map(|it| it.times(Mode::Persistent));
        self.times = times.ok_or_else(|| {
            let names = Profile::ALL.map(Profile::name);
            let why = format!("the profile {name:?} is not one of {}", names.join(", "));
            Error::new(ErrorKind::InvalidInput, why)
        });
        self
    }

    /// Instead of a profile, derives the times with which a dead leader is replaced within `limit`.
    /// A longer limit tolerates slower disks and longer stalls.
    pub fn takeover(mut self, limit: Duration) -> Self {
        let solved = Demand::for_takeover(Mode::Persistent, limit).solve();
        self.times = solved.map_err(|why| Error::new(ErrorKind::InvalidInput, why));
        self
    }

    /// Returns what the selected times mean for the program, without opening the disk.
    ///
    /// # Errors
    /// The profile's name is unknown, or the takeover time is impossible.
    pub fn timing(&self) -> Result<Timing, Error> {
        self.times.as_ref().map(Timing::of).map_err(Error::clone)
    }

    /// Stops defending the disk when [`Leader::feed`](super::Leader::feed) has not been called for
    /// this long. By default a leader stays for as long as its process runs, even if the rest of
    /// the program hangs.
    ///
    /// The timeout, though not less than a second, also limits each closure and each
    /// [`State::apply`] of a new record. A leader that exceeds it loses the lead with
    /// [`ErrorKind::Host`], however often it is fed. The limit is checked periodically, so a call
    /// that ends just after it may pass. Once a check has found the excess, the leader does not
    /// acknowledge that record.
    ///
    /// What was acknowledged can always be replayed: `open` and a waiting campaign wait for a slow
    /// replay, and only warn. While a node holds the disk, each call in a replay, a snapshot or a
    /// restore may exceed the timeout by twice the slowest one that the node has completed. After
    /// that it gives the disk up, and a campaign fails if that happens twice in a row.
    pub fn health_timeout(mut self, timeout: Duration) -> Self {
        self.health_timeout = Some(timeout);
        self
    }

    /// Accepts a disk that loses its reservations in a power loss. Until the leader has taken such
    /// a disk again, it refuses no other host's writes.
    pub fn accept_no_aptpl(mut self) -> Self {
        self.accepts_no_aptpl = true;
        self
    }

    /// Accepts a disk that has neither a LUN reset nor PREEMPT AND ABORT. A write that it has
    /// queued for an earlier leader can then land during a later term.
    pub fn accept_no_barrier(mut self) -> Self {
        self.accepts_no_barrier = true;
        self
    }

    /// Accepts the disk with this WWID, although its name led to another when this host last
    /// campaigned. Nodes on different disks do not exclude each other.
    pub fn accept_wwid(mut self, wwid: impl Into<String>) -> Self {
        self.accepted_wwid = Some(wwid.into());
        self
    }

    /// Accepts a disk with the signature of other cluster software, such as SBD or sanlock, whose
    /// hosts a leader locks out. The log's own range must still be blank, or hold the log.
    pub fn accept_shared_content(mut self) -> Self {
        self.shared_content = SharedContent::Unchecked;
        self
    }

    /// Gives the defending threads real-time priority, and **locks the memory of the whole process
    /// for good**. A busy host then loses the lead less often. Safety does not depend on it, so a
    /// lack of privileges is only reported as an event.
    pub fn real_time(mut self) -> Self {
        self.scheduling = Scheduling::RealTime;
        self
    }

    /// Passes events to `listener`, on a separate thread. If it falls far behind, it misses some.
    pub fn on_event(mut self, listener: impl Fn(&Event) + Send + Sync + 'static) -> Self {
        self.on_event = Arc::new(listener);
        self
    }

    /// Opens the disk with another function, through which `qctl` traces its commands.
    #[doc(hidden)]
    pub fn open_disk_with(
        mut self,
        open: impl Fn(&str, &Options<'_>) -> Result<Disk, OpenError> + Send + Sync + 'static,
    ) -> Self {
        self.open_disk = Arc::new(open);
        self
    }

    /// Checks the settings and the disk, and replays the log. It blocks, and changes nothing.
    /// The election then follows the log until it is dropped.
    ///
    /// # Errors
    /// A setting is invalid, or the disk is unreachable, in use on this host, or holds something
    /// other than this election's log. [`ErrorKind::BadLog`] if `S` cannot replay that.
    pub fn open<S: State + 'static>(self) -> Result<Election<S>, Error> {
        self.validate()
            .map_err(|why| Error::new(ErrorKind::InvalidInput, why))?;
        let candidate = Arc::new(Candidate::new(self)?);
        let follower = Follower::start(Arc::clone(&candidate))?;
        // A campaign waits out a disk that has just become unreachable.
        if let Err(error) = follower.catch_up(|| false)
            && !error.is_transient()
        {
            return Err(error);
        }
        let campaigns = campaign::start(Arc::clone(&candidate), Arc::clone(&follower))?;
        Ok(Election {
            observer: observer::start(Arc::clone(&candidate))?,
            candidate,
            campaigns,
            follower,
        })
    }

    fn validate(&self) -> Result<(), String> {
        let is_printable = self.name.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_printable || !(1..=NAME_BYTES_MAX).contains(&self.name.len()) {
            return Err(format!(
                "an election's name needs 1 to {NAME_BYTES_MAX} ASCII characters, without spaces"
            ));
        }
        if !(1 << 20..=256 << 20).contains(&self.log_bytes) {
            return Err("a log needs from 1 MiB to 256 MiB".to_owned());
        }
        check_advertised(&self.advertised)?;
        if self.node == 0 {
            return Err("node numbers begin at 1".to_owned());
        }
        if self.health_timeout == Some(Duration::ZERO) {
            return Err("the health timeout must be longer than zero".to_owned());
        }
        Ok(())
    }
}

pub(super) fn check_advertised(value: &[u8]) -> Result<(), String> {
    if value.len() > VALUE_BYTES_MAX {
        return Err(format!(
            "a node can advertise at most {VALUE_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("disk", &self.disk)
            .field("name", &self.name)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}
