//! Keeps programs that were written against earlier releases working.

#[path = "../../../../scsi/src/compat/forward.rs"]
mod forward;
mod methods;

/// Declares the hidden aliases of one module: the names that its items had in version 0.1.2.
macro_rules! aliases {
    (arbitration::adversary) => {
        #[doc(hidden)]
        pub use FOREIGN_INITIATORS_MAX as STRANGERS;
    };
    (arbitration::checkers::takes) => {
        #[doc(hidden)]
        pub use ObservedCommands as Seen;
    };
    (arbitration::checkers::terms) => {
        #[doc(hidden)]
        pub use {
            check_held_event as held, check_owner_event as owner, check_recently_fed as fed,
            check_win_command as win_goes_on,
        };
    };
    (arbitration::disk) => {
        #[doc(hidden)]
        pub use MissingFeatures as Lacks;
    };
    (arbitration::faults) => {
        #[doc(hidden)]
        pub use ABANDONED_IN_FLIGHT_MAX as LATE_MAX;
    };
    (arbitration::plan) => {
        #[doc(hidden)]
        pub use FixedParameters as Asked;
    };
    (arbitration::script) => {
        #[doc(hidden)]
        pub use ScriptedWorld as Together;
    };
    (arbitration::world) => {
        #[doc(hidden)]
        pub use {ActivityIntervals as Rhythm, TimelineDetail as Tells};
    };
    (cluster) => {
        #[doc(hidden)]
        pub use {
            disk_move_run_count as lives_on_the_way, disk_set_run_count as lives_with_sets,
            guest_scenario_count as lives_with_guests, single_fault_run_count as lives,
        };
    };
    (phases) => {
        #[doc(hidden)]
        pub use {run_fault_phase as suffer, run_recovery_phase as get_somewhere};
    };
    (typed) => {
        #[doc(hidden)]
        pub use {format_order as line, format_refusal as refused};
    };
}
pub(crate) use aliases;
