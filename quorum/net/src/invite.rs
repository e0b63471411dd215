//! Invitations: how a new node and the cluster establish mutual trust.
//!
//! ```text
//!   qctl1_ BASE64( length, { addresses, fingerprint, secret }, checksum )
//! ```
//!
//! An invitation token is a single line, so it can be piped. The new node trusts the peer whose key
//! matches the token's fingerprint. The cluster trusts the peer that presents the token's secret.
//! The inviting node keeps a hash of the secret in memory only, so restarting its service
//! invalidates all invitations.
//!
//! Invariants:
//! * a secret admits only the first node that presents it, which may present it again if it got no
//!   reply;
//! * secrets are never stored, and are printed only by [`Token`]'s own `Display`;
//! * a truncated token is distinguished from a corrupted one.

use crate::identity::Fingerprint;
use crate::random;
use data_encoding::BASE64URL_NOPAD;
use minicbor::{Decode, Encode};
use quorum_core::{Instant, wire};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, io};

/// The prefix of every token of this version.
const PREFIX: &str = "qctl1_";

/// Maximum number of addresses in a token.
const ADDRESSES_MAX: usize = 16;

/// Maximum length of a token. Each address takes less than 64 bytes.
const TOKEN_BYTES_MAX: usize = 2048;

/// Maximum number of invitations that a node remembers, including used and expired ones.
const INVITATIONS_MAX: usize = 64;

/// Maximum validity of an invitation, so that a token found in an old file a week later is useless.
const VALIDITY_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// How long an invitation is remembered after it expires, to distinguish "used" and "too old" from
/// "unknown".
const RETENTION: Duration = Duration::from_secs(24 * 3600);

/// The secret that a joining node presents.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Secret(pub(crate) [u8; 16]);

/// Everything a new node needs to join. Its `Display` is the one line that `qctl cluster join`
/// reads.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    pub(crate) addresses: Vec<SocketAddr>,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) secret: Secret,
    /// Whether the inviting node recognises a returning machine that presents a new key.
    pub(crate) takes_new_key: bool,
}

/// Omits the secret.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token")
            .field("addresses", &self.addresses)
            .field("fingerprint", &self.fingerprint)
            .finish_non_exhaustive()
    }
}

/// Why a string is not a valid token.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TokenError {
    /// The token prefix is missing.
    #[error(
        "invalid invitation: expected a line that starts with {PREFIX}, as printed by \
        `qctl cluster invite`"
    )]
    NotAToken,
    /// The token is truncated.
    #[error("the invitation is truncated; copy the whole line")]
    CutShort,
    /// The token is corrupted.
    #[error("the invitation is corrupted; copy it again")]
    Damaged,
    /// The token is intact, but this program does not understand it.
    #[error("cannot parse the invitation ({0}); this qctl may be older than the cluster's")]
    Unknown(String),
}

/// The wire format of a token's fields.
#[derive(Encode, Decode)]
struct Fields {
    #[n(0)]
    addresses: Vec<String>,
    #[cbor(n(1), with = "minicbor::bytes")]
    fingerprint: [u8; 32],
    #[cbor(n(2), with = "minicbor::bytes")]
    secret: [u8; 16],
    /// Absent up to version 0.1.5.
    #[n(3)]
    takes_new_key: Option<bool>,
}

impl Token {
    /// Returns the addresses at which the new node reaches the cluster.
    #[must_use]
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    /// Returns the fingerprint of the inviting node.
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
            takes_new_key: self.takes_new_key.then_some(true),
        });
        let length = u16::try_from(fields.len()).map_err(|_too_long| fmt::Error)?;
        let mut bytes = length.to_be_bytes().to_vec();
        bytes.extend(&fields);
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        write!(f, "{PREFIX}{}", BASE64URL_NOPAD.encode(&bytes))
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let text = text.trim();
        let Some(digits) = text.strip_prefix(PREFIX) else {
            // The line may have been truncated within the prefix.
            let cut = !text.is_empty() && PREFIX.starts_with(text);
            return Err(if cut {
                TokenError::CutShort
            } else {
                TokenError::NotAToken
            });
        };
        if digits.len() > TOKEN_BYTES_MAX || !digits.is_ascii() {
            return Err(TokenError::Damaged);
        }
        // Decode only complete groups of four digits, so that the length is readable from truncated
        // text.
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
        Self::from_fields(
            minicbor::decode(fields).map_err(|why| TokenError::Unknown(why.to_string()))?,
        )
    }
}

