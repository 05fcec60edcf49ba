//! Every operation of IAM and STS against every kind of caller. The rows come from the lists of operations, so a new one cannot be left out.

use iam::EntityKind::{Group, Role, User};
use iam::EntitySpec;
use tenancy::account;
use tenancy::action::iam::IamAction;
use tenancy::identity::{SessionOrigin, SourceKey};
use types::AccountId;

use super::support::{ACCOUNT, Bench, OPERATOR, Signer, allowing, trusting_the_account};
use crate::routing::APIS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    Anonymous,
    /// The root of another tenant.
    OtherTenant,
    /// A user that may do everything but the action.
    UserWithout,
    /// A session of [`Self::Role`] that has ended.
    ExpiredSession,
    /// A user that may do the action, under a boundary that allows everything else.
    Boundary,
    /// A session of root from GetSessionToken.
    TokenSession,
    /// A guest of root with a session policy that allows everything.
    FederatedGuest,
    /// A user that may do only the action.
    UserWith,
    /// A session of a role that may do only the action.
    Role,
    Root,
}

const CALLERS: [Caller; 10] = {
    use Caller::*;
    [
        Anonymous,
        UserWithout,
        ExpiredSession,
        Boundary,
        TokenSession,
        FederatedGuest,
        OtherTenant,
        UserWith,
        Role,
        Root,
    ]
};

/// The codes that a caller may get.
fn expected(service: &str, operation: &str, caller: Caller) -> &'static [&'static str] {
    use Caller::*;
    const DENIED: &[&str] = &["AccessDenied"];
    let is_session = matches!(caller, TokenSession | FederatedGuest | Role);
    let is_absent = operation == "GetInstanceProfile" || operation == "GetAccountPasswordPolicy";
    match (service, operation, caller) {
        (_, _, ExpiredSession) => &["ExpiredToken"],
        // No signature replaces their token or password.
        (_, "AssumeRoleWithWebIdentity", _) => &["InvalidIdentityToken"],
        (_, "AssumeRoleWithLDAPIdentity", _) => DENIED,
        (_, _, Anonymous) => &["MissingAuthenticationToken"],
        ("iam", _, TokenSession | FederatedGuest) => &["InvalidClientTokenId"],
        // It needs no permission, but a user with a password; `logins.rs` has those.
        (_, "ChangePassword", Root | OtherTenant | Role) => &["ValidationError"],
        (_, "ChangePassword", _) => &["NoSuchEntity"],
        ("iam", _, UserWithout | Boundary) => DENIED,
        // It acts in its own account.
        ("iam", _, OtherTenant) => &["OK", "NoSuchEntity"],
        ("iam", ..) if is_absent => &["NoSuchEntity"],
        ("iam", ..) | (_, "GetCallerIdentity", _) => &["OK"],
        (_, "GetSessionToken" | "GetFederationToken", _) if is_session => DENIED,
        (_, "AssumeRole" | "GetFederationToken", UserWithout | Boundary) => DENIED,
        (_, "AssumeRole", OtherTenant | FederatedGuest) => DENIED,
        (_, "AssumeRole" | "GetSessionToken" | "GetFederationToken", _) => &["OK"],
        _ => panic!("the matrix has no row for {service}:{operation}"),
    }
}

/// A tenant in which every operation can succeed: each kind has a `target` with dependents and a `bare` entity without.
struct Fixture {
    bench: Bench,
    target_key: String,
}

fn role() -> EntitySpec {
    EntitySpec::Role { trust: trusting_the_account(), max_session_seconds: 3600 }
}

impl Fixture {
    async fn new(operation: &str) -> Self {
        let (bench, document) = (Bench::of_format(3).await, allowing("Action", "s3:GetObject"));
        let target_key = bench.user("target", &document).await.0.id.to_string();
        bench.create("bare", EntitySpec::User).await;
        for name in ["target", "bare"] {
            bench.create(name, EntitySpec::Group).await;
            bench.create(name, role()).await;
            bench.create(name, EntitySpec::Policy { document: document.clone() }).await;
            let provider = EntitySpec::Provider { client_ids: Vec::new(), thumbprints: Vec::new() };
            bench.create(&format!("https://{name}.example.com"), provider).await;
        }
        let iam = &bench.iam;
        if operation.ends_with("LoginProfile") && operation != "CreateLoginProfile" {
            iam.set_password(&OPERATOR, "target", "first password").await.unwrap();
        }
        iam.create_version(&OPERATOR, "target", &document, false).await.unwrap();
        for holder in [User, Group, Role].map(|kind| kind.named("target")) {
            iam.put_inline(&OPERATOR, holder, "target", &document).await.unwrap();
            iam.attach(&OPERATOR, holder, "target").await.unwrap();
            if holder.kind != Group {
                iam.set_boundary(&OPERATOR, holder, Some("target")).await.unwrap();
            }
        }
        Self { bench, target_key }
    }

