//! The manager of systemd over D-Bus: jobs that are waited for, and what it knows about a unit.
//!
//! A connection belongs to one thread, and everything on it happens while that thread waits.
//!
//! Who cannot ask has no answer: [`Why::Away`] is never taken for the answer that a service has failed.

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

/// A question is answered at once, but for a manager that reads all its units anew.
const ANSWER_MAX: Duration = Duration::from_secs(60);

/// How often a service is asked how far it is while it starts or stops.
const STATUS_AGAIN: Duration = Duration::from_secs(1);

/// Why there is no answer.
#[derive(Clone, Debug)]
pub(super) enum Why {
    /// systemd refuses, in these words.
    Refused(String),
    /// It cannot be asked now: it, or the bus to it, is being started anew or hangs.
    Away(String),
}

impl From<Why> for Trouble {
    fn from(why: Why) -> Self {
        let (Why::Refused(text) | Why::Away(text)) = why;
        Self(text)
    }
}

/// A connection to the manager of this host.
pub(super) struct Systemd {
    runtime: Runtime,
    bus: Connection,
    answer_max: Duration,
}

/// A unit, as the manager has it.
pub(super) struct LoadedUnit {
    path: OwnedObjectPath,
}

/// What a unit does, in systemd's words.
pub(super) struct Doing {
    /// `active`, `failed`, …
    pub(super) active: String,
    /// `running`, `exited`, …
    pub(super) sub: String,
    /// Why its last run ended: `exit-code`, `oom-kill`, …
    pub(super) result: String,
    /// The process that the service is, if it has one.
    pub(super) main_process: Option<u32>,
    /// It has run when it has ended, and that is all.
    pub(super) is_oneshot: bool,
}

impl Doing {
    /// Does it run, as systemd sees it?
    pub(super) fn is_up(&self) -> bool {
        matches!(self.active.as_str(), "active" | "reloading" | "refreshing")
    }

    /// Does systemd do nothing more for it?
    pub(super) fn is_down(&self) -> bool {
        matches!(self.active.as_str(), "inactive" | "failed")
    }
}

impl Systemd {
    pub(super) fn connect() -> Result<Self, Why> {
        Self::connect_for(ANSWER_MAX)
    }

