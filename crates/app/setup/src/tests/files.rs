//! Draws set-up files over a few names, so that grants and denials move between all places that can hold them.

use std::collections::BTreeSet;

use runtime::{Entropy as _, SimEntropy};
use serde_json::{Map, Value, json};
use types::UnixMillis;

use super::bed::{OTHER, ROOT};

pub(super) const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
pub(super) const USERS: [&str; 3] = ["ann", "bob", "cyd"];
pub(super) const GROUPS: [&str; 2] = ["staff", "temps"];
/// The first is in every old file, so that it can have sessions.
pub(super) const ROLES: [&str; 2] = ["reader", "writer"];
pub(super) const BUCKETS: [&str; 2] = ["first", "second"];
const POLICIES: [&str; 3] = ["one", "two", "three"];

/// The names of which a file declares something, each with its tenant.
#[derive(Clone, Default)]
pub(super) struct DeclaredNames(BTreeSet<(&'static str, &'static str)>);

pub(super) struct FileDrawer {
    entropy: SimEntropy,
    names: DeclaredNames,
    /// A start enables nothing, so its old file must disable nothing.
    pub(super) disables: bool,
}

pub(super) fn key_id(tenant: &str, holder: &str) -> String {
    format!("{holder}-{tenant}")
}

pub(super) fn bucket_name(tenant: &str, name: &str) -> String {
    format!("{name}-{tenant}")
}

pub(super) fn document(statements: impl Into<Value>) -> Value {
    json!({ "Version": "2012-10-17", "Statement": statements.into() })
}

impl DeclaredNames {
    /// Those of an old file.
    pub(super) fn least() -> Self {
        Self([ROOT, OTHER].into_iter().map(|tenant| (tenant, ROLES[0])).collect())
    }

    /// The buckets, tables and queues, which no run removes.
    pub(super) fn resources(mut self) -> Self {
        self.0.retain(|(_, name)| BUCKETS.contains(name) || ["orders", "jobs"].contains(name));
        self
    }
}

impl FileDrawer {
    pub(super) fn new(seed: u64) -> Self {
        Self { entropy: SimEntropy::new(seed), names: DeclaredNames::default(), disables: true }
    }

    pub(super) fn below(&self, bound: usize) -> usize {
        (self.entropy.nonzero_u64() % bound as u64) as usize
    }

    fn one_in(&self, bound: usize) -> bool {
        self.below(bound) == 0
    }

    fn one_of<T: Clone>(&self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    fn some_of(&self, names: &[&'static str]) -> Vec<&'static str> {
        names.iter().copied().filter(|_| self.one_in(2)).collect()
    }

    fn declared(&self, tenant: &'static str, names: &[&'static str]) -> Vec<&'static str> {
        names.iter().copied().filter(|name| self.names.0.contains(&(tenant, name))).collect()
    }

    /// A file with at least the names `least`, and all its names. It declares every setting, so it alone decides.
    pub(super) fn file(&mut self, least: DeclaredNames) -> (Value, DeclaredNames) {
        self.names = least;
        let all = [&USERS[..], &GROUPS, &ROLES, &BUCKETS, &POLICIES, &["orders", "jobs"]].concat();
        for tenant in [ROOT, OTHER] {
            for name in &all {
                if !self.one_in(3) {
                    self.names.0.insert((tenant, name));
                }
            }
        }
        let mut file = self.tenant(ROOT);
        file["tenants"] = json!({ OTHER: self.tenant(OTHER) });
        (file, self.names.clone())
    }

    fn tenant(&self, tenant: &'static str) -> Value {
        let each = |names: &[&'static str], draw: &dyn Fn(&'static str) -> Value| {
            Map::from_iter(
                self.declared(tenant, names).into_iter().map(|it| (it.to_owned(), draw(it))),
            )
        };
        let buckets = self.declared(tenant, &BUCKETS).into_iter().map(|it| bucket_name(tenant, it));
        let buckets = Map::from_iter(buckets.map(|name| (name.clone(), self.bucket(&name))));
        json!({
            "limit": if self.one_in(4) { self.ceiling() } else { json!({}) },
            "public_access_block": self.block(),
            "keys": [self.key(tenant, "root")],
            "policies": each(&POLICIES, &|_| json!({ "document": self.identity_policy() })),
            "groups": each(&GROUPS, &|_| self.group(tenant)),
            "users": each(&USERS, &|name| self.user(tenant, name)),
            "roles": each(&ROLES, &|_| self.role(tenant)),
            "buckets": buckets,
            "tables": each(&["orders"], &|_| self.table()),
            "queues": each(&["jobs"], &|_| self.queue()),
        })
    }

    fn team(&self) -> &'static str {
        self.one_of(&["red", "blue"])
    }

    fn statement(&self, actions: &[&str], resource: Value) -> Value {
        let effect = if self.one_in(4) { "Deny" } else { "Allow" };
        let mut statement =
            json!({ "Effect": effect, "Action": self.one_of(actions), "Resource": resource });
        if self.one_in(4) {
            let key = self.one_of(&["aws:ResourceTag/team", "aws:PrincipalTag/team"]);
            statement["Condition"] = json!({ "StringEquals": { key: self.team() } });
        }
        statement
    }

