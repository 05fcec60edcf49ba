//! The login of a browser: a temporary key in a cookie that scripts cannot read.
//!
//! ```text
//! cookie  key id . session token . proof
//! ```
//! Shared links publish the id and the token, so the cookie needs the proof, which derives from the key's secret. It does not hold the
//! secret itself, because browsers send cookies to every port of a host: a cookie signs no request to S3.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use front::ReplyBody;
use http::{HeaderMap, Method, Response, header};
use iam::sts::LoginState;
use parking_lot::Mutex;
use serde::Serialize;
use tenancy::identity::SourceKey;
use tenancy::policy::SubjectKind;
use tenancy::{AccessKey, CredentialKind, Credentials, Secret, SessionKey};
use types::{AccessKeyId, ErrorKind, UnixMillis, hex};

use crate::problem::Problem;
use crate::visit::Visit;

/// The longest wait for the metadata before an operator's last known state counts.
const METADATA_WAIT: Duration = Duration::from_secs(2);
const KNOWN_OPERATORS_MAX: usize = 1024;

/// The operators' logins as this process last verified them. They let the cluster's pages say why the metadata does not answer.
pub(crate) type KnownOperators = Arc<Mutex<BTreeMap<AccessKeyId, SignedInUser>>>;

/// A verified login.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) key: AccessKey,
    pub(crate) token: Secret,
    pub(crate) who: SignedInUser,
}

/// The value `who` of templates.
#[derive(Clone, Serialize)]
pub(crate) struct SignedInUser {
    /// A short name, such as `root` or `alice`.
    pub(crate) name: String,
    pub(crate) arn: String,
    /// The name of the IAM user; `None` for root, roles and LDAP.
    pub(crate) user: Option<String>,
    /// The tenant's name, or else its account id.
    pub(crate) tenant: String,
    pub(crate) account: String,
    pub(crate) is_operator: bool,
    /// Set for the root of the first tenant, who usually runs the cluster.
    pub(crate) is_first_root: bool,
    /// The options of `undercroft operator add` that name this identity; `None` for LDAP, which needs a group.
    pub(crate) operator_options: Option<String>,
    pub(crate) has_password: bool,
    pub(crate) expires_at: UnixMillis,
}

/// A cookie of the console. Only a page directly below the root may set one: it then covers the console under any path of a proxy.
#[derive(Clone, Copy)]
pub(crate) struct ConsoleCookie(&'static str);

pub(crate) const LOGIN_COOKIE: ConsoleCookie = ConsoleCookie("login");
pub(crate) const SIGN_ON_COOKIE: ConsoleCookie = ConsoleCookie("sign-on");

impl ConsoleCookie {
    /// Has a part of the cluster's id, so that the consoles of two clusters can share a host.
    fn name(self, visit: &Visit) -> String {
        format!("undercroft-{}-{:.8}", self.0, visit.config.control.store.cluster)
    }

    pub(crate) fn read(self, visit: &Visit) -> Option<&str> {
        only_cookie(&visit.head.headers, &self.name(visit))
    }

    /// Sets it until the browser closes, or removes it.
    pub(crate) fn write(
        self,
        visit: &Visit,
        value: Option<&str>,
        mut response: Response<ReplyBody>,
    ) -> Result<Response<ReplyBody>, Problem> {
        let end = if value.is_none() { "; Max-Age=0" } else { "" };
        let secure = if is_https(visit) { "; Secure" } else { "" };
        let (name, value) = (self.name(visit), value.unwrap_or_default());
        // With `Strict`, a link from another site and the way back from a provider would arrive signed out.
        let text = format!("{name}={value}; HttpOnly; SameSite=Lax{secure}{end}");
        response.headers_mut().append(header::SET_COOKIE, text.parse().map_err(Problem::internal)?);
        Ok(response)
    }
}

/// Whether the browser uses HTTPS, also to a proxy that the server has not been told to trust.
fn is_https(visit: &Visit) -> bool {
    let origin = visit.head.headers.get(header::ORIGIN).and_then(|origin| origin.to_str().ok());
    let origin = origin.or(visit.config.public_url.as_ref().map(|url| url.origin()));
    visit.info.is_secure || origin.is_some_and(|origin| origin.starts_with("https://"))
}

/// A page on another port can add a cookie of the same name, and nothing tells which is ours. So two count as none.
fn only_cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let lines = headers.get_all(header::COOKIE).iter();
    let pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut values = pairs
        .filter_map(|pair| pair.trim_ascii().strip_prefix(name.as_bytes())?.strip_prefix(b"="));
    let value = values.next().filter(|_| values.next().is_none())?;
    std::str::from_utf8(value).ok()
}

/// A key of the configuration can get a new secret under its old id. That changes the proof, and so ends its logins.
fn proof(key: &AccessKey, credentials: &Credentials) -> String {
    let mut mac =
        hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key.secret.expose().as_bytes()));
    mac.update(b"console login ");
    if let CredentialKind::Temporary(session) = &key.kind
        && let Some(SourceKey::Configured(source)) = session.origin.source_key()
        && let Some(source) = credentials.find(source.as_str())
    {
        mac.update(source.secret.expose().as_bytes());
    }
    hex::encode(mac.sign().as_ref())
}

pub(crate) fn cookie_value(
    SessionKey { key, token }: &SessionKey,
    credentials: &Credentials,
) -> String {
    format!("{}.{}.{}", key.id, token.expose(), proof(key, credentials))
}

fn open_cookie(value: &str, credentials: &Credentials, now: UnixMillis) -> Option<SessionKey> {
    let (id, rest) = value.split_once('.')?;
    let (token, shown) = rest.split_once('.')?;
    let key = credentials.find_session(id, token, now).ok()?;
    verify_slices_are_equal(proof(&key, credentials).as_bytes(), shown.as_bytes()).ok()?;
    Some(SessionKey { key, token: Secret::new(token) })
}

