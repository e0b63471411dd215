//! The initiator's side of the login (RFC 7143 section 6.3), as a pure state machine.
//!
//! ```text
//!   start ──► Security ──(CHAP_A, CHAP_N/CHAP_R)──► Operational ──► LoggedIn
//!                └── any refusal or protocol violation ──► LoginError
//! ```
//!
//! Invariants:
//! * The login fails if the target must authenticate and does not.
//! * At most [`EXCHANGES_MAX`] requests are sent, whatever the target replies.

use crate::iscsi::chap::{self, Algorithm, Credentials};
use crate::iscsi::negotiation::{self, NegotiationError, Parameters, Preferences};
use crate::iscsi::pdu::{Isid, LoginRequest, LoginResponse, LoginStatus, Stage};
use crate::iscsi::serial::Serial;
use crate::iscsi::text::{Pairs, TextAssembler, TextError};

/// Maximum number of requests in one login. Mutual CHAP takes four. Without a limit, a target could
/// prolong the login forever.
const EXCHANGES_MAX: u32 = 16;

/// The names and credentials used in a login.
#[derive(Clone, Debug)]
pub struct Identity {
    /// This initiator's name.
    pub initiator: String,
    /// The initiator's part of the session identifier.
    pub isid: Isid,
    /// The target's name, which is empty for a discovery session.
    pub target: String,
    /// The initiator's credentials, or `None` to log in without authentication.
    pub credentials: Option<Credentials>,
    /// The credentials with which the target must authenticate.
    pub target_credentials: Option<Credentials>,
}

/// Why a login failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LoginError {
    /// The target refused the login.
    #[error("the target refused the login: {status}{}", refusal_hint(*.status, *.had_credentials))]
    Refused {
        /// The status in the login response.
        status: LoginStatus,
        /// Whether the initiator offered to authenticate.
        had_credentials: bool,
    },
    /// The target failed to authenticate.
    #[error("the target did not prove that it knows its CHAP secret, and may be an impostor")]
    TargetNotProven,
    /// The target requires an authentication method that the initiator did not offer.
    #[error("the target requires {0} for authentication")]
    Method(String),
    /// The target violated the protocol.
    #[error("the target violated the login protocol: {0}")]
    Protocol(String),
}

fn refusal_hint(status: LoginStatus, had_credentials: bool) -> &'static str {
    match status {
        LoginStatus::AUTHENTICATION_FAILURE if had_credentials => " (wrong CHAP name or secret)",
        LoginStatus::AUTHENTICATION_FAILURE => " (CHAP is required; use --chap-file)",
        _ => "",
    }
}

impl From<TextError> for LoginError {
    fn from(error: TextError) -> Self {
        Self::Protocol(error.to_string())
    }
}

impl From<NegotiationError> for LoginError {
    fn from(error: NegotiationError) -> Self {
        Self::Protocol(error.to_string())
    }
}

fn protocol_error(why: &str) -> LoginError {
    LoginError::Protocol(why.to_owned())
}

/// The result of a successful login.
#[derive(Clone, Debug)]
pub struct LoggedIn {
    /// The negotiated parameters.
    pub parameters: Parameters,
    /// The next CmdSN.
    pub cmd_sn: Serial,
    /// The last CmdSN that the target has room for.
    pub max_cmd_sn: Serial,
    /// The next StatSN that is expected.
    pub exp_stat_sn: Serial,
}

/// What to do next.
#[derive(Debug)]
pub enum Step {
    /// Send this request and wait for the response.
    Send(LoginRequest),
    /// The login is complete.
    LoggedIn(LoggedIn),
}

/// The current phase of the login.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// AuthMethod was sent.
    Method,
    /// CHAP_A was sent.
    Algorithm,
    /// CHAP_N and CHAP_R were sent.
    Proof,
    /// The operational parameters were sent.
    Operational,
}

/// A login in progress.
#[derive(Debug)]
pub struct Login {
    identity: Identity,
    preferences: Preferences,
    /// Random bytes for the challenge to the target.
    challenge: [u8; chap::CHALLENGE_BYTES],
    phase: Phase,
    parameters: Parameters,
    exchanges: u32,
    gather: TextAssembler,
    /// The only CHAP algorithm to offer, or `None` to offer all supported algorithms.
    only_algorithm: Option<Algorithm>,
    algorithm: Option<Algorithm>,
    /// The address to which the target redirected the login.
    moved_to: Option<String>,
    cmd_sn: Serial,
    exp_stat_sn: Serial,
}

