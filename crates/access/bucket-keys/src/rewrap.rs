//! Replaces the wrapping of bucket keys. The keys stay the same, so no object and no cache changes.

use kv::{Batch, Cursor, commit_known, control};
use tenancy::Sealer;
use types::BucketId;

use crate::record::{self, KeysRecord, WrappedKey, record_key};
use crate::{BucketKeys, KeyError};

/// Most records that one pass of a keyring's rotation rewrites.
const RECORDS_PER_PASS: usize = 1000;

impl BucketKeys {
    /// One pass of a keyring's rotation. Returns the number of records that it found under former keys: these keys may go only after a
    /// pass that finds none.
    ///
    /// # Errors
    /// When the store fails, or a key does not open. The former keys must then stay.
    #[runtime::boxed]
    pub async fn rewrap_former(&self, sealer: &Sealer) -> Result<usize, KeyError> {
        let kv = &*self.inner.kv;
        let (mut cursor, mut found) = (Cursor::live(kv, record::all_records()?), 0);
        while found < RECORDS_PER_PASS
            && let Some(stored) = cursor.next().await?
        {
            let mut record: KeysRecord = control::decode(&stored.key, &stored.value)?;
            let mut is_changed = false;
            for entry in &mut record.keys {
                if matches!(&entry.wrapped, WrappedKey::Keyring(sealed) if sealer.is_former(sealed))
                {
                    let key = self.open_key(record.bucket, entry.id, &entry.wrapped).await?;
                    let plaintext = record::plaintext(record.bucket, &key);
                    entry.wrapped = WrappedKey::Keyring(sealer.seal(&stored.key, &plaintext));
                    is_changed = true;
                }
            }
            if is_changed {
                found += 1;
                let mut batch = Batch::default();
                batch.guard(sealer.guard());
                control::put(&mut batch, stored.key, Some(stored.revision), &record)?;
                // After a conflict, the next pass finds the record again.
                commit_known(kv, (self.inner.writer)(), batch).await?;
            }
        }
        Ok(found)
    }

    /// Wraps every bucket key as a new one would be wrapped, and returns their number. This moves keys between the keyring and the key
    /// service, and to the newest version of the service's key.
    ///
    /// # Errors
    /// [`KeyError`]. Every key still opens afterwards, and the call can be repeated.
    #[runtime::boxed]
    pub async fn rewrap_all(&self) -> Result<usize, KeyError> {
        let (mut cursor, mut count) = (Cursor::live(&*self.inner.kv, record::all_records()?), 0);
        while let Some(stored) = cursor.next().await? {
            let KeysRecord { bucket, .. } = control::decode(&stored.key, &stored.value)?;
            count += kv::transact(&self.inner.runtime, || self.rewrap_bucket(bucket)).await?;
        }
        Ok(count)
    }

    /// Returns `None` after a conflict.
    async fn rewrap_bucket(&self, bucket: BucketId) -> Result<Option<usize>, KeyError> {
        let Some((mut record, revision)) = self.read_record(bucket).await? else {
            return Ok(Some(0));
        };
        let (mut batch, mut first_guard) = (Batch::default(), None);
        for entry in &mut record.keys {
            let key = self.open_key(bucket, entry.id, &entry.wrapped).await?;
            let (wrapped, guard) = self.wrap_key(bucket, &key).await?;
            entry.wrapped = wrapped;
            // If the first guard holds at the commit, the later ones equal it.
            first_guard = first_guard.or(guard);
        }
        batch.guards.extend(first_guard);
        control::put(&mut batch, record_key(bucket)?, Some(revision), &record)?;
        let committed = commit_known(&*self.inner.kv, (self.inner.writer)(), batch).await?;
        Ok(committed.map(|_| record.keys.len()))
    }
}
