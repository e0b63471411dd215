//! `timer`: a systemd timer that runs on its group's node only, and the service that it starts.
//!
//! That service, the *job*, is adopted like any other, with the timer as one of its parts. It
//! therefore freezes and stops in the same way, and systemd refuses to start it while the group is
//! frozen or elsewhere. Unlike other services, a job may be inactive or failed.

use super::adopt::{detect_delegation, try_adopt, unit_exists};
use super::part::{Part, freeze_parts};
use super::systemd::{Systemd, SystemdError};
use super::{Kind, Outcome, Place, REPLY_TIMEOUT, Service, Trouble, boot, name, stamp};
use crate::kinds::spelling;
use quorum_arbiter::process::periodic;
use quorum_core::kinds::{NO_RUN_PREFIX, RUN_FAILED_PREFIX};
use quorum_core::resource::Job;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The interval and the number of scans for a job that starts just after a freeze.
const LATE_SCAN_INTERVAL: Duration = Duration::from_millis(10);
const LATE_SCANS: u32 = 1000;

/// The full names of a timer and its job.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimerUnits {
    /// The timer.
    pub timer: String,
    /// The service that the timer starts.
    pub service: String,
}

impl TimerUnits {
    /// Reads the parameters of a timer.
    ///
    /// # Errors
    /// Fails if the parameters are invalid.
    pub fn of(parameters: &BTreeMap<String, String>) -> Result<Self, Trouble> {
        let known = ["unit", "service"];
        if let Some(other) = parameters
            .keys()
            .find(|name| !known.contains(&name.as_str()))
        {
            let advice = spelling::advice(quorum_core::kinds::TIMER.name, other, &known);
            return Err(Trouble(format!("unknown parameter {other:?}; {advice}")));
        }
        let typed = parameters.get("unit").map_or("", String::as_str);
        let stem = typed.strip_suffix(".timer").unwrap_or(typed);
        if stem.ends_with(".service") || name::full_service_name(stem).is_err() {
            return Err(Trouble(
                "a systemd timer is required, such as unit=report.timer".into(),
            ));
        }
        Ok(Self {
            timer: format!("{stem}.timer"),
            service: name::full_service_name(
                parameters.get("service").map_or(stem, String::as_str),
            )?,
        })
    }

    /// Like [`super::adopt()`], for both units.
    ///
    /// # Errors
    /// Fails if a unit does not exist, or something still starts it at boot.
    pub fn adopt(&self, group: &str, report: &mut dyn FnMut(&str)) -> Outcome {
        Ok(try_adopt(
            &Systemd::connect()?,
            &self.service,
            Some(&self.timer),
            group,
            report,
        )?)
    }

    /// Returns whether the timer starts at boot.
    ///
    /// # Errors
    /// Fails if that cannot be determined.
    pub fn is_enabled(&self) -> Result<bool, Trouble> {
        Ok(boot::is_enabled(&Systemd::connect()?, &self.timer)?)
    }

    /// Returns what making the timer a resource would change on this node.
    ///
    /// # Errors
    /// Fails if the timer cannot become a resource here.
    pub fn inspect(&self) -> Result<Vec<String>, Trouble> {
        let Self { timer, service } = self;
        let systemd = Systemd::connect_with_timeout(REPLY_TIMEOUT)?;
        verify(&systemd, timer, service)?;
        if let Some(delegation) = detect_delegation(service) {
            return Err(Trouble(format!(
                "{service}: {}; {}",
                delegation.why(),
                delegation.instead
            )));
        }
        let mut remarks = Vec::new();
        for unit in [timer, service] {
            if boot::is_enabled(&systemd, unit)? {
                remarks.push(format!(
                    "{unit} no longer starts at boot; the cluster starts the timer"
                ));
            }
        }
        let files = systemd.files(&systemd.load(timer)?)?;
        let mut texts = files.iter().flat_map(std::fs::read_to_string);
        if texts.any(|text| text.lines().any(|line| line.starts_with("OnActiveSec="))) {
            remarks.push(format!(
                "OnActiveSec= of {timer} may elapse again at each daemon-reload, which the \
                 cluster also runs; prefer OnBootSec="
            ));
        }
        Ok(remarks)
    }
}

/// Checks that both units exist, and that the timer starts the service that the cluster controls.
pub(super) fn verify(systemd: &Systemd, timer: &str, service: &str) -> Result<(), SystemdError> {
    let require = |unit: &str| {
        unit_exists(systemd, unit)?.then_some(()).ok_or_else(|| {
            SystemdError::Refused(format!(
                "{unit} does not exist: install it, or restrict the group to other nodes"
            ))
        })
    };
    require(timer)?;
    match systemd.timer_target(&systemd.load(timer)?)? {
        target if target == service => require(service),
        target if target.ends_with(".service") => Err(SystemdError::Refused(format!(
            "{timer} starts {target}, not {service}: give the resource service={target}"
        ))),
        target => Err(SystemdError::Refused(format!(
            "{timer} starts {target}, which the cluster cannot freeze: set its Unit= to a service"
        ))),
    }
}

struct Timer {
    name: String,
    job: Service,
    /// The cluster's record of the last run, in seconds since 1970.
    last_run_s: Option<u32>,
    /// Why the job is not doing its work.
    failure: Option<String>,
    /// The start time of the first run that was seen after the failure.
    retry_began_s: Option<u64>,
    /// Whether the job was running at the last check.
    is_running: bool,
    late_start_guard: Option<LateStartGuard>,
}

pub(super) fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let TimerUnits { timer, service } = TimerUnits::of(&place.parameters)?;
    Ok(Box::new(Timer {
        last_run_s: place.last_run_s,
        job: Service::new(service, Some(timer.clone()), place),
        name: timer,
        failure: None,
        retry_began_s: None,
        is_running: false,
        late_start_guard: None,
    }))
}

