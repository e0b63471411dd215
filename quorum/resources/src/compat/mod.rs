//! Keeps programs that were written against earlier releases working.

pub(crate) mod texts;

use crate::kinds::Outcome;
use crate::kinds::description::Description;
use crate::monitor::Client;

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (kinds) => {
        #[doc(hidden)]
        pub use {
            CheckTrigger as Ring, ParameterInfo as Detail, ResourceTypeInfo as About,
            look_up_type as about,
        };
    };
    (kinds::description) => {
        #[doc(hidden)]
        pub use RequiredFile as Need;
    };
    (kinds::handed_on) => {
        #[doc(hidden)]
        pub use {
            Delegation as HandedOn, detect_from_settings as by_settings,
            detect_on_this_node as by_resource, needs_node_inspection as is_known_there,
        };
    };
    (kinds::mirror) => {
        #[doc(hidden)]
        pub use {ExistingDrbdResource as Existing, query_drbd_resource as existing};
    };
    (kinds::ocf) => {
        #[doc(hidden)]
        pub use new_with_agent_root as new_below;
    };
    (kinds::unit) => {
        #[doc(hidden)]
        pub use {detect_delegation as handed_on, stop_stray_service as keep_off};
    };
    (kinds::vm) => {
        #[doc(hidden)]
        pub use {
            ClaimedDisks as Claimed, StatusFileWatch as Records,
            read_local_definition as defined_here,
        };
    };
    (monitor) => {
        #[doc(hidden)]
        pub use {MonitorUpdate as News, has_groups_systemd_unit as has_home};
    };
    (monitor::outside) => {
        #[doc(hidden)]
        pub use StartedResource as Found;
    };
}
pub(crate) use aliases;

#[doc(hidden)]
impl Description {
    pub fn fits_here(&self) -> Outcome {
        self.check_required_files()
    }
}

#[doc(hidden)]
impl Client {
    pub fn knock(&self) -> u32 {
        self.send_ping()
    }
}
