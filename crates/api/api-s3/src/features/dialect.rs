//! MinIO's dialect: the answers that `--dialect minio` changes ask here.

use minio_forms::DIALECT_HINT;

use crate::call::Call;
use crate::error::ApiError;

pub(crate) fn is_on(call: &Call) -> bool {
    call.shared.config.dialect.is_some()
}

/// Names the setting in a refusal that it would cure.
pub(crate) fn hint(error: ApiError) -> ApiError {
    let message = format!("{}. {DIALECT_HINT}", error.message().trim_end_matches('.'));
    error.saying(message)
}
