//! Service accounts: `mc admin user svcacct` and `mc admin accesskey`.

use http::StatusCode;
use iam::{EntityKind, KeyHolder, KeyInfo, KeyWrite};
use minio_forms::identities::is_enabled;
use minio_forms::policy::has_statements;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tenancy::access_keys::KeySettings;
use tenancy::action::iam::IamAction;
use tenancy::{AccessKey, Secret};
use types::UnixMillis;

use crate::call::{AdminCall, AdminReply, parse_expiry, time_text};
use crate::error::{AdminError, AdminResult};
use crate::identities::{missing, translate};

/// The name of a tenant's root in replies.
const ROOT: &str = "root";

/// The body of a creation, or of an update.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct KeyRequest {
    target_user: String,
    access_key: String,
    #[serde(alias = "newSecretKey")]
    secret_key: String,
    #[serde(alias = "newPolicy")]
    policy: Option<Value>,
    #[serde(alias = "newName")]
    name: String,
    #[serde(alias = "newStatus")]
    status: String,
    #[serde(alias = "newExpiration")]
    expiration: Option<String>,
}

/// A key's own policy in our language, and the parts of it that were narrowed.
pub(super) fn own_policy(document: &Value) -> AdminResult<(Option<String>, Vec<String>)> {
    if !has_statements(document) {
        return Ok((None, Vec::new()));
    }
    let translated = translate(document)?;
    let narrowings = translated.narrowings.clone();
    Ok((Some(translated.into_identity_text()), narrowings))
}

impl KeyRequest {
    /// MinIO drops a key's policy in an update that lacks one. Here it stays.
    fn settings(&self) -> AdminResult<KeySettings> {
        let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        Ok(KeySettings {
            secret: given(&self.secret_key).map(Secret::new),
            label: given(&self.name),
            is_disabled: given(&self.status).map(|status| !is_enabled(&status)),
            policy: self.policy.as_ref().map(own_policy).transpose()?.map(|(text, _)| text),
            expires_at: self.expiration.as_deref().map(parse_expiry).transpose()?,
        })
    }
}

/// The user that a request names; `None` for the caller itself, which is how root is named.
async fn holder<'a>(call: &AdminCall<'_>, name: &'a str) -> AdminResult<Option<&'a str>> {
    if name.is_empty() || name == call.principal.access_key.as_str() {
        return Ok(None);
    }
    match call.find(EntityKind::User, name).await? {
        Some(_) => Ok(Some(name)),
        None if name == ROOT && is_root(call).await? => Ok(None),
        None => Err(missing(EntityKind::User, name)),
    }
}

pub(super) async fn is_root(call: &AdminCall<'_>) -> AdminResult<bool> {
    let holder = call.iam().read_holder(&call.actor, IamAction::ListAccessKeys, None).await?;
    Ok(matches!(holder, KeyHolder::Root { .. }))
}

pub(super) async fn add(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let mut request: KeyRequest = call.open_json(IamAction::CreateAccessKey).await?;
    let random = AccessKey::random(call.principal.account, &*call.control().runtime.entropy);
    for (field, default) in [
        (&mut request.access_key, random.id.as_str()),
        (&mut request.secret_key, random.secret.expose()),
    ] {
        if field.is_empty() {
            *field = default.to_owned();
        }
    }
    let (user, settings) = (holder(call, &request.target_user).await?, request.settings()?);
    call.iam()
        .put_key(&call.actor, (user, &request.access_key), &settings, KeyWrite::Create)
        .await?;
    let expiration = time_text(settings.expires_at.flatten().unwrap_or(UnixMillis(0)));
    let credentials = json!({ "accessKey": request.access_key, "secretKey": request.secret_key, "expiration": expiration });
    call.seal(AdminReply::json(&json!({ "credentials": credentials }))).await
}

async fn named_key(call: &AdminCall<'_>) -> AdminResult<KeyInfo> {
    let found = call
        .iam()
        .key_last_use(&call.actor, call.required("accessKey")?)
        .await
        .map_err(AdminError::from);
    match found {
        Ok((key, _)) if is_service_account(&key) => Ok(key),
        Err(error) if !error.is_missing() => Err(error),
        _ => Err(AdminError::new(
            StatusCode::NOT_FOUND,
            "XMinioInvalidIAMCredentials",
            "The specified service account is not found",
        )),
    }
}

pub(super) fn is_service_account(info: &KeyInfo) -> bool {
    info.user.as_deref() != Some(info.key.id.as_str())
}

fn describe(KeyInfo { key, user }: &KeyInfo) -> Value {
    json!({
        "accessKey": key.id.as_str(),
        "parentUser": user.as_deref().unwrap_or(ROOT),
        "accountStatus": if key.is_disabled { "off" } else { "on" },
        "impliedPolicy": key.limits.policy.is_none(),
        "policy": key.limits.policy.as_deref().unwrap_or_default(),
        "name": key.label,
        "expiration": time_text(key.limits.expires_at_ms.unwrap_or(UnixMillis(0))),
    })
}

pub(super) async fn info(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let key = named_key(call).await?;
    let mut reply = describe(&key);
    if key.key.limits.expires_at_ms.is_none() {
        reply["expiration"] = Value::Null;
    }
    call.seal(AdminReply::json(&reply)).await
}

async fn accounts_of(call: &AdminCall<'_>, name: &str) -> AdminResult<Vec<Value>> {
    let keys = call.iam().list_keys(&call.actor, holder(call, name).await?).await?;
    Ok(keys.iter().filter(|it| is_service_account(it)).map(describe).collect())
}

pub(super) async fn list(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let accounts = accounts_of(call, call.query.get("user").unwrap_or_default()).await?;
    call.seal(AdminReply::json(&json!({ "accounts": accounts }))).await
}

pub(super) async fn list_by_user(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let mut names = Vec::from_iter(
        call.query.iter().filter(|(it, _)| *it == "users").map(|(_, name)| name.to_owned()),
    );
    if names.is_empty() {
        names.push(call.principal.access_key.to_string());
    }
    if call.query.get("all") == Some("true") {
        names.extend(call.all(EntityKind::User).await?.iter().map(|it| it.head().name.clone()));
    }
    let mut all = Map::new();
    for name in names {
        let accounts = accounts_of(call, &name).await?;
        all.insert(name, json!({ "serviceAccounts": accounts }));
    }
    call.seal(AdminReply::json(&all)).await
}

pub(super) async fn update(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let (info, request) =
        (named_key(call).await?, call.open_json::<KeyRequest>(IamAction::UpdateAccessKey).await?);
    let key = (info.user.as_deref(), info.key.id.as_str());
    call.iam().put_key(&call.actor, key, &request.settings()?, KeyWrite::Put).await?;
    Ok(AdminReply::NO_CONTENT)
}

pub(super) async fn remove(call: &AdminCall<'_>) -> AdminResult<AdminReply> {
    let info = named_key(call).await?;
    call.iam().delete_key(&call.actor, info.user.as_deref(), info.key.id.as_str()).await?;
    Ok(AdminReply::NO_CONTENT)
}
