//! The reply to a request that the cluster does not carry out. It is stored in the log.

use super::code;
use minicbor::{Decode, Encode};
use std::fmt;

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
    kind: Option<RefusalKind>,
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
    pub fn new(code: u8, text: impl Into<String>) -> Self {
        Self {
            code,
            text: text.into(),
            kind: Some(RefusalKind::Other),
        }
    }

    /// Creates a refusal because of the cluster's present state.
    pub fn of_kind(kind: RefusalKind, text: impl Into<String>) -> Self {
        Self::new(code::REFUSED, text).with_kind(kind)
    }

    /// Refuses a request until its operator has accepted `risk`.
    pub fn unconfirmed(risk: impl Into<String>) -> Self {
        Self::of_kind(RefusalKind::NeedsConsent, risk)
    }

    /// Returns the kind of the refusal.
    #[must_use]
    pub fn kind(&self) -> RefusalKind {
        self.kind.unwrap_or(RefusalKind::Other)
    }

    pub(crate) fn with_kind(self, kind: RefusalKind) -> Self {
        let kind = Some(kind);
        Self { kind, ..self }
    }

    /// Truncates the text, so that the plain form also has at most the maximum length.
    #[must_use]
    pub fn cut(mut self) -> Self {
        let room = Self::TEXT_BYTES_MAX - self.ending().len();
        self.text.truncate(self.text.floor_char_boundary(room));
        self
    }

    /// Converts the refusal to the form of level 6, which has only a code and a text.
    #[must_use]
    pub fn into_plain(self) -> Self {
        Self {
            code: self.code,
            text: self.to_string(),
            kind: None,
        }
    }

    /// Returns whether the refusal has the form of level 6.
    #[must_use]
    pub const fn is_plain(&self) -> bool {
        self.kind.is_none()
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
