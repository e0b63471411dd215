//! Authenticates and authorizes each request from the network.

use super::certificate::Certificate;
use super::delays::WrongTokenDelays;
use super::policy::{Policy, check_right, hash_of_well_formed};
use super::sessions::Sessions;
use super::site::forbidden;
use super::{sessions, site};
use crate::base::client::incoming::{Ingress, RequesterIdentity, Verb};
use crate::http::body::read_body;
use crate::http::intake::{Intake, ReplyTimer, Target};
use crate::http::response::{Refusal, ResponseBody, document_response, response};
use crate::http::{admin_bytes_max, console};
use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, HeaderValue, SET_COOKIE, WWW_AUTHENTICATE};
use hyper::{HeaderMap, Request, Response, StatusCode};
use quorum_api::admin::Problem;
use quorum_api::requests::{Caller, LogIn, LogOut, May, WhoAmI};
use quorum_core::change::code;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::watch;

/// Maximum body size of a login, which needs no authentication.
const LOGIN_BYTES_MAX: usize = 1024;

/// Maximum body size for a caller without administrative rights.
const NON_ADMIN_BODY_BYTES_MAX: usize = 64 * 1024;

/// A user ID that belongs to no user. A request with this ID cannot read secrets.
const NO_USER: u32 = u32::MAX;

/// The state that all connections share.
pub(super) struct Gate {
    policy: watch::Receiver<Arc<Policy>>,
    intake: Arc<Intake>,
    sessions: Mutex<Sessions>,
    delays: Mutex<WrongTokenDelays>,
}

/// The other end of one connection.
pub(super) struct Peer {
    from: IpAddr,
    /// The local address to which the peer connected.
    local: IpAddr,
    certificate: Arc<Certificate>,
    /// The credential with which the last request was admitted.
    admitted: Mutex<Option<Credential>>,
    clock: ReplyTimer,
}

impl Peer {
    pub(super) fn new(from: IpAddr, local: IpAddr, certificate: Arc<Certificate>) -> Self {
        Self {
            from,
            local: local.to_canonical(),
            certificate,
            admitted: Mutex::default(),
            clock: ReplyTimer::default(),
        }
    }

    fn accepts_host(&self, host: &str) -> bool {
        host.parse() == Ok(self.local) || self.certificate.is_valid_for_host(host)
    }
}

/// The hash of the credential that a request presents.
#[derive(Clone)]
enum Credential {
    Token(String),
    Session(String),
}

impl Gate {
    pub(super) fn new(policy: watch::Receiver<Arc<Policy>>, intake: Arc<Intake>) -> Self {
        Self {
            policy,
            intake,
            sessions: Mutex::default(),
            delays: Mutex::default(),
        }
    }

