//! A blocking D-Bus client for systemd: runs jobs and queries units.
//!
//! A connection belongs to one thread, and makes progress only while that thread waits on it.
//!
//! [`SystemdError::Unreachable`] means that the state is unknown. It is never treated as a failure
//! of the service.

use super::super::Trouble;
use super::drop_in::OriginalSettings;
use futures_core::Stream;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use zbus::message::Type;
use zbus::{Connection, MatchRule, Message, MessageStream, OwnedObjectPath, OwnedVariant};

const SYSTEMD: &str = "org.freedesktop.systemd1";
const MANAGER_PATH: &str = "/org/freedesktop/systemd1";
const MANAGER_INTERFACE: &str = "org.freedesktop.systemd1.Manager";
const UNIT_INTERFACE: &str = "org.freedesktop.systemd1.Unit";
const SERVICE_INTERFACE: &str = "org.freedesktop.systemd1.Service";
const TIMER_INTERFACE: &str = "org.freedesktop.systemd1.Timer";
const ALREADY_SUBSCRIBED_ERROR: &str = "org.freedesktop.systemd1.AlreadySubscribed";
const PROPERTIES_INTERFACE: &str = "org.freedesktop.DBus.Properties";

/// Default timeout of a call. systemd replies at once, except while it reloads its units.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval at which a service's status text is polled while it starts or stops.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);

/// Why a call to systemd failed.
#[derive(Clone, Debug)]
pub(super) enum SystemdError {
    /// systemd refused the call with this message.
    Refused(String),
    /// systemd or the bus is restarting or hung.
    Unreachable(String),
}

impl From<SystemdError> for Trouble {
    fn from(why: SystemdError) -> Self {
        let (SystemdError::Refused(text) | SystemdError::Unreachable(text)) = why;
        Self(text)
    }
}

/// A connection to this host's systemd.
pub(super) struct Systemd {
    runtime: Runtime,
    bus: Connection,
    reply_timeout: Duration,
}

/// A handle to a unit that systemd has loaded.
pub(super) struct LoadedUnit {
    path: OwnedObjectPath,
}

/// A service's state as systemd reports it.
pub(super) struct ServiceState {
    /// `active`, `failed`, …
    pub(super) active: String,
    /// `running`, `exited`, …
    pub(super) sub: String,
    /// Why its last run ended: `exit-code`, `oom-kill`, …
    pub(super) result: String,
    /// The service's main PID, if any.
    pub(super) main_process: Option<u32>,
    /// Whether the service has `Type=oneshot`.
    pub(super) is_oneshot: bool,
}

impl ServiceState {
    /// Returns whether systemd considers the service active.
    pub(super) fn is_up(&self) -> bool {
        matches!(self.active.as_str(), "active" | "reloading" | "refreshing")
    }

    /// Returns whether the service is inactive or failed.
    pub(super) fn is_down(&self) -> bool {
        matches!(self.active.as_str(), "inactive" | "failed")
    }
}

impl Systemd {
    pub(super) fn connect() -> Result<Self, SystemdError> {
        Self::connect_with_timeout(REPLY_TIMEOUT)
    }

