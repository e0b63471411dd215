//! The resource types that are linked into a program which embeds a node.
//!
//! The database stores such a type as `custom:NAME`. The core has no entry for it, so every version
//! treats it as a plain service. A node whose program lacks the type reports a missing
//! prerequisite, which keeps the group away.

use super::type_info::{Hooks, ResourceTypeInfo};
use super::{CheckTrigger, HostFacts, Kind, Outcome, Place, Trouble};
use quorum_arbiter::host::panics::contain;
use quorum_core::kinds::TypeFacts;
use quorum_core::views::check_name;
use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};

/// The part of a stored type's name before the colon.
const FAMILY: &str = "custom";

/// The entry for all types of an embedding program. It has the facts of an unknown type.
pub(super) static DECLARATION: LazyLock<ResourceTypeInfo> = LazyLock::new(|| ResourceTypeInfo {
    name: FAMILY,
    facts: TypeFacts::of(FAMILY),
    host: HostFacts::of(FAMILY),
    what: "a type of a program that embeds a node, such as custom:shard, with its own parameters",
    parameters: &[],
    new: Some(new),
    hooks: Hooks {
        check: Some(check),
        ..Hooks::NONE
    },
});

/// Validates a resource's parameters, and creates it without touching the host.
pub type Constructor = Box<dyn Fn(Place) -> Result<Box<dyn Kind>, Trouble> + Send + Sync>;

static TYPES: OnceLock<BTreeMap<String, Constructor>> = OnceLock::new();

/// Makes these types known to this process. Only the first call has an effect.
pub fn install(types: BTreeMap<String, Constructor>) {
    TYPES.get_or_init(|| types);
}

/// Returns the name under which the database stores a type.
#[must_use]
pub fn stored_name(name: &str) -> String {
    format!("{FAMILY}:{name}")
}

/// Validates the parameters. A program that lacks the type accepts all of them.
fn check(place: Place) -> Outcome {
    constructor(&place.kind)?.map_or(Ok(()), |new| construct(new, place).map(drop))
}

fn new(place: Place) -> Result<Box<dyn Kind>, Trouble> {
    let resource = match constructor(&place.kind)? {
        Some(new) => construct(new, place),
        None => Err(Trouble(format!(
            "the node's program lacks the resource type {}",
            place.kind
        ))),
    };
    Ok(resource.unwrap_or_else(|why| Box::new(Unavailable(why))))
}

fn construct(new: &Constructor, place: Place) -> Result<Box<dyn Kind>, Trouble> {
    Ok(Box::new(Contained(call("the constructor", || new(place))?)))
}

fn call<T>(what: &str, code: impl FnOnce() -> Result<T, Trouble>) -> Result<T, Trouble> {
    contain(code).map_err(|why| Trouble(format!("{what} of the resource type panicked: {why}")))?
}

fn constructor(kind: &str) -> Result<Option<&'static Constructor>, Trouble> {
    let (_, name) = kind.split_once(':').unwrap_or_default();
    check_name(name).map_err(|why| Trouble(format!("the NAME in {FAMILY}:NAME {why}")))?;
    Ok(TYPES.get().and_then(|types| types.get(name)))
}

/// An application's resource, whose panics end neither the service nor the monitor. The other
/// calls run in a process of their own, whose death fails only the resource.
struct Contained(Box<dyn Kind>);

impl Kind for Contained {
    fn fits(&mut self) -> Outcome {
        call("`fits`", || self.0.fits())
    }

    fn silence(&mut self) -> Outcome {
        call("`silence`", || self.0.silence())
    }

    fn restore(&mut self) -> Outcome {
        call("`restore`", || self.0.restore())
    }

    fn start(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        self.0.start(report)
    }

    fn check(&mut self, thorough: bool) -> Outcome {
        self.0.check(thorough)
    }

    fn listen(&mut self, ring: CheckTrigger) {
        self.0.listen(ring);
    }

    fn remark(&self) -> Option<String> {
        self.0.remark()
    }

    fn cannot_run_here(&self) -> bool {
        self.0.cannot_run_here()
    }

    fn stop(&mut self, report: &mut dyn FnMut(&str)) -> Outcome {
        self.0.stop(report)
    }

    fn clear(&mut self) -> Outcome {
        self.0.clear()
    }
}

/// A resource that this program cannot create. A group can arrive before the node has reported
/// that. It moves on only if cleaning up succeeds, which an error from [`new`] would prevent.
struct Unavailable(Trouble);

impl Kind for Unavailable {
    fn fits(&mut self) -> Outcome {
        Err(self.0.clone())
    }

    fn start(&mut self, _: &mut dyn FnMut(&str)) -> Outcome {
        self.fits()
    }

    fn check(&mut self, _: bool) -> Outcome {
        self.fits()
    }

    fn cannot_run_here(&self) -> bool {
        true
    }

    fn stop(&mut self, _: &mut dyn FnMut(&str)) -> Outcome {
        Ok(())
    }
}
