//! Reseals the secrets in the records of services, without knowing these records.
//!
//! A service stores the result of `Sealer::seal` for the record's own key in the field `sealed_secret`, guards the
//! record's revision in each rewrite, and lists the record's kind here.

use kv::control::{self, ControlKind};
use kv::lease::BatchIds;
use kv::{Batch, Cursor, KeyRange, Kv, KvError, commit_known};
use serde_json::Value;
use tenancy::{Keychain, Sealer};

const KINDS: &[ControlKind] = &[
    control::REPORT,
    control::EVENT_TARGET,
    control::QUEUE,
    control::REPLICATION_TARGET,
    control::FUNCTION,
    control::SITE,
];
const FIELD: &str = "sealed_secret";

/// Returns the number of secrets that it found under a former key. The caller repeats it until that is 0.
pub(super) async fn reseal(
    kv: &dyn Kv,
    writer: &BatchIds,
    keychain: &Keychain,
    sealer: &Sealer,
) -> Result<usize, KvError> {
    let mut found = 0;
    for kind in KINDS {
        let mut records = Cursor::live(kv, KeyRange::prefix(&kind.prefix(&[])?));
        while let Some(entry) = records.next().await? {
            // The prefix of a kind without parts also begins the keys of other kinds.
            if control::kind_of(&entry.key) != Some(*kind) {
                continue;
            }
            let mut record: Value = control::decode(&entry.key, &entry.value)?;
            let Some(Value::String(sealed)) = record.get_mut(FIELD) else { continue };
            if !sealer.is_former(sealed) {
                continue;
            }
            found += 1;
            let Some(secret) = keychain.open(&entry.key, sealed) else { continue };
            *sealed = sealer.seal(&entry.key, &secret);
            let mut batch = Batch::default();
            batch.guard(sealer.guard());
            control::put(&mut batch, entry.key, Some(entry.revision), &record)?;
            commit_known(kv, writer(), batch).await?;
        }
    }
    Ok(found)
}
