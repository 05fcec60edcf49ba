//! The page of who can reach a bucket. It reads each policy as the visitor, and says which ones it could not read.

use std::collections::BTreeMap;

use iam::{EntityKind, EntityRef, Identity, IdentityRecord, PageRequest};
use serde::Serialize;
use serde_json::{Value, json};

use super::access;
use super::statements::{self, BucketStatement};
use super::stored::BucketStore;
use crate::pages::access::documents::managed_text;
use crate::problem::{Problem, UnlessDenied as _};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// One page examines this many users, and as many groups and roles.
const HOLDERS_PER_PAGE: usize = 100;
/// A list ends early after the holder with which its policies and their retold statements exceed this.
const LIST_BUDGET_BYTES: usize = 256 << 10;
const MEMBERS_NAMED_MAX: usize = 20;

/// Reads the policies of users, groups and roles.
struct PolicyReader<'a> {
    visit: &'a Visit,
    bucket: &'a str,
    /// By ARN; `None` for a policy that the visitor may not read, or that cannot be retold.
    managed: BTreeMap<String, Option<Vec<BucketStatement>>>,
    /// The part of [`LIST_BUDGET_BYTES`] that the present list has used.
    spent_bytes: usize,
}

/// The policies of one holder that apply to the bucket.
#[derive(Default, Serialize)]
struct HeldStatements {
    /// Pairs of a policy's name and its statements.
    policies: Vec<(String, Vec<BucketStatement>)>,
    has_unread: bool,
}

pub(super) async fn show(visit: &Visit) -> Outcome {
    let store = BucketStore::of(visit)?;
    let access = Box::pin(access::view(visit, &store)).await?;
    let of_bucket = access["policy"].as_str().and_then(|text| match text {
        "" => Some(Vec::new()),
        _ => statements::about(store.bucket, text),
    });
    let mut reader =
        PolicyReader { visit, bucket: store.bucket, managed: BTreeMap::new(), spent_bytes: 0 };
    let mut holders = Vec::new();
    for kind in [EntityKind::User, EntityKind::Group, EntityKind::Role] {
        holders.push((kind.word(), Box::pin(reader.page(kind)).await?));
    }
    let data = json!({
        "bucket": store.bucket,
        "state": access["state"],
        "by_acl": access["by_acl"],
        "is_suppressed": access["is_suppressed"],
        "may_read_policy": access["policy"].is_string(),
        "of_bucket": of_bucket,
        "holders": holders,
    });
    Reply::page("buckets/permissions.html", data)
}

impl PolicyReader<'_> {
    /// `None` if the visitor may not list this kind. The query's parameter of the kind's name continues the list.
    async fn page(&mut self, kind: EntityKind) -> Result<Option<Value>, Problem> {
        let (iam, actor) = self.visit.iam()?;
        let from = self.visit.query.text(kind.word());
        let request = PageRequest { marker: from.to_owned(), max_items: HOLDERS_PER_PAGE };
        let Some(page) = iam.list(&actor, kind, "/", &request).await.unless_denied()? else {
            return Ok(None);
        };
        let mut rows = Vec::new();
        let mut unread = 0;
        let mut examined = 0;
        let mut next = page.marker;
        self.spent_bytes = 0;
        for identity in &page.items {
            let name = &identity.head().name;
            if self.spent_bytes > LIST_BUDGET_BYTES {
                next = Some(name.to_ascii_lowercase());
                break;
            }
            examined += 1;
            if !may_hold_policies(identity) {
                continue;
            }
            let held = self.held_by(kind.named(name)).await?;
            let shown = held.policies.iter().flat_map(|(_, statements)| statements);
            self.spent_bytes += shown.map(BucketStatement::weight).sum::<usize>();
            unread += usize::from(held.has_unread);
            if !held.policies.is_empty() {
                rows.push(json!({
                    "name": name,
                    "policies": held.policies,
                    "has_boundary": identity.boundary_arn.is_some(),
                    "members": self.members(kind.named(name)).await?,
                }));
            }
        }
        Ok(Some(json!({
            "rows": rows,
            "examined": examined,
            "unread": unread,
            "from": from,
            "next": next,
        })))
    }

    async fn held_by(&mut self, holder: EntityRef<'_>) -> Result<HeldStatements, Problem> {
        let (iam, actor) = self.visit.iam()?;
        let attached = iam.list_attached(&actor, holder, "/").await.unless_denied()?;
        let inline = iam.list_inline(&actor, holder).await.unless_denied()?;
        let has_unread = attached.is_none() || inline.is_none();
        let mut held = HeldStatements { has_unread, ..HeldStatements::default() };
        for policy in attached.unwrap_or_default() {
            if !self.managed.contains_key(&policy.arn) {
                let text = managed_text(self.visit, &policy.arn).await?;
                let found = text.and_then(|text| self.retell(&text));
                self.managed.insert(policy.arn.clone(), found);
            }
            held.add(policy.name, self.managed.get(&policy.arn).cloned().flatten());
        }
        for name in inline.unwrap_or_default() {
            let text = iam.get_inline(&actor, holder, &name).await.unless_denied()?;
            held.add(name, text.and_then(|text| self.retell(&text)));
        }
        Ok(held)
    }

    fn retell(&mut self, policy: &str) -> Option<Vec<BucketStatement>> {
        self.spent_bytes += policy.len();
        statements::about(self.bucket, policy)
    }

    /// The first members of a group and their number; `None` for other holders, and if the visitor may not see them.
    async fn members(&self, holder: EntityRef<'_>) -> Result<Option<Value>, Problem> {
        if holder.kind != EntityKind::Group {
            return Ok(None);
        }
        let (iam, actor) = self.visit.iam()?;
        let found = iam.members(&actor, holder.name).await.unless_denied()?;
        Ok(found.map(|(_, members)| {
            let names = members.iter().take(MEMBERS_NAMED_MAX).map(|member| &member.name);
            json!({ "names": Vec::from_iter(names), "count": members.len() })
        }))
    }
}

impl HeldStatements {
    fn add(&mut self, name: String, statements: Option<Vec<BucketStatement>>) {
        match statements {
            None => self.has_unread = true,
            Some(statements) if statements.is_empty() => {}
            Some(statements) => self.policies.push((name, statements)),
        }
    }
}

/// Spares the calls for the many users who have only the policies of their groups.
fn may_hold_policies(identity: &Identity) -> bool {
    let IdentityRecord::User(user) = &identity.record else { return true };
    !user.policies.attached.is_empty() || !user.policies.inline.is_empty()
}
