//! Command-line support for virtual machines: `group create --vm`.

use crate::client::host::Host;
use crate::client::settings::parse_name_value;
use crate::resource::guest::VM_HELP_COMMAND;
use qctl_toolkit::common::exit::{Exit, Failure, Outcome};
use qctl_toolkit::common::text_file;
use quorum_core::guest::{ADOPT, ORIGIN};
use quorum_core::views::check_name;
use quorum_resources::kinds::vm::{Definition, HandOver};
use quorum_resources::kinds::{Trouble, vm};
use std::path::Path;

pub(crate) fn vm_usage_error(why: Trouble) -> Failure {
    Failure::usage(why.0, VM_HELP_COMMAND)
}

/// Returns `typed` if it is the name of a libvirt guest rather than a file.
fn libvirt_guest_name(typed: &str) -> Option<&str> {
    let path = Path::new(typed);
    let is_file = path.is_file() || path.extension().is_some_and(|ending| ending == "xml");
    (!is_file && check_name(typed).is_ok()).then_some(typed)
}

/// The guest specified by the arguments of `--vm`.
#[derive(Clone, Debug)]
pub(crate) struct NewGuest {
    pub(crate) definition: Definition,
    /// The guest's parameters, except those that hold the definition.
    pub(crate) settings: Vec<(String, String)>,
    /// How the cluster takes the guest over from libvirt, or `None` if the definition comes from a
    /// file.
    hand_over: Option<HandOver>,
    /// Whether the cluster returns the guest to libvirt when its group is deleted. If so, libvirt's
    /// own definition can be removed.
    is_returned: bool,
}

impl NewGuest {
    pub(crate) fn read(host: &Host, source: &str, words: &[String]) -> Result<Self, Failure> {
        let settings = words.iter().map(|word| {
            parse_name_value(word).map_err(|_| {
                let message =
                    format!("--vm takes one definition, and {word} is not a KEY=VALUE setting");
                Failure::usage(message, VM_HELP_COMMAND)
            })
        });
        let mut settings: Vec<_> = settings.collect::<Result<_, _>>()?;
        let Some(name) = libvirt_guest_name(source) else {
            let text = text_file::read(Path::new(source), Definition::FILE_BYTES_MAX)?;
            return Ok(Self {
                definition: Definition::parse(&text).map_err(vm_usage_error)?,
                settings,
                hand_over: None,
                is_returned: false,
            });
        };
        let hand_over = HandOver::of(name).map_err(|why| {
            let message =
                format!("{name} is not a file, and importing it as a libvirt guest failed: {why}");
            Failure::usage(message, "virsh list --all")
        })?;
        let is_returned = crate::client::remote::destination().is_none();
        if is_returned {
            settings.push((ORIGIN.to_owned(), host.status()?.seen_by));
            settings.extend(
                hand_over
                    .process
                    .map(|pid| (ADOPT.to_owned(), pid.to_string())),
            );
        } else if hand_over.process.is_some() {
            return Err(Failure::usage(
                format!(
                    "libvirt guest {name} is running; a running guest can be imported only on its own \
                     node"
                ),
                format!("virsh shutdown {name}, or run this command on that node"),
            ));
        }
        Ok(Self {
            definition: hand_over.definition.clone(),
            settings,
            hand_over: Some(hand_over),
            is_returned,
        })
    }

    /// Returns whether the guest is running while the cluster takes it over from libvirt.
    pub(crate) fn is_running(&self) -> bool {
        self.hand_over
            .as_ref()
            .is_some_and(|one| one.process.is_some())
    }

    /// Creates the guest's group. If the guest is taken from libvirt, its autostart is disabled so
    /// that only the cluster starts it. Autostart is restored if the group was not created.
    pub(crate) fn create(
        &self,
        create: impl FnOnce() -> Result<Exit, Failure>,
    ) -> Result<Exit, Failure> {
        let Some(hand_over) = self.hand_over.as_ref().filter(|one| one.is_defined()) else {
            return create();
        };
        let name = self.definition.name();
        let had_autostart = vm::has_autostart(name);
        vm::disable_autostart(name).map_err(vm_usage_error)?;
        let mut created = create();
        let exists = created
            .as_ref()
            .err()
            .is_none_or(|why| matches!(why.outcome, Outcome::Done));
        if let Err(failure) = &mut created
            && had_autostart
            && matches!(failure.outcome, Outcome::None)
            && let Err(Trouble(why)) = vm::enable_autostart(name)
        {
            failure.message += &format!(". libvirt autostart is still disabled for {name}: {why}");
        }
        if exists
            && self.is_returned
            && let Err(why) = hand_over.undefine()
            && created.is_ok()
        {
            let message =
                format!("the group was created, but {name} is still defined in libvirt: {why}");
            let next = format!("virsh undefine --keep-nvram {name}");
            return Err(Failure::new(Exit::No, message, next).outcome(Outcome::Done));
        }
        created
    }
}
