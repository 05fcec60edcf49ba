//! Replacing the keys of a tenant while its data is used. `/key-rotations/ACCOUNT`, JSON, is there for as long as that takes.
//!
//! One commit adds a *generation* to the tenant's keys, with new parts. From then on who looks after the data seals all of it anew, table by
//! table, and when that is done another commit removes the generations before. In between both open, so nobody has to wait for anybody.
//!
//! It is safe because nobody chooses a generation by himself: what is written into a table is sealed under the generation that the table's record
//! names, and every write guards that record (crate `tables`). So from the commit on that gives a table another generation, nothing is written
//! into it under the former one, whatever other processes remember; and who sees a generation that he does not know finds it in the record of keys,
//! where it was first. A table is made with the newest generation, and guards that it still is.

use kv::control::{self, FORMAT_VERSION};
use kv::{Batch, Direction, Guard, Key, KeyRange, KvError, Step, Write, commit_known};
use serde::{Deserialize, Serialize};
use types::{AccountId, Revision, TableName, UnixMillis, hex};

use super::{GenerationRecord, Keychain, Record, RotationError, Sealer, record_key};
use crate::account::{behind, owner_of};
use crate::{control, damaged};

const ALL: &str = "/key-rotations/";
/// Tenants whose keys are replaced at once because the keyring's were.
const TENANTS_AT_ONCE: usize = 100;

/// `/key-rotations/ACCOUNT`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Progress {
    v: u32,
    began_at_ms: UnixMillis,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    table: Option<String>,
    /// In hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// A tenant whose keys are being replaced, and how far that is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// Whose.
    pub tenant: AccountId,
    /// Since when.
    pub began_at: UnixMillis,
    /// The table that is being sealed anew; `None` before the first.
    pub table: Option<TableName>,
    /// Where in it to go on; `None` at its beginning.
    pub next: Option<Key>,
    revision: Revision,
}

impl Rotation {
    fn read(key: &Key, stored: &[u8], revision: Revision) -> Option<Self> {
        let tenant = std::str::from_utf8(key.as_bytes().strip_prefix(ALL.as_bytes())?).ok()?;
        let stored: Progress = control::parse(stored)?;
        let table = stored.table.map(|table| TableName::new(&table)).transpose().ok()?;
        let next = match stored.next {
            Some(next) => Some(Key::new(hex::decode(&next)?).ok()?),
            None => None,
        };
        let (tenant, began_at) = (tenant.parse().ok()?, stored.began_at_ms);
        Some(Self { tenant, began_at, table, next, revision })
    }

    /// Adds to a batch that from here on `table` is sealed anew, from `next` on. It does not commit when others went on meanwhile.
    ///
    /// # Errors
    /// Never: what is known can be written.
    pub fn go_on(
        &self,
        table: &TableName,
        next: Option<&Key>,
        batch: &mut Batch,
    ) -> Result<(), KvError> {
        let progress = Progress {
            v: FORMAT_VERSION,
            began_at_ms: self.began_at,
            table: Some(table.to_string()),
            next: next.map(|next| hex::encode(next.as_bytes())),
        };
        control::put(batch, rotation_key(self.tenant)?, Some(self.revision), &progress)
    }
}

impl Record {
    /// Whether something in it needs a key of the keyring that is to go.
    fn needs_former(&self, sealer: &Sealer) -> bool {
        let needs = |generation: &GenerationRecord| {
            sealer.is_key_former(generation.cluster)
                || sealer.is_former(&generation.tenant)
                || sealer.is_former(&generation.control)
        };
        sealer.is_former(&self.index) || self.generations.iter().any(needs)
    }

    /// Whether its newest generation is made of the keyring's keys that are in use.
    fn is_current(&self, sealer: &Sealer) -> bool {
        self.generations.last().is_some_and(|newest| newest.cluster == sealer.cluster.id())
    }
}