impl Login {
    /// Starts a login. `challenge` must be random, and fresh for each login.
    #[must_use]
    pub fn start(
        identity: Identity,
        preferences: Preferences,
        challenge: [u8; chap::CHALLENGE_BYTES],
    ) -> (Self, LoginRequest) {
        let mut text = Pairs::new();
        text.push("InitiatorName", identity.initiator.clone());
        if identity.target.is_empty() {
            text.push("SessionType", "Discovery");
        } else {
            text.push("SessionType", "Normal");
            text.push("TargetName", identity.target.clone());
        }
        text.push(
            "AuthMethod",
            match (&identity.credentials, &identity.target_credentials) {
                (None, _) => "None",
                (Some(_), None) => "CHAP,None",
                (Some(_), Some(_)) => "CHAP",
            },
        );
        let mut login = Self {
            identity,
            preferences,
            challenge,
            phase: Phase::Method,
            parameters: Parameters::default(),
            exchanges: 0,
            gather: TextAssembler::default(),
            only_algorithm: None,
            algorithm: None,
            moved_to: None,
            cmd_sn: Serial(1),
            exp_stat_sn: Serial(0),
        };
        let request = login.request(Stage::Security, Some(Stage::Operational), &text);
        (login, request)
    }

    /// Offers only this CHAP algorithm, because older versions of LIO reject a list of algorithms.
    pub const fn offer_only(&mut self, algorithm: Algorithm) {
        self.only_algorithm = Some(algorithm);
    }

    /// Returns whether the login stopped after the initiator offered a list of CHAP algorithms, but
    /// before it used a secret. A retry with a single algorithm may then succeed.
    #[must_use]
    pub fn ended_at_algorithm_offer(&self) -> bool {
        self.phase == Phase::Algorithm && self.only_algorithm.is_none()
    }

    /// Returns the TargetAddress of a redirect (RFC 7143 11.13.5, status class 1).
    #[must_use]
    pub fn moved_to(&self) -> Option<&str> {
        self.moved_to.as_deref()
    }

    fn request(&mut self, current: Stage, next: Option<Stage>, text: &Pairs) -> LoginRequest {
        self.exchanges += 1;
        LoginRequest {
            current,
            next,
            isid: self.identity.isid,
            cmd_sn: self.cmd_sn,
            exp_stat_sn: self.exp_stat_sn,
            text: text.emit(),
            ..LoginRequest::default()
        }
    }

    /// Handles the target's response.
    ///
    /// # Errors
    /// [`LoginError`], after which the connection is unusable.
    pub fn handle(&mut self, response: &LoginResponse) -> Result<Step, LoginError> {
        if !response.status.is_success() {
            if response.status.is_redirection()
                && let Some(text) = self.gather.push(&response.text, false)?
            {
                self.moved_to = text.get("TargetAddress").map(str::to_owned);
            }
            return Err(self.refusal_error(response.status));
        }
        if self.exchanges >= EXCHANGES_MAX {
            return Err(protocol_error("too many login exchanges"));
        }
        self.exp_stat_sn = response.counters.stat_sn.next();
        let Some(answers) = self.gather.push(&response.text, response.more)? else {
            let stage = match self.phase {
                Phase::Method | Phase::Algorithm | Phase::Proof => Stage::Security,
                Phase::Operational => Stage::Operational,
            };
            return Ok(Step::Send(self.request(stage, None, &Pairs::new())));
        };
        match self.phase {
            Phase::Method => self.handle_method_response(response, &answers),
            Phase::Algorithm => self.handle_challenge(&answers),
            Phase::Proof => self.handle_proof_response(response, &answers),
            Phase::Operational => self.handle_operational_response(response, &answers),
        }
    }

    /// Converts the target's refusal to an error. The error suggests a wrong CHAP secret only if
    /// the login has already used the secret.
    fn refusal_error(&self, status: LoginStatus) -> LoginError {
        let had_credentials = self.identity.credentials.is_some();
        let required_method = match self.phase {
            Phase::Method => "a different initiator or a method other than CHAP",
            Phase::Algorithm => "a CHAP algorithm other than MD5 or SHA-256",
            Phase::Proof | Phase::Operational => "",
        };
        if status == LoginStatus::AUTHENTICATION_FAILURE
            && had_credentials
            && !required_method.is_empty()
        {
            return LoginError::Method(required_method.to_owned());
        }
        LoginError::Refused {
            status,
            had_credentials,
        }
    }

