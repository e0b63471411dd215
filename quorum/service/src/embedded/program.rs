//! Sends each process of an embedding program to its role.

use super::{Builder, Error, ErrorKind, service_role};
use crate::roles::Role;
use quorum_api::exit::Exit;
use quorum_arbiter::process::process_name;
use quorum_core::views::check_name;
use quorum_resources::kinds::custom::{self, Constructor};
use quorum_resources::kinds::{Kind, Place, Trouble};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::io::{self, Write};

/// This executable and its own resource types. A node starts the executable again for its service
/// and for each resource, so `main` must begin with [`Program::run_helper_role`].
#[derive(Default)]
#[must_use]
pub struct Program {
    types: Vec<(String, Constructor)>,
}

impl Program {
    /// Describes a program that has only the built-in resource types.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a resource type, which the cluster calls `custom:NAME`.
    ///
    /// The resource runs in a worker process of its own, which is frozen with all its threads and
    /// children when the node's lease expires. The service and the monitor also call `new`, so it
    /// must only validate the parameters, and never block. A panic in it or in [`Kind::fits`]
    /// counts as an error of that call.
    pub fn resource_type<K: Kind + 'static>(
        mut self,
        name: &str,
        new: impl Fn(Place) -> Result<K, Trouble> + Send + Sync + 'static,
    ) -> Self {
        let new: Constructor = Box::new(move |place| Ok(Box::new(new(place)?)));
        self.types.push((name.to_owned(), new));
        self
    }

    /// In a helper process, does the helper's work and exits. In the application, returns the
    /// builder of its node. Helpers are recognised by a first argument that begins with `keep-`.
    ///
    /// # Errors
    /// Fails if a type's name is invalid or repeated, or if the process already has a second
    /// thread, as under `#[tokio::main]`. Helpers fork, which is safe only with a single thread.
    pub fn run_helper_role(self) -> Result<Builder, Error> {
        if std::fs::read_dir("/proc/self/task")
            .map_err(Error::host)?
            .count()
            > 1
        {
            let why = "this process has already started a thread";
            let next = "call `run_helper_role` first in `main`, before any async runtime starts";
            return Err(Error::new(ErrorKind::Refused, why, next));
        }
        let mut types = BTreeMap::new();
        for (name, new) in self.types {
            let refusal = |why: String| {
                let why = format!("the resource type's name {name:?} {why}");
                Error::new(ErrorKind::Refused, why, "choose another name")
            };
            check_name(&name).map_err(refusal)?;
            if types.insert(name.clone(), new).is_some() {
                return Err(refusal("is used twice".to_owned()));
            }
        }
        let arguments: Vec<OsString> = std::env::args_os().collect();
        let is_service = arguments
            .get(1)
            .is_some_and(|first| first == service_role::ROLE);
        if !is_service && !Role::is_requested(&arguments) {
            return Ok(Builder::new(types.into_keys().collect()));
        }
        process_name::restore_for_helper();
        custom::install(types);
        let outcome = if is_service {
            let served = service_role::run().map(|()| Exit::Done);
            served.map_err(|why| (Exit::CannotOpen, why.to_string()))
        } else if let Some(role) = Role::from_arguments(&arguments) {
            role.run().map_err(|why| (why.exit, why.message))
        } else {
            Err((
                Exit::Usage,
                "invalid arguments for a helper process".to_owned(),
            ))
        };
        let exit = outcome.unwrap_or_else(|(exit, message)| {
            let _closed = writeln!(io::stderr(), "error: {message}");
            exit
        });
        std::process::exit(exit.code().into())
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let types = Vec::from_iter(self.types.iter().map(|(name, _)| name));
        f.debug_struct("Program").field("types", &types).finish()
    }
}
