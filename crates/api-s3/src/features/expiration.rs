//! `x-amz-expiration`.

use objects::ExpiryDate;

use crate::reply::Reply;

pub(crate) fn describe(_reply: &mut Reply, _expiry: Option<&ExpiryDate>) {}