    async fn signer(&self, caller: Caller, action: &str) -> Option<Signer> {
        let (bench, name) = (&self.bench, format!("{caller:?}"));
        let (only, all_but) = (allowing("Action", action), allowing("NotAction", action));
        Some(match caller {
            Caller::Anonymous => return None,
            Caller::Root => bench.root(ACCOUNT).await,
            Caller::OtherTenant => bench.root(AccountId::new(2).unwrap()).await,
            Caller::UserWithout => bench.user(&name, &all_but).await,
            Caller::UserWith => bench.user(&name, &only).await,
            Caller::Boundary => {
                let signer = bench.user(&name, &only).await;
                bench.create(&name, EntitySpec::Policy { document: all_but }).await;
                bench.iam.set_boundary(&OPERATOR, User.named(&name), Some(&name)).await.unwrap();
                signer
            }
            Caller::Role | Caller::ExpiredSession => {
                let role = bench.create(&name, role()).await.head().id.clone();
                bench.iam.put_inline(&OPERATOR, Role.named(&name), "own", &only).await.unwrap();
                let seconds = if caller == Caller::Role { 3600 } else { -1 };
                bench.session(SessionOrigin::Role { role, name }, None, seconds).await
            }
            Caller::TokenSession | Caller::FederatedGuest => {
                let key = SourceKey::Recorded(bench.root(ACCOUNT).await.0.id);
                let (origin, policy) = match caller {
                    Caller::TokenSession => (SessionOrigin::Key(key), None),
                    _ => (SessionOrigin::Federated { key, name }, Some(allowing("Action", "*"))),
                };
                bench.session(origin, policy, 3600).await
            }
        })
    }

    /// One set of parameters serves all operations, which ignore those that they do not have.
    fn params(&self, operation: &str) -> Vec<(&'static str, String)> {
        let is = |verb: &str| {
            iam::EntityKind::ALL.iter().any(|kind| operation == [verb, kind.title()].concat())
        };
        let name = [("Create", "new"), ("Delete", "bare")].into_iter().find(|(verb, _)| is(verb));
        let name = name.map_or("target", |(_, name)| name);
        let arn = |resource: &str| format!("arn:aws:iam::{ACCOUNT}:{resource}");
        let mut params = vec![
            ("PolicyArn", arn(&format!("policy/{name}"))),
            ("PolicySourceArn", arn("user/target")),
            ("ActionNames.member.1", "s3:GetObject".to_owned()),
            ("RoleArn", arn("role/target")),
            ("OpenIDConnectProviderArn", arn(&format!("oidc-provider/{name}.example.com"))),
            ("Url", format!("https://{name}.example.com")),
            ("AccessKeyId", self.target_key.clone()),
            ("AssumeRolePolicyDocument", trusting_the_account()),
            ("Password", "second password".to_owned()),
            ("VersionId", "v2".to_owned()),
            ("Status", "Inactive".to_owned()),
        ];
        let names = "UserName GroupName RoleName PolicyName Name RoleSessionName Description ClientID \
                     WebIdentityToken LDAPUsername LDAPPassword OldPassword NewPassword";
        params.extend(names.split(' ').map(|parameter| (parameter, name.to_owned())));
        params.push(match operation {
            "UpdateAssumeRolePolicy" => ("PolicyDocument", trusting_the_account()),
            _ if operation.ends_with("Boundary") => ("PermissionsBoundary", arn("policy/bare")),
            _ => ("PolicyDocument", allowing("Action", "s3:PutObject")),
        });
        if is("Tag") {
            params.extend(
                ["Tags.member.1.Key", "Tags.member.1.Value"].map(|it| (it, "x".to_owned())),
            );
        }
        params
    }

    /// Checks one cell. Returns whether the operation has changed the tenant.
    async fn check(&self, service: &str, operation: &str, caller: Caller) -> bool {
        let (kv, cell) = (&*self.bench.kv, format!("{service}:{operation} by {caller:?}"));
        let signer = self.signer(caller, &format!("{service}:{operation}")).await;
        let params = self.params(operation);
        let params: Vec<_> = params.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let (revision, tenant) = (kv.revision().await.unwrap(), account::find(kv, ACCOUNT).await);
        let answer = self.bench.ask(signer.as_ref(), operation, &params).await;
        assert!(
            expected(service, operation, caller).contains(&answer.code()),
            "{cell}: {answer:?}"
        );
        let has_written = kv.revision().await.unwrap() != revision;
        let has_changed = account::find(kv, ACCOUNT).await.unwrap() != tenant.unwrap();
        if answer.status != 200 {
            assert!(!has_written, "{cell} was refused and wrote");
        } else if caller == Caller::OtherTenant {
            let shows_ours = answer.body.contains(&format!("{ACCOUNT}:user"))
                || ["target", "bare"].iter().any(|name| answer.body.contains(&format!("/{name}")));
            assert!(!has_changed && (!shows_ours || service == "sts"), "{cell}: {answer:?}");
        } else {
            let reads = service == "sts"
                || ["Get", "List", "Simulate"].iter().any(|it| operation.starts_with(it));
            assert_eq!((has_written, has_changed), (!reads, !reads), "{cell}");
        }
        has_changed
    }
}

#[tokio::test]
async fn every_operation_answers_every_caller_as_its_policies_say() {
    for api in &APIS {
        for operation in api.operations {
            let mut fixture = Fixture::new(operation.name).await;
            for caller in CALLERS {
                if fixture.check(api.service.name(), operation.name, caller).await {
                    assert_eq!(verify(&fixture.bench).await, [""; 0], "after {}", operation.name);
                    fixture = Fixture::new(operation.name).await;
                }
            }
        }
    }
}

pub(super) async fn verify(bench: &Bench) -> Vec<String> {
    iam::check::verify(&*bench.kv.snapshot().await.unwrap()).await.unwrap()
}

#[test]
fn the_actions_of_iam_are_its_operations() {
    let actions = crate::ops::OPERATIONS.iter().map(|it| IamAction::of_operation(it.name).unwrap());
    let mut actions: Vec<_> = actions.collect();
    actions.sort_by_key(|action| *action as usize);
    assert_eq!(actions, IamAction::ALL);
}
