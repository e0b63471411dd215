//! A disk that several hosts share, and this host's registration on it.
//!
//! Invariants:
//! * a change succeeds only if its effect has been read back;
//! * only `register` registers, so a fenced host never lets itself back in by accident;
//! * reading takes no lock, and ends no other program's iSCSI session.

mod error;

pub use error::DiskError;

use crate::Access;
use crate::disk::{self, Disk, Identity, Purpose};
#[cfg(feature = "initiator")]
use crate::host::session_lock::SessionLock;
use crate::procedures::fence::is_lio;
use crate::procedures::registration::{ExistingKey, Host, read_and_prefer};
use crate::reservation::{Key, PersistentState, ReservationType};
use std::time::Duration;

/// A disk with persistent reservations. The [front page](crate) has an example.
///
/// Every call uses a path that works, and repeats a command that met a unit attention. No call
/// writes to the medium.
#[derive(Debug)]
pub struct SharedDisk {
    disk: Disk,
    access: Access,
    accepts_no_aptpl: bool,
}

impl SharedDisk {
    /// Opens a device (`/dev/…`), an `iscsi://…` URL or `emu:FILE?nexus=NAME`.
    ///
    /// # Errors
    /// [`DiskError::Open`].
    pub fn open(name: &str, access: &Access) -> Result<Self, DiskError> {
        Ok(Self {
            disk: disk::open_promptly(name, &access.options(Purpose::Look))?,
            access: access.clone(),
            accepts_no_aptpl: false,
        })
    }

    /// Lets [`Self::register`] use a disk without APTPL. A power loss of its target removes the
    /// reservation, and **fenced hosts can then write again**.
    #[must_use]
    pub const fn accept_no_aptpl(mut self) -> Self {
        self.accepts_no_aptpl = true;
        self
    }

    /// Returns the disk's identity, such as its WWID.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.disk.identity
    }

    /// Reads the registrations and the reservation.
    ///
    /// # Errors
    /// [`DiskError::Command`].
    pub fn state(&mut self) -> Result<PersistentState, DiskError> {
        read_and_prefer(&mut self.disk.paths, self.access.timeout)
    }

    /// Registers `key` on every path that works and lacks it. Switches APTPL on for all hosts, so
    /// that a fence outlasts a power loss of the target.
    ///
    /// **This also lets a fenced host back in.** Call it when the host joins, and use
    /// [`Self::resume`] afterwards.
    ///
    /// # Errors
    /// [`DiskError::NoAptpl`], no path works, a path has another key, or the disk refuses.
    pub fn register(&self, key: Key) -> Result<Registrant, DiskError> {
        self.connect(key)?.register(self.accepts_no_aptpl)
    }

    /// The name that [`Self::register`] had in version 0.1. It always demands APTPL.
    #[doc(hidden)]
    pub fn register_with_aptpl(&self, key: Key) -> Result<Registrant, DiskError> {
        self.connect(key)?.register(false)
    }

    /// Continues with a key that this host registered earlier, without changing the disk.
    ///
    /// # Errors
    /// [`DiskError::NotRegistered`] if this host has been fenced, or the disk cannot be reached.
    pub fn resume(&self, key: Key) -> Result<Registrant, DiskError> {
        let mut registrant = self.connect(key)?;
        registrant.host().registered_state()?;
        Ok(registrant)
    }

    /// Opens the paths that exist now, with the nexuses that all changes from this host use.
    fn connect(&self, key: Key) -> Result<Registrant, DiskError> {
        let (name, timeout) = (&self.disk.name, self.access.timeout);
        #[cfg(feature = "initiator")]
        let lock = SessionLock::take(&self.access.lock_dir_or_default(), &[name], timeout)?;
        let disk = disk::open(name, &self.access.options(Purpose::Change))?;
        let known = &self.disk.identity;
        if known.wwid.is_some() && !disk::is_same_unit(known, &disk.identity) {
            return Err(DiskError::Replaced);
        }
        Ok(Registrant {
            skipped_paths: disk.unopened_paths.clone(),
            disk,
            key,
            timeout,
            #[cfg(feature = "initiator")]
            _lock: lock,
        })
    }
}

/// What [`Registrant::fence`] found.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[must_use = "an absent key may be a wrong one, and then the victim still writes"]
#[non_exhaustive]
pub enum FenceOutcome {
    /// The key was registered, and is now fenced.
    Removed,
    /// The key was not registered. Either its host was fenced earlier or never joined, or that host
    /// has another key and **can still write**.
    Absent,
}

/// This host's registration on a [`SharedDisk`]. Dropping it does not unregister.
///
/// For `iscsi://` disks, a host makes all changes on one target in one session, which `qctl disk
/// pr` uses too. A second registrant there waits for the timeout, and then fails with
/// [`DiskError::Busy`]. To keep several LUNs of a target, end each URL with its own `?session=N`.
#[derive(Debug)]
pub struct Registrant {
    disk: Disk,
    key: Key,
    timeout: Duration,
    skipped_paths: Vec<String>,
    /// Last, so that it is released after the sessions have ended.
    #[cfg(feature = "initiator")]
    _lock: Option<SessionLock>,
}

