//! The place of an operator's record. It is deleted with its identity or tenant; the crate `iam` has its content.

use kv::{Key, KvError, control};
use types::AccountId;

use crate::policy::EntityId;

/// The key of the record that makes a user, group or role an operator; with `None`, the tenant's root.
///
/// # Errors
/// The id is not a valid part of a key.
pub fn operator_key(account: AccountId, id: Option<&EntityId>) -> Result<Key, KvError> {
    Ok(control::OPERATOR.key(&[&account, &id.map_or("root", EntityId::as_str)])?)
}
