//! AWS's mapping of ACL permissions to actions, and the owner of an object.

use types::AccountId;

use super::acl::{Acl, Grantee, Permission};
use super::principal::PrincipalMatch;
use super::statement::EvaluationPass;
use super::{AclRules, ObjectState, Subject, SubjectKind};

const LOG_DELIVERY: &str = "logging.s3.amazonaws.com";

/// The part of the ACLs in one decision.
pub(super) struct AclOutcome {
    /// The account that controls the action; `None` is an unknown account other than the caller's.
    pub(super) owner: Option<AccountId>,
    /// The closest grant to the caller.
    pub(super) grant: Option<PrincipalMatch>,
}

/// The permission that the bucket's ACL needs to grant for an action.
fn on_bucket(action: &str) -> Option<Permission> {
    Some(match action.strip_prefix("s3:")? {
        "ListBucket" | "ListBucketVersions" | "ListBucketMultipartUploads" => Permission::Read,
        "PutObject" | "DeleteObject" => Permission::Write,
        "GetBucketAcl" => Permission::ReadAcp,
        "PutBucketAcl" => Permission::WriteAcp,
        _ => return None,
    })
}

/// The permission that the object's ACL needs to grant. The object's owner controls these actions, the bucket's owner all others.
fn on_object(action: &str) -> Option<Permission> {
    Some(match action.strip_prefix("s3:")? {
        "GetObject" | "GetObjectVersion" | "GetObjectAttributes" | "GetObjectVersionAttributes" => {
            Permission::Read
        }
        "GetObjectAcl" | "GetObjectVersionAcl" => Permission::ReadAcp,
        "PutObjectAcl" | "PutObjectVersionAcl" => Permission::WriteAcp,
        _ => return None,
    })
}

pub(super) fn evaluate(rules: Option<AclRules<'_>>, pass: &EvaluationPass<'_>) -> AclOutcome {
    let (request, subject) = (pass.request, pass.request.subject);
    let of_bucket_owner = |grant| AclOutcome { owner: Some(request.owner), grant };
    let Some(rules) = rules else { return of_bucket_owner(None) };
    let names = |grantee| names(grantee, subject, rules.ignores_public);
    let granted = |acl: &Acl, needed| {
        let suffices = |given| given == needed || given == Permission::FullControl;
        let grants = acl.grants.iter().filter(|grant| suffices(grant.permission));
        grants.filter_map(|grant| names(grant.grantee)).max()
    };
    let Some(needed) = on_object(request.action) else {
        let grant = rules.bucket.and_then(|acl| granted(acl, on_bucket(request.action)?));
        return of_bucket_owner(grant);
    };
    match request.object {
        ObjectState::Irrelevant => of_bucket_owner(None),
        // The bucket's owner controls the objects that anonymous callers wrote.
        ObjectState::Read(object) => AclOutcome {
            owner: object.acl.and_then(|acl| acl.owner).or(Some(request.owner)),
            grant: object.acl.and_then(|acl| granted(acl, needed)),
        },
        ObjectState::Unread if pass.favours_caller => {
            pass.has_guessed.set(true);
            let groups = [Grantee::AllUsers, Grantee::LogDelivery].into_iter();
            let grantees = groups.chain(subject.account.map(Grantee::Account));
            of_bucket_owner(grantees.filter_map(names).max())
        }
        ObjectState::Unread => AclOutcome { owner: None, grant: None },
    }
}

fn names(grantee: Grantee, subject: &Subject, ignores_public: bool) -> Option<PrincipalMatch> {
    let (is_named, closeness) = match grantee {
        _ if ignores_public && grantee.is_public() => return None,
        Grantee::Account(account) => (subject.account == Some(account), PrincipalMatch::Account),
        Grantee::AllUsers => (true, PrincipalMatch::Direct),
        Grantee::AuthenticatedUsers => (subject.account.is_some(), PrincipalMatch::Direct),
        Grantee::LogDelivery => {
            (subject.kind == SubjectKind::Service(LOG_DELIVERY), PrincipalMatch::Direct)
        }
    };
    is_named.then_some(closeness)
}
