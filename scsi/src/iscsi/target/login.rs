//! The target's side of the login (RFC 7143 section 6.3): access control and negotiation, as a pure
//! state machine.
//!
//! Invariants:
//! * An initiator is refused if it is not allowed, names another target, or has not passed required
//!   authentication.
//! * Stages only advance, and every key gets one reply.
//! * A login is limited to [`EXCHANGES_MAX`] requests and a bounded amount of text.

use crate::iscsi::chap::{self, Algorithm};
use crate::iscsi::keyring::Keyring;
use crate::iscsi::name::check_name;
use crate::iscsi::negotiation::{self, Parameters, Preferences};
use crate::iscsi::pdu::{Counters, Isid, LoginRequest, LoginResponse, LoginStatus, Stage};
use crate::iscsi::serial::Serial;
use crate::iscsi::text::{NOT_UNDERSTOOD, Pairs, REJECT, TextAssembler, number};

/// How many requests one login may take.
const EXCHANGES_MAX: u32 = 32;

/// The settings against which a login is validated.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules<'a> {
    /// This target's name.
    pub target: &'a str,
    /// The initiators that may log in. An empty list allows all.
    pub allowed: &'a [String],
    /// The CHAP secrets. If the keyring has a secret for any initiator, every initiator must
    /// authenticate.
    pub keyring: &'a Keyring,
    /// The preferred values for parameter negotiation.
    pub wishes: &'a Preferences,
}

/// The result of a successful login.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct AcceptedLogin {
    /// The initiator's name.
    pub initiator: String,
    /// The ISID of the initiator port.
    pub isid: Isid,
    /// Whether this is a discovery session.
    pub discovery: bool,
    /// The negotiated parameters.
    pub parameters: Parameters,
    /// The next CmdSN.
    pub exp_cmd_sn: Serial,
    /// The next StatSN.
    pub stat_sn: Serial,
    /// The connection's identifier.
    pub connection: u16,
}

/// What to do with a request.
#[derive(Debug)]
pub(super) enum Verdict {
    /// Send this response and continue the login.
    Continue(LoginResponse),
    /// Send this response and close the connection.
    Refuse(LoginResponse),
    /// Send this response once the session has been assigned a TSIH.
    Admit(Box<AcceptedLogin>, LoginResponse),
}

/// The authentication state.
#[derive(Clone, PartialEq, Eq, Debug)]
enum ChapState {
    /// No method has been negotiated yet.
    NotStarted,
    /// CHAP was chosen.
    Chosen,
    /// The challenge was sent.
    Challenged(Algorithm),
    /// The initiator has authenticated, or is not required to.
    Authenticated,
}

/// A login under way.
#[derive(Debug)]
pub(super) struct Login {
    challenge: [u8; chap::CHALLENGE_BYTES],
    stage: Stage,
    chap: ChapState,
    initiator: Option<String>,
    discovery: bool,
    /// Whether the portal group tag has been sent.
    portal_group_sent: bool,
    /// Whether our MaxRecvDataSegmentLength has been sent.
    segment_length_sent: bool,
    parameters: Parameters,
    gather: TextAssembler,
    exchanges: u32,
    stat_sn: Serial,
}

impl Login {
    /// Starts a login on a new connection. `challenge` must be random.
    pub(super) fn new(challenge: [u8; chap::CHALLENGE_BYTES]) -> Self {
        Self {
            challenge,
            stage: Stage::Security,
            chap: ChapState::NotStarted,
            initiator: None,
            discovery: false,
            portal_group_sent: false,
            segment_length_sent: false,
            parameters: Parameters::default(),
            gather: TextAssembler::default(),
            exchanges: 0,
            stat_sn: Serial(1),
        }
    }

    /// Handles one login request.
    pub(super) fn handle(&mut self, request: &LoginRequest, rules: &Rules<'_>) -> Verdict {
        self.exchanges += 1;
        let mut text = Pairs::new();
        let step = self.step(request, rules, &mut text);
        let (next, status) = match step {
            Ok(next) => (next, LoginStatus::SUCCESS),
            Err(status) => (None, status),
        };
        let response = LoginResponse {
            current: request.current,
            next,
            isid: request.isid,
            tsih: request.tsih,
            task_tag: request.task_tag,
            counters: Counters {
                stat_sn: self.stat_sn,
                exp_cmd_sn: request.cmd_sn,
                max_cmd_sn: request.cmd_sn,
            },
            status,
            text: text.emit(),
            ..LoginResponse::default()
        };
        self.stat_sn = self.stat_sn.next();
        if !status.is_success() {
            return Verdict::Refuse(response);
        }
        match (next, &self.initiator) {
            (Some(Stage::FullFeature), Some(initiator)) => Verdict::Admit(
                Box::new(AcceptedLogin {
                    initiator: initiator.clone(),
                    isid: request.isid,
                    discovery: self.discovery,
                    parameters: self.parameters,
                    exp_cmd_sn: request.cmd_sn,
                    stat_sn: self.stat_sn,
                    connection: request.connection,
                }),
                response,
            ),
            _ => Verdict::Continue(response),
        }
    }

