//! Opens a disk by name, and wraps its devices according to `--trace` and `--fault`.
//!
//! ```text
//!   operations ── timeout ── trace ── faults ── device
//! ```
//! The trace wraps the fault injection, so it shows the results that the operations see.

use crate::common::exit::{Exit, Failure};
use crate::common::words::quoted;
use crate::common::{Global, clock, output};
use scsi::device::Device;
use scsi::device::fault::Fault;
use scsi::device::schedule::Schedule;
use scsi::device::trace::Trace;
use scsi::disk::{Disk, OpenError, Options};
use scsi::emulated::Name;
use scsi::linux::Roots;
use scsi::reservation::{Capabilities, Exchange, Verb};
use scsi::reservations::{Companion, Reservations};
use std::io;
use std::path::Path;
use std::time::Duration;

/// Opens the disk with this name.
pub fn open(name: &str, global: &Global, options: &Options<'_>) -> Result<Disk, Failure> {
    open_by(name, global, options, scsi::disk::open)
}

/// Opens the disk without checking whether this host uses it. That check is slow on a host with
/// many disks.
pub(crate) fn open_without_usages(
    name: &str,
    global: &Global,
    options: &Options<'_>,
) -> Result<Disk, Failure> {
    if !name.starts_with('/') {
        return open(name, global, options);
    }
    open_by(name, global, options, |name, options| {
        scsi::linux::open_without_usages(name, options, &Roots::default())
    })
}

