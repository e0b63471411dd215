//! Starts this machine's service, through systemd or directly.

use super::listen::require_own_address;
use crate::client::host::{Host, NO_CLUSTER_ADVICE, NO_CLUSTER_MESSAGE, QUERY_TIMEOUT};
use qctl_toolkit::common::exit::{Exit, Failure};
use qctl_toolkit::common::output::ERROR_LABEL;
use quorum_api::requests::GetStatus;
use quorum_arbiter::process::process_name::own_program;
use quorum_host::process::pre_exec::{begin_session, withhold_inherited_descriptors};
use quorum_host::systemd;
use quorum_net::seat::Seat;
use scsi::host::files::{Readers, append_for, create_dirs};
use std::io;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// Timeout for a newly started service to respond.
pub(crate) const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The log file of a service that was started without systemd.
const SERVICE_LOG_FILE: &str = "service.log";

/// Ensures that this host's service runs, now and after the next boot.
pub(crate) fn ensure_service_running(host: &Host) -> Result<(), Failure> {
    if check_running(host)? {
        return Ok(());
    }
    // Report these problems here, because the service would only write them to its log.
    match Seat::read(&host.places().state) {
        Ok(None) => {
            return Err(Failure::new(
                Exit::CannotOpen,
                NO_CLUSTER_MESSAGE,
                NO_CLUSTER_ADVICE,
            ));
        }
        Ok(Some(seat)) => require_own_address(&seat)?,
        // If the membership record is unreadable, the service itself reports the error.
        Err(_) => {}
    }
    let under_systemd = host.host_files.is_none() && systemd::is_running();
    let started = if under_systemd {
        let run = |verb| systemd::systemctl(&[verb, "qctl.service"]);
        run("enable").and_then(|_| run("start")).map(|_| None)
    } else {
        spawn_service(host).map(Some)
    };
    let mut started = started.map_err(|why| {
        Failure::new(
            Exit::CannotOpen,
            format!("failed to start this node's service: {why}"),
            "qctl serve   (to see why)",
        )
    })?;
    let until = Instant::now() + STARTUP_TIMEOUT;
    while !is_running(host) {
        let ended = started.as_mut().map(Child::try_wait);
        if let Some(Ok(Some(_))) = ended {
            return Err(Failure::new(
                Exit::CannotOpen,
                format!(
                    "this node's service exited immediately: {}",
                    last_logged_error(host)
                ),
                "fix that, then: qctl cluster start",
            ));
        }
        if Instant::now() >= until {
            return Err(Failure::new(
                Exit::TimedOut,
                "this node's service started but is not responding",
                "qctl serve   (to see why)",
            ));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Returns whether the service responds.
pub(crate) fn is_running(host: &Host) -> bool {
    host.status().is_ok()
}

/// Returns whether the service responds, before a step that needs it to be gone otherwise. Fails
/// if its process accepts a connection and stays silent, because that process still has its files.
pub(crate) fn check_running(host: &Host) -> Result<bool, Failure> {
    let asked = Instant::now();
    let reply = host.client().ask(&GetStatus {}, QUERY_TIMEOUT);
    // A service that is exiting breaks the connection at once.
    if reply.is_err() && asked.elapsed() >= QUERY_TIMEOUT {
        return Err(Failure::new(
            Exit::TimedOut,
            "this node's service exists, but is not responding",
            "end it, for example with systemctl restart qctl, then try again",
        ));
    }
    Ok(reply.is_ok())
}

/// Spawns the service directly, for hosts without systemd and for simulated hosts.
fn spawn_service(host: &Host) -> io::Result<Child> {
    let places = host.places();
    create_dirs(&places.state)?;
    let log = append_for(Readers::Owner, &places.state.join(SERVICE_LOG_FILE))?;
    let mut command = own_program();
    command.arg("serve");
    if let Some(dir) = &host.host_files {
        command.arg("--host-files").arg(dir);
        // The monitor and its resources read the simulated host's directory from the environment.
        command.env("QCTL_HOST_FILES", dir);
    }
    command
        .current_dir("/")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log);
    // Neither the caller's terminal nor its pipes and locks may stay open in the service.
    begin_session(&mut command);
    withhold_inherited_descriptors();
    // The service may outlive the process that started it.
    command.spawn()
}

/// Returns the last error in the log of a directly spawned service.
fn last_logged_error(host: &Host) -> String {
    let log =
        std::fs::read_to_string(host.places().state.join(SERVICE_LOG_FILE)).unwrap_or_default();
    let mut lines = log.lines().rev();
    let error = lines.find_map(|line| line.strip_prefix(ERROR_LABEL));
    error
        .map_or("no error was logged", str::trim_start)
        .to_owned()
}