impl Token {
    fn from_fields(fields: Fields) -> Result<Self, TokenError> {
        let addresses: Result<Vec<SocketAddr>, _> =
            fields.addresses.iter().map(|text| text.parse()).collect();
        let addresses = addresses.map_err(|_why| TokenError::Unknown("invalid address".into()))?;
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
            takes_new_key: fields.takes_new_key == Some(true),
        })
    }
}

/// Why a secret was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotInvited {
    /// Another node has used the invitation.
    #[error("this single-use invitation was already used by another node; create a new one")]
    Used,
    /// The invitation has expired.
    #[error("the invitation has expired; create a new one")]
    TooOld,
    /// This node did not issue the invitation, or its service has restarted since.
    #[error(
        "unknown invitation (the inviting node's service may have restarted); create a new one"
    )]
    Unknown,
}

/// Why an invitation could not be created.
#[derive(Debug, thiserror::Error)]
pub enum InviteError {
    /// Too many invitations are open.
    #[error("{INVITATIONS_MAX} invitations are already open; wait until one is used or expires")]
    TooMany,
    /// The token would have no addresses, or too many.
    #[error("an invitation must have between 1 and {ADDRESSES_MAX} addresses, not {0}")]
    Addresses(usize),
    /// The requested validity is too long.
    #[error("an invitation can be valid for at most 7 days")]
    TooLong,
    /// The OS cannot provide random numbers.
    #[error("cannot generate a secret: {0}")]
    Random(#[from] io::Error),
}

/// The invitations that a node has issued. Clones of this value share the same invitations.
#[derive(Clone, Default)]
pub struct Invitations(Arc<Mutex<BTreeMap<[u8; 32], Invitation>>>);

struct Invitation {
    open_until: Instant,
    used_by: Option<Fingerprint>,
    /// The key under which the cluster lists the joiner, if that is not `used_by`.
    kept_key: Option<Fingerprint>,
    /// The node that the joiner replaces.
    replaces: Option<String>,
    is_for_witness: bool,
}

/// Omits the hashes of the secrets.
impl fmt::Debug for Invitations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Invitations").finish_non_exhaustive()
    }
}

impl Invitations {
    /// Creates an invitation that is valid for `open_for`. The addresses and the fingerprint
    /// identify the node that the joiner must contact.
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
        if open_for > VALIDITY_MAX {
            return Err(InviteError::TooLong);
        }
        let secret = Secret(random::bytes()?);
        let mut known = self.lock_and_prune(now);
        if known.len() >= INVITATIONS_MAX {
            known.retain(|_, invitation| invitation.is_open(now));
        }
        if known.len() >= INVITATIONS_MAX {
            return Err(InviteError::TooMany);
        }
        let invitation = Invitation {
            open_until: now + open_for,
            used_by: None,
            kept_key: None,
            replaces: None,
            is_for_witness: false,
        };
        known.insert(random::sha256(&secret.0), invitation);
        Ok(Token {
            addresses,
            fingerprint,
            secret,
            takes_new_key: true,
        })
    }

    /// Returns whether this node remembers any invitation. If not, it need not reply to unknown
    /// peers.
    pub(crate) fn remembers_any(&self, now: Instant) -> bool {
        !self.lock_and_prune(now).is_empty()
    }

    /// Validates a secret that a node presents, and binds the invitation to that node.
    pub(crate) fn redeem(
        &self,
        now: Instant,
        secret: Secret,
        by: Fingerprint,
    ) -> Result<(), NotInvited> {
        let mut known = self.lock_and_prune(now);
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

    /// Makes the machine that joins with this token replace `node`, which is permanently gone.
    pub fn set_node_to_replace(&self, token: &Token, node: String) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(invitation) = known.get_mut(&random::sha256(&token.secret.0)) {
            invitation.replaces = Some(node);
        }
    }

    /// Restricts this invitation to admitting a witness instead of a node.
    pub fn reserve_for_witness(&self, token: &Token) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(invitation) = known.get_mut(&random::sha256(&token.secret.0)) {
            invitation.is_for_witness = true;
        }
    }

    /// Returns whether `machine` has presented an invitation that is still valid for the given role
    /// (witness or node).
    pub fn allows(&self, now: Instant, machine: Fingerprint, as_witness: bool) -> bool {
        self.lock_and_prune(now).values().any(|one| {
            one.used_by == Some(machine) && one.open_until > now && one.is_for_witness == as_witness
        })
    }

    /// Returns the node that the joining machine `new` may replace.
    #[must_use]
    pub fn replaced_by(&self, new: Fingerprint) -> Option<String> {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut of_new = known.values().filter(|one| one.used_by == Some(new));
        of_new.find_map(|one| one.replaces.clone())
    }

    fn lock_and_prune(
        &self,
        now: Instant,
    ) -> std::sync::MutexGuard<'_, BTreeMap<[u8; 32], Invitation>> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|_, invitation| invitation.open_until + RETENTION > now);
        known
    }
}

