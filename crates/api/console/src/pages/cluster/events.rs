//! The queues, webhooks and NATS targets of all tenants, and their backlog.

use control::SecretUrl;
use control::buckets::deliveries::WebhookTest;
use control::buckets::event_targets::{
    AddEventTarget, AddedEventTarget, ListEventTargets, NatsSettings, RemoveEventTarget,
    ReplayEvents,
};
use serde_json::json;

use super::paging::ListPage;
use super::tenants;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Outcome {
    let targets = ListPage::asked(visit, visit.operate(ListEventTargets).await?)?;
    let tenants = tenants::choices(visit).await?;
    Reply::page("cluster/events.html", json!({ "targets": targets, "tenants": tenants }))
}

/// Answers with a page, because a redirect could not carry the secret.
pub(super) async fn add(visit: &Visit) -> Outcome {
    let (form, name) = (&visit.form, visit.form.required("name")?);
    let request = AddEventTarget {
        name: name.to_owned(),
        to: SecretUrl(form.required("url")?.to_owned()),
        secret: None,
        token: form.optional("token").map(|token| SecretUrl(token.to_owned())),
        nats: NatsSettings::default(),
        tenant: tenant(visit),
        replace: form.is_checked("replace"),
    };
    let added = visit.operate(request).await?;
    let test_error = match test(visit, name, &added).await {
        WebhookTest::Failed(cause) => Some(cause),
        WebhookTest::Passed | WebhookTest::NoWebhook => None,
    };
    let data = json!({ "name": name, "target": added, "test_error": test_error });
    Reply::page("cluster/new_target.html", data)
}

/// The target is stored, so no failure here may keep its secret from the page.
async fn test(visit: &Visit, name: &str, added: &AddedEventTarget) -> WebhookTest {
    let Some(tenant) = added.arn.split(':').nth(4).and_then(|account| account.parse().ok()) else {
        return WebhookTest::Failed("the target's ARN names no tenant".to_owned());
    };
    let tested = Box::pin(visit.config.control.test_webhook(tenant, name, "")).await;
    tested.unwrap_or_else(|error| WebhookTest::Failed(error.to_string()))
}

pub(super) async fn replay(visit: &Visit) -> Outcome {
    let field = |name| visit.form.required(name).map(str::to_owned);
    let (name, since, bucket) = (field("arn")?, field("since")?, Some(field("bucket")?));
    visit.operate(ReplayEvents { name, since, bucket, tenant: tenant(visit) }).await?;
    Ok(Reply::Back)
}

pub(super) async fn remove(visit: &Visit) -> Outcome {
    let name = visit.form.required("name")?.to_owned();
    visit.operate(RemoveEventTarget { name, tenant: tenant(visit) }).await?;
    Ok(Reply::Back)
}

fn tenant(visit: &Visit) -> Option<String> {
    visit.form.optional("tenant").map(str::to_owned)
}