/// Returns `None` without a cookie, and for a login that has ended.
pub(crate) async fn recognise(visit: &Visit) -> Result<Option<Login>, Problem> {
    let open = |value| open_cookie(value, &visit.config.credentials, visit.now());
    let Some(SessionKey { key, token }) = LOGIN_COOKIE.read(visit).and_then(open) else {
        return Ok(None);
    };
    let only_looks = visit.head.method == Method::GET && visit.here.as_str().starts_with("cluster");
    let known = only_looks.then(|| visit.known_operators.lock().get(&key.id).cloned()).flatten();
    let who = match known {
        None => verify(visit, &key).await?,
        Some(known) => {
            let clock = &*visit.config.control.runtime.clock;
            let verified = runtime::timeout(clock, METADATA_WAIT, verify(visit, &key)).await;
            verified.and_then(Result::ok).unwrap_or(Some(known))
        }
    };
    Ok(who.map(|who| Login { key, token, who }))
}

async fn verify(visit: &Visit, key: &AccessKey) -> Result<Option<SignedInUser>, Problem> {
    let state = visit.config.control.iam.login_state(&key.principal()).await.map_err(|error| {
        tracing::warn!(%error, "a login of the console cannot be verified");
        let message =
            "The metadata does not answer, so your login cannot be checked. Try again in a moment.";
        Problem::of_kind(ErrorKind::Unavailable, message)
    })?;
    let who = state.map(|state| describe(visit, key, state));
    let mut known = visit.known_operators.lock();
    known.remove(&key.id);
    if let Some(who) = who.as_ref().filter(|who| who.is_operator) {
        if known.len() >= KNOWN_OPERATORS_MAX {
            known.clear();
        }
        known.insert(key.id.clone(), who.clone());
    }
    Ok(who)
}

/// Ends a login on the server.
pub(crate) async fn end(visit: &Visit, login: &Login) -> Result<(), Problem> {
    visit.known_operators.lock().remove(&login.key.id);
    Ok(visit.config.control.iam.end_login(&login.key.principal()).await?)
}

fn describe(visit: &Visit, key: &AccessKey, state: LoginState) -> SignedInUser {
    let LoginState { subject, tenant, is_operator, has_password, expires_at } = state;
    let (arn, account) = (subject.to_string(), key.account.to_string());
    let is_first_root =
        subject.kind == SubjectKind::Root && key.account == visit.config.control.root_account();
    let operator_options = match &subject.kind {
        SubjectKind::Root => Some("--root".to_owned()),
        SubjectKind::User(user) => Some(format!("--user={}", user.name)),
        SubjectKind::RoleSession { role, .. } => Some(format!("--role={}", role.name)),
        _ => None,
    };
    let (name, user) = match subject.kind {
        SubjectKind::User(user) => (user.name.clone(), Some(user.name)),
        SubjectKind::RoleSession { name, .. } => (name, None),
        SubjectKind::Federated { name, .. } => (name.trim_start_matches("ldap:").to_owned(), None),
        _ => ("root".to_owned(), None),
    };
    SignedInUser {
        name,
        arn,
        user,
        tenant: tenant.map_or_else(|| account.clone(), |name| name.to_string()),
        account,
        is_operator: is_operator || (is_first_root && visit.config.root_is_operator),
        is_first_root,
        operator_options,
        has_password,
        expires_at,
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimEntropy;
    use tenancy::identity::{Session, SessionOrigin};
    use types::AccountId;

    use super::*;

    #[test]
    fn a_cookie_counts_only_if_it_is_the_only_one_of_its_name() {
        for (lines, value) in [
            (&["x=1; a=2; ab=3"][..], Some("2")),
            (&["x=\u{e9}; a=2"], Some("2")),
            (&["x=1", "a=2"], Some("2")),
            (&["a=1; a=2"], None),
            (&["a=1", "a=1"], None),
            (&["ba=1"], None),
        ] {
            let line = |text: &&str| (header::COOKIE, text.as_bytes().try_into().expect("valid"));
            assert_eq!(only_cookie(&lines.iter().map(line).collect(), "a"), value, "{lines:?}");
        }
    }

    #[test]
    fn a_cookie_needs_its_proof_and_ends_in_time() {
        let entropy = SimEntropy::new(1);
        let root = AccessKey::random(AccountId::new(7).expect("an account"), &entropy);
        let credentials = Credentials::new([root.clone()]).with_own_keyring(&entropy);
        let session = Session {
            origin: SessionOrigin::Key(SourceKey::Configured(root.id.clone())),
            key_generation: None,
            assumed_by: None,
            is_login: true,
            issued_at: UnixMillis(0),
            expires_at: UnixMillis(10),
            policies: None,
            tags: Vec::new(),
            claims: Vec::new(),
        };
        let issued =
            credentials.issue_session(root.account, session, None, &entropy).expect("fits");
        let value = cookie_value(&issued, &credentials);
        let opens = |value: &str, now| open_cookie(value, &credentials, UnixMillis(now)).is_some();
        assert!(opens(&value, 9) && !opens(&value, 10));
        assert!(!value.contains(issued.key.secret.expose()));
        let public = format!("{}.{}", issued.key.id, issued.token.expose());
        let rotated = Credentials::new([AccessKey { secret: Secret::new("new"), ..root }]);
        for wrong in [format!("{public}."), public, cookie_value(&issued, &rotated)] {
            assert!(!opens(&wrong, 0), "{wrong}");
        }
    }
}