impl Keychain {
    /// Replaces the parts of a tenant's key, if it has one. When that is under way already, nothing changes.
    ///
    /// # Errors
    /// [`RotationError`].
    #[runtime::boxed]
    pub async fn rotate(&self, tenant: AccountId) -> Result<(), RotationError> {
        let (key, progress) = (record_key(tenant)?, rotation_key(tenant)?);
        let inner = &self.inner;
        kv::transact(&inner.runtime, || async {
            let sealer = self.sealer().await?.ok_or(RotationError::NoKeyring)?;
            let found = inner.kv.multi_get(&[key.clone(), progress.clone()]).await?;
            let [Some(found), under_way] = found.as_slice() else { return Ok(Some(())) };
            let mut record: Record = control::decode(&key, &found.value)?;
            if under_way.is_some() && record.is_current(&sealer) {
                return Ok(Some(()));
            }
            // It stays the same, and is only wrapped anew.
            let index = hex::decode(&record.index);
            let index = index.zip(self.keyring()).and_then(|(i, keyring)| keyring.unwrap(&i).ok());
            let index = index.ok_or(RotationError::NoKeyring)?;
            record.index = hex::encode(&index.wrap(&sealer.cluster, &*sealer.entropy));
            let number = record.generations.last().map_or(0, |newest| newest.number) + 1;
            record.generations.push(GenerationRecord::new(number, &sealer));
            let began_at_ms = inner.runtime.clock.now();
            let begun = Progress { v: FORMAT_VERSION, began_at_ms, table: None, next: None };
            let mut batch = Batch::default();
            batch.guard(sealer.guard());
            control::put(&mut batch, key.clone(), Some(found.revision), &record)?;
            let read = under_way.as_ref().map(|found| found.revision);
            control::put(&mut batch, progress.clone(), read, &begun)?;
            Ok(commit_known(&*inner.kv, (inner.writer)(), batch).await?.map(drop))
        })
        .await
    }

    /// The same for all tenants, one after the other.
    ///
    /// # Errors
    /// [`RotationError`].
    #[runtime::boxed]
    pub async fn rotate_all(&self) -> Result<(), RotationError> {
        let mut tenants = Vec::new();
        self.visit(&mut |tenant, _| tenants.push(tenant)).await?;
        for tenant in tenants {
            self.rotate(tenant).await?;
        }
        Ok(())
    }

    /// The same for tenants whose keys need one of the keyring that is former for `sealer`, some at a time. Gives how many need one: none does when
    /// all is done.
    ///
    /// # Errors
    /// [`RotationError`].
    #[runtime::boxed]
    pub async fn rotate_former(&self, sealer: &Sealer) -> Result<usize, RotationError> {
        let (mut needing, mut to_rotate) = (0, Vec::new());
        self.visit(&mut |tenant, record| {
            if record.needs_former(sealer) {
                needing += 1;
                if !record.is_current(sealer) && to_rotate.len() < TENANTS_AT_ONCE {
                    to_rotate.push(tenant);
                }
            }
        })
        .await?;
        for tenant in to_rotate {
            self.rotate(tenant).await?;
        }
        Ok(needing)
    }

