//! PutObject. Without a declared checksum none is computed or stored (AWS would add CRC-64/NVME): the bytes are
//! checked on every read by the frames that they are stored in.

use objects::PutRequest;

use super::object_reply::written;
use crate::call::Call;
use crate::error::ApiResult;
use crate::headers::{declared_digests, object_headers, storage_class, write_conditions};
use crate::reply::Reply;
use crate::{features, mapping};

pub(super) async fn run(mut call: Call) -> ApiResult<Reply> {
    if features::replica::is_refill(&call) {
        return Box::pin(features::replica::refill(call)).await;
    }
    let body = call.take_body()?;
    let headers = object_headers(&call.headers)?;
    let class = storage_class(&call.headers)?;
    let digests = declared_digests(&call.headers, &body)?;
    let conditions = write_conditions(&call.headers)?;
    let proof = features::replica::may_write(&call).await?;
    let owner = proof.resource().bucket.owner;
    let proof = features::permission::to_compare(&call, proof, &conditions).await?;
    let options = features::write_options(&call, &proof.writer).await?;
    let lock = options.lock;
    let len = body.len();
    let body = body.into_stream().await.map_err(mapping::body)?;
    let request = PutRequest { len, headers, class, digests, conditions, body, options };
    let result = call.engine().put_object(proof, request).await.map_err(mapping::put)?;
    let mut reply = written(&call, owner, &result);
    features::replica::confirm(&call, &mut reply, &lock, &result);
    Ok(reply)
}
