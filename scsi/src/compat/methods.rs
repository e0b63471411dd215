//! The method names of version 0.1.2.

use super::forward::forward;
use crate::device::Device;
use crate::device::fault::{Fault, Pause};
use crate::logical_unit::LogicalUnit;
use crate::reservation::{Capabilities, ReservationType};
use crate::wire::luns::Lun;
use crate::wire::nvme::{IdentifyController, IdentifyNamespace, NvmeStatus};
use crate::wire::persistent_in::ReportedCapabilities;
use crate::wire::sense::Sense;

forward! {
    #[cfg(feature = "emulated")]
    impl crate::emulated::EmulatedDevice {
        fn look(&mut self, bound: std::time::Duration)
            -> Result<LogicalUnit, crate::emulated::StoreError> = snapshot_unit;
    }
    #[cfg(feature = "initiator")]
    impl crate::iscsi::initiator::login::Login {
        fn ended_at_the_list(&self) -> bool = ended_at_algorithm_offer;
    }
    #[cfg(feature = "initiator")]
    impl crate::iscsi::initiator::session::Session {
        const fn is_clogged(&self) -> bool = has_too_many_abandoned_tasks;
        fn function(
            &mut self,
            function: crate::iscsi::pdu::TaskFunction,
            send: impl FnMut(crate::iscsi::pdu::Request)
        ) = start_task_function;
    }
    #[cfg(feature = "initiator")]
    impl crate::iscsi::initiator::Url {
        fn shown(text: &str) -> String = redact_for_display;
    }
    #[cfg(feature = "iscsi")]
    impl crate::iscsi::pdu::Decoder {
        const fn agree(&mut self, digests: crate::iscsi::pdu::Digests, data_bytes_max: usize)
            = apply_negotiated_settings;
    }
    #[cfg(feature = "target")]
    impl crate::iscsi::target::Settings {
        const fn wishes() -> crate::iscsi::negotiation::Preferences = negotiation_preferences;
    }
    impl LogicalUnit {
        fn survives_otherwise_than(&self, before: &Self) -> bool = persistent_state_differs_from;
    }
    impl ReservationType {
        const fn words(self) -> &'static str = full_name;
        const fn admits_strange_reads(self) -> bool = admits_unregistered_reads;
    }
    impl Lun {
        fn linux(self) -> u64 = to_linux_number;
    }
    impl IdentifyNamespace {
        fn tell(&self, known: &mut Capabilities) = record_capabilities;
    }
    impl IdentifyController {
        fn tell(&self, known: &mut Capabilities) = record_capabilities;
    }
    impl NvmeStatus {
        const fn words(self) -> Option<&'static str> = describe;
    }
    impl ReportedCapabilities {
        fn tell(&self, known: &mut Capabilities) = record_capabilities;
    }
    impl Sense {
        fn words(&self) -> String = describe;
    }
}

// The table cannot express generic parameters.

#[doc(hidden)]
impl<D: Device> Fault<D> {
    pub fn further<E: Device>(&self, device: E, pause: Pause) -> Fault<E> {
        self.wrap_another_handle(device, pause)
    }
}

#[cfg(feature = "target")]
#[doc(hidden)]
impl<S: crate::iscsi::target::Store> crate::iscsi::target::Target<S> {
    pub fn out(&self, id: crate::iscsi::target::ConnectionId) -> &[u8] {
        self.queued_output(id)
    }
}
