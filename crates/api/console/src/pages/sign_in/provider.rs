//! Signing in through an OIDC provider. A link starts it, because the content security policy lets no form lead to another host.

use federation::{OidcError, SignOnProvider, SignOnSecret};
use iam::sts::StsError;
use types::{ErrorKind, percent};

use super::forms::{admit, begin_attempt, next_page, rejection};
use crate::guards;
use crate::login::SIGN_ON_COOKIE;
use crate::problem::Problem;
use crate::reply::{Outcome, redirect};
use crate::visit::Visit;

/// Browsers drop a cookie of more than 4 KB.
const NEXT_MAX_BYTES: usize = 3000;

fn provider(visit: &Visit) -> Result<&SignOnProvider, Problem> {
    let absent = || Problem::not_found("This console has no identity provider.");
    visit.config.control.iam.sign_on_provider().ok_or_else(absent)
}

/// The provider accepts only the URLs that are registered with it, so a forged `Host` leads nowhere.
fn return_url(visit: &Visit) -> String {
    let scheme = if visit.info.is_secure { "https" } else { "http" };
    match &visit.config.public_url {
        Some(url) => format!("{url}/signed-on"),
        None => format!("{scheme}://{}/signed-on", guards::host(&visit.head).unwrap_or_default()),
    }
}

fn failure(error: OidcError) -> Problem {
    match error {
        OidcError::Unreachable(cause) => Problem::of_kind(
            ErrorKind::Unavailable,
            format!("The identity provider failed: {cause}."),
        ),
        other => Problem::denied(other),
    }
}

pub(super) async fn start(visit: &Visit) -> Outcome {
    let entropy = &visit.config.control.runtime.entropy;
    let secret = format!("{:032x}{:032x}", entropy.u128(), entropy.u128());
    let return_url = return_url(visit);
    let url = provider(visit)?.authorization_url(SignOnSecret(&secret), &return_url).await;
    let next = percent::encode(visit.query.text("next"), percent::COMPONENT).to_string();
    let value = format!("{secret}.{}", if next.len() <= NEXT_MAX_BYTES { &next } else { "" });
    Ok(SIGN_ON_COOKIE.write(visit, Some(&value), redirect(&url.map_err(failure)?)?)?.into())
}

pub(super) async fn finish(visit: &Visit) -> Outcome {
    let (provider, iam) = (provider(visit)?, &visit.config.control.iam);
    let started = SIGN_ON_COOKIE.read(visit).and_then(|value| value.split_once('.'));
    let started =
        started.filter(|(secret, _)| SignOnSecret(secret).has_state(visit.query.text("state")));
    let foreign =
        || rejection(visit, None, "This sign-in was not started in this browser. Start again.");
    let (secret, next) = started.ok_or_else(foreign)?;
    let refused = || rejection(visit, None, "The identity provider did not sign you in.");
    let code = visit.query.optional("code").ok_or_else(refused)?;
    let attempt = begin_attempt(visit, "provider").await?;
    let (context, client) = (visit.context(), front::client_keys(&visit.head.headers));
    let issued = match provider.redeem(SignOnSecret(secret), &return_url(visit), code).await {
        Ok(token) => iam.login_with_token((&context, &client), &token, &provider.roles).await,
        Err(error) => Err(error.into()),
    };
    let issued = issued.map_err(|error| {
        visit.pacer.note_failure(None);
        if let StsError::Oidc(error) = error { failure(error) } else { error.into() }
    })?;
    attempt.refund();
    let target = next_page(&percent::decode(next).unwrap_or_default());
    let response = admit(visit, &issued, "console:SignInWithOidc", &target)?;
    Ok(SIGN_ON_COOKIE.write(visit, None, response)?.into())
}
