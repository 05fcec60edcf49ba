//! MinIO's forms, as pure functions: its [`policy`] language, its export of [`identities`], the [`sealed`] bodies of its
//! admin API, and mc's [`aliases`].
//!
//! All of it follows what a running MinIO and mc send and accept. Not here: requests and routes.

pub mod aliases;
pub mod anonymous;
pub mod identities;
pub mod policy;
pub mod sealed;

/// The beginning of every path of the admin API.
pub const ADMIN_PATH: &str = "/minio/admin/v3/";

/// Ends a refusal that the dialect would cure.
pub const DIALECT_HINT: &str = "A server with `--dialect minio` accepts this.";

/// The behaviour of a server in MinIO's dialect, where that differs from AWS's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MinioDialect {
    /// Patterns of the origins whose pages may use a bucket that has no CORS rules.
    pub cors_origins: Vec<String>,
}

/// Whether `text` fits a pattern in which `*` stands for any text.
pub fn matches_glob(pattern: &str, text: &str) -> bool {
    let mut pieces = pattern.split('*');
    let Some(mut rest) = text.strip_prefix(pieces.next().unwrap_or_default()) else { return false };
    let Some(last) = pieces.next_back() else { return rest.is_empty() };
    for piece in pieces {
        let Some((_, behind)) = rest.split_once(piece) else { return false };
        rest = behind;
    }
    rest.ends_with(last)
}

/// The token in a webhook's `auth_token`, which may begin with its scheme.
///
/// # Errors
/// For another scheme than `Bearer`.
pub fn bearer_token(text: &str) -> Result<String, &'static str> {
    match text.split_once(' ') {
        None => Ok(text.to_owned()),
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
            Ok(token.trim().to_owned())
        }
        Some(_) => Err("a webhook's token can only be sent as `Bearer`"),
    }
}
