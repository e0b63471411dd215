//! The reply to a request that the cluster does not carry out. It is stored in the log.

use super::code;
use minicbor::{Decode, Encode};
use quorum_advice::{Advice, Step};
use std::fmt;

/// Maximum encoded size of [`Details`] without steps, in bytes.
const DETAILS_BYTES: usize = 8;
/// Maximum size of a step's CBOR header in bytes.
const STEP_HEADER_BYTES: usize = 3;

/// Why a request was refused.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
pub struct Refusal {
    /// The exit code for `qctl`.
    #[n(0)]
    pub code: u8,
    /// The problem and its remedy, for operators.
    #[n(1)]
    pub text: String,
    /// `None` in the [plain](Self::into_plain) form.
    #[n(2)]
    details: Option<Details>,
}

/// The fields of a refusal from level 7 on.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Encode, Decode)]
struct Details {
    #[n(0)]
    kind: RefusalKind,
    #[n(1)]
    steps: Vec<Step>,
}

/// The refusals that programs tell apart.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum RefusalKind {
    /// Only the exit code matters to a program.
    #[n(0)]
    Other,
    /// The request is valid, but its operator has to accept the risk that the text describes.
    #[n(1)]
    NeedsConsent,
    /// The previous node with the joiner's name may still have a lease.
    #[n(2)]
    LeaseNotExpired,
    /// The database has no room for the change.
    #[n(3)]
    DatabaseFull,
    /// The joiner belongs to another cluster.
    #[n(4)]
    OtherCluster,
    /// The joiner is a witness of another cluster.
    #[n(5)]
    OtherWitness,
    /// The cluster admits no machine while its timing profile changes.
    #[n(6)]
    ProfileChanging,
}

impl Refusal {
    /// Maximum length of the text in bytes. It is small because thousands of refusals are cached.
    pub const TEXT_BYTES_MAX: usize = 1024;

    /// What follows the text of a refusal that needs consent. Nodes of level 6 recognise such a
    /// refusal by the last two words.
    pub(crate) const HOW_TO_CONFIRM: &str = ". To confirm, add --yes";

    /// Creates a refusal with this exit code.
    pub fn new(code: u8, text: impl Into<Advice>) -> Self {
        let (Advice { text, steps }, kind) = (text.into(), RefusalKind::Other);
        let details = Some(Details { kind, steps });
        Self {
            code,
            text,
            details,
        }
    }

    /// Creates a refusal because of the cluster's present state.
    pub fn of_kind(kind: RefusalKind, text: impl Into<Advice>) -> Self {
        Self::new(code::REFUSED, text).with_kind(kind)
    }

    /// Refuses a request until its operator has accepted `risk`.
    pub fn unconfirmed(risk: impl Into<Advice>) -> Self {
        Self::of_kind(RefusalKind::NeedsConsent, risk)
    }

    /// Returns the kind of the refusal.
    #[must_use]
    pub fn kind(&self) -> RefusalKind {
        self.details
            .as_ref()
            .map_or(RefusalKind::Other, |details| details.kind)
    }

    /// Returns the steps that the text names.
    #[must_use]
    pub fn steps(&self) -> &[Step] {
        self.details.as_ref().map_or(&[], |details| &details.steps)
    }

    /// Returns the text with its steps.
    #[must_use]
    pub fn into_advice(self) -> Advice {
        let steps = self.details.map(|details| details.steps);
        Advice {
            text: self.text,
            steps: steps.unwrap_or_default(),
        }
    }

    /// Returns an upper bound on the encoded size of the text and the steps in bytes, without the
    /// text's header.
    pub(super) fn bytes(&self) -> usize {
        let steps = self
            .steps()
            .iter()
            .map(|step| step.line().len() + STEP_HEADER_BYTES);
        let details = self.details.as_ref().map_or(0, |_| DETAILS_BYTES);
        self.text.len() + details + steps.sum::<usize>()
    }

    pub(crate) fn with_kind(self, kind: RefusalKind) -> Self {
        let steps = self.steps().to_vec();
        let details = Some(Details { kind, steps });
        Self { details, ..self }
    }

    /// Truncates the text, so that the plain form also has at most the maximum length. Drops the
    /// steps from the first that would take them beyond that length too.
    #[must_use]
    pub fn cut(mut self) -> Self {
        let room = Self::TEXT_BYTES_MAX - self.ending().len();
        self.text.truncate(self.text.floor_char_boundary(room));
        if let Some(details) = &mut self.details {
            let mut bytes = 0;
            details.steps.retain(|step| {
                bytes += step.line().len();
                bytes <= room
            });
        }
        self
    }

    /// Converts the refusal to the form of level 6, which has only a code and a text.
    #[must_use]
    pub fn into_plain(self) -> Self {
        Self {
            code: self.code,
            text: self.to_string(),
            details: None,
        }
    }

    /// Returns whether the refusal has the form of level 6.
    #[must_use]
    pub const fn is_plain(&self) -> bool {
        self.details.is_none()
    }

    fn ending(&self) -> &'static str {
        match self.kind() == RefusalKind::NeedsConsent {
            true => Self::HOW_TO_CONFIRM,
            false => "",
        }
    }
}

impl From<&str> for Refusal {
    fn from(text: &str) -> Self {
        Self::new(code::REFUSED, text)
    }
}

impl From<String> for Refusal {
    fn from(text: String) -> Self {
        Self::new(code::REFUSED, text)
    }
}

/// The whole message for an operator at the command line.
impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.text, self.ending())
    }
}
