//! GetObjectAcl and PutObjectAcl.

use http::StatusCode;
use tenancy::action::{GetObjectAcl, PutObjectAcl};
use tenancy::policy::acl::ObjectOwnership;

use crate::call::Call;
use crate::error::ApiResult;
use crate::features::acl::{self, RequestedAcl};
use crate::features::{permission, version};
use crate::mapping;
use crate::reply::Reply;

pub(super) async fn get_object_acl(call: Call) -> ApiResult<Reply> {
    let proof = call.may_version::<GetObjectAcl>().await?;
    let found = call.engine().object_acl(proof).await;
    let (acl, name) = found.map_err(|error| mapping::get(error, None))?;
    let mut reply = acl::reply(&acl);
    version::describe(&mut reply, version::HEADER, name);
    Ok(reply)
}

pub(super) async fn put_object_acl(mut call: Call) -> ApiResult<Reply> {
    let proof = permission::to_change::<PutObjectAcl>(&call).await?;
    let (sharing, bucket_owner) = (proof.bucket().sharing, proof.bucket().owner);
    let requested = match sharing.ownership {
        ObjectOwnership::BucketOwnerEnforced => {
            RequestedAcl::of_restatement(&mut call, bucket_owner).await?
        }
        _ => RequestedAcl::of_replacement(&mut call, sharing).await?,
    };
    let acl_for = |owner| requested.to_acl(owner, bucket_owner).ok();
    let changed = call.engine().put_object_acl(proof, acl_for).await;
    let name = changed.map_err(|error| mapping::get(error, None))?;
    let mut reply = Reply::empty(StatusCode::OK);
    version::describe(&mut reply, version::HEADER, name);
    Ok(reply)
}
