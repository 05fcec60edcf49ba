//! The operators' token: as it was given, or as `admin.token` in the metadata directory keeps it.

use std::path::Path;

use anyhow::Context as _;
use membership::operators::OperatorToken;
use runtime::Entropy;
use runtime::disk::Disk;
use tenancy::Secret;

use crate::metadata::{read_file, write_file};

/// The name of the file in the metadata directory.
pub const FILE: &str = "admin.token";

/// The token that was `given`, or that which is kept in `meta`; made there if there is none.
///
/// # Errors
/// When it could be guessed, or the disk fails.
pub fn find(
    given: Option<Secret>,
    meta: &Path,
    disk: &dyn Disk,
    entropy: &dyn Entropy,
) -> anyhow::Result<OperatorToken> {
    if let Some(given) = given {
        return OperatorToken::new(given).context("--admin-token is not usable");
    }
    let path = meta.join(FILE);
    if let Some(kept) = read_file(disk, &path)? {
        let text = String::from_utf8(kept).unwrap_or_default();
        let token = OperatorToken::new(Secret::new(text.trim()));
        return token.with_context(|| format!("{} is not usable", path.display()));
    }
    let token = OperatorToken::random(entropy);
    let text = format!("{}\n", token.expose());
    let written = write_file(disk, meta, FILE, text.as_bytes());
    written.with_context(|| format!("{} cannot be written", path.display()))?;
    Ok(token)
}

#[cfg(test)]
mod tests {
    use runtime::SimEntropy;
    use runtime::disk::SimDisk;

    use super::*;

    #[test]
    fn a_token_is_made_once_and_kept() {
        let (disk, meta) = (SimDisk::new(1 << 20, 1), Path::new("/meta"));
        let found = |given: Option<&str>, seed| {
            find(given.map(Secret::new), meta, &disk, &SimEntropy::new(seed))
        };
        let first = found(None, 1).expect("made");
        assert!(found(None, 2).expect("kept").is(first.expose()));
        assert!(found(Some("one-that-was-given"), 3).expect("given").is("one-that-was-given"));
        assert!(found(Some("short"), 3).is_err());
    }
}
