//! The sign-in page and its forms: access key, password and LDAP.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use front::{PasswordAttempt, ReplyBody};
use http::{Method, Response, StatusCode};
use iam::IamError;
use iam::sts::{IssuedSession, LdapError, LoginError, OidcError, StsError};
use serde_json::json;
use tenancy::IssueError;
use tenancy::account::Tenant;
use types::ErrorKind;

use crate::login::{self, LOGIN_COOKIE};
use crate::problem::Problem;
use crate::reply::{Link, Outcome, Reply, redirect};
use crate::visit::Visit;

pub(super) async fn home(visit: &Visit) -> Outcome {
    Ok(Reply::Go(Link::to([if visit.login.is_some() { "buckets" } else { "sign-in" }])))
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    if visit.login.is_some() && visit.head.method != Method::POST {
        return Ok(Reply::Go(next_page(visit.query.text("next"))));
    }
    let iam = &visit.config.control.iam;
    let method = match visit.query.text("with") {
        asked @ ("key" | "password") => asked,
        _ if iam.has_directory() => "ldap",
        _ => "key",
    };
    let data = json!({
        "method": method,
        "next": visit.query.text("next"),
        "tenant": visit.query.text("tenant"),
        "has_ldap": iam.has_directory(),
        "provider": iam.sign_on_provider().map(|provider| provider.host()),
        "is_dev": visit.config.root_is_operator,
    });
    Reply::page("sign_in/sign_in.html", data)
}

pub(super) async fn with_key(visit: &Visit) -> Outcome {
    let id = visit.form.required("access_key")?;
    visit.form.required("secret_key")?;
    let (credentials, attempt) = (&visit.config.credentials, begin_attempt(visit, id).await?);
    let key = credentials.find(id);
    // Digests have one length. A pasted secret may bring spaces, and a configured one may have its own.
    let hash = |text: &str| digest(&SHA256, text.as_bytes());
    let secret = hash(key.as_ref().map_or("", |key| key.secret.expose()));
    let matches = |typed| verify_slices_are_equal(hash(typed).as_ref(), secret.as_ref()).is_ok();
    let typed = visit.form.text("secret_key");
    let is_right = matches(typed) | matches(typed.trim());
    match key {
        Some(key) if is_right => {
            attempt.refund();
            let issued = visit.config.control.iam.login_with_key(&key.principal()).await;
            let issued = issued.map_err(|error| refusal(visit, Some(key.id.as_str()), error))?;
            enter(visit, &issued, "console:SignInWithKey")
        }
        None if credentials.lacks_keyring() => Err(StsError::Issue(IssueError::NoKeyring).into()),
        key => {
            let known = key.as_ref().map(|key| key.id.as_str());
            Err(rejection(visit, known, "The access key or the secret key is wrong."))
        }
    }
}

pub(super) async fn with_password(visit: &Visit) -> Outcome {
    let (form, control) = (&visit.form, &visit.config.control);
    let (user, password) = (form.required("user")?, form.text("password"));
    let tenant = form.optional("tenant").map(|typed| typed.to_ascii_lowercase().parse::<Tenant>());
    let tenant = tenant.transpose().map_err(|error| Problem::invalid(error).at("tenant"))?;
    let tenant = tenant.unwrap_or(Tenant::Number(control.root_account()));
    let replacement = form.optional("new_password").map(|_| new_password(visit)).transpose()?;
    let attempt = begin_attempt(visit, &guesser(&format!("user:{tenant}"), user)).await?;
    let issued = match control.iam.login_with_password((&tenant, user), password, replacement).await
    {
        Err(LoginError::Rejected | LoginError::Iam(IamError::WrongPassword)) => {
            return Err(rejection(visit, None, "The tenant, user name or password is wrong."));
        }
        Err(LoginError::NeedsReset) => {
            let message = "Your password must be replaced. Type it again, and choose a new one.";
            Err(Problem::new(StatusCode::FORBIDDEN, "PasswordResetRequired", message))
        }
        Err(LoginError::Iam(error)) => Err(Problem::from(error).at("new_password")),
        Err(LoginError::Sts(error)) => Err(refusal(visit, None, error)),
        Ok(issued) => Ok(issued),
    };
    attempt.refund();
    enter(visit, &issued?, "console:SignInWithPassword")
}

pub(super) async fn with_ldap(visit: &Visit) -> Outcome {
    let (user, password) = (visit.form.required("user")?, visit.form.text("password"));
    let attempt = begin_attempt(visit, &guesser("ldap", user)).await?;
    let issued = match visit.config.control.iam.login_with_directory(user, password).await {
        Err(StsError::Ldap(LdapError::Rejected)) => {
            return Err(rejection(visit, None, "The user name or password is wrong."));
        }
        other => other.map_err(|error| refusal(visit, None, error))?,
    };
    attempt.refund();
    enter(visit, &issued, "console:SignInWithLdap")
}

