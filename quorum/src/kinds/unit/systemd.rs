//! A blocking D-Bus client for systemd: runs jobs and queries units.
//!
//! A connection belongs to one thread, and makes progress only while that thread waits on it.
//!
//! [`SystemdError::Unreachable`] means that the state is unknown. It is never treated as a failure
//! of the service.

use super::super::Trouble;
use super::drop_in::Own;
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
const MANAGER: &str = "org.freedesktop.systemd1.Manager";
const UNIT: &str = "org.freedesktop.systemd1.Unit";
const SERVICE: &str = "org.freedesktop.systemd1.Service";
const SUBSCRIBED: &str = "org.freedesktop.systemd1.AlreadySubscribed";
const PROPERTIES: &str = "org.freedesktop.DBus.Properties";

/// Default timeout of a call. systemd replies at once, except while it reloads its units.
const ANSWER_MAX: Duration = Duration::from_secs(60);

/// Interval at which a service's status text is polled while it starts or stops.
const STATUS_AGAIN: Duration = Duration::from_secs(1);

/// Why a call to systemd failed.
#[derive(Clone, Debug)]
pub(super) enum Why {
    /// systemd refused the call with this message.
    Refused(String),
    /// systemd or the bus is restarting or hung.
    Away(String),
}

impl From<Why> for Trouble {
    fn from(why: Why) -> Self {
        let (Why::Refused(text) | Why::Away(text)) = why;
        Self(text)
    }
}

/// A connection to this host's systemd.
pub(super) struct Systemd {
    runtime: Runtime,
    bus: Connection,
    answer_max: Duration,
}

/// A handle to a unit that systemd has loaded.
pub(super) struct LoadedUnit {
    path: OwnedObjectPath,
}

/// A service's state as systemd reports it.
pub(super) struct Doing {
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

impl Doing {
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
    pub(super) fn connect() -> Result<Self, Why> {
        Self::connect_for(ANSWER_MAX)
    }

    /// Connects with the given timeout for each call.
    pub(super) fn connect_for(answer_max: Duration) -> Result<Self, Why> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime =
            runtime.map_err(|error| Why::Away(format!("systemd is not asked: {error}")))?;
        let bus = within(&runtime, answer_max, Connection::system())?;
        let systemd = Self {
            runtime,
            bus,
            answer_max,
        };
        // systemd signals finished jobs only to subscribers.
        systemd.within(async {
            let subscribed = systemd.bus.call_method(
                Some(SYSTEMD),
                MANAGER_PATH,
                Some(MANAGER),
                "Subscribe",
                &(),
            );
            match subscribed.await {
                // A restarted bus reuses old connection names.
                Err(zbus::Error::MethodError(name, ..)) if name == SUBSCRIBED => Ok(()),
                subscribed => subscribed.map(drop),
            }
        })?;
        Ok(systemd)
    }

    /// Returns the unit, loading it if necessary.
    pub(super) fn load(&self, unit: &str) -> Result<LoadedUnit, Why> {
        let answer = self.manage("LoadUnit", &(unit,))?;
        let path = answer.body().deserialize().map_err(trouble)?;
        Ok(LoadedUnit { path })
    }

    /// `loaded`, `not-found`, `masked`, …
    pub(super) fn load_state(&self, unit: &LoadedUnit) -> Result<String, Why> {
        self.property(unit, UNIT, "LoadState")
    }

    /// Returns whether the unit's files have changed since systemd read them.
    pub(super) fn is_outdated(&self, unit: &LoadedUnit) -> Result<bool, Why> {
        self.property(unit, UNIT, "NeedDaemonReload")
    }

    /// Returns the unit's primary name, as opposed to an alias.
    pub(super) fn own_name(&self, unit: &LoadedUnit) -> Result<String, Why> {
        self.property(unit, UNIT, "Id")
    }

    pub(super) fn doing(&self, unit: &LoadedUnit) -> Result<Doing, Why> {
        let main_process: u32 = self.property(unit, SERVICE, "MainPID")?;
        let kind: String = self.property(unit, SERVICE, "Type")?;
        Ok(Doing {
            active: self.property(unit, UNIT, "ActiveState")?,
            sub: self.property(unit, UNIT, "SubState")?,
            result: self.property(unit, SERVICE, "Result")?,
            main_process: (main_process != 0).then_some(main_process),
            is_oneshot: kind == "oneshot",
        })
    }

    /// Returns the state (`active`, `failed`, …) of a unit of any type.
    pub(super) fn active(&self, unit: &LoadedUnit) -> Result<String, Why> {
        self.property(unit, UNIT, "ActiveState")
    }