    pub(super) async fn respond(
        &self,
        peer: &Peer,
        request: Request<Incoming>,
    ) -> Response<ResponseBody> {
        let result = self.authorize_and_handle(peer, request).await;
        let mut response = result.unwrap_or_else(Refusal::into_response);
        let is_unauthorized = response.status() == StatusCode::UNAUTHORIZED;
        let headers = response.headers_mut();
        for (name, value) in console::HEADERS {
            headers.insert(name, HeaderValue::from_static(value));
        }
        if is_unauthorized {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }

    /// Returns whether the last request's credential is still valid. Returns `None` if that request
    /// was not authenticated.
    pub(super) fn is_still_valid(&self, peer: &Peer) -> Option<bool> {
        let credential = lock_mutex(&peer.admitted).clone()?;
        Some(self.caller(&credential).is_some())
    }

    async fn authorize_and_handle(
        &self,
        peer: &Peer,
        request: Request<Incoming>,
    ) -> Result<Response<ResponseBody>, Refusal> {
        *lock_mutex(&peer.admitted) = None;
        let (head, body) = request.into_parts();
        site::check_host_and_origin(&head.headers, |host| peer.accepts_host(host))?;
        let target = Target::of(&head)?.with_scrape_alias();
        if !target.is_versioned {
            let asset = console::asset(&target.path).filter(|_| target.verb == Verb::Get);
            let asset = asset.ok_or_else(Target::not_found)?;
            let bytes = ResponseBody::Whole(Bytes::from_static(asset.bytes));
            return Ok(response(StatusCode::OK, asset.content_type, bytes));
        }
        if target.is::<LogIn>() {
            let body = read_body(body, LOGIN_BYTES_MAX).await?;
            return self.log_in(peer, &body).await;
        }
        let (credential, caller) = self.identify(peer, &head.headers, target.verb).await?;
        check_rights(&caller, &target)?;
        if target.is::<LogOut>() {
            let Credential::Session(id) = credential else {
                return Ok(document_response(&caller));
            };
            return Ok(response_with_cookie(
                &caller,
                &lock_mutex(&self.sessions).end(&id),
            ));
        }
        *lock_mutex(&peer.admitted) = Some(credential);
        if target.is::<WhoAmI>() {
            return Ok(document_response(&caller));
        }
        let (uid, bytes_max) = match caller.may {
            May::Administer => (nix::unistd::geteuid().as_raw(), admin_bytes_max(&target)),
            May::Look | May::Operate => (NO_USER, NON_ADMIN_BODY_BYTES_MAX),
        };
        let body = read_body(body, bytes_max).await?;
        if self.is_still_valid(peer) != Some(true) {
            return Err(wrong_token());
        }
        let name = format!("token:{}@{}", caller.name, self.policy.borrow().node);
        let who = RequesterIdentity { uid, name };
        self.intake
            .dispatch(&peer.clock, who, Ingress::Token, target, body)
            .await
    }

    async fn identify(
        &self,
        peer: &Peer,
        headers: &HeaderMap,
        verb: Verb,
    ) -> Result<(Credential, Caller), Refusal> {
        if let Some(line) = headers.get(AUTHORIZATION) {
            let words = line.to_str().ok().and_then(|line| line.split_once(' '));
            let words = words.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
            let (hash, caller) = self.check_token(peer, words.unwrap_or_default().1).await?;
            return Ok((Credential::Token(hash), caller));
        }
        let session = sessions::session_id_from_cookie(headers).map(Credential::Session);
        let session = session.ok_or_else(|| unauthorized("this request needs a token"))?;
        site::check_session(headers, verb == Verb::Post)?;
        let caller = self
            .caller(&session)
            .ok_or_else(|| unauthorized("the session has ended"))?;
        Ok((session, caller))
    }

    async fn log_in(&self, peer: &Peer, body: &[u8]) -> Result<Response<ResponseBody>, Refusal> {
        // Discard the parser's error, which may quote the token.
        let LogIn { token } = serde_json::from_slice(body).map_err(|_quotes| {
            Problem::new(
                code::USAGE,
                "invalid login request",
                r#"send {"token": "…"}"#,
            )
        })?;
        let (hash, caller) = self.check_token(peer, &token).await?;
        let cookie = lock_mutex(&self.sessions).begin(Instant::now(), &hash);
        let cookie = cookie.map_err(|why| Problem::new(2, why.to_string(), "try again"))?;
        Ok(response_with_cookie(&caller, &cookie))
    }

    /// Returns the hash and caller of a valid token. Rejects an invalid token, after the delay that
    /// applies to the peer's address.
    async fn check_token(&self, peer: &Peer, token: &str) -> Result<(String, Caller), Refusal> {
        if self.policy.borrow().is_outdated {
            let what = "this node has been cut off from its cluster for too long to verify a token";
            return Err(Problem::new(2, what, "ask another node, or use qctl on this one").into());
        }
        if let Some(hash) = hash_of_well_formed(token.trim())
            && let Some(caller) = self.caller_of_token(&hash)
        {
            return Ok((hash, caller));
        }
        let delay = lock_mutex(&self.delays).record_wrong_token(Instant::now(), peer.from);
        tokio::time::sleep(delay).await;
        Err(wrong_token())
    }

    fn caller(&self, credential: &Credential) -> Option<Caller> {
        match credential {
            Credential::Token(hash) => self.caller_of_token(hash),
            Credential::Session(id) => {
                let hash = lock_mutex(&self.sessions).resume(Instant::now(), id)?;
                self.caller_of_token(&hash)
            }
        }
    }

    fn caller_of_token(&self, hash: &str) -> Option<Caller> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
        let wall_ms = u64::try_from(now.as_millis()).ok()?;
        let policy = self.policy.borrow();
        let token = policy.tokens.get(hash);
        let token = token.filter(|token| token.is_valid(wall_ms) && !policy.is_outdated)?;
        Some(token.caller.clone())
    }
}

/// Checks that the caller has permission for every route that matches the path. Rejects a path that
/// matches no route.
fn check_rights(caller: &Caller, target: &Target) -> Result<(), Refusal> {
    let mut routes = target.routes().peekable();
    routes.peek().ok_or_else(Target::not_found)?;
    let checked = routes.try_for_each(|route| check_right(caller, route, target.route_path()));
    checked.map_err(|why| {
        forbidden(
            why,
            "ask an administrator for another token: qctl access grant",
        )
    })
}

fn response_with_cookie(caller: &Caller, cookie: &str) -> Response<ResponseBody> {
    let mut response = document_response(caller);
    // Cannot fail: the cookie has only letters, digits and punctuation.
    if let Ok(cookie) = HeaderValue::from_str(cookie) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}

fn wrong_token() -> Refusal {
    unauthorized("the token is invalid, expired or revoked")
}

fn unauthorized(what: &str) -> Refusal {
    let next = "log in with a token, or send it as `Authorization: Bearer TOKEN`; create one \
        with qctl access grant";
    Refusal::new(
        StatusCode::UNAUTHORIZED,
        Problem::new(code::REFUSED, what, next),
    )
}

fn lock_mutex<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
