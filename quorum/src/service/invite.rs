//! Invitations: how a new node and the cluster come to trust each other.
//!
//! ```text
//!   qctl1_ BASE64( length, { addresses, fingerprint, secret }, checksum )      one line, for a pipe
//! ```
//!
//! The new node trusts whoever has the fingerprint; the cluster trusts whoever shows the secret. The member that made
//! an invitation remembers a hash of its secret, in memory: a service that was started again knows none.
//!
//! Invariants:
//! * a secret serves one node: the first that shows it, which may show it again when it got no answer;
//! * no secret is printed but by [`Token`]'s own `Display`, and none is kept;
//! * a token that was cut short is told from one that was changed.

use super::identity::Fingerprint;
use super::random;
use data_encoding::BASE64URL_NOPAD;
use minicbor::{Decode, Encode};
use quorum_core::{Instant, wire};
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// What every token of this version begins with.
const MARK: &str = "qctl1_";

/// The most addresses in a token.
const ADDRESSES_MAX: usize = 16;

/// The longest token: its addresses take less than 64 bytes each.
const TOKEN_BYTES_MAX: usize = 2048;

/// The most secrets that a node remembers, open ones and closed ones.
const SECRETS_MAX: usize = 64;

/// Whoever finds a token in an old file a week later has no use for it.
const OPEN_FOR_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// A closed secret is remembered for so long, to tell "used" and "too old" from "unknown".
const REMEMBERED: Duration = Duration::from_secs(24 * 3600);

/// What a new node shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Secret(pub(super) [u8; 16]);

/// What a new node has to know. Its `Display` is the one line that `qctl cluster join` reads.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    pub(super) addresses: Vec<SocketAddr>,
    pub(super) fingerprint: Fingerprint,
    pub(super) secret: Secret,
}

/// Without the secret.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token")
            .field("addresses", &self.addresses)
            .field("fingerprint", &self.fingerprint)
            .finish_non_exhaustive()
    }
}

/// Why a text is no token.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// It does not begin like one.
    #[error("this is no invitation: one begins with {MARK}, and `qctl cluster invite` prints it")]
    NotAToken,
    /// Its end is missing.
    #[error("the invitation was cut short: copy the whole line")]
    CutShort,
    /// A character of it is another.
    #[error("the invitation was changed on its way: copy it again")]
    Damaged,
    /// It is whole, and this program does not understand it.
    #[error(
        "this program does not understand the invitation ({0}); is it older than the cluster's?"
    )]
    Unknown(String),
}

/// The fields of a token, as they travel.
#[derive(Encode, Decode)]
struct Fields {
    #[n(0)]
    addresses: Vec<String>,
    #[cbor(n(1), with = "minicbor::bytes")]
    fingerprint: [u8; 32],
    #[cbor(n(2), with = "minicbor::bytes")]
    secret: [u8; 16],
}

impl Token {
    /// Where the new node finds the cluster.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Whom it has to find there.
    #[must_use]
    pub const fn fingerprint(&self) -> Fingerprint {
        self.fingerprint
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = wire::to_bytes(&Fields {
            addresses: self.addresses.iter().map(ToString::to_string).collect(),
            fingerprint: self.fingerprint.0,
            secret: self.secret.0,
        });
        let length = u16::try_from(fields.len()).map_err(|_too_long| fmt::Error)?;
        let mut bytes = length.to_be_bytes().to_vec();
        bytes.extend(&fields);
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        write!(f, "{MARK}{}", BASE64URL_NOPAD.encode(&bytes))
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let text = text.trim();
        let Some(digits) = text.strip_prefix(MARK) else {
            // A line that ended within the mark.
            let cut = !text.is_empty() && MARK.starts_with(text);
            return Err(if cut {
                TokenError::CutShort
            } else {
                TokenError::NotAToken
            });
        };
        if digits.len() > TOKEN_BYTES_MAX || !digits.is_ascii() {
            return Err(TokenError::Damaged);
        }
        // Whole groups of four digits tell the length, wherever the text ends.
        let whole = digits.len() / 4 * 4;
        let begin = BASE64URL_NOPAD
            .decode(digits.get(..whole).unwrap_or_default().as_bytes())
            .map_err(|_not_a_digit| TokenError::Damaged)?;
        let Some((length, _)) = begin.split_first_chunk::<2>() else {
            return Err(TokenError::CutShort);
        };
        let bytes_wanted = 2 + usize::from(u16::from_be_bytes(*length)) + 4;
        let digits_wanted = (bytes_wanted * 8).div_ceil(6);
        if digits.len() < digits_wanted {
            return Err(TokenError::CutShort);
        }
        let bytes = BASE64URL_NOPAD.decode(digits.as_bytes());
        let bytes = bytes.map_err(|_not_a_digit| TokenError::Damaged)?;
        let (summed, sum) = bytes.split_last_chunk::<4>().ok_or(TokenError::CutShort)?;
        if bytes.len() != bytes_wanted || crc32fast::hash(summed) != u32::from_be_bytes(*sum) {
            return Err(TokenError::Damaged);
        }
        let fields = summed.get(2..).unwrap_or_default();
        Self::of(minicbor::decode(fields).map_err(|why| TokenError::Unknown(why.to_string()))?)
    }
}

