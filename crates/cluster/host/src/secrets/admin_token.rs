//! The operators' token: as it was given, or as `admin.token` in the metadata directory keeps it.

use anyhow::Context as _;
use membership::operators::OperatorToken;
use runtime::Entropy;
use tenancy::Secret;

use crate::home::{ADMIN_TOKEN, MachineFiles};

/// The token that was `given`, or that which is kept in `files`; made there if there is none.
///
/// # Errors
/// When it could be guessed, or the disk fails.
pub fn find(
    given: Option<Secret>,
    files: &MachineFiles,
    entropy: &dyn Entropy,
) -> anyhow::Result<OperatorToken> {
    if let Some(given) = given {
        return OperatorToken::new(given).context("--admin-token is not usable");
    }
    if let Some(text) = files.get(ADMIN_TOKEN) {
        let token = OperatorToken::new(Secret::new(text.trim()));
        return token
            .with_context(|| format!("{} is not usable", files.path(ADMIN_TOKEN).display()));
    }
    let token = OperatorToken::random(entropy);
    files.put(ADMIN_TOKEN, &format!("{}\n", token.expose()))?;
    Ok(token)
}

#[cfg(test)]
mod tests {
    use runtime::SimEntropy;
    use runtime::disk::SimDisk;

    use super::*;

    #[test]
    fn a_token_is_made_once_and_kept() {
        let disk = std::sync::Arc::new(SimDisk::new(1 << 20, 1));
        let found = |given: Option<&str>, seed| {
            let files = MachineFiles::in_directory(disk.clone(), "/meta".as_ref())?;
            find(given.map(Secret::new), &files, &SimEntropy::new(seed))
        };
        let first = found(None, 1).expect("made");
        assert!(found(None, 2).expect("kept").is(first.expose()));
        assert!(found(Some("one-that-was-given"), 3).expect("given").is("one-that-was-given"));
        assert!(found(Some("short"), 3).is_err());
    }
}
