//! The e-mail address of a tenant, by which an ACL may name it. The server sends no mail.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The limit of SMTP.
const ADDRESS_MAX_BYTES: usize = 254;

/// An e-mail address in lower case. Its `@` keeps it apart from every tenant's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EmailAddress(String);

/// The text is not an [`EmailAddress`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "an e-mail address has the form NAME@DOMAIN, with at most 254 ASCII letters, digits and . _ % + ' - @"
)]
pub struct InvalidEmail;

impl FromStr for EmailAddress {
    type Err = InvalidEmail;

    fn from_str(text: &str) -> Result<Self, InvalidEmail> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._%+'-".contains(&byte);
        let is_part = |part: &str| !part.is_empty() && part.bytes().all(is_allowed);
        let (name, domain) = text.split_once('@').ok_or(InvalidEmail)?;
        let is_valid = text.len() <= ADDRESS_MAX_BYTES && is_part(name) && is_part(domain);
        is_valid.then(|| Self(text.to_ascii_lowercase())).ok_or(InvalidEmail)
    }
}

impl fmt::Display for EmailAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_ignores_case_and_cannot_leave_its_key() {
        assert_eq!("Ann+S3@Example.com".parse(), Ok(EmailAddress("ann+s3@example.com".into())));
        let long = format!("{}@b", "a".repeat(253));
        for text in ["", "acme", "@b", "a@", "a@b@c", "a/b@c", "a b@c", "a,b@c", "é@b", &long] {
            assert_eq!(text.parse::<EmailAddress>(), Err(InvalidEmail), "{text}");
        }
    }
}
