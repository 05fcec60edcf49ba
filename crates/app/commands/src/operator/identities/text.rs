//! The replies about identities as text: a table for a list, labelled lines for one.

use std::fmt::{self, Write as _};

use control::identities::attachments::ChangedHolder;
use control::identities::explain::{ExplainedDecision, ExplainedRequest};
use control::identities::groups::GroupDetails;
use control::identities::policies::{PolicyDetails, PolicyInfo};
use control::identities::providers::ProviderInfo;
use control::identities::roles::RoleInfo;
use control::identities::users::{ChangedPassword, UserDetails, UserInfo};
use control::identities::{IdentityInfo, RemovedIdentity};

use crate::operator::tables::{Row, columns, document, readable};
use crate::output::{Render, cell};

columns!(PolicyInfo: name, is_canned, version, attachments, arn);
columns!(ProviderInfo: url, client_ids, arn);

impl Row for IdentityInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        let inline = self.inline_policies.keys().map(|name| format!("{name}(inline)"));
        let policies: Vec<_> = self.policies.iter().map(|arn| short(arn)).chain(inline).collect();
        let created = readable("created_at_ms", cell(&self.created_at_ms));
        vec![("name", self.name.clone()), ("policies", list(&policies)), created]
    }
}

/// The columns of a user or role: the shared ones, the boundary and `own`.
fn cells_with(identity: &IdentityInfo, own: (&'static str, String)) -> Vec<(&'static str, String)> {
    let mut cells = identity.cells();
    cells.splice(2..2, [("boundary", cell(&identity.boundary.as_deref().map(short))), own]);
    cells
}

impl Row for UserInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        cells_with(&self.identity, ("groups", list(&self.groups)))
    }
}

impl Row for RoleInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        cells_with(&self.identity, ("max_session", format!("{}s", self.max_session_s)))
    }
}

impl Render for UserDetails {
    fn render(&self, out: &mut String) -> fmt::Result {
        let UserInfo { identity, groups, has_password } = &self.user;
        let password = if *has_password { "yes" } else { "no" }.to_owned();
        lines(identity, &[("Groups", list(groups)), ("Password", password)], out)?;
        writeln!(out)?;
        if self.keys.is_empty() {
            let tenant = identity.arn.split(':').nth(4).unwrap_or_default();
            let command =
                format!("undercroft key create --user {} --tenant {tenant}", identity.name);
            writeln!(out, "It has no access key. Create one: {command}")?;
        }
        self.keys.render(out)
    }
}

impl Render for ChangedPassword {
    fn render(&self, out: &mut String) -> fmt::Result {
        let user = &self.user;
        match (&self.password, self.has_password) {
            (Some(made), _) => writeln!(out, "The password of {user}, shown only now: {}", made.0),
            (None, true) => writeln!(out, "The password of {user} was set."),
            (None, false) => writeln!(out, "The password of {user} was removed."),
        }
    }
}

impl Render for GroupDetails {
    fn render(&self, out: &mut String) -> fmt::Result {
        lines(&self.identity, &[("Members", list(&self.members))], out)
    }
}

impl Render for RoleInfo {
    fn render(&self, out: &mut String) -> fmt::Result {
        lines(&self.identity, &[("Max session", format!("{}s", self.max_session_s))], out)?;
        document("Trust policy", &self.trust, out)
    }
}

impl Render for ChangedHolder {
    fn render(&self, out: &mut String) -> fmt::Result {
        lines(&self.identity, &[], out)?;
        warnings(&self.warnings, out)
    }
}

impl Render for PolicyDetails {
    fn render(&self, out: &mut String) -> fmt::Result {
        line("Name", &self.policy.name, out)?;
        line("ARN", &self.policy.arn, out)?;
        line("Version", &cell(&self.policy.version), out)?;
        line("Attachments", &cell(&self.policy.attachments), out)?;
        document("Document", &self.document, out)?;
        warnings(&self.warnings, out)
    }
}

impl Render for RemovedIdentity {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "Removed {}", self.removed)
    }
}

impl Render for ExplainedRequest {
    fn render(&self, out: &mut String) -> fmt::Result {
        let decision = match self.decision {
            ExplainedDecision::Allow => "allowed",
            ExplainedDecision::Deny => "denied",
            ExplainedDecision::DependsOnObject => "depends on the stored object",
        };
        line("Decision", decision, out)?;
        line("Reason", &self.reason, out)?;
        line("Caller", &self.caller, out)?;
        line("Action", &self.action, out)?;
        line("Resource", &self.resource, out)?;
        warnings(&self.warnings, out)
    }
}

/// Writes a user, group or role, with `more` lines of its kind.
fn lines(identity: &IdentityInfo, more: &[(&str, String)], out: &mut String) -> fmt::Result {
    line("Name", &identity.name, out)?;
    line("ARN", &identity.arn, out)?;
    let policies: Vec<_> = identity.policies.iter().map(|arn| short(arn)).collect();
    line("Policies", &list(&policies), out)?;
    identity.boundary.iter().try_for_each(|arn| line("Boundary", &short(arn), out))?;
    more.iter().try_for_each(|(label, value)| line(label, value, out))?;
    identity
        .tags
        .iter()
        .try_for_each(|(key, value)| line("Tag", &format!("{key}={value}"), out))?;
    let mut inline = identity.inline_policies.iter();
    inline.try_for_each(|(name, text)| document(&format!("Inline policy {name}"), text, out))
}

fn line(label: &str, value: &str, out: &mut String) -> fmt::Result {
    writeln!(out, "{:13}{}", format!("{label}:"), crate::output::printable(value))
}

fn warnings(warnings: &[String], out: &mut String) -> fmt::Result {
    if !warnings.is_empty() {
        writeln!(out)?;
    }
    warnings.iter().try_for_each(|warning| line("Warning", warning, out))
}

fn list(names: &[String]) -> String {
    cell(&names.join(","))
}

/// A policy's name, or its ARN if the name would pass for that of a canned policy.
fn short(arn: &str) -> String {
    let name = arn.rsplit('/').next().unwrap_or(arn);
    let is_lookalike = |it: &tenancy::identity::canned::CannedPolicy| {
        it.name.eq_ignore_ascii_case(name) && it.arn() != arn
    };
    if tenancy::identity::canned::ALL.iter().any(is_lookalike) { arn } else { name }.to_owned()
}
