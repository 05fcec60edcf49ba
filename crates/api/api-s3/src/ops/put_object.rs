//! PutObject. Without a declared checksum none is computed or stored (AWS would add CRC-64/NVME): the bytes are
//! checked on every read by the frames that they are stored in.

use futures::FutureExt as _;
use objects::{PutRequest, WriteConditions, WriteOptions, WriteProof};

use super::object_reply::written;
use crate::call::Call;
use crate::error::ApiResult;
use crate::headers::{declared_digests, object_headers, storage_class, write_conditions};
use crate::reply::Reply;
use crate::{features, mapping};

/// What the gate has allowed.
struct PermittedPut {
    proof: WriteProof,
    options: WriteOptions,
}

pub(super) async fn run(mut call: Call) -> ApiResult<Reply> {
    if features::replica::is_refill(&call) {
        return Box::pin(features::replica::refill(call)).await;
    }
    let body = call.take_body()?;
    let headers = object_headers(&call.headers)?;
    let class = storage_class(&call.headers)?;
    let digests = declared_digests(&call.headers, &body)?;
    let conditions = write_conditions(&call.headers)?;
    let len = body.len();
    let mut head_start = None;
    let (PermittedPut { proof, options }, body) = {
        let mut deciding = std::pin::pin!(permit(&call, &conditions).fuse());
        let at_once = (&mut deciding).now_or_never();
        // Only a gate that has to ask another machine leaves time for a head start.
        if at_once.is_none()
            && let Some(writer) = &call.principal
        {
            head_start = call.engine().head_start(writer, call.bucket()?, len);
        }
        match &mut head_start {
            Some(head_start) => {
                let body = body.into_stream().await.map_err(mapping::body)?;
                futures::try_join!(deciding, async { Ok(head_start.write(body).await) })?
            }
            None => {
                let permitted = match at_once {
                    Some(decided) => decided?,
                    None => deciding.await?,
                };
                (permitted, body.into_stream().await.map_err(mapping::body)?)
            }
        }
    };
    let owner = proof.writer.resource().bucket.owner;
    let lock = options.lock;
    let request = PutRequest { len, headers, class, digests, conditions, body, options };
    let result = match head_start {
        Some(head_start) => call.engine().put_after(head_start, proof, request).await,
        None => call.engine().put_object(proof, request).await,
    };
    let result = result.map_err(mapping::put)?;
    let mut reply = written(&call, owner, &result);
    features::replica::confirm(&call, &mut reply, &lock, &result);
    Ok(reply)
}

async fn permit(call: &Call, conditions: &WriteConditions) -> ApiResult<PermittedPut> {
    let proof = features::replica::may_write(call).await?;
    let proof = features::permission::to_compare(call, proof, conditions).await?;
    let options = features::write_options(call, &proof.writer).await?;
    Ok(PermittedPut { proof, options })
}
