//! A secret among the arguments of an operation, which the server logs.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A URL that may hold a password; `Debug` hides it.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretUrl(pub String);

impl fmt::Debug for SecretUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(not shown)")
    }
}
