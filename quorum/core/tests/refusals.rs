//! Refusals between this version and 0.1.6, in both directions.

use minicbor::{Decode, Encode};
use quorum_core::database::typed_refusal;
use quorum_core::database::{Refusal, RefusalKind};
use quorum_core::wire::to_bytes;
use quorum_core::{Step, advice};

/// A refusal as 0.1.6 stores and sends it.
#[derive(PartialEq, Eq, Debug, Encode, Decode)]
struct Released {
    #[n(0)]
    code: u8,
    #[n(1)]
    text: String,
}

fn released(text: &str) -> Released {
    let (code, text) = (107, text.to_owned());
    Released { code, text }
}

fn received(text: &str) -> Refusal {
    typed_refusal(minicbor::decode(&to_bytes(&released(text))).expect("it decodes"))
}

#[test]
fn the_texts_of_the_release_get_their_kinds() {
    for (kind, text) in [
        (
            RefusalKind::NeedsConsent,
            "web would be deleted. To confirm, add --yes",
        ),
        (
            RefusalKind::NeedsConsent,
            "Make sure that b is off or has rebooted, then add --yes",
        ),
        (
            RefusalKind::LeaseNotExpired,
            "the old b is online, or was a moment ago. Switch it off",
        ),
        (
            RefusalKind::DatabaseFull,
            "the database would exceed 3072 KiB; delete something first",
        ),
        (
            RefusalKind::OtherCluster,
            "this machine belongs to another cluster (not alpha)",
        ),
        (
            RefusalKind::OtherWitness,
            "this machine is a witness of a cluster other than alpha",
        ),
        (
            RefusalKind::ProfileChanging,
            "the cluster's timing profile is changing; join later",
        ),
        (
            RefusalKind::Other,
            "If it does not: qctl group release web --node b --yes",
        ),
    ] {
        let refusal = received(text);
        assert_eq!(refusal.kind(), kind, "{text}");
        let flags = refusal.to_string().matches("--yes").count();
        assert_eq!(flags, text.matches("--yes").count(), "{refusal}");
    }
}

#[test]
fn the_plain_form_has_the_bytes_of_the_release_and_loses_no_consent() {
    let refusal = Refusal::unconfirmed("web would be deleted");
    let plain = refusal.clone().into_plain();
    let old = released("web would be deleted. To confirm, add --yes");
    assert_eq!(to_bytes(&plain), to_bytes(&old));
    assert_eq!(typed_refusal(plain), refusal);

    let long = Refusal::unconfirmed("é".repeat(Refusal::TEXT_BYTES_MAX));
    let plain = long.cut().into_plain();
    assert!(plain.text.len() <= Refusal::TEXT_BYTES_MAX);
    assert_eq!(typed_refusal(plain).kind(), RefusalKind::NeedsConsent);
}

#[test]
fn the_release_reads_a_refusal_with_fields() {
    let bytes = to_bytes(&Refusal::of_kind(RefusalKind::DatabaseFull, "no room"));
    assert_eq!(
        minicbor::decode::<Released>(&bytes).unwrap(),
        released("no room")
    );
}

#[test]
fn the_text_of_a_refusal_with_a_kind_decides_nothing() {
    for text in ["unknown group \"a moment ago\"", "unknown key add --yes"] {
        let refusal = Refusal::new(105, text);
        let received = typed_refusal(minicbor::decode(&to_bytes(&refusal)).unwrap());
        assert_eq!(received, refusal);
    }
}

#[test]
fn steps_survive_the_wire_in_their_order_and_within_a_limit() {
    let (stop, start) = (Step::stop_group("web"), Step::start_group("db"));
    let inner = advice!("then {}", start.clone());
    let refusal = Refusal::new(107, advice!("run {}, {}", stop.clone(), inner));
    let received: Refusal = minicbor::decode(&to_bytes(&refusal.cut())).unwrap();
    assert_eq!(
        received.text,
        "run qctl group stop web, then qctl group start db"
    );
    assert_eq!(received.steps(), [stop.clone(), start]);
    let text = received.text.clone();
    assert_eq!(to_bytes(&received.into_plain()), to_bytes(&released(&text)));

    let long = Step::set_group("web", "x".repeat(Refusal::TEXT_BYTES_MAX));
    let refusal = Refusal::new(107, advice!("{}, or {}", stop.clone(), long));
    assert_eq!(refusal.cut().steps(), [stop]);
}
