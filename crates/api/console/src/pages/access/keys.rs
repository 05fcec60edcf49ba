//! The access keys of a user or of the visitor, and the page of a new key.

use std::collections::BTreeMap;

use iam::{EntityKind, IamError, KeyInfo};
use serde_json::{Value, json};
use tenancy::access_keys::KeyConfiguration;
use tenancy::identity::SourceKey;
use tenancy::{AccessKey, CredentialKind};
use types::{AccessKeyId, ErrorKind};

use super::client_settings::ClientSettings;
use super::documents::ShownDocument;
use super::grants::{self, BucketGrant};
use super::holders;
use super::key_limits::KeyChoices;
use super::key_reach::KeyReach;
use super::listing::Paging;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const LABEL_MAX_CHARS: usize = 100;
/// The most that the record of a key takes.
const LABEL_MAX_BYTES: usize = 256;
const OFFERS: &[&str] = &["iam:CreateAccessKey", "iam:UpdateAccessKey", "iam:DeleteAccessKey"];

/// One page of keys, and its paging; `None` if the visitor may not list them.
pub(super) async fn rows(visit: &Visit, user: Option<&str>) -> Result<Option<Value>, Problem> {
    let (iam, actor) = visit.iam()?;
    let Some(keys) = iam.list_keys(&actor, user).await.unless_denied()? else { return Ok(None) };
    let (mut paging, mut rows) = (Paging::of(visit), Vec::new());
    let page = paging.request(visit).cut(keys, |info| info.key.id.as_str().to_ascii_lowercase());
    paging.next = page.marker;
    for KeyInfo { key, .. } in page.items {
        let last_use = iam.key_last_use(&actor, key.id.as_str()).await.unless_denied()?;
        rows.push(json!({
            "id": key.id.as_str(),
            "label": key.label,
            "is_disabled": key.is_disabled,
            "policy": key.limits.policy.as_deref().map(|text| ShownDocument::new(visit, text)),
            "grant": key.limits.policy.as_deref().and_then(BucketGrant::of_policy),
            "is_expired": key.limits.expires_at_ms.is_some_and(|end| end <= visit.now()),
            "expires_at": key.limits.expires_at_ms,
            "created_at": key.created_at,
            "is_use_known": last_use.is_some(),
            "used_at": last_use.and_then(|(_, used)| used).map(|used| used.at),
        }));
    }
    Ok(Some(json!({ "rows": rows, "paging": paging })))
}

/// Sessions of roles and of LDAP users have no keys.
fn can_have_keys(visit: &Visit) -> Result<bool, Problem> {
    let who = &visit.login()?.who;
    Ok(who.user.is_some() || who.arn.ends_with(":root"))
}

/// The changes that a page offers for the keys of the holder `arn`. `limits` stands for an expiry, a policy and a chosen id.
pub(super) async fn offers(
    visit: &Visit,
    arn: &str,
) -> Result<BTreeMap<&'static str, bool>, Problem> {
    let mut offers = visit.may_each(OFFERS, arn).await?;
    let own = &visit.login()?.who.arn;
    let may_limit = can_have_keys(visit)?
        && visit.may("iam:CreateAccessKey", own).await?
        && (arn == own || visit.may("iam:GetUser", arn).await?);
    offers.insert("limits", may_limit);
    Ok(offers)
}

/// The id of the stored key with which the visitor signed in.
fn login_key(visit: &Visit) -> Result<Option<&str>, Problem> {
    let CredentialKind::Temporary(session) = &visit.login()?.key.kind else { return Ok(None) };
    Ok(match session.origin.source_key() {
        Some(SourceKey::Recorded(id)) => Some(id.as_str()),
        _ => None,
    })
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let can_have_keys = can_have_keys(visit)?;
    let data = json!({
        "can_have_keys": can_have_keys,
        "keys": if can_have_keys { rows(visit, None).await? } else { None },
        "key_offers": offers(visit, &visit.login()?.who.arn).await?,
        "login_key": login_key(visit)?,
        "buckets": grants::bucket_choices(visit).await?,
        "now": visit.now(),
    });
    Reply::page("access/keys.html", data)
}

/// The owner of the keys on a page.
#[derive(Clone, Copy)]
pub(super) enum KeyOwner {
    Visitor,
    /// The user that the query names.
    NamedUser,
}