    /// Tenants whose keys are being replaced, behind `after`, at most `max`.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn rotations(
        &self,
        after: Option<AccountId>,
        max: usize,
    ) -> Result<Vec<Rotation>, KvError> {
        let all = KeyRange::prefix(&control(ALL)?);
        let rest = match after {
            Some(after) => all.starting_at(rotation_key(after)?.successor()),
            None => Some(all),
        };
        let Some(rest) = rest else { return Ok(Vec::new()) };
        let page = self.inner.kv.scan(&rest, max, Direction::Forward).await?;
        let read = |entry: &kv::Entry| Rotation::read(&entry.key, &entry.value, entry.revision);
        let found: Option<Vec<Rotation>> = page.entries.iter().map(read).collect();
        found.ok_or_else(|| damaged("the record of a rotation of keys"))
    }

    /// Lets a tenant's running rotation begin again at its first table when `batch` commits. A batch that renames a table
    /// needs this, once for each tenant: a rotation goes by names, and could pass the table.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn restart_rotation(
        &self,
        tenant: AccountId,
        batch: &mut Batch,
    ) -> Result<(), KvError> {
        let key = rotation_key(tenant)?;
        let Some((progress, read)) = control::read::<Progress>(&*self.inner.kv, &key).await? else {
            batch.guard(Guard::Absent(key));
            return Ok(());
        };
        control::put(batch, key, Some(read), &Progress { table: None, next: None, ..progress })
    }

    /// Removes all generations but the newest: nothing of the tenant's may be sealed under them. Does nothing when others went on meanwhile.
    ///
    /// # Errors
    /// When the store does not answer.
    #[runtime::boxed]
    pub async fn end_rotation(&self, rotation: &Rotation) -> Result<(), KvError> {
        let inner = &self.inner;
        let (key, progress) = (record_key(rotation.tenant)?, rotation_key(rotation.tenant)?);
        let mut batch = Batch::default();
        batch.guard(Guard::Revision(progress.clone(), rotation.revision));
        batch.write(Write::Delete(progress));
        if let Some((mut record, read)) = control::read::<Record>(&*inner.kv, &key).await? {
            record.generations.drain(..record.generations.len().saturating_sub(1));
            control::put(&mut batch, key, Some(read), &record)?;
        }
        commit_known(&*inner.kv, (inner.writer)(), batch).await.map(drop)
    }

    /// Visits the keys of all tenants, those that are gone among them.
    async fn visit(
        &self,
        visit: &mut (dyn FnMut(AccountId, &Record) + Send),
    ) -> Result<(), KvError> {
        let mut look = |key: &[u8], value: &[u8]| -> Result<Step, KvError> {
            let tenant = owner_of(key)?;
            let at = record_key(tenant)?;
            if key < at.as_bytes() {
                return Ok(Step::SeekTo(at));
            }
            if key == at.as_bytes() {
                visit(tenant, &control::decode(&at, value)?);
            }
            behind(tenant).map(Step::SeekTo)
        };
        let (mut failed, all) = (None, KeyRange::prefix(&control("/tenants/")?));
        let reader = self.inner.kv.snapshot().await?;
        let mut step = |key: &[u8], value: &[u8], _: Revision| match look(key, value) {
            Ok(step) => step,
            Err(error) => {
                failed = Some(error);
                Step::Stop
            }
        };
        reader.visit(&all, &mut step).await?;
        failed.map_or(Ok(()), Err)
    }
}

fn rotation_key(tenant: AccountId) -> Result<Key, KvError> {
    Ok(kv::control::KEY_ROTATION.key(&[&tenant])?)
}

#[cfg(test)]
mod tests {
    use keys::{Generation, Keyring};

    use super::super::tests::keychains;
    use super::super::{Recorded, RotationKind, Stage};
    use super::*;

    fn account(number: u64) -> AccountId {
        AccountId::new(number).expect("an account")
    }

    async fn recorded(keychain: &Keychain, tenant: AccountId) -> Recorded {
        keychain.recorded(tenant).await.expect("answers").expect("they are there")
    }

    async fn under_way(keychain: &Keychain) -> Vec<Rotation> {
        keychain.rotations(None, 10).await.expect("answers")
    }

