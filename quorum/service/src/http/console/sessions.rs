//! Single-use links and browser sessions. A browser redeems a link to get a session.
//!
//! Sessions do not use cookies. A browser sends a cookie to every port of a host, and other users
//! of this machine may listen on the loopback too. Instead, the page keeps the session secret in
//! per-port storage and sends it in a header.

use data_encoding::BASE64URL_NOPAD;
use quorum_core::Instant;
use quorum_net::random;
use std::collections::VecDeque;
use std::io;
use std::time::Duration;

/// How long an unused link stays valid.
pub const LINK_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// Maximum number of login links, and separately of sessions. Above the limit, the oldest entry is
/// dropped.
const ENTRIES_MAX: usize = 64;

/// Secrets are compared by their hashes, so the time of a comparison reveals nothing.
type Hash = [u8; 32];

/// The unused login links and the active sessions.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    links: VecDeque<(Hash, Instant)>,
    sessions: VecDeque<Hash>,
}

impl Sessions {
    /// Creates a link and returns its secret.
    pub(super) fn create_link(&mut self, now: Instant) -> io::Result<String> {
        let secret = generate_secret()?;
        push_bounded(&mut self.links, (hash(&secret), now + LINK_LIFETIME));
        Ok(secret)
    }

    /// Redeems a single-use login link, and returns the secret of a new session.
    pub(super) fn redeem(&mut self, now: Instant, link: &str) -> Option<String> {
        let link = hash(link);
        let place = self.links.iter().position(|(known, _)| *known == link)?;
        self.links.remove(place).filter(|(_, end)| now < *end)?;
        let session = generate_secret().ok()?;
        push_bounded(&mut self.sessions, hash(&session));
        Some(session)
    }

    pub(super) fn is_valid(&self, session: &str) -> bool {
        self.sessions.contains(&hash(session))
    }

    pub(super) fn end(&mut self, session: &str) {
        let session = hash(session);
        self.sessions.retain(|known| *known != session);
    }
}

fn generate_secret() -> io::Result<String> {
    Ok(BASE64URL_NOPAD.encode(&random::bytes::<24>()?))
}

fn hash(secret: &str) -> Hash {
    random::sha256(secret.as_bytes())
}

fn push_bounded<T>(kept: &mut VecDeque<T>, new: T) {
    if kept.len() == ENTRIES_MAX {
        kept.pop_front();
    }
    kept.push_back(new);
}