/// The fields `new_password` and `repeated`.
pub(super) fn new_password(visit: &Visit) -> Result<&str, Problem> {
    let password = visit.form.text("new_password");
    iam::validate_password(password).map_err(|error| Problem::from(error).at("new_password"))?;
    let differs = || Problem::invalid("The two new passwords differ.").at("repeated");
    (password == visit.form.text("repeated")).then_some(password).ok_or_else(differs)
}

/// The name under which guesses are counted. Look-ups ignore case and some signs, so those must not buy further attempts.
pub(super) fn guesser(realm: &str, user: &str) -> String {
    let letters = user.chars().filter(|it| it.is_alphanumeric()).flat_map(char::to_lowercase);
    realm.chars().chain([':']).chain(letters).collect()
}

pub(super) async fn begin_attempt<'a>(
    visit: &'a Visit,
    name: &str,
) -> Result<PasswordAttempt<'a>, Problem> {
    visit.pacer.begin_password(name).await.map_err(|_| {
        let message = "There were too many wrong attempts. Wait half a minute, and try again.";
        Problem::new(StatusCode::TOO_MANY_REQUESTS, "Throttling", message)
    })
}

/// Right credentials that gave no login. The audit log gets the attempt of a disabled user.
fn refusal(visit: &Visit, known_key: Option<&str>, error: StsError) -> Problem {
    if !matches!(error, StsError::Revoked) {
        return error.into();
    }
    visit.pacer.note_failure(known_key);
    let message = "Your user or one of its groups is disabled. Ask an administrator to enable it.";
    Problem::new(StatusCode::FORBIDDEN, "UserDisabled", message)
}

/// Wrong credentials, which the audit log gets.
pub(super) fn rejection(visit: &Visit, known_key: Option<&str>, message: &str) -> Problem {
    visit.pacer.note_failure(known_key);
    Problem::new(StatusCode::FORBIDDEN, "WrongCredentials", message)
}

pub(super) fn next_page(asked: &str) -> Link {
    Some(Link::parse(asked))
        .filter(|link| !link.as_str().is_empty())
        .unwrap_or(Link::to(["buckets"]))
}

fn enter(visit: &Visit, issued: &IssuedSession, action: &str) -> Outcome {
    let asked = visit.form.optional("next").unwrap_or(visit.query.text("next"));
    Ok(admit(visit, issued, action, &next_page(asked))?.into())
}

/// Reports a new login to the audit log, and sends the browser on with its cookie.
pub(super) fn admit(
    visit: &Visit,
    issued: &IssuedSession,
    action: &str,
    target: &Link,
) -> Result<Response<ReplyBody>, Problem> {
    visit.config.control.iam.report_session(issued, action, &visit.context());
    let value = login::cookie_value(&issued.credentials, &visit.config.credentials);
    LOGIN_COOKIE.write(visit, Some(&value), go_to(visit, target)?)
}

pub(super) fn go_to(visit: &Visit, target: &Link) -> Result<Response<ReplyBody>, Problem> {
    redirect(&format!("{}{}", visit.root, target.as_str()))
}

impl From<StsError> for Problem {
    fn from(error: StsError) -> Self {
        let kind = match &error {
            StsError::Kv(cause) => {
                // The cause may name hosts and records, and the visitor has not signed in.
                tracing::warn!(%cause, "a sign-in failed in the metadata store");
                let message = "The metadata does not answer, so you cannot sign in now. \
                    On a machine of the cluster, `undercroft status` says why.";
                return Self::of_kind(ErrorKind::Unavailable, message);
            }
            StsError::NeedsFormat2 => ErrorKind::Conflict,
            StsError::Issue(_)
            | StsError::Ldap(LdapError::Unavailable)
            | StsError::Oidc(OidcError::Unreachable(_)) => ErrorKind::Unavailable,
            _ => ErrorKind::Denied,
        };
        Self::of_kind(kind, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_a_name_share_their_guesses() {
        assert_eq!(guesser("ldap", " A.da/"), guesser("ldap", "ada"));
        assert_ne!(guesser("user:a", "ada"), guesser("user:b", "ada"));
    }

    #[test]
    fn the_next_page_is_one_of_the_console() {
        for (asked, page) in [("", "buckets"), ("/", "buckets"), ("//a.example/x", "a.example/x")] {
            assert_eq!(next_page(asked).as_str(), page);
        }
    }
}
