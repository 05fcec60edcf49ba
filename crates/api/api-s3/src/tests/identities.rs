//! The callers of the matrix: users and a role of the owner's tenant, whose policies a test rewrites for each operation.

use std::collections::BTreeMap;

use kv::{Batch, Outcome, control};
use runtime::Runtime;
use tenancy::identity::{
    Entity, EntityHead, IdentityRevision, ManagedPolicy, PolicyRef, PolicySet, PolicyVersion, Role,
    Session, SessionOrigin, StoredPolicy, User, record_key,
};
use tenancy::policy::EntityId;
use types::{AccountId, UnixMillis};

use super::support::{Identity2, Server};

pub(super) const USER_WITH: Identity2 = Identity2 { key: "WITH", secret: "a user's secret" };
pub(super) const USER_WITHOUT: Identity2 = Identity2 { key: "WITHOUT", ..USER_WITH };
pub(super) const BOUNDED_USER: Identity2 = Identity2 { key: "BOUNDED", ..USER_WITH };
pub(super) const USERS: [Identity2; 3] = [USER_WITH, USER_WITHOUT, BOUNDED_USER];

/// A key, and its session token if it is temporary.
#[derive(Clone)]
pub(super) struct Signer {
    pub(super) key: Identity2,
    pub(super) token: Option<String>,
}

impl From<Identity2> for Signer {
    fn from(key: Identity2) -> Self {
        Self { key, token: None }
    }
}

/// The identities of the owner's tenant.
pub(super) struct TenantIdentities<'a> {
    server: &'a Server,
    account: AccountId,
    /// Of the three users, the role and the boundary.
    ids: [EntityId; 5],
}

impl<'a> TenantIdentities<'a> {
    pub(super) async fn new(server: &'a Server) -> Self {
        let (account, entropy) = (AccountId::new(1).expect("an account"), Runtime::real().entropy);
        let batch_id = server.engine.next_batch_id();
        let made = tenancy::account::ensure(&*server.kv, batch_id, account, UnixMillis(0)).await;
        made.expect("the tenant is recorded");
        Self { server, account, ids: [(); 5].map(|()| EntityId::random("TEST", &*entropy)) }
    }

    /// A session of the role that ends at `expires_at`.
    pub(super) fn session(&self, expires_at: UnixMillis) -> Signer {
        let session = Session {
            key_generation: None,
            assumed_by: None,
            is_login: false,
            origin: SessionOrigin::Role { role: self.ids[3].clone(), name: "matrix".to_owned() },
            issued_at: UnixMillis(0),
            expires_at,
            policies: None,
            tags: Vec::new(),
            claims: Vec::new(),
        };
        let entropy = Runtime::real().entropy;
        let issued = self.server.credentials.issue_session(self.account, session, None, &*entropy);
        let issued = issued.expect("a session");
        let key = issued.key.id.to_string().leak();
        let key = Identity2 { key, secret: issued.key.secret.expose().to_owned().leak() };
        Signer { key, token: Some(issued.token.expose().to_owned()) }
    }

    /// Allows [`USER_WITH`] and the role exactly `actions`. [`USER_WITHOUT`], and the boundary of [`BOUNDED_USER`], allow all but the first
    /// and its form for versions.
    pub(super) async fn allow(&self, actions: &[String]) {
        let policy = |element: &str, actions: &[String]| {
            format!(
                r#"{{"Statement":{{"Effect":"Allow","{element}":{actions:?},"Resource":"*"}}}}"#
            )
        };
        let first = [actions[0].clone(), format!("{}Version", actions[0])];
        let (exactly, all_but) = (policy("Action", actions), policy("NotAction", &first));
        let boundary = PolicyRef::Managed(self.ids[4].clone());
        let mut batch = Batch::default();
        let rights = [(&exactly, None), (&all_but, None), (&exactly, Some(boundary))];
        for (number, (text, boundary)) in rights.into_iter().enumerate() {
            let (head, policies) = (self.head(number), inline(text));
            let key = format!(
                r#"{{"v":1,"account":"{}","secret":"","token":"","is_disabled":false,"created_at_ms":0,"label":"","user":"{}"}}"#,
                self.account, head.id
            );
            let at = control::ACCESS_KEY.key(&[&USERS[number].key]).expect("a key");
            batch.put(at, key.into_bytes());
            self.put(
                &mut batch,
                &User {
                    v: 1,
                    head,
                    policies,
                    boundary,
                    groups: Vec::new(),
                    keys: [].into(),
                    password: None,
                },
            );
        }
        let role = Role {
            v: 1,
            head: self.head(3),
            policies: inline(&exactly),
            boundary: None,
            trust: StoredPolicy { text: String::new(), principal_ids: BTreeMap::new() },
            max_session_seconds: 3600,
            description: None,
        };
        self.put(&mut batch, &role);
        let boundary = ManagedPolicy {
            v: 1,
            head: self.head(4),
            description: None,
            versions: vec![PolicyVersion {
                number: 1,
                text: all_but,
                created_at_ms: UnixMillis(0),
            }],
            default_version: 1,
            last_version: 1,
        };
        self.put(&mut batch, &boundary);
        let revision = IdentityRevision::read(&*self.server.kv, self.account).await;
        revision.expect("read").expect("the tenant").raise(&mut batch).expect("raised");
        let outcome = self.server.kv.commit(self.server.engine.next_batch_id(), batch).await;
        assert!(matches!(outcome, Ok(Outcome::Committed(_))), "{outcome:?}");
    }

    fn head(&self, number: usize) -> EntityHead {
        let (id, name, path) = (self.ids[number].clone(), format!("n{number}"), "/".to_owned());
        EntityHead { id, name, path, created_at_ms: UnixMillis(0), tags: Vec::new() }
    }

    fn put<E: Entity>(&self, batch: &mut Batch, entity: &E) {
        let key = record_key::<E>(self.account, &entity.head().id).expect("a key");
        batch.put(key, control::encode(entity).expect("JSON"));
    }
}

fn inline(text: &str) -> PolicySet {
    PolicySet { inline: [("own".to_owned(), text.to_owned())].into(), attached: Vec::new() }
}