    fn identity_policy(&self) -> Value {
        let actions =
            ["*", "s3:*", "s3:PutObject", "s3:ListBucket", "dynamodb:*", "sqs:*", "sts:*"];
        let resources = ["*", "*", "arn:aws:s3:::first*"];
        let statement = |_| self.statement(&actions, self.one_of(&resources).into());
        document(Vec::from_iter((0..=self.below(2)).map(statement)))
    }

    /// A policy that allows all but one service.
    fn ceiling(&self) -> Value {
        let service = self.one_of(&["s3:*", "dynamodb:*", "sqs:*", "sts:*"]);
        document(json!({ "Effect": "Allow", "NotAction": service, "Resource": "*" }))
    }

    /// The principals that a policy may name without being public.
    fn principals(&self) -> Vec<String> {
        let mut all = Vec::new();
        for tenant in [ROOT, OTHER] {
            all.push(tenant.to_owned());
            for (kind, names) in [("user", &USERS[..]), ("role", &ROLES)] {
                let names = self.declared(tenant, names).into_iter();
                all.extend(names.map(|name| format!("arn:aws:iam::{tenant}:{kind}/{name}")));
            }
        }
        all
    }

    fn resource_policy(&self, principals: &[String], actions: &[&str], resource: &Value) -> Value {
        let statement = |_| {
            let mut statement = self.statement(actions, resource.clone());
            statement["Principal"] =
                json!({ "AWS": [self.one_of(principals), self.one_of(principals)] });
            statement
        };
        document(Vec::from_iter((0..=self.below(3)).map(statement)))
    }

    fn or_none(&self, policy: Value) -> Value {
        if self.one_in(5) { json!({}) } else { policy }
    }

    fn with_everyone(&self) -> Vec<String> {
        [self.principals(), vec!["*".to_owned()]].concat()
    }

    fn block(&self) -> Value {
        if self.one_in(3) { json!({ "RestrictPublicBuckets": true }) } else { json!({}) }
    }

    fn is_disabled(&self) -> bool {
        self.one_in(8) && self.disables
    }

    fn rights(&self, tenant: &'static str) -> Value {
        let mut rights = json!({ "policies": self.some_of(&self.declared(tenant, &POLICIES)) });
        if self.one_in(2) {
            rights["inline_policies"] = json!({ "own": self.identity_policy() });
        }
        rights
    }

    fn bounded_rights(&self, tenant: &'static str) -> Value {
        let mut rights = self.rights(tenant);
        if self.one_in(4) {
            rights["boundary"] = json!(self.some_of(&self.declared(tenant, &POLICIES)).first());
        }
        rights["tags"] = json!({ "team": self.team() });
        rights
    }

    fn group(&self, tenant: &'static str) -> Value {
        let mut group = self.rights(tenant);
        group["disabled"] = self.is_disabled().into();
        group
    }

    fn user(&self, tenant: &'static str, name: &str) -> Value {
        let mut user = self.bounded_rights(tenant);
        user["groups"] = self.some_of(&self.declared(tenant, &GROUPS)).into();
        user["disabled"] = self.is_disabled().into();
        user["keys"] = json!([self.key(tenant, name)]);
        user
    }

    fn key(&self, tenant: &str, holder: &str) -> Value {
        json!({
            "id": key_id(tenant, holder),
            "secret": "not-a-secret",
            "disabled": self.is_disabled(),
            "policy": self.one_in(4).then(|| self.ceiling()),
            "expires": self.one_in(8).then_some("2020-01-01T00:00:00Z"),
        })
    }

    fn role(&self, tenant: &'static str) -> Value {
        let mut role = self.bounded_rights(tenant);
        let mut trust = self.resource_policy(&self.principals(), &["sts:AssumeRole"], &Value::Null);
        for statement in trust["Statement"].as_array_mut().unwrap() {
            statement.as_object_mut().unwrap().remove("Resource");
        }
        trust["Statement"][0]["Effect"] = "Allow".into();
        role["trust"] = trust;
        role
    }

    fn bucket(&self, name: &str) -> Value {
        let resource = json!([format!("arn:aws:s3:::{name}"), format!("arn:aws:s3:::{name}/*")]);
        let actions = ["s3:*", "s3:PutObject", "s3:ListBucket"];
        let policy = self.resource_policy(&self.with_everyone(), &actions, &resource);
        let ownership = self.one_of(&["BucketOwnerEnforced", "ObjectWriter"]);
        json!({
            "policy": self.or_none(policy),
            "public_access_block": self.block(),
            "ownership_controls": { "Rules": [{ "ObjectOwnership": ownership }] },
        })
    }

    fn table(&self) -> Value {
        let policy = self.resource_policy(&self.principals(), &["dynamodb:*"], &"*".into());
        json!({
            "KeySchema": [{ "AttributeName": "id", "KeyType": "HASH" }],
            "AttributeDefinitions": [{ "AttributeName": "id", "AttributeType": "S" }],
            "ResourcePolicy": self.or_none(policy),
            "Tags": [{ "Key": "team", "Value": self.team() }],
        })
    }

    fn queue(&self) -> Value {
        let policy = self.resource_policy(&self.with_everyone(), &["sqs:*"], &"*".into());
        json!({ "Attributes": { "Policy": self.or_none(policy) }, "Tags": { "team": self.team() } })
    }
}