    /// Appends the replies to `text`, and returns the next stage, if any.
    fn step(
        &mut self,
        request: &LoginRequest,
        rules: &Rules<'_>,
        text: &mut Pairs,
    ) -> Result<Option<Stage>, LoginStatus> {
        if request.version_min > 0 {
            return Err(LoginStatus::UNSUPPORTED_VERSION);
        }
        if self.exchanges > EXCHANGES_MAX || request.current < self.stage {
            return Err(LoginStatus::INVALID_DURING_LOGIN);
        }
        self.stage = request.current;
        let gathered = self.gather.push(&request.text, request.more);
        let Some(offer) = gathered.map_err(|_| LoginStatus::INITIATOR_ERROR)? else {
            return Ok(None);
        };
        if offer.repeated().is_some() {
            return Err(LoginStatus::INITIATOR_ERROR);
        }
        if self.initiator.is_none() {
            self.identify_initiator(&offer, rules)?;
        }
        if !self.portal_group_sent {
            self.portal_group_sent = true;
            if !self.discovery {
                text.push("TargetPortalGroupTag", super::TARGET_PORT.to_string());
            }
        }
        match request.current {
            Stage::Security => self.authenticate(&offer, rules, text)?,
            Stage::Operational | Stage::FullFeature => {
                if self.chap != ChapState::Authenticated && !rules.keyring.initiators.is_empty() {
                    return Err(LoginStatus::AUTHENTICATION_FAILURE);
                }
                self.chap = ChapState::Authenticated;
            }
        }
        negotiation::respond(&offer, rules.wishes, &mut self.parameters, text)
            .map_err(|_| LoginStatus::INITIATOR_ERROR)?;
        if request.current == Stage::Operational && !self.segment_length_sent {
            self.segment_length_sent = true;
            let bytes = rules.wishes.receive_bytes_max;
            text.push("MaxRecvDataSegmentLength", bytes.to_string());
        }
        let next = request
            .next
            .filter(|_| self.chap == ChapState::Authenticated);
        if let Some(next) = next {
            self.stage = next;
        }
        Ok(next)
    }

    /// Validates the initiator name, session type and target name.
    fn identify_initiator(&mut self, offer: &Pairs, rules: &Rules<'_>) -> Result<(), LoginStatus> {
        let initiator = offer
            .get("InitiatorName")
            .ok_or(LoginStatus::MISSING_PARAMETER)?;
        check_name(initiator).map_err(|_| LoginStatus::INITIATOR_ERROR)?;
        self.discovery = match offer.get("SessionType") {
            None | Some("Normal") => false,
            Some("Discovery") => true,
            Some(_) => return Err(LoginStatus::SESSION_TYPE),
        };
        if !self.discovery {
            match offer.get("TargetName") {
                None => return Err(LoginStatus::MISSING_PARAMETER),
                Some(name) if !name.eq_ignore_ascii_case(rules.target) => {
                    return Err(LoginStatus::NOT_FOUND);
                }
                Some(_) => {}
            }
        }
        let is_caller = |one: &String| one.eq_ignore_ascii_case(initiator);
        if !rules.allowed.is_empty() && !rules.allowed.iter().any(is_caller) {
            return Err(LoginStatus::AUTHORIZATION_FAILURE);
        }
        // RFC 7143 4.2.7.1 compares names in lower case.
        self.initiator = Some(initiator.to_ascii_lowercase());
        Ok(())
    }

    fn authenticate(
        &mut self,
        offer: &Pairs,
        rules: &Rules<'_>,
        text: &mut Pairs,
    ) -> Result<(), LoginStatus> {
        let chap_required = !rules.keyring.initiators.is_empty();
        if let Some(methods) = offer.get("AuthMethod") {
            let offers = |method| methods.split(',').any(|known| known == method);
            if self.chap != ChapState::NotStarted {
                return Err(LoginStatus::INITIATOR_ERROR);
            }
            if chap_required && offers("CHAP") {
                text.push("AuthMethod", "CHAP");
                self.chap = ChapState::Chosen;
            } else if !chap_required && offers("None") {
                text.push("AuthMethod", "None");
                self.chap = ChapState::Authenticated;
            } else {
                text.push("AuthMethod", REJECT);
                return Err(LoginStatus::AUTHENTICATION_FAILURE);
            }
        }
        if let Some(algorithms) = offer.get("CHAP_A") {
            if self.chap != ChapState::Chosen {
                return Err(LoginStatus::INITIATOR_ERROR);
            }
            let algorithm =
                Algorithm::choose(algorithms).ok_or(LoginStatus::AUTHENTICATION_FAILURE)?;
            text.push("CHAP_A", algorithm.number());
            text.push("CHAP_I", self.challenge[0].to_string());
            text.push("CHAP_C", chap::encode(&self.challenge));
            self.chap = ChapState::Challenged(algorithm);
        }
        if offer.get("CHAP_N").is_some() || offer.get("CHAP_R").is_some() {
            let ChapState::Challenged(algorithm) = self.chap else {
                return Err(LoginStatus::INITIATOR_ERROR);
            };
            self.check_chap_response(algorithm, offer, rules)?;
            self.respond_to_challenge(algorithm, offer, rules, text)?;
            self.chap = ChapState::Authenticated;
        }
        if self.chap == ChapState::NotStarted && !chap_required {
            self.chap = ChapState::Authenticated;
        }
        Ok(())
    }

