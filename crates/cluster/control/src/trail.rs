//! Reports each change that an operator attempts to the audit log.

use serde_json::Value;
use tenancy::audit::ChangeEvent;
use tenancy::{Gate, RequestContext};

use crate::catalog::OPERATIONS;
use crate::handles::Control;
use crate::operation::{Method, Progress, Refusal, Request};
use crate::site_rules;

/// The arguments that say what a change acts on. None of them holds a secret or a document.
const TARGET_FIELDS: &str = "tenant kind name id user group role policies groups boundary forced uses_acls no_limit email no_email url \
                             size objects requests bandwidth \
                             bucket class path file tier geometry filter label all all_tenants keyring trust_users trust_tenants trust_provider \
                             since prices currency keeps_deleted revives dry_run prune only_identities accept_incomplete keep_deleted_secs";
/// A site's address has no path. Other operations' `to` may be a webhook, whose path is a secret.
const SITE_FIELDS: &str = "to own_url";
/// The longest value of one argument in a report.
const VALUE_MAX_CHARS: usize = 256;
/// Operations that change nothing, although they have no route with `GET`.
const READS: &[&str] = &[
    "explain",
    "metadata_status",
    "verify",
    "holds",
    "find_orphans",
    "trace",
    "export_setup",
    "describe_machine",
];

/// A change in progress. Dropping it reports it, so a client that disconnects still leaves a trace.
struct PendingChange<'a> {
    gate: &'a Gate,
    operator: &'a str,
    operation: &'a str,
    target: String,
    context: RequestContext,
    error: Option<String>,
}

impl Drop for PendingChange<'_> {
    fn drop(&mut self) {
        let Self { gate, operator, operation, target, context, error } = &*self;
        let error = error.as_deref();
        gate.report_change(&ChangeEvent { operator, operation, target, context, error });
    }
}

impl Control {
    /// Runs the request of `operator`, and reports it unless it only reads. The caller has authenticated the operator.
    ///
    /// # Errors
    /// The operation's own refusal.
    pub async fn run_audited(
        &self,
        request: Box<dyn Request>,
        operator: &str,
        context: RequestContext,
        progress: &Progress,
    ) -> Result<Value, Refusal> {
        let operation = request.name();
        let mut change = is_change(operation).then(|| PendingChange {
            gate: &self.gate,
            operator,
            operation,
            target: target(operation, &request.arguments()),
            context,
            error: Some("Interrupted".to_owned()),
        });
        let arguments = request.arguments();
        let result = match site_rules::admit(&self.gate, operation, &arguments).await {
            Ok(()) => request.execute(self, progress).await,
            Err(refusal) => Err(refusal),
        };
        if let Some(change) = &mut change {
            change.error = result.as_ref().err().map(|refusal| format!("{:?}", refusal.kind));
            if let Some(id) = result.as_ref().ok().and_then(|reply| reply.get("access_key_id")) {
                change.target = format!("{} id={id}", change.target).trim_start().to_owned();
            }
        }
        result
    }
}

pub(crate) fn is_change(name: &str) -> bool {
    let route = OPERATIONS.iter().find(|entry| entry.name == name).and_then(|it| it.route.as_ref());
    !READS.contains(&name) && route.is_none_or(|route| route.method != Method::Get)
}

/// Hides a URL that has a user or a query, even if it lacks its scheme.
pub(crate) fn without_secret(text: &str) -> &str {
    let is_url = text.contains("://") || (text.contains(':') && !text.contains("arn:"));
    if is_url && text.contains(['@', '?']) { "(hidden)" } else { text }
}

/// Pairs such as `tenant="acme" name="alice"`, with each value as JSON.
fn target(operation: &str, arguments: &Value) -> String {
    let pair = |field: &str| {
        let value = arguments.get(field)?.to_string();
        // For a tenant's setting, `false` is a change too.
        let is_default = ["null", "[]", "\"\""].contains(&value.as_str())
            || (value == "false" && field != "uses_acls");
        let value = without_secret(&value);
        (!is_default).then(|| format!("{field}={value:.VALUE_MAX_CHARS$}"))
    };
    let of_site = if matches!(operation, "add_site" | "change_site") { SITE_FIELDS } else { "" };
    let fields = TARGET_FIELDS.split_whitespace().chain(of_site.split_whitespace());
    fields.filter_map(pair).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_target_has_names_and_no_documents_or_secrets() {
        let arguments = json!({
            "name": "a\nb", "tenant": null, "policies": ["admin"], "forced": false, "uses_acls": false,
            "document": "{}", "to": "postgres://user:secret@host",
        });
        assert_eq!(target("move", &arguments), r#"name="a\nb" policies=["admin"] uses_acls=false"#);
        assert_eq!(target("", &json!({ "url": "https://user:secret@host" })), "url=(hidden)");
        assert_eq!(
            target("", &json!({ "id": "é".repeat(999) })).chars().count(),
            3 + VALUE_MAX_CHARS
        );
        let arguments = json!({ "to": "https://b", "own_url": "https://u:p@a", "secret_key": "s" });
        assert_eq!(target("add_site", &arguments), r#"to="https://b" own_url=(hidden)"#);
    }

    #[test]
    fn reads_are_not_changes() {
        assert!(READS.iter().all(|name| OPERATIONS.iter().any(|entry| entry.name == *name)));
        assert!(!is_change("users") && !is_change("explain"));
        assert!(is_change("create_user") && is_change("move"));
    }
}