/// Like [`open`], with another function that opens the disk.
pub(crate) fn open_by<T>(
    name: &str,
    global: &Global,
    options: &Options<'_>,
    open: impl FnOnce(&str, &Options<'_>) -> Result<T, OpenError>,
) -> Result<T, Failure> {
    if let Ok(emulated) = Name::parse(name) {
        refuse_new_device(&emulated.file)?;
    }
    if name.starts_with("iscsi://") && global.initiator.is_none() {
        return Err(Failure::usage(
            "an iSCSI disk requires an initiator name, and this machine has none",
            "export QCTL_INITIATOR=iqn.2026-01.com.example:$(hostname)   (unique to each machine)",
        ));
    }
    let schedule = parse_fault_schedule(global)?;
    let wrap_device = |path: &str, handles: Vec<Box<dyn Device>>| {
        let handles = match schedule.clone() {
            Some(schedule) => wrap_with_faults(handles, &schedule),
            None => handles,
        };
        if global.trace {
            let traced = |device| wrap_with_tracing(path, device);
            handles.into_iter().map(traced).collect()
        } else {
            handles
        }
    };
    let wrap_reservations = |path: &str, verbs: Box<dyn Reservations>| {
        if global.trace {
            let path = path.to_owned();
            Box::new(TracedVerbs { path, verbs }) as Box<dyn Reservations>
        } else {
            verbs
        }
    };
    let options = Options {
        wrap_device: Some(&wrap_device),
        wrap_reservations: Some(&wrap_reservations),
        initiator: global.initiator.as_deref(),
        chap_file: global.chap_file.as_deref(),
        ..*options
    };
    open(name, &options).map_err(|error| Failure::from_open_error(&error))
}

/// Rejects an emulated disk that does not exist. Opening would create it, which a read-only command
/// must not do.
pub fn reject_missing_disk(name: &str) -> Result<(), Failure> {
    // This function checks only emulated disks. Opening the disk validates any other kind of name.
    let Ok(parsed) = Name::parse(name) else {
        return Ok(());
    };
    if parsed.file.exists() {
        return Ok(());
    }
    Err(Failure::new(
        Exit::NoSuch,
        format!(
            "emulated disk {} does not exist, and read-only commands do not create it",
            parsed.file.display()
        ),
        format!(
            "qctl disk pr register {} --key 0x1   (any command that changes the disk creates it)",
            quoted(name)
        ),
    ))
}

/// Refuses to create a file under `/dev`, where a nonexistent name is most likely a typo.
pub(crate) fn refuse_new_device(file: &Path) -> Result<(), Failure> {
    let is_among_devices = file.starts_with("/dev") && !file.starts_with("/dev/shm");
    if is_among_devices && !file.exists() {
        return Err(no_device_error(&file.display().to_string()));
    }
    Ok(())
}

/// Returns a name that also means this disk for a node's service, whose working directory is `/`.
pub fn absolute_name(name: &str) -> String {
    let (scheme, path) = name
        .strip_prefix("emu:")
        .map_or(("", name), |path| ("emu:", path));
    match std::env::current_dir() {
        Ok(dir) if !name.contains("://") && (!scheme.is_empty() || dir.join(name).exists()) => {
            format!("{scheme}{}", dir.join(path).display())
        }
        Ok(_) | Err(_) => name.to_owned(),
    }
}

/// Rejects a name that is neither a device nor a disk accessed from user space.
pub fn refuse_file(name: &str) -> Result<(), Failure> {
    if name.starts_with("emu:") || name.starts_with("iscsi:") {
        return Ok(());
    }
    match std::fs::metadata(name) {
        // Opening the disk reports this error later.
        Err(error) if error.kind() != io::ErrorKind::NotFound => Ok(()),
        Err(_) => Err(no_device_error(name)),
        Ok(found) if found.is_file() || found.is_dir() => Err(Failure::usage(
            format!("{name} is not a disk: other machines cannot see it"),
            "qctl disk list   (the disks of this host)\n\
             to share a file as a disk with all machines: qctl target serve --file FILE",
        )),
        Ok(_) => Ok(()),
    }
}

fn no_device_error(name: &str) -> Failure {
    Failure::new(
        Exit::NoSuch,
        format!("{name} does not exist on this host"),
        "qctl disk list   (the disks of this host)",
    )
}

/// Parses the schedule of `--fault`, and checks that a device wrapper can apply all its rules.
fn parse_fault_schedule(global: &Global) -> Result<Option<Schedule>, Failure> {
    let Some(text) = &global.fault else {
        return Ok(None);
    };
    let wrong = |why: String| {
        Failure::usage(
            format!("--fault: {why}"),
            "correct the fault schedule given to --fault",
        )
    };
    let schedule: Schedule = text.parse().map_err(|error| wrong(format!("{error}")))?;
    match Fault::new(NullDevice, schedule.clone(), Box::new(std::thread::sleep)) {
        Ok(_) => Ok(Some(schedule)),
        Err(unfit) => Err(wrong(unfit.to_string())),
    }
}

/// Wraps all handles of a transport so that they share one fault schedule.
fn wrap_with_faults(handles: Vec<Box<dyn Device>>, schedule: &Schedule) -> Vec<Box<dyn Device>> {
    let pause = || Box::new(std::thread::sleep);
    match Fault::new(NullDevice, schedule.clone(), pause()) {
        Ok(faults) => handles
            .into_iter()
            .map(|device| Box::new(faults.wrap_another_handle(device, pause())) as Box<dyn Device>)
            .collect(),
        Err(unfit) => unreachable!("the schedule was checked: {unfit}"),
    }
}

fn wrap_with_tracing(path: &str, device: Box<dyn Device>) -> Box<dyn Device> {
    let path = path.to_owned();
    Box::new(Trace::new(
        device,
        Box::new(clock::since_boot),
        Box::new(move |record| output::trace(&format!("{path}: {record}"))),
    ))
}

/// Traces operations and their results. Used for a transport that does not expose raw commands
/// (`IOC_PR_*`).
struct TracedVerbs {
    path: String,
    verbs: Box<dyn Reservations>,
}

impl Reservations for TracedVerbs {
    fn capabilities(&self) -> Capabilities {
        self.verbs.capabilities()
    }

    fn perform(&mut self, verb: &Verb, timeout: Duration) -> Exchange {
        let began = clock::since_boot();
        let exchange = self.verbs.perform(verb, timeout);
        let micros = clock::since_boot().saturating_sub(began).as_micros();
        let (path, words) = (&self.path, crate::common::words::describe_verb(verb));
        output::trace(&format!(
            "{path}: {words} {:?} ({micros} us)",
            exchange.answer
        ));
        exchange
    }

    fn accompany(&mut self, with: Companion) {
        self.verbs.accompany(with);
    }
}

/// A placeholder device for validating schedules. It never receives a command.
struct NullDevice;

impl Device for NullDevice {
    fn execute(
        &mut self,
        _: &scsi::wire::cdb::Cdb,
        _: scsi::device::Data<'_>,
        _: Duration,
    ) -> Result<scsi::device::Completion, scsi::device::DeviceError> {
        unreachable!("never called")
    }

    fn reset(
        &mut self,
        _: scsi::reservation::ResetScope,
        _: bool,
        _: Duration,
    ) -> Result<(), scsi::device::ResetError> {
        unreachable!("never called")
    }
}