    /// The same for somebody who waits no longer than this for each answer.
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
        // Only then are the ends of jobs told.
        systemd.within(async {
            let subscribed = systemd.bus.call_method(
                Some(SYSTEMD),
                MANAGER_PATH,
                Some(MANAGER),
                "Subscribe",
                &(),
            );
            match subscribed.await {
                // A bus that was started anew gives its old names again.
                Err(zbus::Error::MethodError(name, ..)) if name == SUBSCRIBED => Ok(()),
                subscribed => subscribed.map(drop),
            }
        })?;
        Ok(systemd)
    }

    /// The unit, read if it was not yet.
    pub(super) fn load(&self, unit: &str) -> Result<LoadedUnit, Why> {
        let answer = self.manage("LoadUnit", &(unit,))?;
        let path = answer.body().deserialize().map_err(trouble)?;
        Ok(LoadedUnit { path })
    }

    /// `loaded`, `not-found`, `masked`, …
    pub(super) fn load_state(&self, unit: &LoadedUnit) -> Result<String, Why> {
        self.property(unit, UNIT, "LoadState")
    }

    /// Have its files changed since the manager has read them?
    pub(super) fn is_outdated(&self, unit: &LoadedUnit) -> Result<bool, Why> {
        self.property(unit, UNIT, "NeedDaemonReload")
    }

    /// The name that the unit has beside its other names.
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

    /// `active`, `failed`, …, of a unit of any kind.
    pub(super) fn active(&self, unit: &LoadedUnit) -> Result<String, Why> {
        self.property(unit, UNIT, "ActiveState")
    }

    /// What it says itself, as long as no drop-in of ours does.
    pub(super) fn own(&self, unit: &LoadedUnit) -> Result<Own, Why> {
        let kind: String = self.property(unit, SERVICE, "Type")?;
        let remains: bool = self.property(unit, SERVICE, "RemainAfterExit")?;
        Ok(Own {
            is_divided: self.property(unit, SERVICE, "Delegate")?,
            oom_policy: self.property(unit, SERVICE, "OOMPolicy")?,
            is_brief: kind == "oneshot" && !remains,
        })
    }

    /// The files that say what it is.
    pub(super) fn files(&self, unit: &LoadedUnit) -> Result<Vec<String>, Why> {
        let mut files: Vec<String> = self.property(unit, UNIT, "DropInPaths")?;
        files.insert(0, self.property(unit, UNIT, "FragmentPath")?);
        Ok(files)
    }

    /// The file from which its own was made, such as an init script.
    pub(super) fn source(&self, unit: &LoadedUnit) -> Result<String, Why> {
        self.property(unit, UNIT, "SourcePath")
    }

    /// The signal by which it is asked to end.
    pub(super) fn end_signal(&self, unit: &LoadedUnit) -> Result<i32, Why> {
        self.property(unit, SERVICE, "KillSignal")
    }

    /// The slice that it is in.
    pub(super) fn slice(&self, unit: &LoadedUnit) -> Result<String, Why> {
        self.property(unit, SERVICE, "Slice")
    }

    /// The units that say they are part of this one.
    pub(super) fn parts(&self, unit: &LoadedUnit) -> Result<Vec<String>, Why> {
        self.property(unit, UNIT, "ConsistsOf")
    }

    /// The units that start with this one.
    pub(super) fn wants(&self, unit: &LoadedUnit) -> Result<Vec<String>, Why> {
        self.all_of(unit, &["Wants", "Requires", "BindsTo"])
    }

    /// When its last run began, in seconds since 1970.
    pub(super) fn began_at_s(&self, unit: &LoadedUnit) -> Result<u64, Why> {
        let microseconds: u64 = self.property(unit, UNIT, "InactiveExitTimestamp")?;
        Ok(microseconds / 1_000_000)
    }

    /// The units that start this one with themselves.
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

    /// Does the unit start with the machine by a link of its own?
    pub(super) fn is_enabled(&self, unit: &str) -> Result<bool, Why> {
        Ok(self.file_state(unit)?.starts_with("enabled"))
    }

    /// Is it only ever started by other units?
    pub(super) fn is_static(&self, unit: &str) -> Result<bool, Why> {
        Ok(self.file_state(unit)? == "static")
    }

    fn file_state(&self, unit: &str) -> Result<String, Why> {
        let answer = self.manage("GetUnitFileState", &(unit,))?;
        answer.body().deserialize().map_err(trouble)
    }

    /// Takes the unit away from boot; did it start there?
    pub(super) fn disable(&self, unit: &str) -> Result<bool, Why> {
        const ONLY_UNTIL_REBOOT: bool = false;
        let units: &[&str] = &[unit];
        let answer = self.manage("DisableUnitFiles", &(units, ONLY_UNTIL_REBOOT))?;
        let changes: Vec<(String, String, String)> =
            answer.body().deserialize().map_err(trouble)?;
        Ok(!changes.is_empty())
    }

    /// Reads all unit files anew.
    pub(super) fn reload(&self) -> Result<(), Why> {
        self.manage("Reload", &()).map(drop)
    }

    /// Forgets that the unit has failed.
    pub(super) fn forget_failure(&self, unit: &str) -> Result<(), Why> {
        self.manage("ResetFailedUnit", &(unit,)).map(drop)
    }

    /// Makes a job (`StartUnit`, `StopUnit`) and waits for its end, as long as the unit's own times allow: `done`, `failed`,
    /// `timeout`, `canceled`, `dependency`, …. Meanwhile `say` gets what the service says of how far it is.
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
        // On a bus others can send such a signal, too.
        let is_shared = self.bus.is_bus();
        let rule = if is_shared {
            rule.sender(SYSTEMD)
        } else {
            rule
        };
        let rule = rule.build().map_err(trouble)?;
        let ended = self.within(MessageStream::for_match_rule(rule, &self.bus, None))?;
        let mut ended = pin!(ended);
        // At a shutdown systemd itself stops the unit after its group (`drop_in`), which would wait for this very job.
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

    /// Has it stopped, and does not wait for the end of that.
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
    /// What the bus says when the manager is not there, or does not answer.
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