    /// Returns the service's own settings. Valid only before our drop-in overrides them.
    pub(super) fn own(&self, unit: &LoadedUnit) -> Result<Own, Why> {
        let kind: String = self.property(unit, SERVICE, "Type")?;
        let remains: bool = self.property(unit, SERVICE, "RemainAfterExit")?;
        Ok(Own {
            is_divided: self.property(unit, SERVICE, "Delegate")?,
            oom_policy: self.property(unit, SERVICE, "OOMPolicy")?,
            is_brief: kind == "oneshot" && !remains,
        })
    }

    /// Returns the paths of the unit file and its drop-ins.
    pub(super) fn files(&self, unit: &LoadedUnit) -> Result<Vec<String>, Why> {
        let mut files: Vec<String> = self.property(unit, UNIT, "DropInPaths")?;
        files.insert(0, self.property(unit, UNIT, "FragmentPath")?);
        Ok(files)
    }

    /// Returns the file from which the unit was generated, such as an init script.
    pub(super) fn source(&self, unit: &LoadedUnit) -> Result<String, Why> {
        self.property(unit, UNIT, "SourcePath")
    }

    /// Returns the signal with which systemd stops the service.
    pub(super) fn end_signal(&self, unit: &LoadedUnit) -> Result<i32, Why> {
        self.property(unit, SERVICE, "KillSignal")
    }

    /// Returns the service's slice.
    pub(super) fn slice(&self, unit: &LoadedUnit) -> Result<String, Why> {
        self.property(unit, SERVICE, "Slice")
    }

    /// Returns the units that declare `PartOf=` this unit.
    pub(super) fn parts(&self, unit: &LoadedUnit) -> Result<Vec<String>, Why> {
        self.property(unit, UNIT, "ConsistsOf")
    }

    /// Returns the units that this unit pulls in.
    pub(super) fn wants(&self, unit: &LoadedUnit) -> Result<Vec<String>, Why> {
        self.all_of(unit, &["Wants", "Requires", "BindsTo"])
    }

    /// Returns when the unit's last run began, in seconds since 1970.
    pub(super) fn began_at_s(&self, unit: &LoadedUnit) -> Result<u64, Why> {
        let microseconds: u64 = self.property(unit, UNIT, "InactiveExitTimestamp")?;
        Ok(microseconds / 1_000_000)
    }

    /// Returns the units that pull in or trigger this unit.
    pub(super) fn wanted_by(&self, unit: &LoadedUnit) -> Result<Vec<String>, Why> {
        self.all_of(unit, &["WantedBy", "RequiredBy", "TriggeredBy"])
    }

    fn all_of(&self, unit: &LoadedUnit, ways: &[&str]) -> Result<Vec<String>, Why> {
        let mut all = Vec::new();
        for way in ways {
            all.extend(self.property::<Vec<String>>(unit, UNIT, way)?);
        }
        Ok(all)
    }

    /// Returns whether the unit itself is enabled to start at boot.
    pub(super) fn is_enabled(&self, unit: &str) -> Result<bool, Why> {
        Ok(self.file_state(unit)?.starts_with("enabled"))
    }

    /// Returns whether the unit is only ever started by other units.
    pub(super) fn is_static(&self, unit: &str) -> Result<bool, Why> {
        Ok(self.file_state(unit)? == "static")
    }

    fn file_state(&self, unit: &str) -> Result<String, Why> {
        let answer = self.manage("GetUnitFileState", &(unit,))?;
        answer.body().deserialize().map_err(trouble)
    }

    /// Disables the unit, and returns whether it was enabled.
    pub(super) fn disable(&self, unit: &str) -> Result<bool, Why> {
        const ONLY_UNTIL_REBOOT: bool = false;
        let units: &[&str] = &[unit];
        let answer = self.manage("DisableUnitFiles", &(units, ONLY_UNTIL_REBOOT))?;
        let changes: Vec<(String, String, String)> =
            answer.body().deserialize().map_err(trouble)?;
        Ok(!changes.is_empty())
    }

    /// Reloads all unit files.
    pub(super) fn reload(&self) -> Result<(), Why> {
        self.manage("Reload", &()).map(drop)
    }

    /// Resets the unit's failed state.
    pub(super) fn forget_failure(&self, unit: &str) -> Result<(), Why> {
        self.manage("ResetFailedUnit", &(unit,)).map(drop)
    }