    fn handle_method_response(
        &mut self,
        response: &LoginResponse,
        answers: &Pairs,
    ) -> Result<Step, LoginError> {
        match (answers.get("AuthMethod"), &self.identity.credentials) {
            (Some("CHAP"), Some(_)) => {
                let mut text = Pairs::new();
                text.push(
                    "CHAP_A",
                    self.only_algorithm
                        .map_or(Algorithm::OFFER, Algorithm::number),
                );
                self.phase = Phase::Algorithm;
                Ok(Step::Send(self.request(Stage::Security, None, &text)))
            }
            // A target without authentication may omit `AuthMethod`.
            (Some("None") | None, _) if self.identity.target_credentials.is_none() => {
                self.enter_operational_stage(response)
            }
            (Some("None") | None, _) => Err(LoginError::TargetNotProven),
            (Some(method), _) => Err(LoginError::Method(method.to_owned())),
        }
    }

    /// Handles the target's choice of algorithm and its challenge.
    fn handle_challenge(&mut self, answers: &Pairs) -> Result<Step, LoginError> {
        let Some(credentials) = &self.identity.credentials else {
            return Err(protocol_error(
                "the target selected CHAP, which this initiator did not offer",
            ));
        };
        let algorithm = answers
            .get("CHAP_A")
            .and_then(Algorithm::from_number)
            .filter(|chosen| self.only_algorithm.is_none_or(|only| only == *chosen))
            .ok_or_else(|| {
                protocol_error(
                    "CHAP_A is missing, or names an algorithm that this initiator did not offer",
                )
            })?;
        let id = chap_id(answers).ok_or_else(|| protocol_error("no CHAP_I"))?;
        let challenge = answers
            .get("CHAP_C")
            .and_then(chap::decode)
            .ok_or_else(|| protocol_error("no CHAP_C"))?;
        let mut text = Pairs::new();
        text.push("CHAP_N", credentials.name.clone());
        let proof = algorithm.response(id, &credentials.secret, &challenge);
        text.push("CHAP_R", chap::encode(&proof));
        if self.identity.target_credentials.is_some() {
            // Our challenge must differ from the target's challenge. Equal challenges would allow a
            // reflection attack (RFC 7143 12.1.3).
            if challenge == self.challenge {
                return Err(LoginError::TargetNotProven);
            }
            text.push("CHAP_I", self.challenge[0].to_string());
            text.push("CHAP_C", chap::encode(&self.challenge));
        }
        self.algorithm = Some(algorithm);
        self.phase = Phase::Proof;
        Ok(Step::Send(self.request(
            Stage::Security,
            Some(Stage::Operational),
            &text,
        )))
    }

    fn handle_proof_response(
        &mut self,
        response: &LoginResponse,
        answers: &Pairs,
    ) -> Result<Step, LoginError> {
        if let (Some(expected), Some(algorithm)) =
            (&self.identity.target_credentials, self.algorithm)
        {
            let proof = algorithm.response(self.challenge[0], &expected.secret, &self.challenge);
            let given = answers.get("CHAP_R").and_then(chap::decode);
            let proven = answers.get("CHAP_N") == Some(&expected.name)
                && given.is_some_and(|given| chap::constant_time_eq(&given, &proof));
            if !proven {
                return Err(LoginError::TargetNotProven);
            }
        }
        self.enter_operational_stage(response)
    }

    fn enter_operational_stage(&mut self, response: &LoginResponse) -> Result<Step, LoginError> {
        match response.next {
            Some(Stage::Operational) => {}
            Some(Stage::FullFeature) => {
                return Err(protocol_error("the negotiation stage was skipped"));
            }
            Some(Stage::Security) | None => {
                return Err(protocol_error("the security stage did not complete"));
            }
        }
        let mut text = Pairs::new();
        negotiation::offer(&self.preferences, &mut text);
        self.phase = Phase::Operational;
        Ok(Step::Send(self.request(
            Stage::Operational,
            Some(Stage::FullFeature),
            &text,
        )))
    }

    fn handle_operational_response(
        &mut self,
        response: &LoginResponse,
        answers: &Pairs,
    ) -> Result<Step, LoginError> {
        negotiation::apply_target_replies(answers, &self.preferences, &mut self.parameters)?;
        if response.next.is_none() {
            // The target is still negotiating. Its values so far are in `parameters`.
            return Ok(Step::Send(self.request(
                Stage::Operational,
                Some(Stage::FullFeature),
                &Pairs::new(),
            )));
        }
        if response.tsih == 0 {
            return Err(protocol_error("missing session handle"));
        }
        Ok(Step::LoggedIn(LoggedIn {
            parameters: self.parameters,
            cmd_sn: self.cmd_sn,
            max_cmd_sn: response.counters.max_cmd_sn,
            exp_stat_sn: self.exp_stat_sn,
        }))
    }
}

fn chap_id(pairs: &Pairs) -> Option<u8> {
    crate::iscsi::text::number(pairs.get("CHAP_I")?).and_then(|id| u8::try_from(id).ok())
}
