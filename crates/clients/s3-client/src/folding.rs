//! SeaweedFS takes keys for paths, so a request for `a//b`, `a\b` or `c/../a/b` reads, overwrites or deletes `a/b`.

use http::HeaderMap;

/// Whether the server that has sent these headers takes keys for paths.
pub fn folds_keys(reply: &HeaderMap) -> bool {
    reply.get("server").is_some_and(|name| name.as_bytes().starts_with(b"SeaweedFS"))
}

/// Whether such a server takes `key` for another.
pub fn is_foldable(key: &str) -> bool {
    key.split_terminator('/').any(|name| matches!(name, "" | "." | "..") || name.contains('\\'))
}