impl Invitation {
    fn is_open(&self, now: Instant) -> bool {
        self.used_by.is_none() && self.open_until > now
    }
}

impl Invitations {
    /// Notes that the machine which has presented `key` stays listed under `kept`.
    pub fn note_kept_key(&self, now: Instant, key: Fingerprint, kept: Fingerprint) {
        let mut known = self.lock_and_prune(now);
        for one in known.values_mut().filter(|one| one.used_by == Some(key)) {
            one.kept_key = Some(kept);
        }
    }

    /// Ends the invitations that `machine` has used, so that it cannot return with one of them.
    pub fn revoke_used(&self, now: Instant, machine: Fingerprint) {
        let mut known = self.lock_and_prune(now);
        for one in known
            .values_mut()
            .filter(|one| [one.used_by, one.kept_key].contains(&Some(machine)))
        {
            (one.open_until, one.replaces) = (one.open_until.min(now), None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Fingerprint, INVITATIONS_MAX, Invitations, NotInvited, Token, TokenError};
    use quorum_core::Instant;
    use std::time::Duration;

    const QUARTER_HOUR: Duration = Duration::from_secs(900);

    fn node(number: u8) -> Fingerprint {
        Fingerprint([number; 32])
    }

    fn invite(invitations: &Invitations, now: Instant) -> Token {
        let addresses = vec![
            "10.0.0.1:3344".parse().unwrap(),
            "[fd00::1]:3344".parse().unwrap(),
        ];
        invitations
            .invite(now, QUARTER_HOUR, addresses, node(1))
            .unwrap()
    }

    fn start() -> Instant {
        Instant::since_zero(Duration::from_secs(100))
    }

    #[test]
    fn token_round_trips_as_one_line() {
        let token = invite(&Invitations::default(), start());
        let line = token.to_string();
        assert!(!line.contains(char::is_whitespace), "{line}");
        assert_eq!(format!("{line}\n").parse(), Ok(token));
    }

    #[test]
    fn truncated_token_is_detected_at_every_length() {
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
        for place in super::PREFIX.len()..line.len() {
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
    fn secret_admits_one_node_until_it_expires() {
        let invitations = Invitations::default();
        let now = start();
        let secret = invite(&invitations, now).secret;
        assert_eq!(invitations.redeem(now, secret, node(2)), Ok(()));
        assert_eq!(
            invitations.redeem(now, secret, node(3)),
            Err(NotInvited::Used)
        );
        assert_eq!(
            invitations.redeem(now, secret, node(2)),
            Ok(()),
            "asked again"
        );
        let later = now + QUARTER_HOUR;
        assert_eq!(
            invitations.redeem(later, secret, node(2)),
            Err(NotInvited::TooOld)
        );
        let elsewhere = Invitations::default();
        assert_eq!(
            elsewhere.redeem(now, secret, node(2)),
            Err(NotInvited::Unknown)
        );
        assert!(invitations.remembers_any(later));
        assert!(!invitations.remembers_any(later + super::RETENTION));
    }

    #[test]
    fn closed_invitations_make_room_for_new_ones_and_open_ones_do_not() {
        let invitations = Invitations::default();
        let now = start();
        let first = invite(&invitations, now);
        for _ in 1..INVITATIONS_MAX {
            invite(&invitations, now);
        }
        let address = vec!["10.0.0.1:3344".parse().unwrap()];
        let again = || invitations.invite(now, QUARTER_HOUR, address.clone(), node(1));
        assert!(again().is_err());
        invitations.redeem(now, first.secret, node(2)).unwrap();
        assert!(again().is_ok());
    }

    #[test]
    fn debug_output_omits_the_secret() {
        let token = invite(&Invitations::default(), start());
        let secret = format!("{:?}", token.secret.0);
        assert!(!format!("{token:?}").contains(&secret[1..20]));
    }
}
