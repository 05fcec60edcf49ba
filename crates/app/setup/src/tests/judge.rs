//! Asks a gate what each caller may do. It has caches of its own, like the gate of another machine.

use std::collections::BTreeSet;
use std::sync::Arc;

use kv::Kv;
use tables::access::TableAccess;
use tenancy::action::GetItem;
use tenancy::action::events::SendMessage;
use tenancy::action::sts::AssumeRole;
use tenancy::action::{ListBucket, PutObject};
use tenancy::identity::{Entity as _, Group, Role, Session, SessionOrigin, find_named};
use tenancy::policy::KeyValues;
use tenancy::{
    Caller, CredentialKind, Gate, IamResource, Principal, QueueAddress, Refusal, RequestContext,
    Requester, TableAddress,
};
use types::{AccessKeyId, AccountId, BucketName, ObjectKey, QueueName, TableName, UnixMillis};

use super::bed::{OTHER, ROOT, account};
use super::files::{BUCKETS, GROUPS, NOW, ROLES, USERS, bucket_name, key_id};

/// A caller, and an action on a resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Permission {
    pub(super) caller: String,
    pub(super) action: &'static str,
    pub(super) resource: String,
}

pub(super) type Permissions = BTreeSet<Permission>;

pub(super) struct Judge {
    kv: Arc<dyn Kv>,
    gate: Gate,
    tables: tables::engine::Engine,
    context: RequestContext,
}

fn is_allowed(answer: Result<bool, Refusal>) -> bool {
    match answer {
        Ok(is_allowed) => is_allowed,
        Err(Refusal::AccessDenied | Refusal::NoSuchBucket) => false,
        Err(other) => panic!("{other}"),
    }
}

/// The gate caches by the key's id, so `id` must change with the origin.
fn session(account: AccountId, id: &str, origin: SessionOrigin) -> Principal {
    let session = Session {
        key_generation: None,
        assumed_by: None,
        is_login: false,
        origin,
        issued_at: UnixMillis(0),
        expires_at: UnixMillis(NOW.0 + 1),
        policies: None,
        tags: Vec::new(),
        claims: Vec::new(),
    };
    let credential = CredentialKind::Temporary(Arc::new(session));
    Principal { account, access_key: AccessKeyId::new(id).unwrap(), credential }
}

pub(super) fn holder(tenant: &str, id: &str) -> Principal {
    let access_key = AccessKeyId::new(id).unwrap();
    Principal { account: account(tenant), access_key, credential: CredentialKind::Chosen }
}

impl Judge {
    pub(super) fn new(kv: Arc<dyn Kv>, tables: tables::engine::Engine) -> Self {
        Self { gate: Gate::new(kv.clone()), kv, tables, context: RequestContext::at(NOW) }
    }

    pub(super) async fn permissions(&self) -> Permissions {
        let mut callers = vec![("anonymous".to_owned(), None)];
        for tenant in [ROOT, OTHER] {
            callers.extend(self.callers_of(tenant).await.into_iter().map(|it| (it.0, Some(it.1))));
        }
        let mut all = Permissions::new();
        for (name, principal) in &callers {
            for owner in [ROOT, OTHER] {
                let allowed = self.allowed_in(owner, principal.as_ref()).await;
                for (action, resource) in allowed {
                    all.insert(Permission { caller: name.clone(), action, resource });
                }
            }
        }
        all
    }

    /// All keys, a session of the role that every file has or may lose, and a user of a directory in all groups.
    async fn callers_of(&self, tenant: &str) -> Vec<(String, Principal)> {
        let owner = account(tenant);
        let mut callers = Vec::new();
        for user in USERS.into_iter().chain(["root"]) {
            let id = key_id(tenant, user);
            callers.push((id.clone(), holder(tenant, &id)));
        }
        let role = find_named::<Role>(&*self.kv, owner, ROLES[0]).await.unwrap();
        // Each drawn trust has an allow, so a role without one is new and has no sessions.
        if let Some(role) = role.filter(|role| role.trust.text.contains("Allow")) {
            let id = role.head.id.to_string();
            let origin = SessionOrigin::Role { role: role.head.id, name: "session".to_owned() };
            callers.push((format!("session of {tenant}"), session(owner, &id, origin)));
        }
        let mut groups = Vec::new();
        let mut id = format!("directory{tenant}");
        for name in GROUPS {
            if let Some(group) = find_named::<Group>(&*self.kv, owner, name).await.unwrap() {
                id += group.head.id.as_str();
                groups.push(group.head.id);
            }
        }
        let origin = SessionOrigin::Directory { name: "guest".to_owned(), groups };
        callers.push((format!("directory of {tenant}"), session(owner, &id, origin)));
        callers
    }

    async fn allowed_in(
        &self,
        owner: &str,
        caller: Option<&Principal>,
    ) -> Vec<(&'static str, String)> {
        let mut allowed = Vec::new();
        let mut note = |action, resource: &str, is_allowed: bool| {
            allowed.extend(is_allowed.then(|| (action, resource.to_owned())));
        };
        for bucket in BUCKETS {
            let name = bucket_name(owner, bucket);
            note("list", &name, self.may_list(caller, &name).await);
            let object = (BucketName::new(&name).unwrap(), ObjectKey::new("k").unwrap());
            let requester = Requester::new(caller, &self.context);
            note("put", &name, is_allowed(self.gate.permits::<PutObject>(requester, object).await));
        }
        if let Some(caller) = caller {
            note("get", &format!("table of {owner}"), self.may_get(caller, owner).await);
            note("send", &format!("queue of {owner}"), self.may_send(caller, owner).await);
            for role in ROLES {
                note(
                    "assume",
                    &format!("{role} of {owner}"),
                    self.may_assume(caller, owner, role).await,
                );
            }
        }
        allowed
    }

    pub(super) async fn may_list(&self, caller: Option<&Principal>, bucket: &str) -> bool {
        let requester = Requester::new(Caller::from(caller), &self.context);
        is_allowed(
            self.gate.permits::<ListBucket>(requester, BucketName::new(bucket).unwrap()).await,
        )
    }

    async fn may_get(&self, caller: &Principal, owner: &str) -> bool {
        let name = TableName::new("orders").unwrap();
        let address = TableAddress { owner: Some(account(owner)), name, part: None };
        let case = self.gate.table_case(caller, address).await.unwrap();
        let exists = self.tables.current_table(case.own_schema()).await.is_ok();
        let access = TableAccess::default();
        let facts = self.tables.facts_for(&case, &access).await;
        exists
            && facts
                .authorize::<GetItem>(&case, &access, (&self.context, &KeyValues::new()))
                .is_ok()
    }

    pub(super) async fn may_send(&self, caller: &Principal, owner: &str) -> bool {
        let address = QueueAddress { owner: account(owner), name: QueueName::new("jobs").unwrap() };
        let proof = self.gate.authorize_queue::<SendMessage>(
            caller,
            &self.context,
            KeyValues::new(),
            address,
        );
        is_allowed(
            proof.await.map(|proof| events::EventQueue::authorized(proof.resource()).is_ok()),
        )
    }

    pub(super) async fn may_assume(&self, caller: &Principal, owner: &str, name: &str) -> bool {
        let owner = account(owner);
        let Some(role) = find_named::<Role>(&*self.kv, owner, name).await.unwrap() else {
            return false;
        };
        let resource = IamResource { owner, arn: role.arn(owner), trust: Some(role.trust) };
        let requester = Requester::new(caller, &self.context);
        is_allowed(self.gate.permits::<AssumeRole>(requester, resource).await)
    }
}