impl Registrant {
    /// Describes each path that could not be opened or registered. Register again once it is back,
    /// because a reserved disk refuses writes on an unregistered path.
    #[must_use]
    pub fn skipped_paths(&self) -> &[String] {
        &self.skipped_paths
    }

    /// Makes sure that the disk has a reservation of this type, under which this host may write.
    /// If the type admits all registrants, another host may be the holder.
    ///
    /// # Errors
    /// [`DiskError::Reserved`], [`DiskError::NotRegistered`], or a command has failed.
    pub fn reserve(&mut self, kind: ReservationType) -> Result<(), DiskError> {
        self.host().reserve(kind)?;
        #[cfg(feature = "tracing")]
        tracing::info!(disk = self.disk.name, key = %self.key, %kind, "reserved");
        Ok(())
    }

    /// Removes `victim`'s registrations and ends its queued commands. After `Ok`, no host can write
    /// with that key until it registers again or the reservation ends.
    ///
    /// The reservation keeps its type, and passes to this host if the victim held it. A free disk
    /// is first reserved as Write Exclusive, Registrants Only. A disk without PREEMPT AND ABORT
    /// gets PREEMPT and LUN resets, which end the queued commands of all hosts. Linux's target also
    /// gets a reset unless the victim is the holder, because older kernels abort nothing then.
    ///
    /// # Errors
    /// After any error the victim may still write. [`DiskError::NotRegistered`] means that this
    /// host was fenced first.
    pub fn fence(&mut self, victim: Key) -> Result<FenceOutcome, DiskError> {
        let is_lio = is_lio(&self.disk.identity);
        let outcome = self.host().fence(victim, is_lio)?;
        #[cfg(feature = "tracing")]
        tracing::info!(disk = self.disk.name, key = %self.key, %victim, ?outcome, "fenced");
        Ok(outcome)
    }

    /// Removes the key from all paths, and keeps APTPL. If this host is the only holder, the
    /// reservation ends, and **fenced hosts can write again**.
    ///
    /// # Errors
    /// The key is still registered, for example on a path that is down.
    pub fn unregister(mut self) -> Result<(), DiskError> {
        self.host().unregister()?;
        #[cfg(feature = "tracing")]
        tracing::info!(disk = self.disk.name, key = %self.key, "unregistered");
        Ok(())
    }

    fn register(mut self, accepts_no_aptpl: bool) -> Result<Self, DiskError> {
        let mut host = self.host();
        let failed = host.register(ExistingKey::Refuse, accepts_no_aptpl)?;
        host.verify_registered(&failed)?;
        let skipped = failed
            .iter()
            .map(|one| format!("{}: {}", one.path, one.answer));
        self.skipped_paths.extend(skipped);
        #[cfg(feature = "tracing")]
        {
            tracing::info!(disk = self.disk.name, key = %self.key, "registered");
            for path in &self.skipped_paths {
                tracing::warn!(disk = self.disk.name, path, "skipped a path");
            }
        }
        Ok(self)
    }

    fn host(&mut self) -> Host<'_> {
        Host {
            paths: &mut self.disk.paths,
            key: self.key,
            timeout: self.timeout,
        }
    }
}

#[cfg(test)]
#[cfg(feature = "emulated")]
mod tests {
    use super::*;
    use crate::reservation::{Answer, Verb};
    use test_support::Scratch;

    #[test]
    fn lio_is_reset_unless_the_victim_is_the_holder() {
        let file = Scratch::vacant();
        for (vendor, victim_holds, is_reset) in [
            ("LIO-ORG", false, true),
            ("LIO-ORG", true, false),
            ("OTHER", false, false),
        ] {
            let [mut host, mut victim, mut bystander] = [1, 2, 3].map(|number| {
                let name = format!("emu:{}?nexus=n{number}&size=1M", file.display());
                let disk = SharedDisk::open(&name, &Access::new()).unwrap();
                disk.register(Key::new(number).unwrap()).unwrap()
            });
            if victim_holds {
                let kind = ReservationType::WriteExclusiveRegistrantsOnly;
                victim.reserve(kind).unwrap();
            }
            host.disk.identity.vendor = Some(vendor.to_owned());
            assert_eq!(host.fence(victim.key).unwrap(), FenceOutcome::Removed);
            let path = &mut bystander.disk.paths[0].reservations;
            let read = path.perform(&Verb::ReadState, bystander.timeout);
            let is_told =
                matches!(read.answer, Answer::Attention(_)) || !read.attentions.is_empty();
            assert_eq!(is_told, is_reset, "{vendor}: {read:?}");
            std::fs::remove_file(&file).unwrap();
        }
    }
}
