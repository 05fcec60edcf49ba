//! A sealed copy of `credentials.json` in the cluster's record.
//!
//! The file is one of a machine's own, so it would burn with the site, and applications that use root's key would be
//! locked out of a recovered cluster. Only a recovery reads the copy: for a running cluster, the file decides.

use kv::lease::BatchIds;
use kv::{Batch, Kv, commit_known, control};
use tenancy::{Keychain, Sealer, Secret};

use crate::records::{ClusterRecord, read_record};

/// Makes the copy equal to the text of the `file`, and removes it if there is no file. A machine that lacks the keyring
/// changes nothing.
///
/// # Errors
/// When the record cannot be read or written.
#[runtime::boxed]
pub async fn record_root_keys(
    kv: &dyn Kv,
    writer: &BatchIds,
    keychain: &Keychain,
    file: Option<&str>,
) -> anyhow::Result<()> {
    let Some(sealer) = keychain.sealer().await? else { return Ok(()) };
    let Some((record, revision)) = read_record(kv).await? else { return Ok(()) };
    let is_equal = match file {
        Some(text) => {
            recorded_root_keys(&record, keychain).is_some_and(|copy| copy.expose() == text)
        }
        None => record.sealed_root_keys.is_none(),
    };
    if !is_equal {
        // A conflict is another machine's start, or a rotation. The next start tries again.
        commit_known(kv, writer(), with_copy(record, revision, &sealer, file)?).await?;
    }
    Ok(())
}

/// The text of the file, if `record` has a copy that `keychain` opens.
pub fn recorded_root_keys(record: &ClusterRecord, keychain: &Keychain) -> Option<Secret> {
    let key = control::CLUSTER.key(&[]).ok()?;
    let opened = keychain.open(&key, record.sealed_root_keys.as_deref()?)?;
    Some(Secret::new(std::str::from_utf8(&opened).ok()?.to_owned()))
}

/// Seals the copy under the newest key. Returns whether it was under a former one.
pub(super) async fn reseal(
    kv: &dyn Kv,
    writer: &BatchIds,
    keychain: &Keychain,
    sealer: &Sealer,
) -> anyhow::Result<bool> {
    let Some((record, revision)) = read_record(kv).await? else { return Ok(false) };
    if !record.sealed_root_keys.as_ref().is_some_and(|sealed| sealer.is_former(sealed)) {
        return Ok(false);
    }
    // A copy that does not open is dropped, so that it cannot hold up the rotation. The next start writes it again.
    let text = recorded_root_keys(&record, keychain);
    let batch = with_copy(record, revision, sealer, text.as_ref().map(Secret::expose))?;
    commit_known(kv, writer(), batch).await?;
    Ok(true)
}

fn with_copy(
    mut record: ClusterRecord,
    read_at: types::Revision,
    sealer: &Sealer,
    text: Option<&str>,
) -> anyhow::Result<Batch> {
    let key = control::CLUSTER.key(&[])?;
    record.sealed_root_keys = text.map(|text| sealer.seal(&key, text.as_bytes()));
    let mut batch = Batch::default();
    batch.guard(sealer.guard());
    control::put(&mut batch, key, Some(read_at), &record)?;
    Ok(batch)
}