impl KeyOwner {
    fn user(self, visit: &Visit) -> Result<Option<&str>, Problem> {
        match self {
            Self::Visitor => Ok(None),
            Self::NamedUser => Ok(Some(holders::named(visit, EntityKind::User)?.name)),
        }
    }
}

pub(super) async fn create(visit: &Visit, owner: KeyOwner) -> Outcome {
    let ((iam, actor), user) = (visit.iam()?, owner.user(visit)?);
    let label = visit.form.text("label").trim();
    let is_too_long = label.chars().count() > LABEL_MAX_CHARS || label.len() > LABEL_MAX_BYTES;
    if is_too_long || label.contains(char::is_control) {
        let message = format!("Write one line of at most {LABEL_MAX_CHARS} characters.");
        return Err(Problem::invalid(message).at("label"));
    }
    if let Some(choices) = KeyChoices::posted(visit).await? {
        let key = Box::pin(choices.create(visit, user, label)).await?;
        return reveal(visit, user, &key, None, false).await;
    }
    let (_, made) = iam.create_key(&actor, user, label).await.map_err(|error| match error {
        IamError::LimitExceeded(_) => {
            let message = format!(
                "There are already {} or more keys. Delete a key first, or give the new one an expiry or a policy.",
                iam::quotas::KEYS_PER_USER.max
            );
            Problem::of_kind(error.kind(), message)
        }
        other => other.into(),
    })?;
    reveal(visit, user, &made.key, Some(&made.token), false).await
}

/// The only page that shows a secret. It answers the form itself, so the secret is in no URL and no store.
pub(super) async fn reveal(
    visit: &Visit,
    user: Option<&str>,
    key: &AccessKey,
    token: Option<&tenancy::Secret>,
    is_new_user: bool,
) -> Outcome {
    let config = &visit.config;
    let s3 = visit.endpoint_url(&config.s3_endpoint);
    let tables = visit.tables_url().await;
    let settings = ClientSettings {
        id: key.id.as_str(),
        secret: key.secret.expose(),
        region: config.control.gate.region(),
        s3: &s3,
        tables: tables.as_deref(),
    };
    let data = json!({
        "reach": Box::pin(KeyReach::of(visit, key)).await,
        "user": user,
        "is_new_user": is_new_user,
        "key": settings,
        "token": token.map(tenancy::Secret::expose),
        "aws_cli": settings.aws_cli(),
        "rclone": settings.rclone(),
        "boto3": settings.boto3(),
    });
    Reply::page("access/new_key.html", data)
}

pub(super) async fn set_disabled(visit: &Visit, owner: KeyOwner, is_disabled: bool) -> Outcome {
    let (iam, actor) = visit.iam()?;
    let id = visit.form.required("key")?;
    let reply = if is_disabled { reply_to_revocation(visit, id).await? } else { Reply::Back };
    iam.set_key_disabled(&actor, owner.user(visit)?, id, is_disabled).await?;
    Ok(reply)
}

pub(super) async fn delete(visit: &Visit, owner: KeyOwner) -> Outcome {
    let (iam, actor) = visit.iam()?;
    let id = visit.form.required("key")?;
    let reply = reply_to_revocation(visit, id).await?;
    iam.delete_key(&actor, owner.user(visit)?, id).await?;
    Ok(reply)
}

/// The answer to a form that disables or deletes the key `id`: a warning, if a configuration keeps the key valid.
///
/// Call it before the change, because it reads the key's record. Send it only after the change, because it asks no gate.
pub(in crate::pages) async fn reply_to_revocation(visit: &Visit, id: &str) -> Outcome {
    let Ok(key) = AccessKeyId::new(id) else { return Ok(Reply::Back) };
    let found = visit.config.control.keyring.access_keys.configuration_of(&key).await;
    let unread = |_| {
        Problem::of_kind(ErrorKind::Unavailable, "Nothing was changed: the key could not be read.")
    };
    let Some(configuration) = found.map_err(unread)? else { return Ok(Reply::Back) };
    let data = json!({
        "id": id,
        "is_own_site": configuration == KeyConfiguration::Own,
        "next": visit.here.as_str(),
    });
    Reply::page("access/configured_key.html", data)
}
