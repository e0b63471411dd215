//! Classifies a refusal that has only a text: one from a node of 0.1.6, or from a log at level 6.
//!
//! The nodes of 0.1.6 look for the same phrases in this version's refusals, so they have to stay.

use super::{Refusal, RefusalKind};

/// The end of every refusal that needs consent.
const ADD_YES: &str = "add --yes";

/// The phrase that identifies each of the other kinds.
const PHRASES: [(&str, RefusalKind); 5] = [
    (
        "this machine belongs to another cluster",
        RefusalKind::OtherCluster,
    ),
    (
        "is a witness of a cluster other than",
        RefusalKind::OtherWitness,
    ),
    ("a moment ago", RefusalKind::LeaseNotExpired),
    ("the database would exceed", RefusalKind::DatabaseFull),
    ("timing profile is changing", RefusalKind::ProfileChanging),
];

/// Gives a [plain](Refusal::into_plain) refusal its kind. Any other is returned as it is.
#[must_use]
pub fn typed_refusal(mut refusal: Refusal) -> Refusal {
    if !refusal.is_plain() {
        return refusal;
    }
    let text = &refusal.text;
    let risk = text
        .strip_suffix(Refusal::HOW_TO_CONFIRM)
        .map(str::to_owned);
    // The others end in "then add --yes", "or add --yes" or the like.
    let risk = risk.or_else(|| Some(format!("{}go ahead", text.strip_suffix(ADD_YES)?)));
    if let Some(risk) = risk {
        refusal.text = risk;
        return refusal.with_kind(RefusalKind::NeedsConsent);
    }
    let found = PHRASES.iter().find(|(phrase, _)| text.contains(phrase));
    refusal.with_kind(found.map_or(RefusalKind::Other, |(_, kind)| *kind))
}