    #[tokio::test]
    async fn a_tenant_gets_new_keys_and_others_find_them() {
        let [one, other] = keychains().await;
        let entropy = one.inner.runtime.entropy.clone();
        let keyring = Keyring::random(&*entropy);
        for keychain in [&one, &other] {
            assert!(keychain.adopt(keyring.clone()).await.expect("answers"));
        }
        let (tenant, first, second) = (account(42), Generation(1), Generation(2));
        let old = recorded(&other, tenant).await.keys;
        let sealed = old.seal(first, &*entropy, b"here", b"text").expect("sealed");

        // Two at once are one.
        let both = tokio::join!(one.rotate(tenant), other.rotate(tenant));
        assert!(both.0.is_ok() && both.1.is_ok());
        one.rotate(account(43)).await.expect("there is nothing to do for one without keys");
        let rotation = under_way(&one).await.remove(0);
        assert_eq!((under_way(&one).await.len(), rotation.tenant), (1, tenant));
        let new = other.of(tenant, second).await.expect("answers").expect("it is found");
        assert!(new.has(first) && !old.has(second));
        assert_eq!(new.open(b"here", &sealed).as_deref(), Ok(&b"text"[..]));
        assert_eq!(new.partition(1, b"key"), old.partition(1, b"key"));

        // Who seals anew says how far he is; what was decided before that counts no more.
        let (table, mut batch) = (TableName::new("music").expect("a name"), Batch::default());
        let next = Key::control("/a").expect("a key");
        rotation.go_on(&table, Some(&next), &mut batch).expect("it can be written");
        let committed = commit_known(&*one.inner.kv, (one.inner.writer)(), batch).await;
        assert!(committed.expect("answers").is_some());
        one.end_rotation(&rotation).await.expect("answers");
        let rotation = under_way(&one).await.remove(0);
        assert_eq!((rotation.table.as_ref(), rotation.next.as_ref()), (Some(&table), Some(&next)));
        one.end_rotation(&rotation).await.expect("answers");
        assert_eq!(under_way(&one).await, []);
        let left = recorded(&one, tenant).await;
        assert!(left.newest == second && !left.keys.has(first));
    }

    #[tokio::test]
    async fn the_keyring_gets_new_keys_and_the_old_ones_go_when_nothing_needs_them() {
        let [one, other] = keychains().await;
        let entropy = one.inner.runtime.entropy.clone();
        let old = Keyring::random(&*entropy);
        for keychain in [&one, &other] {
            assert!(keychain.adopt(old.clone()).await.expect("answers"));
        }
        let tenants = [1, 2, 3].map(account);
        for tenant in tenants {
            recorded(&one, tenant).await;
        }
        let new = old.renewed(&*entropy);
        one.announce(new.clone(), RotationKind::Routine).await.expect("it is named");
        assert!(one.is_current().await.expect("answers"));
        assert!(!other.is_current().await.expect("answers"), "it lacks the next keys");
        let Stage::Spreading(next) = other.stage().await.expect("answers") else { panic!("no") };
        // Nothing is sealed under them yet: who lacks them reads everything.
        recorded(&one, account(4)).await;
        recorded(&other, account(4)).await;
        assert!(other.wants(&new).await.expect("answers") && other.adopt(new).await.expect("yes"));
        one.use_next(&next).await.expect("answers");
        assert_eq!(one.stage().await.expect("answers"), Stage::Sealing);
        let again = one.announce(old.renewed(&*entropy), RotationKind::Routine).await;
        assert!(matches!(again, Err(RotationError::NoKeyring)), "it lacks what is in use");

        let sealer = one.sealer().await.expect("answers").expect("it is here");
        assert_eq!(one.rotate_former(&sealer).await.expect("answers"), 4);
        for rotation in under_way(&one).await {
            one.end_rotation(&rotation).await.expect("answers");
        }
        assert_eq!(one.rotate_former(&sealer).await.expect("answers"), 0);
        one.release_former(&sealer).await.expect("answers");
        assert_eq!(one.stage().await.expect("answers"), Stage::Settled);
        let (spare, ..) = one.spare().await.expect("answers");
        assert_eq!(spare.len(), 2);
        let left = other.keyring().expect("it is here").without(&spare);
        assert!(other.adopt(left).await.expect("answers"));
        for tenant in tenants {
            assert_eq!(recorded(&other, tenant).await.newest, Generation(2));
        }
        assert!(!other.adopt(old).await.expect("answers"), "it opens nothing any more");
    }
}
