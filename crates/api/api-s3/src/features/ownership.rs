//! The owner and the grants of a new object, from the bucket's ownership and the request's ACL headers.

use tenancy::action::{PutObject, PutObjectAcl};
use tenancy::policy::acl::{Acl, Grant, Grantee, ObjectOwnership, Permission};
use tenancy::{Authorized, BucketRef};
use types::AccountId;

use super::acl::{CannedAcl, RequestedAcl, not_supported};
use super::{dialect, permission};
use crate::call::Call;
use crate::error::ApiResult;

const PRIVATE: RequestedAcl = RequestedAcl::Canned(CannedAcl::Private);
const HAND_OVER: RequestedAcl =
    RequestedAcl::Canned(CannedAcl::BucketOwner(Permission::FullControl));

/// The ACL of the object that `proof` lets the caller write; `None` when the bucket's owner owns every object.
pub(super) async fn of_write(call: &Call, proof: &Authorized<PutObject>) -> ApiResult<Option<Acl>> {
    let (bucket, writer) = (&proof.resource().bucket, proof.principal().map(|it| it.account));
    let has_acls = bucket.sharing.ownership != ObjectOwnership::BucketOwnerEnforced;
    let Some(mut requested) = RequestedAcl::from_headers(&call.headers)? else {
        return has_acls.then(|| PRIVATE.to_acl(writer, bucket.owner)).transpose();
    };
    // MinIO has no ACLs, and ignores the headers.
    if !has_acls && dialect::is_on(call) {
        return Ok(None);
    }
    let (has_emails, held) = (requested.has_emails(), held_by(writer));
    if has_emails && has_acls {
        permission::on_new_object::<PutObjectAcl>(call, Some(&held)).await?;
        requested = requested.resolve_emails(call).await?;
    }
    let hint = |error| if has_acls { error } else { dialect::hint(error) };
    let Some(acl) = resolve(&requested, writer, bucket).map_err(hint)? else { return Ok(None) };
    if !has_emails && acl != PRIVATE.to_acl(writer, bucket.owner)? {
        permission::on_new_object::<PutObjectAcl>(call, Some(&held)).await?;
    }
    if requested != HAND_OVER {
        call.note_new_acl();
    }
    requested.check_grantees(call, bucket.sharing).await?;
    Ok(Some(acl))
}

/// The new object before it gets its grants: its writer controls it, within the limits of the policies.
fn held_by(writer: Option<AccountId>) -> Acl {
    let grantee = writer.map_or(Grantee::AllUsers, Grantee::Account);
    Acl { owner: writer, grants: vec![Grant { grantee, permission: Permission::FullControl }] }
}

/// Applies the bucket's ownership. An enforced one takes only ACLs that give the bucket's owner full control and grant nothing else.
fn resolve(
    requested: &RequestedAcl,
    writer: Option<AccountId>,
    bucket: &BucketRef,
) -> ApiResult<Option<Acl>> {
    let acl = requested.to_acl(writer, bucket.owner)?;
    let hands_over = *requested == HAND_OVER;
    match bucket.sharing.ownership {
        ObjectOwnership::BucketOwnerEnforced => {
            let is_idle = hands_over || acl.grants == Acl::private(bucket.owner).grants;
            if is_idle { Ok(None) } else { Err(not_supported()) }
        }
        ObjectOwnership::BucketOwnerPreferred if hands_over => Ok(None),
        _ => Ok(Some(acl)),
    }
}