    /// Connects with the given timeout for each call.
    pub(super) fn connect_with_timeout(reply_timeout: Duration) -> Result<Self, SystemdError> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| {
            SystemdError::Unreachable(format!("cannot connect to systemd: {error}"))
        })?;
        let bus = run_with_timeout(&runtime, reply_timeout, Connection::system())?;
        let systemd = Self {
            runtime,
            bus,
            reply_timeout,
        };
        // systemd signals finished jobs only to subscribers.
        systemd.run_with_timeout(async {
            let subscribed = systemd.bus.call_method(
                Some(SYSTEMD),
                MANAGER_PATH,
                Some(MANAGER_INTERFACE),
                "Subscribe",
                &(),
            );
            match subscribed.await {
                // A restarted bus reuses old connection names, so systemd may consider this
                // connection already subscribed.
                Err(zbus::Error::MethodError(name, ..)) if name == ALREADY_SUBSCRIBED_ERROR => {
                    Ok(())
                }
                subscribed => subscribed.map(drop),
            }
        })?;
        Ok(systemd)
    }

    /// Returns the unit, loading it if necessary.
    pub(super) fn load(&self, unit: &str) -> Result<LoadedUnit, SystemdError> {
        let reply = self.call_manager("LoadUnit", &(unit,))?;
        let path = reply.body().deserialize().map_err(classify_error)?;
        Ok(LoadedUnit { path })
    }

    /// `loaded`, `not-found`, `masked`, …
    pub(super) fn load_state(&self, unit: &LoadedUnit) -> Result<String, SystemdError> {
        self.property(unit, UNIT_INTERFACE, "LoadState")
    }

    /// Returns whether the unit's files have changed since systemd read them.
    pub(super) fn is_outdated(&self, unit: &LoadedUnit) -> Result<bool, SystemdError> {
        self.property(unit, UNIT_INTERFACE, "NeedDaemonReload")
    }

    /// Returns the unit's primary name, as opposed to an alias.
    pub(super) fn primary_name(&self, unit: &LoadedUnit) -> Result<String, SystemdError> {
        self.property(unit, UNIT_INTERFACE, "Id")
    }

    pub(super) fn service_state(&self, unit: &LoadedUnit) -> Result<ServiceState, SystemdError> {
        let main_process: u32 = self.property(unit, SERVICE_INTERFACE, "MainPID")?;
        let kind: String = self.property(unit, SERVICE_INTERFACE, "Type")?;
        Ok(ServiceState {
            active: self.property(unit, UNIT_INTERFACE, "ActiveState")?,
            sub: self.property(unit, UNIT_INTERFACE, "SubState")?,
            result: self.property(unit, SERVICE_INTERFACE, "Result")?,
            main_process: (main_process != 0).then_some(main_process),
            is_oneshot: kind == "oneshot",
        })
    }

    /// Returns the state (`active`, `failed`, …) of a unit of any type.
    pub(super) fn active_state(&self, unit: &LoadedUnit) -> Result<String, SystemdError> {
        self.property(unit, UNIT_INTERFACE, "ActiveState")
    }

    /// Returns the service's own settings. Valid only before our drop-in overrides them.
    pub(super) fn original_settings(
        &self,
        unit: &LoadedUnit,
    ) -> Result<OriginalSettings, SystemdError> {
        let kind: String = self.property(unit, SERVICE_INTERFACE, "Type")?;
        let remains: bool = self.property(unit, SERVICE_INTERFACE, "RemainAfterExit")?;
        Ok(OriginalSettings {
            is_delegated: self.property(unit, SERVICE_INTERFACE, "Delegate")?,
            oom_policy: self.property(unit, SERVICE_INTERFACE, "OOMPolicy")?,
            is_brief: kind == "oneshot" && !remains,
        })
    }

    /// Returns the paths of the unit file and its drop-ins.
    pub(super) fn files(&self, unit: &LoadedUnit) -> Result<Vec<String>, SystemdError> {
        let mut files: Vec<String> = self.property(unit, UNIT_INTERFACE, "DropInPaths")?;
        files.insert(0, self.property(unit, UNIT_INTERFACE, "FragmentPath")?);
        Ok(files)
    }

    /// Returns the file from which the unit was generated, such as an init script.
    pub(super) fn source(&self, unit: &LoadedUnit) -> Result<String, SystemdError> {
        self.property(unit, UNIT_INTERFACE, "SourcePath")
    }

    /// Returns the signal with which systemd stops the service.
    pub(super) fn kill_signal(&self, unit: &LoadedUnit) -> Result<i32, SystemdError> {
        self.property(unit, SERVICE_INTERFACE, "KillSignal")
    }

    /// Returns the service's `User=`, `Group=` and `SupplementaryGroups=`, each empty if unset.
    pub(super) fn account(
        &self,
        unit: &LoadedUnit,
    ) -> Result<(String, String, Vec<String>), SystemdError> {
        let user = self.property(unit, SERVICE_INTERFACE, "User")?;
        let group = self.property(unit, SERVICE_INTERFACE, "Group")?;
        let extra = self.property(unit, SERVICE_INTERFACE, "SupplementaryGroups")?;
        Ok((user, group, extra))
    }

    pub(super) fn can_reload(&self, unit: &LoadedUnit) -> Result<bool, SystemdError> {
        self.property(unit, UNIT_INTERFACE, "CanReload")
    }

    /// Returns the unit that a timer starts.
    pub(super) fn timer_target(&self, timer: &LoadedUnit) -> Result<String, SystemdError> {
        self.property(timer, TIMER_INTERFACE, "Unit")
    }

    /// Returns whether an active timer has neither started its job nor scheduled a run.
    pub(super) fn never_elapses(&self, timer: &LoadedUnit) -> Result<bool, SystemdError> {
        let state: String = self.property(timer, UNIT_INTERFACE, "SubState")?;
        let last: u64 = self.property(timer, TIMER_INTERFACE, "LastTriggerUSecMonotonic")?;
        Ok(state == "elapsed" && last == 0)
    }

    /// Returns whether an assertion has kept the job from running since the timer last elapsed.
    pub(super) fn was_last_run_refused(
        &self,
        timer: &LoadedUnit,
        job: &LoadedUnit,
    ) -> Result<bool, SystemdError> {
        let elapsed: u64 = self.property(timer, TIMER_INTERFACE, "LastTriggerUSecMonotonic")?;
        let tested: u64 = self.property(job, UNIT_INTERFACE, "AssertTimestampMonotonic")?;
        let has_passed: bool = self.property(job, UNIT_INTERFACE, "AssertResult")?;
        let began: u64 = self.property(job, UNIT_INTERFACE, "InactiveExitTimestampMonotonic")?;
        Ok(began < elapsed && elapsed <= tested && !has_passed)
    }

    /// Returns whether systemd believes that the service has a cgroup.
    pub(super) fn has_cgroup(&self, unit: &LoadedUnit) -> Result<bool, SystemdError> {
        let path: String = self.property(unit, SERVICE_INTERFACE, "ControlGroup")?;
        Ok(!path.is_empty())
    }

    /// Returns the service's slice.
    pub(super) fn slice(&self, unit: &LoadedUnit) -> Result<String, SystemdError> {
        self.property(unit, SERVICE_INTERFACE, "Slice")
    }

    /// Returns the units that declare `PartOf=` this unit.
    pub(super) fn parts(&self, unit: &LoadedUnit) -> Result<Vec<String>, SystemdError> {
        self.property(unit, UNIT_INTERFACE, "ConsistsOf")
    }

    /// Returns the units that this unit pulls in.
    pub(super) fn wants(&self, unit: &LoadedUnit) -> Result<Vec<String>, SystemdError> {
        self.related_units(unit, &["Wants", "Requires", "BindsTo"])
    }

    /// Returns when the unit's last run began, in seconds since 1970.
    pub(super) fn began_at_s(&self, unit: &LoadedUnit) -> Result<u64, SystemdError> {
        let microseconds: u64 = self.property(unit, UNIT_INTERFACE, "InactiveExitTimestamp")?;
        Ok(microseconds / 1_000_000)
    }

    /// Returns the units that pull in or trigger this unit.
    pub(super) fn wanted_by(&self, unit: &LoadedUnit) -> Result<Vec<String>, SystemdError> {
        self.related_units(unit, &["WantedBy", "RequiredBy", "TriggeredBy"])
    }

    fn related_units(
        &self,
        unit: &LoadedUnit,
        relations: &[&str],
    ) -> Result<Vec<String>, SystemdError> {
        let mut all = Vec::new();
        for relation in relations {
            all.extend(self.property::<Vec<String>>(unit, UNIT_INTERFACE, relation)?);
        }
        Ok(all)
    }

    /// Returns whether the unit itself is enabled to start at boot.
    pub(super) fn is_enabled(&self, unit: &str) -> Result<bool, SystemdError> {
        Ok(self.file_state(unit)?.starts_with("enabled"))
    }

    /// Returns whether the unit is only ever started by other units.
    pub(super) fn is_static(&self, unit: &str) -> Result<bool, SystemdError> {
        Ok(self.file_state(unit)? == "static")
    }

    fn file_state(&self, unit: &str) -> Result<String, SystemdError> {
        let reply = self.call_manager("GetUnitFileState", &(unit,))?;
        reply.body().deserialize().map_err(classify_error)
    }

    /// Disables the unit, and returns whether it was enabled.
    pub(super) fn disable(&self, unit: &str) -> Result<bool, SystemdError> {
        const ONLY_UNTIL_REBOOT: bool = false;
        let units: &[&str] = &[unit];
        let reply = self.call_manager("DisableUnitFiles", &(units, ONLY_UNTIL_REBOOT))?;
        let changes: Vec<(String, String, String)> =
            reply.body().deserialize().map_err(classify_error)?;
        Ok(!changes.is_empty())
    }

    /// Reloads all unit files.
    pub(super) fn reload(&self) -> Result<(), SystemdError> {
        self.call_manager("Reload", &()).map(drop)
    }

    /// Resets the unit's failed state.
    pub(super) fn reset_failed(&self, unit: &str) -> Result<(), SystemdError> {
        self.call_manager("ResetFailedUnit", &(unit,)).map(drop)
    }

    /// Runs a job (`StartUnit`, `StopUnit`) within the unit's own timeouts, and returns its result:
    /// `done`, `failed`, `timeout`, `canceled`, `dependency`, …. Meanwhile `report` receives the
    /// service's status text.
    pub(super) fn run_job(
        &self,
        method: &str,
        unit: &str,
        report: &mut dyn FnMut(&str),
    ) -> Result<String, SystemdError> {
        let rule = MatchRule::builder()
            .msg_type(Type::Signal)
            .path(MANAGER_PATH)
            .interface(MANAGER_INTERFACE)
            .member("JobRemoved");
        // On a shared bus, other clients could send this signal too.
        let is_shared = self.bus.is_bus();
        let rule = if is_shared {
            rule.sender(SYSTEMD)
        } else {
            rule
        };
        let rule = rule.build().map_err(classify_error)?;
        let ended = self.run_with_timeout(MessageStream::for_match_rule(rule, &self.bus, None))?;
        let mut ended = pin!(ended);
        // Ignore dependencies during system shutdown, to avoid a deadlock. systemd would otherwise
        // wait for the group to stop before it stops the unit (see `drop_in`), while the group
        // waits for this job.
        let mode = if method == "StopUnit" && self.is_shutting_down()? {
            "ignore-dependencies"
        } else if method == "ReloadUnit" {
            // A reload must not cancel a pending stop.
            "fail"
        } else {
            "replace"
        };
        let reply = self.call_manager(method, &(unit, mode))?;
        let job: OwnedObjectPath = reply.body().deserialize().map_err(classify_error)?;
        let mut reported = String::new();
        loop {
            let next = poll_fn(|context| ended.as_mut().poll_next(context));
            let next = self
                .runtime
                .block_on(async { timeout(STATUS_INTERVAL, next).await });
            let Ok(signal) = next else {
                let status = self.load(unit);
                let status =
                    status.and_then(|unit| self.property(&unit, SERVICE_INTERFACE, "StatusText"));
                let status: String = status.unwrap_or_default();
                if status != reported {
                    report(&status);
                    reported = status;
                }
                continue;
            };
            let Some(signal) = signal else {
                return Err(SystemdError::Unreachable(format!(
                    "lost the connection to systemd during a job for {unit}"
                )));
            };
            let signal = signal.map_err(classify_error)?;
            let (_, path, _, result): (u32, OwnedObjectPath, String, String) =
                signal.body().deserialize().map_err(classify_error)?;
            if path == job {
                return Ok(result);
            }
        }
    }

    /// Queues a start job without waiting for it, unless the unit is about to stop.
    pub(super) fn begin_start(&self, unit: &str) -> Result<(), SystemdError> {
        self.call_manager("StartUnit", &(unit, "fail")).map(drop)
    }

    /// Queues a stop job without waiting for it.
    pub(super) fn begin_stop(&self, unit: &str) -> Result<(), SystemdError> {
        self.call_manager("StopUnit", &(unit, "replace")).map(drop)
    }

    pub(super) fn is_shutting_down(&self) -> Result<bool, SystemdError> {
        let which = (MANAGER_INTERFACE, "SystemState");
        let call = self.bus.call_method(
            Some(SYSTEMD),
            MANAGER_PATH,
            Some(PROPERTIES_INTERFACE),
            "Get",
            &which,
        );
        let reply = self.run_with_timeout(call)?;
        let state: OwnedVariant = reply.body().deserialize().map_err(classify_error)?;
        let state = String::try_from(state).map_err(classify_error)?;
        Ok(state == "stopping")
    }

    fn run_with_timeout<T>(
        &self,
        call: impl Future<Output = zbus::Result<T>>,
    ) -> Result<T, SystemdError> {
        run_with_timeout(&self.runtime, self.reply_timeout, call)
    }

    fn call_manager<B>(&self, method: &str, body: &B) -> Result<Message, SystemdError>
    where
        B: serde::Serialize + zbus::DynamicType,
    {
        let call = self.bus.call_method(
            Some(SYSTEMD),
            MANAGER_PATH,
            Some(MANAGER_INTERFACE),
            method,
            body,
        );
        self.run_with_timeout(call)
    }

    fn property<T>(&self, unit: &LoadedUnit, interface: &str, name: &str) -> Result<T, SystemdError>
    where
        T: TryFrom<OwnedVariant, Error = zbus::Error>,
    {
        let which = (interface, name);
        let call = self.bus.call_method(
            Some(SYSTEMD),
            &unit.path,
            Some(PROPERTIES_INTERFACE),
            "Get",
            &which,
        );
        let reply = self.run_with_timeout(call)?;
        let value: OwnedVariant = reply.body().deserialize().map_err(classify_error)?;
        T::try_from(value).map_err(classify_error)
    }
}

