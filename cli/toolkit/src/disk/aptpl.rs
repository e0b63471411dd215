//! The APTPL bit of a REGISTER command.
//!
//! APTPL is a setting of the whole logical unit. The last REGISTER from any nexus sets or clears it
//! for all hosts, even a REGISTER that unregisters (SPC-4 5.13.5). To leave the setting unchanged,
//! a command must therefore send its current value.

use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use scsi::disk::AccessMethod;
use scsi::procedures::admission::Defect;
use scsi::reservation::{Capabilities, Support};
use scsi::session::DiskSession;

/// The options of a command that sends REGISTER.
#[derive(clap::Args, Clone, Copy, Debug, Default)]
pub(crate) struct AptplArgs {
    /// Switch APTPL on: all hosts' registrations and the reservation survive a power loss of the
    /// target. That is the default of `register`; other commands keep the disk's present state
    #[arg(long)]
    aptpl: bool,
    /// Switch APTPL off, for all hosts
    #[arg(long, conflicts_with = "aptpl")]
    no_aptpl: bool,
}

/// The APTPL setting for the REGISTER commands of one change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Aptpl {
    /// The bit to send.
    pub(crate) bit: bool,
    /// The capabilities that the disk reported before the change.
    pub(crate) capabilities: Capabilities,
    requested: Option<bool>,
}

impl AptplArgs {
    /// Like [`Self::resolve`], but switches APTPL on by default, and refuses a disk that lacks it.
    pub(crate) fn resolve_for_new_key(
        self,
        session: &mut DiskSession,
        accepts_no_aptpl: bool,
    ) -> Result<Aptpl, Failure> {
        let resolved = self.resolve(session)?;
        match resolved.capabilities.aptpl_capable {
            _ if resolved.requested.is_some() => Ok(resolved),
            Support::No | Support::Unknown if accepts_no_aptpl => Ok(resolved),
            Support::No => Err(missing_error(session.name(), "--accept-no-aptpl")),
            Support::Yes | Support::Unknown => Ok(Aptpl {
                bit: true,
                requested: Some(true),
                ..resolved
            }),
        }
    }

    /// Reads the disk's state and chooses the value of the APTPL bit. Fails if the user's request
    /// cannot be met.
    pub(crate) fn resolve(self, session: &mut DiskSession) -> Result<Aptpl, Failure> {
        let can = match session.capabilities().map_err(Failure::from) {
            Ok((can, _)) => can,
            // A disk may accept registrations without reporting its capabilities.
            Err(failure) if matches!(failure.exit, Exit::Unsupported | Exit::IllegalRequest) => {
                Capabilities::default()
            }
            Err(failure) => return Err(failure),
        };
        if self.aptpl && can.aptpl_capable == Support::No {
            return Err(unsupported_option_error(session, "--aptpl", "PTPL_C is 0"));
        }
        let is_active = can.aptpl_active == Support::Yes;
        let way = session.disk.paths[0].way;
        if self.no_aptpl && (way == AccessMethod::IocPr || way == AccessMethod::Nvme && is_active) {
            let why = format!("qctl cannot disable APTPL through {}", way.name());
            return Err(unsupported_option_error(session, "--no-aptpl", &why));
        }
        let requested = (self.aptpl || self.no_aptpl).then_some(self.aptpl);
        Ok(Aptpl {
            bit: requested.unwrap_or(is_active),
            capabilities: can,
            requested,
        })
    }
}

impl Aptpl {
    /// Returns the setting that leaves the disk's APTPL state unchanged.
    pub(crate) fn preserving_current(session: &mut DiskSession) -> Result<Self, Failure> {
        AptplArgs::default().resolve(session)
    }

    /// Returns whether the user asked for an APTPL setting that may differ from the disk's current
    /// one. If so, a REGISTER is needed even if every path already has the correct key.
    pub(crate) fn needs_register(&self) -> bool {
        match self.requested {
            Some(true) => self.capabilities.aptpl_active != Support::Yes,
            Some(false) => self.capabilities.aptpl_active != Support::No,
            None => false,
        }
    }

    /// Returns a note for the operator about how this APTPL setting affects other hosts.
    pub(crate) fn note_on_other_hosts(&self, session: &DiskSession) -> Option<String> {
        let text = match (self.requested, self.capabilities.aptpl_active) {
            (Some(false), Support::Yes) => {
                "APTPL is switched off for all hosts: a power loss of the target now removes every \
                 registration and the reservation"
            }
            // The kernel's ioctls always set the APTPL bit, regardless of their arguments.
            (None, Support::Unknown) if session.disk.paths[0].way != AccessMethod::IocPr => {
                "the disk does not report whether APTPL is active; if any host relies on it, pass \
                 --aptpl"
            }
            _ => return None,
        };
        Some(text.to_owned())
    }

    /// Verifies that APTPL is off, if the user asked for that. Some targets force it on.
    pub(crate) fn verify_off(&self, session: &mut DiskSession) -> Result<(), Failure> {
        if self.requested == Some(false) && Self::preserving_current(session)?.bit {
            let what = "APTPL is still active";
            return Err(super::change::read_back_mismatch(what, session.name()));
        }
        Ok(())
    }
}

/// Returns the refusal of a disk without APTPL. `consent` is what the user types to accept it.
pub(crate) fn missing_error(disk: &str, consent: &str) -> Failure {
    Failure::new(
        Exit::Unsupported,
        format!("{disk} {}", Defect::NoAptpl),
        format!(
            "enable APTPL on the target, or add {consent}; a power loss of the target then opens \
             the disk to every host, including fenced ones"
        ),
    )
}

/// Returns the error for an option that this disk does not support.
pub(crate) fn unsupported_option_error(session: &DiskSession, option: &str, why: &str) -> Failure {
    let disk = session.name();
    Failure::new(
        Exit::Unsupported,
        format!("{disk} does not support {option} ({why})"),
        format!(
            "qctl disk pr capabilities {}   (shows what the disk supports)",
            quoted(disk)
        ),
    )
}
