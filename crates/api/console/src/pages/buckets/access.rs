//! The sharing of a bucket: whether it is public, its policy, and its public access block.

use http::{Method, StatusCode};
use serde_json::{Value, json};
use types::percent;
use xml::Element;

use super::policy::PolicyDraft;
use super::stored::{BucketStore, SettingKind, fingerprint, parse, unless_unset};
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

const BLOCK: SettingKind = SettingKind("publicAccessBlock", "PublicAccessBlockConfiguration");
const ACL: SettingKind = SettingKind("acl", "AccessControlPolicy");
const OWNERSHIP: SettingKind = SettingKind("ownershipControls", "OwnershipControls");
const SWITCHES: [&str; 4] =
    ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];

pub(super) async fn view(visit: &Visit, store: &BucketStore<'_>) -> Result<Value, Problem> {
    let text = read_policy(store).await.unless_denied()?;
    let policy = PolicyDraft::parse(store.bucket, text.as_deref().unwrap_or_default())?;
    let block = store.read(BLOCK).await.unless_denied()?;
    // Only the owner's tenant can read the policy, and only its block counts.
    let of_tenant = if text.is_some() { tenant_block(visit, store).await } else { None };
    let [block, of_tenant] = [block, of_tenant].map(|root| root.as_ref().map(switches_of));
    let is_on = |switch| block.iter().chain(&of_tenant).any(|on| on.contains(&switch));
    let ownership = store.read(OWNERSHIP).await.unless_denied()?;
    let is_enforced = |root: &Element| root.at("Rule/ObjectOwnership") == "BucketOwnerEnforced";
    let acls_count = !is_on("IgnorePublicAcls") && !ownership.as_ref().is_some_and(is_enforced);
    let acl = if acls_count { store.read(ACL).await.unless_denied()? } else { None };
    let (prefixes, grants_more) = (policy.public_prefixes(), policy.grants_more());
    let has_public_policy = grants_more || !prefixes.is_empty();
    let is_restricted = is_on("RestrictPublicBuckets");
    let by_acl = acl.as_ref().is_some_and(has_public_grant);
    let state = if by_acl || (has_public_policy && !is_restricted) {
        "public"
    } else if (text.is_none() && !is_restricted) || (acls_count && acl.is_none()) {
        "unknown"
    } else if acls_count {
        "acls"
    } else {
        "private"
    };
    Ok(json!({
        "state": state,
        "by_acl": by_acl,
        "prefixes": prefixes,
        "grants_more": grants_more,
        "is_suppressed": has_public_policy && is_restricted,
        "policy": text.as_ref().map(|text| if text.contains('\n') { text.clone() } else { policy.text() }),
        "seen": text.as_ref().map(fingerprint),
        "block": block,
        "tenant_block": of_tenant.unwrap_or_default(),
    }))
}

fn has_public_grant(acl: &Element) -> bool {
    let mut grants = acl.all("AccessControlList").flat_map(|list| &list.children);
    grants.any(|grant| grant.at("Grantee/URI").contains("/groups/global/"))
}

fn switches_of(block: &Element) -> Vec<&'static str> {
    SWITCHES.into_iter().filter(|switch| block.at(switch) == "true").collect()
}

fn block_with(is_on: impl Fn(&str) -> bool) -> Element {
    Element::branch(BLOCK.1, SWITCHES.map(|name| Element::leaf(name, &is_on(name).to_string())))
}

/// `None` if it is unset or cannot be read: the page then rather calls a private bucket public than the reverse.
async fn tenant_block(visit: &Visit, store: &BucketStore<'_>) -> Option<Element> {
    let call = store.client.object(Method::GET, "v20180820", "configuration/publicAccessBlock");
    let call = call.ok()?.header("x-amz-account-id", &visit.login().ok()?.who.account);
    parse(&Box::pin(call.bytes()).await.ok()?).ok()
}

/// Empty if the bucket has none.
pub(super) async fn read_policy(store: &BucketStore<'_>) -> Result<String, Problem> {
    let text = unless_unset(Box::pin(store.call(Method::GET, "policy").bytes()).await)?;
    Ok(String::from_utf8_lossy(&text.unwrap_or_default()).into_owned())
}

pub(super) async fn write_policy(store: &BucketStore<'_>, text: String) -> Result<(), Problem> {
    let call = match text.as_str() {
        "" => store.call(Method::DELETE, "policy"),
        _ => store.call(Method::PUT, "policy").body(text).checksummed(),
    };
    Box::pin(call.send()).await.map(drop)
}

pub(super) async fn allow_reading(visit: &Visit) -> Outcome {
    let (store, prefix) = (BucketStore::of(visit)?, visit.form.text("prefix"));
    if prefix.contains(['*', '?', '$']) || prefix.starts_with('/') {
        let message = "Write the beginning of the keys, such as public/, without a first slash and without * ? or $. For a pattern, edit the policy.";
        return Err(Problem::invalid(message).at("prefix"));
    }
    let of_tenant = tenant_block(visit, &store).await.as_ref().map(switches_of).unwrap_or_default();
    if SWITCHES[2..].iter().any(|switch| of_tenant.contains(switch)) {
        return Err(Problem::denied("Your tenant blocks public policies for all its buckets."));
    }
    let mut policy = PolicyDraft::parse(store.bucket, &read_policy(&store).await?)?;
    policy.add_prefix(prefix);
    let block = store.read(BLOCK).await.unless_denied()?.unwrap_or_default();
    let was_on = switches_of(&block);
    let is_blocked = SWITCHES[2..].iter().any(|switch| was_on.contains(switch));
    if is_blocked {
        let of_acls =
            block_with(|switch| SWITCHES[..2].contains(&switch) && was_on.contains(&switch));
        store.write(BLOCK, &of_acls).await?;
    }
    let written = write_policy(&store, policy.text()).await;
    if written.is_err() && is_blocked {
        store.write(BLOCK, &block).await?;
    }
    written.map(|()| Reply::Back).map_err(|problem| problem.at("prefix"))
}

pub(super) async fn end_reading(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let prefix = percent::decode(visit.form.text("prefix"));
    let mut policy = PolicyDraft::parse(store.bucket, &read_policy(&store).await?)?;
    policy.remove_prefix(&prefix.ok_or_else(|| Problem::invalid("The prefix is malformed."))?);
    write_policy(&store, policy.text()).await?;
    Ok(Reply::Back)
}

pub(super) async fn make_private(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let mut policy = PolicyDraft::parse(store.bucket, &read_policy(&store).await?)?;
    let before = policy.text();
    policy.remove_public();
    // Each step ends public access by itself, so a refusal of one must not skip the other.
    let blocked = store.write(BLOCK, &block_with(|_| true)).await;
    if policy.text() != before {
        write_policy(&store, policy.text()).await?;
    }
    blocked.map(|()| Reply::Back)
}

pub(super) async fn save_policy(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    if fingerprint(&read_policy(&store).await?) != visit.form.text("seen") {
        let message = "Another request has changed the policy since you opened it. Save again to replace that change.";
        return Err(Problem::new(StatusCode::CONFLICT, "Changed", message));
    }
    let text = visit.form.text("policy").trim().replace("\r\n", "\n");
    write_policy(&store, text).await.map_err(|problem| problem.at("policy"))?;
    Ok(Reply::Back)
}

pub(super) async fn set_block(visit: &Visit) -> Outcome {
    let block = block_with(|switch| visit.form.is_checked(switch));
    BucketStore::of(visit)?.write(BLOCK, &block).await?;
    Ok(Reply::Back)
}