fn run_with_timeout<T>(
    runtime: &Runtime,
    reply_timeout: Duration,
    call: impl Future<Output = zbus::Result<T>>,
) -> Result<T, SystemdError> {
    let reply = runtime.block_on(async { timeout(reply_timeout, call).await });
    match reply {
        Ok(reply) => reply.map_err(classify_error),
        Err(_) => Err(SystemdError::Unreachable(format!(
            "systemd did not respond within {} s",
            reply_timeout.as_secs()
        ))),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn classify_error(error: zbus::Error) -> SystemdError {
    /// The D-Bus errors that mean that systemd is absent or unresponsive.
    const SYSTEMD_ABSENT_ERRORS: [&str; 5] = [
        "org.freedesktop.DBus.Error.Disconnected",
        "org.freedesktop.DBus.Error.NameHasNoOwner",
        "org.freedesktop.DBus.Error.NoReply",
        "org.freedesktop.DBus.Error.ServiceUnknown",
        "org.freedesktop.DBus.Error.Timeout",
    ];
    if let zbus::Error::MethodError(name, Some(words), _) = &error
        && !SYSTEMD_ABSENT_ERRORS.contains(&name.as_str())
    {
        return SystemdError::Refused(format!("systemd: {words}"));
    }
    SystemdError::Unreachable(format!("systemd is unreachable: {error}"))
}