impl Token {
    fn of(fields: Fields) -> Result<Self, TokenError> {
        let addresses: Result<Vec<SocketAddr>, _> =
            fields.addresses.iter().map(|text| text.parse()).collect();
        let addresses = addresses.map_err(|_why| TokenError::Unknown("an address".into()))?;
        if addresses.is_empty() || addresses.len() > ADDRESSES_MAX {
            return Err(TokenError::Unknown(format!(
                "{} addresses",
                addresses.len()
            )));
        }
        Ok(Self {
            addresses,
            fingerprint: Fingerprint(fields.fingerprint),
            secret: Secret(fields.secret),
        })
    }
}

/// Why a secret opens nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotInvited {
    /// Another node has used it.
    #[error(
        "another node has joined with this invitation: each one serves one node; make a new one"
    )]
    Used,
    /// Its time is over.
    #[error("the invitation is too old; make a new one")]
    TooOld,
    /// This node did not make it, or made it before its service was last started.
    #[error(
        "this node knows no such invitation (its service may have been started since); make a new one"
    )]
    Unknown,
}

/// Why no invitation was made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InviteError {
    /// There are too many open ones.
    #[error("{SECRETS_MAX} invitations are open already; wait until one is used or too old")]
    TooMany,
    /// A token has to name where the cluster is found.
    #[error("an invitation has between 1 and {ADDRESSES_MAX} addresses, not {0}")]
    Addresses(usize),
    /// It would be open for too long.
    #[error("an invitation is open for at most 7 days")]
    TooLong,
    /// The OS has no random numbers.
    #[error("cannot make a secret: {0}")]
    Random(#[from] io::Error),
}

/// The invitations that a node has made. Clones share them.
#[derive(Clone, Default)]
pub struct Invitations(Arc<Mutex<BTreeMap<[u8; 32], Invitation>>>);

/// One of them.
struct Invitation {
    open_until: Instant,
    used_by: Option<Fingerprint>,
    /// The node whose place the new one takes.
    replaces: Option<String>,
    is_for_witness: bool,
}

/// Without their hashes.
impl fmt::Debug for Invitations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Invitations").finish_non_exhaustive()
    }
}

impl Invitations {
    /// Makes an invitation that is open for this time: to this node, at these addresses.
    ///
    /// # Errors
    /// [`InviteError`].
    pub fn invite(
        &self,
        now: Instant,
        open_for: Duration,
        addresses: Vec<SocketAddr>,
        fingerprint: Fingerprint,
    ) -> Result<Token, InviteError> {
        if addresses.is_empty() || addresses.len() > ADDRESSES_MAX {
            return Err(InviteError::Addresses(addresses.len()));
        }
        if open_for > OPEN_FOR_MAX {
            return Err(InviteError::TooLong);
        }
        let secret = Secret(random::bytes()?);
        let mut known = self.known(now);
        if known.len() >= SECRETS_MAX {
            known.retain(|_, invitation| invitation.is_open(now));
        }
        if known.len() >= SECRETS_MAX {
            return Err(InviteError::TooMany);
        }
        let invitation = Invitation {
            open_until: now + open_for,
            used_by: None,
            replaces: None,
            is_for_witness: false,
        };
        known.insert(random::sha256(&secret.0), invitation);
        Ok(Token {
            addresses,
            fingerprint,
            secret,
        })
    }

    /// Is there anything to tell a stranger?
    pub(super) fn any(&self, now: Instant) -> bool {
        !self.known(now).is_empty()
    }

    /// A node shows a secret.
    pub(super) fn show(
        &self,
        now: Instant,
        secret: Secret,
        by: Fingerprint,
    ) -> Result<(), NotInvited> {
        let mut known = self.known(now);
        let invitation = known
            .get_mut(&random::sha256(&secret.0))
            .ok_or(NotInvited::Unknown)?;
        if invitation.used_by.is_some_and(|node| node != by) {
            return Err(NotInvited::Used);
        }
        if invitation.open_until <= now {
            return Err(NotInvited::TooOld);
        }
        invitation.used_by = Some(by);
        Ok(())
    }

