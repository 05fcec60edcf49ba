//! The identities that operate the cluster in the console: `/operators/{account}/{id}`, format 3. No tenant can change these records.

use kv::{Cursor, KeyRange, KvError, Write, control};
use serde::{Deserialize, Serialize};
use tenancy::identity::operator_key;
use tenancy::policy::EntityId;
use types::{AccountId, UnixMillis};

use crate::transaction::SCAN_ENTRIES;
use crate::{Actor, EntityKind, EntityRef, Iam, IamError, IamResult};

#[derive(Serialize, Deserialize)]
pub(crate) struct OperatorRecord {
    v: u32,
    pub(crate) account: AccountId,
    /// `None` for root. The first letters of an id tell its kind.
    id: Option<EntityId>,
    added_at_ms: UnixMillis,
}

impl OperatorRecord {
    pub(crate) fn entity(&self) -> Option<(EntityKind, &EntityId)> {
        let id = self.id.as_ref()?;
        let mut kinds = EntityKind::HOLDERS.into_iter();
        Some((kinds.find(|kind| id.as_str().starts_with(kind.id_prefix()))?, id))
    }
}

/// A root, user, group or role that is an operator.
#[derive(Clone, Debug)]
pub struct NamedOperator {
    /// Its tenant.
    pub account: AccountId,
    /// `None` for root.
    pub kind: Option<EntityKind>,
    /// Its name as of now.
    pub name: String,
    /// Its ARN as of now.
    pub arn: String,
    /// The time since which it is an operator.
    pub added_at: UnixMillis,
}

impl Iam {
    /// Makes a user, group or role an operator, or ends that. No `target` means the tenant's root.
    #[runtime::boxed]
    pub async fn set_operator<'a>(
        &'a self,
        account: AccountId,
        target: Option<EntityRef<'a>>,
        is_operator: bool,
    ) -> IamResult<()> {
        if let Some(target) = target.filter(|it| !EntityKind::HOLDERS.contains(&it.kind)) {
            return Err(target.kind.unfit());
        }
        let actor = &Actor::Operator(account);
        self.retry(actor, &|| {
            Box::pin(async move {
                let mut tx = self.begin(actor).await?;
                tx.require_format_3().await?;
                let id = match target {
                    Some(target) => Some(tx.require(target).await?.head().id.clone()),
                    None => None,
                };
                let key = operator_key(account, id.as_ref())?;
                match (self.kv.get(&key).await?.is_some(), is_operator) {
                    (true, true) => return Ok(Some(())),
                    (false, false) => {
                        let name = target.map_or("root", |target| target.name);
                        return Err(IamError::NoSuchEntity(format!("{name} is no operator.")));
                    }
                    (true, false) => {
                        tx.batch.write(Write::Delete(key));
                    }
                    (false, true) => {
                        let (v, added_at_ms) = (control::FORMAT_VERSION, self.runtime.clock.now());
                        let record = OperatorRecord { v, account, id, added_at_ms };
                        control::put(&mut tx.batch, key, None, &record)?;
                    }
                }
                tx.commit().await
            })
        })
        .await
    }

    /// All operators, by tenant.
    #[runtime::boxed]
    pub async fn operators(&self) -> IamResult<Vec<NamedOperator>> {
        let all = KeyRange::prefix(&control::OPERATOR.prefix(&[]).map_err(KvError::from)?);
        let (mut cursor, mut found) =
            (Cursor::live(&*self.kv, all).page_entries(SCAN_ENTRIES), Vec::new());
        while let Some(entry) = cursor.next().await? {
            let record: OperatorRecord = control::decode(&entry.key, &entry.value)?;
            let (account, added_at) = (record.account, record.added_at_ms);
            let (kind, name, arn) = match record.entity() {
                None => (None, "root".to_owned(), format!("arn:aws:iam::{account}:root")),
                Some((kind, id)) => {
                    let key = kind.record_key(account, id)?;
                    let Some(stored) = self.kv.get(&key).await? else { continue };
                    let entity = kind.decode(&key, &stored.value)?;
                    (Some(kind), entity.head().name.clone(), entity.arn(account))
                }
            };
            found.push(NamedOperator { account, kind, name, arn, added_at });
        }
        found.sort_by(|a, b| (a.account, &a.arn).cmp(&(b.account, &b.arn)));
        Ok(found)
    }
}