enum JobState {
    Idle,
    Running {
        began_s: u64,
    },
    /// The last run failed, or none will follow.
    Faulty(String),
}

/// Checks the timer, and starts a run that was refused during a freeze.
fn poll(systemd: &Systemd, timer: &str, service: &str) -> Result<JobState, SystemdError> {
    verify(systemd, timer, service)?;
    let (loaded_timer, job) = (systemd.load(timer)?, systemd.load(service)?);
    let active = systemd.active_state(&loaded_timer)?;
    if active != "active" {
        return Err(SystemdError::Refused(format!(
            "{timer} is {active}; see `systemctl status {timer}` for details"
        )));
    }
    if systemd.was_last_run_refused(&loaded_timer, &job)? {
        // systemd refuses this during a shutdown. Otherwise the next check tries again.
        let _next_time = systemd.begin_start(service);
    }
    let state = systemd.service_state(&job)?;
    Ok(if state.result != "success" {
        JobState::Faulty(format!(
            "{RUN_FAILED_PREFIX} ({}); see `journalctl -u {service}`",
            state.result
        ))
    } else if state.sub == "exited" {
        JobState::Faulty(format!(
            "{NO_RUN_PREFIX}, because {service} stays active; remove its RemainAfterExit="
        ))
    } else if state.active != "inactive" {
        JobState::Running {
            began_s: systemd.began_at_s(&job)?,
        }
    } else if systemd.never_elapses(&loaded_timer)? {
        JobState::Faulty(format!(
            "{NO_RUN_PREFIX}; give {timer} OnBootSec= or a future OnCalendar="
        ))
    } else {
        JobState::Idle
    })
}

impl Kind for Timer {
    fn fits(&mut self) -> Outcome {
        let service = self.job.name.clone();
        match self
            .job
            .call(|systemd| verify(systemd, &self.name, &service))
        {
            Ok(()) | Err(SystemdError::Unreachable(_)) => self.job.fits(),
            Err(why @ SystemdError::Refused(_)) => Err(why.into()),
        }
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        self.late_start_guard = None;
        self.job.prepare_start(report)?;
        // On a full disk, an extra run is better than a timer that does not start.
        if let Err(why) = stamp::prepare(&self.name, self.last_run_s) {
            report(&format!("cannot tell systemd when the last run was: {why}"));
        }
        self.job.run_job("StartUnit", &self.name, report)?;
        self.check(false)
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        let service = self.job.name.clone();
        if thorough {
            self.job.refresh_drop_ins()?;
        }
        self.is_running = self.job.parts.iter().any(Part::has_processes);
        self.job.discover_scopes(thorough || self.is_running);
        match self.job.call(|systemd| poll(systemd, &self.name, &service)) {
            Ok(JobState::Faulty(why)) => (self.failure, self.retry_began_s) = (Some(why), None),
            // systemd forgets a failure when the next run begins, but that run may fail too.
            Ok(JobState::Running { began_s }) => {
                self.is_running = true;
                if *self.retry_began_s.get_or_insert(began_s) != began_s {
                    self.failure = None;
                }
            }
            Ok(JobState::Idle) => (self.failure, self.is_running) = (None, false),
            Err(SystemdError::Unreachable(_)) => {}
            Err(why @ SystemdError::Refused(_)) => return Err(why.into()),
        }
        Ok(())
    }

    fn remark(&self) -> Option<String> {
        let job = Job {
            is_running: self.is_running,
            failure: self.failure.clone(),
        };
        (job != Job::default()).then(|| job.to_string())
    }

    fn stop(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        self.late_start_guard = None;
        // A run may have begun since the last check.
        self.job.discover_scopes(true);
        self.job.stop(report)
    }

    fn silence(&mut self) -> Outcome {
        let drop_in = self.job.drop_in();
        let was_allowed = drop_in.is_allowed();
        let silenced = self.job.silence();
        if was_allowed {
            let job = Part::new(self.job.name.clone(), drop_in);
            self.late_start_guard = Some(LateStartGuard::start(job)?);
        }
        silenced
    }

    fn restore(&mut self) -> Outcome {
        self.late_start_guard = None;
        self.job.restore()
    }

    fn clear(&mut self) -> Outcome {
        self.late_start_guard = None;
        self.job.clear()
    }
}

/// Freezes a run that a busy systemd admitted before the freeze, but started only after it. A job
/// starts far more often than other services, so this gap matters here.
struct LateStartGuard(Arc<Mutex<Option<Part>>>);

impl LateStartGuard {
    fn start(job: Part) -> Result<Self, Trouble> {
        let shared = Arc::new(Mutex::new(Some(job)));
        let guard = Self(Arc::clone(&shared));
        let mut scans = 0..LATE_SCANS;
        let scan = move || {
            scans.next()?;
            let mut locked = shared.lock().unwrap_or_else(PoisonError::into_inner);
            let job = locked.as_mut()?;
            let has_started = job.has_processes();
            // Another process may have restarted or released the resource.
            if job.drop_in.is_allowed() || !job.drop_in.is_standalone() {
                return None;
            }
            let is_frozen = has_started && freeze_parts(std::slice::from_mut(job)).is_ok();
            (!is_frozen).then_some(LATE_SCAN_INTERVAL)
        };
        let spawned = periodic::repeat("late-start", scan);
        spawned.map_err(|why| Trouble(format!("cannot watch the timer's service: {why}")))?;
        Ok(guard)
    }
}

impl Drop for LateStartGuard {
    fn drop(&mut self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}