    /// Whoever joins with this invitation takes the place of this node, which is gone for good.
    pub fn replaces(&self, token: &Token, node: String) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(invitation) = known.get_mut(&random::sha256(&token.secret.0)) {
            invitation.replaces = Some(node);
        }
    }

    /// This invitation admits a witness, and no node.
    pub(super) fn reserve_for_witness(&self, token: &Token) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(invitation) = known.get_mut(&random::sha256(&token.secret.0)) {
            invitation.is_for_witness = true;
        }
    }

    /// Whether this machine has shown an invitation that is still valid, for a witness or else for a node.
    pub(super) fn allows(&self, now: Instant, machine: Fingerprint, as_witness: bool) -> bool {
        self.known(now).values().any(|one| {
            one.used_by == Some(machine) && one.open_until > now && one.is_for_witness == as_witness
        })
    }

    /// The node whose place this new one may take.
    #[must_use]
    pub fn replaced_by(&self, new: Fingerprint) -> Option<String> {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut of_new = known.values().filter(|one| one.used_by == Some(new));
        of_new.find_map(|one| one.replaces.clone())
    }

    fn known(&self, now: Instant) -> std::sync::MutexGuard<'_, BTreeMap<[u8; 32], Invitation>> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|_, invitation| invitation.open_until + REMEMBERED > now);
        known
    }
}

impl Invitation {
    fn is_open(&self, now: Instant) -> bool {
        self.used_by.is_none() && self.open_until > now
    }
}

#[cfg(test)]
mod tests {
    use super::{Fingerprint, Invitations, NotInvited, SECRETS_MAX, Token, TokenError};
    use quorum_core::Instant;
    use std::time::Duration;

    const QUARTER: Duration = Duration::from_secs(900);

    fn node(number: u8) -> Fingerprint {
        Fingerprint([number; 32])
    }

    fn invite(invitations: &Invitations, now: Instant) -> Token {
        let addresses = vec![
            "10.0.0.1:3344".parse().unwrap(),
            "[fd00::1]:3344".parse().unwrap(),
        ];
        invitations
            .invite(now, QUARTER, addresses, node(1))
            .unwrap()
    }

    fn start() -> Instant {
        Instant::since_zero(Duration::from_secs(100))
    }

    #[test]
    fn a_token_is_one_line_that_is_read_again() {
        let token = invite(&Invitations::default(), start());
        let line = token.to_string();
        assert!(!line.contains(char::is_whitespace), "{line}");
        assert_eq!(format!("{line}\n").parse(), Ok(token));
    }

    #[test]
    fn a_token_that_was_cut_short_is_told_as_such_wherever_it_ends() {
        let line = invite(&Invitations::default(), start()).to_string();
        for end in 1..line.len() {
            let cut = line[..end].parse::<Token>();
            assert_eq!(cut, Err(TokenError::CutShort), "{end} of {}", line.len());
        }
        assert_eq!("".parse::<Token>(), Err(TokenError::NotAToken));
        assert_eq!("hello".parse::<Token>(), Err(TokenError::NotAToken));
    }

    #[test]
    fn a_token_with_a_changed_character_is_refused() {
        let line = invite(&Invitations::default(), start()).to_string();
        for place in super::MARK.len()..line.len() {
            let mut changed = line.clone().into_bytes();
            changed[place] = if changed[place] == b'A' { b'B' } else { b'A' };
            let changed = String::from_utf8(changed).unwrap();
            assert!(changed.parse::<Token>().is_err(), "{place}");
        }
        assert_eq!(
            format!("{line}A").parse::<Token>(),
            Err(TokenError::Damaged)
        );
    }

    #[test]
    fn a_secret_serves_one_node_for_its_time() {
        let invitations = Invitations::default();
        let now = start();
        let secret = invite(&invitations, now).secret;
        assert_eq!(invitations.show(now, secret, node(2)), Ok(()));
        assert_eq!(
            invitations.show(now, secret, node(3)),
            Err(NotInvited::Used)
        );
        assert_eq!(
            invitations.show(now, secret, node(2)),
            Ok(()),
            "asked again"
        );
        let later = now + QUARTER;
        assert_eq!(
            invitations.show(later, secret, node(2)),
            Err(NotInvited::TooOld)
        );
        let elsewhere = Invitations::default();
        assert_eq!(
            elsewhere.show(now, secret, node(2)),
            Err(NotInvited::Unknown)
        );
        assert!(invitations.any(later));
        assert!(!invitations.any(later + super::REMEMBERED));
    }

    #[test]
    fn closed_invitations_make_room_for_new_ones_and_open_ones_do_not() {
        let invitations = Invitations::default();
        let now = start();
        let first = invite(&invitations, now);
        for _ in 1..SECRETS_MAX {
            invite(&invitations, now);
        }
        let address = vec!["10.0.0.1:3344".parse().unwrap()];
        let again = || invitations.invite(now, QUARTER, address.clone(), node(1));
        assert!(again().is_err());
        invitations.show(now, first.secret, node(2)).unwrap();
        assert!(again().is_ok());
    }

    #[test]
    fn no_secret_is_in_what_is_printed_for_a_log() {
        let token = invite(&Invitations::default(), start());
        let secret = format!("{:?}", token.secret.0);
        assert!(!format!("{token:?}").contains(&secret[1..20]));
    }
}
