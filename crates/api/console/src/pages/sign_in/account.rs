//! The page of one's own account: identity, password and signing out.

use iam::IamError;
use iam::sts::LoginError;
use serde_json::json;
use tenancy::CredentialKind;
use tenancy::account::Tenant;
use tenancy::identity::{SessionOrigin, SourceKey};

use super::forms::{admit, begin_attempt, go_to, guesser, new_password};
use crate::login::{self, LOGIN_COOKIE, Login};
use crate::problem::Problem;
use crate::reply::{DONE, Link, Outcome, Reply};
use crate::visit::Visit;

fn origin(login: &Login) -> Option<&SessionOrigin> {
    if let CredentialKind::Temporary(session) = &login.key.kind {
        Some(&session.origin)
    } else {
        None
    }
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let login = visit.login()?;
    let (method, detail) = match origin(login) {
        Some(SessionOrigin::Key(SourceKey::Configured(id) | SourceKey::Recorded(id))) => {
            ("key", id.as_str())
        }
        Some(SessionOrigin::Role { .. }) => {
            ("provider", login.who.arn.split('/').nth(1).unwrap_or_default())
        }
        Some(SessionOrigin::Directory { .. }) => ("ldap", ""),
        _ => ("password", ""),
    };
    Reply::page("sign_in/account.html", json!({ "method": method, "detail": detail }))
}

pub(super) async fn change_password(visit: &Visit) -> Outcome {
    let (login, (iam, actor)) = (visit.login()?, visit.iam()?);
    let (tenant, new) = (Tenant::Number(login.key.account), new_password(visit)?);
    let attempt =
        begin_attempt(visit, &guesser(&format!("user:{tenant}"), &login.who.name)).await?;
    let changed = iam.change_password(&actor, visit.form.text("password"), new).await;
    if matches!(changed, Err(IamError::WrongPassword)) {
        visit.pacer.note_failure(Some(login.key.id.as_str()));
        return Err(Problem::invalid("This is not your current password.").at("password"));
    }
    attempt.refund();
    changed.map_err(|error| Problem::from(error).at("new_password"))?;
    if !matches!(origin(login), Some(SessionOrigin::Password { .. })) {
        return Ok(Reply::Back);
    }
    // The change has ended all logins of the old password, and this is one of them.
    let issued = iam.login_with_password((&tenant, &login.who.name), new, None).await;
    let issued = issued.map_err(|_: LoginError| Problem::signed_out())?;
    let target = Link::to(["account"]).with(DONE, "ChangePassword");
    Ok(admit(visit, &issued, "console:SignInWithPassword", &target)?.into())
}

pub(super) async fn sign_out(visit: &Visit) -> Outcome {
    // The browser must forget the login even if the metadata takes no write.
    if let Err(problem) = login::end(visit, visit.login()?).await {
        tracing::warn!(cause = problem.message, "a login was signed out only in its browser");
    }
    let response = go_to(visit, &Link::to(["sign-in"]).with(DONE, "SignOut"))?;
    Ok(LOGIN_COOKIE.write(visit, None, response)?.into())
}
