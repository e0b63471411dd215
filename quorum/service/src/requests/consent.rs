//! Binds a change that needs a confirmation to the state that its operator saw.
//!
//! That is the state of this node when the request arrives. A dry run, and a refusal for lack of
//! `--yes`, carry it as a token, with which `--if` extends the binding back to that time.

use crate::base::Context;
use crate::base::client::Ask;
use quorum_api::admin::{Premise, Problem};
use quorum_api::requests::Terms;
use quorum_arbiter::host::now;
use quorum_core::change::{Verb, code};
use quorum_core::node::Consent;

const TOKEN_PREFIX: &str = "state-";

fn token(consent: Consent) -> String {
    format!("{TOKEN_PREFIX}{:08x}", consent.premise())
}

/// Returns whether this value of `--if` is a token, which [`bind`] checks.
pub(super) fn is_token(ask: &Ask, condition: &str) -> bool {
    ask.consent.is_some() && condition.starts_with(TOKEN_PREFIX)
}

/// Records the present state in the request, unless an earlier call has.
pub(crate) fn bind(cx: &Context, ask: &mut Ask, verb: &Verb) -> Result<(), Problem> {
    ask.consent = ask
        .consent
        .or_else(|| Consent::new(&cx.node, verb, now(), ask.until));
    let Some(consent) = ask.consent else {
        return Ok(());
    };
    let condition = ask.body::<Option<Terms>>()?.and_then(|terms| terms.only_at);
    if condition.is_some_and(|text| is_token(ask, &text) && text != token(consent)) {
        let what = "the state has changed since that plan was made, so nothing was changed";
        let next = "repeat the command with --dry-run and without --if, and check the new plan";
        return Err(Problem::new(code::REFUSED, what, next));
    }
    Ok(())
}

/// Returns the state to which the request is bound, with its token.
pub(crate) fn premise(cx: &Context, ask: &Ask, verb: &Verb) -> Option<Premise> {
    Some(Premise {
        token: token(ask.consent?),
        state: Consent::describe(&cx.node, verb)?,
    })
}

/// Adds the [`premise`] to a problem that needs consent. The operator now goes to check something,
/// and the state can change meanwhile.
pub(crate) fn with_premise(mut problem: Problem, premise: Option<Premise>) -> Problem {
    if let Some(consent) = &mut problem.consent {
        consent.premise = premise;
    }
    problem
}