    /// Runs a job (`StartUnit`, `StopUnit`) within the unit's own timeouts, and returns its result:
    /// `done`, `failed`, `timeout`, `canceled`, `dependency`, …. Meanwhile `report` receives the
    /// service's status text.
    pub(super) fn job(
        &self,
        method: &str,
        unit: &str,
        say: &mut dyn FnMut(&str),
    ) -> Result<String, Why> {
        let rule = MatchRule::builder()
            .msg_type(Type::Signal)
            .path(MANAGER_PATH)
            .interface(MANAGER)
            .member("JobRemoved");
        // On a shared bus, other clients could send this signal too.
        let is_shared = self.bus.is_bus();
        let rule = if is_shared {
            rule.sender(SYSTEMD)
        } else {
            rule
        };
        let rule = rule.build().map_err(trouble)?;
        let ended = self.within(MessageStream::for_match_rule(rule, &self.bus, None))?;
        let mut ended = pin!(ended);
        // At shutdown systemd stops the unit after its group (see `drop_in`), and the group is
        // waiting for this job.
        let mode = if method == "StopUnit" && self.is_shutting_down()? {
            "ignore-dependencies"
        } else {
            "replace"
        };
        let answer = self.manage(method, &(unit, mode))?;
        let job: OwnedObjectPath = answer.body().deserialize().map_err(trouble)?;
        let mut said = String::new();
        loop {
            let next = poll_fn(|context| ended.as_mut().poll_next(context));
            let next = self
                .runtime
                .block_on(async { timeout(STATUS_AGAIN, next).await });
            let Ok(signal) = next else {
                let status = self.load(unit);
                let status = status.and_then(|unit| self.property(&unit, SERVICE, "StatusText"));
                let status: String = status.unwrap_or_default();
                if status != said {
                    say(&status);
                    said = status;
                }
                continue;
            };
            let Some(signal) = signal else {
                return Err(Why::Away(format!(
                    "the connection to systemd ended while it worked on {unit}"
                )));
            };
            let signal = signal.map_err(trouble)?;
            let (_, path, _, result): (u32, OwnedObjectPath, String, String) =
                signal.body().deserialize().map_err(trouble)?;
            if path == job {
                return Ok(result);
            }
        }
    }

    /// Queues a stop job without waiting for it.
    pub(super) fn begin_stop(&self, unit: &str) -> Result<(), Why> {
        self.manage("StopUnit", &(unit, "replace")).map(drop)
    }

    fn is_shutting_down(&self) -> Result<bool, Why> {
        let which = (MANAGER, "SystemState");
        let call =
            self.bus
                .call_method(Some(SYSTEMD), MANAGER_PATH, Some(PROPERTIES), "Get", &which);
        let answer = self.within(call)?;
        let state: OwnedVariant = answer.body().deserialize().map_err(trouble)?;
        let state = String::try_from(state).map_err(trouble)?;
        Ok(state == "stopping")
    }

    fn within<T>(&self, call: impl Future<Output = zbus::Result<T>>) -> Result<T, Why> {
        within(&self.runtime, self.answer_max, call)
    }

    fn manage<B>(&self, method: &str, body: &B) -> Result<Message, Why>
    where
        B: serde::Serialize + zbus::DynamicType,
    {
        let call = self
            .bus
            .call_method(Some(SYSTEMD), MANAGER_PATH, Some(MANAGER), method, body);
        self.within(call)
    }

    fn property<T>(&self, unit: &LoadedUnit, interface: &str, name: &str) -> Result<T, Why>
    where
        T: TryFrom<OwnedVariant, Error = zbus::Error>,
    {
        let which = (interface, name);
        let call = self
            .bus
            .call_method(Some(SYSTEMD), &unit.path, Some(PROPERTIES), "Get", &which);
        let answer = self.within(call)?;
        let value: OwnedVariant = answer.body().deserialize().map_err(trouble)?;
        T::try_from(value).map_err(trouble)
    }
}

fn within<T>(
    runtime: &Runtime,
    answer_max: Duration,
    call: impl Future<Output = zbus::Result<T>>,
) -> Result<T, Why> {
    let answer = runtime.block_on(async { timeout(answer_max, call).await });
    match answer {
        Ok(answer) => answer.map_err(trouble),
        Err(_) => Err(Why::Away(format!(
            "systemd does not answer within {} s",
            answer_max.as_secs()
        ))),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn trouble(error: zbus::Error) -> Why {
    /// The D-Bus errors that mean that systemd is absent or unresponsive.
    const ABSENT: [&str; 5] = [
        "org.freedesktop.DBus.Error.Disconnected",
        "org.freedesktop.DBus.Error.NameHasNoOwner",
        "org.freedesktop.DBus.Error.NoReply",
        "org.freedesktop.DBus.Error.ServiceUnknown",
        "org.freedesktop.DBus.Error.Timeout",
    ];
    if let zbus::Error::MethodError(name, Some(words), _) = &error
        && !ABSENT.contains(&name.as_str())
    {
        return Why::Refused(format!("systemd: {words}"));
    }
    Why::Away(format!("systemd cannot be asked: {error}"))
}