    fn check_chap_response(
        &self,
        algorithm: Algorithm,
        offer: &Pairs,
        rules: &Rules<'_>,
    ) -> Result<(), LoginStatus> {
        let given = offer.get("CHAP_R").and_then(chap::decode);
        let known = rules
            .keyring
            .initiators
            .iter()
            .find(|one| Some(one.name.as_str()) == offer.get("CHAP_N"));
        let (Some(given), Some(known)) = (given, known) else {
            return Err(LoginStatus::AUTHENTICATION_FAILURE);
        };
        let proof = algorithm.response(self.challenge[0], &known.secret, &self.challenge);
        if chap::constant_time_eq(&given, &proof) {
            Ok(())
        } else {
            Err(LoginStatus::AUTHENTICATION_FAILURE)
        }
    }

    /// Responds to the initiator's CHAP challenge, if the initiator sent one.
    fn respond_to_challenge(
        &self,
        algorithm: Algorithm,
        offer: &Pairs,
        rules: &Rules<'_>,
        text: &mut Pairs,
    ) -> Result<(), LoginStatus> {
        let (Some(id), Some(challenge)) = (offer.get("CHAP_I"), offer.get("CHAP_C")) else {
            return Ok(());
        };
        let id = number(id)
            .and_then(|id| u8::try_from(id).ok())
            .ok_or(LoginStatus::INITIATOR_ERROR)?;
        let challenge = chap::decode(challenge).ok_or(LoginStatus::INITIATOR_ERROR)?;
        // Refuse a challenge that equals our own. Answering it would allow a reflection attack from
        // a second login (RFC 7143 12.1.3).
        let Some(own) = rules
            .keyring
            .target
            .as_ref()
            .filter(|_| challenge != self.challenge)
        else {
            return Err(LoginStatus::AUTHENTICATION_FAILURE);
        };
        text.push("CHAP_N", own.name.clone());
        let proof = algorithm.response(id, &own.secret, &challenge);
        text.push("CHAP_R", chap::encode(&proof));
        Ok(())
    }
}

/// Refuses a login, regardless of the contents of the request.
pub(super) fn refuse(request: &LoginRequest, status: LoginStatus) -> Verdict {
    Verdict::Refuse(refusal(request, status))
}

/// Redirects a login to another address (RFC 7143 11.13.5).
pub(super) fn redirect(request: &LoginRequest, address: &str) -> Verdict {
    let mut text = Pairs::new();
    text.push("TargetAddress", address);
    Verdict::Refuse(LoginResponse {
        text: text.emit(),
        ..refusal(request, LoginStatus::MOVED_TEMPORARILY)
    })
}

fn refusal(request: &LoginRequest, status: LoginStatus) -> LoginResponse {
    LoginResponse {
        current: request.current,
        isid: request.isid,
        task_tag: request.task_tag,
        counters: Counters {
            stat_sn: Serial(1),
            exp_cmd_sn: request.cmd_sn,
            max_cmd_sn: request.cmd_sn,
        },
        status,
        ..LoginResponse::default()
    }
}

/// Replies to a text request in full feature phase: target discovery and renegotiation.
pub(super) fn answer_text(
    request: &Pairs,
    target: &str,
    portals: &[String],
    parameters: &mut Parameters,
) -> Pairs {
    let mut answers = Pairs::new();
    for (key, value) in request.iter() {
        match key {
            "SendTargets" if value.is_empty() || value == "All" || value == target => {
                answers.push("TargetName", target);
                for portal in portals {
                    answers.push("TargetAddress", format!("{portal},{}", super::TARGET_PORT));
                }
            }
            "SendTargets" => {}
            // This is the only operational key that may change after login (RFC 7143 13.12).
            "MaxRecvDataSegmentLength" => match number(value) {
                Some(bytes @ 512..=0xff_ffff) => parameters.send_bytes_max = bytes,
                Some(_) | None => answers.push(key, REJECT),
            },
            _ => answers.push(key, NOT_UNDERSTOOD),
        }
    }
    answers
}
