//! The records `/site`, `/site-state/pair`, `/site-state/serials` and `/site-state/report`.

use kv::control::{self, FORMAT_VERSION, SITE_STATE};
use kv::{Batch, Key, Kv, KvError, Write};
use serde::{Deserialize, Serialize};
use tenancy::site::{self, SiteRecord};
use types::{Revision, UnixMillis};

use crate::report::LossReport;
use crate::roles::{PairState, SiteStanding};
use crate::serials::Serials;

#[derive(Serialize, Deserialize)]
struct StateRecord {
    v: u32,
    #[serde(flatten)]
    state: PairState,
}

#[derive(Serialize, Deserialize)]
struct SerialsRecord {
    v: u32,
    copy: u64,
    #[serde(flatten)]
    serials: Serials,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ReportRecord {
    v: u32,
    pub(crate) written_at_ms: UnixMillis,
    pub(crate) report: LossReport,
}

/// A paired site's records at one moment.
#[derive(Clone, Debug)]
pub(crate) struct PairReading {
    pub(crate) site: SiteRecord,
    pub(crate) standing: SiteStanding,
    /// Changes with each change of role.
    pub(crate) site_revision: Revision,
    state_revision: Revision,
    serials_revision: Option<Revision>,
}

fn state_key() -> Result<Key, KvError> {
    Ok(SITE_STATE.key(&[&"pair"])?)
}

fn serials_key() -> Result<Key, KvError> {
    Ok(SITE_STATE.key(&[&"serials"])?)
}

fn report_key() -> Result<Key, KvError> {
    Ok(SITE_STATE.key(&[&"report"])?)
}

/// `None` in an unpaired cluster.
pub(crate) async fn read(kv: &dyn Kv) -> Result<Option<PairReading>, KvError> {
    let keys = [site::key()?, state_key()?, serials_key()?];
    let mut found = kv.multi_get(&keys).await?.into_iter();
    let Some(site_found) = found.next().flatten() else { return Ok(None) };
    let lacks_state = || KvError::Corrupt("record /site-state/pair is missing".to_owned());
    let state_found = found.next().flatten().ok_or_else(lacks_state)?;
    let site: SiteRecord = control::decode(&keys[0], &site_found.value)?;
    let StateRecord { state, .. } = control::decode(&keys[1], &state_found.value)?;
    let SiteRecord { role, epoch, copy, keep_deleted_seconds, .. } = site;
    let serials_found = found.next().flatten();
    let stored: Option<SerialsRecord> =
        serials_found.as_ref().map(|found| control::decode(&keys[2], &found.value)).transpose()?;
    let serials = stored.filter(|it| it.copy == copy).map(|it| it.serials).unwrap_or_default();
    let history = feed::read_epoch(kv).await?;
    Ok(Some(PairReading {
        site,
        standing: SiteStanding { role, epoch, copy, keep_deleted_seconds, history, serials, state },
        site_revision: site_found.revision,
        state_revision: state_found.revision,
        serials_revision: serials_found.map(|found| found.revision),
    }))
}

/// A batch that replaces `former` by `standing`, and by the other fields of `site`.
pub(crate) fn write(
    former: Option<&PairReading>,
    site: &SiteRecord,
    standing: &SiteStanding,
) -> Result<Batch, KvError> {
    let SiteStanding { role, epoch, copy, keep_deleted_seconds, .. } = *standing;
    let site = SiteRecord { role, epoch, copy, keep_deleted_seconds, ..site.clone() };
    let mut batch = guarding(former)?;
    // Creations of buckets and tables guard this record, so it is written only if it differs.
    if former.is_none_or(|former| former.site != site) {
        batch.put(site::key()?, control::encode(&site)?);
    }
    let state = StateRecord { v: FORMAT_VERSION, state: standing.state.clone() };
    batch.put(state_key()?, control::encode(&state)?);
    // A full store must still be able to stop its writes, or to take over.
    batch.use_reserve();
    Ok(batch)
}

/// A batch that replaces the serials of `former`.
pub(crate) fn write_serials(former: &PairReading, serials: Serials) -> Result<Batch, KvError> {
    let record = SerialsRecord { v: FORMAT_VERSION, copy: former.site.copy, serials };
    let mut batch = Batch::default();
    batch.unchanged(site::key()?, Some(former.site_revision));
    control::put(&mut batch, serials_key()?, former.serials_revision, &record)?;
    // Deletions and revocations must pass a full store, and their calls need serials.
    batch.frees_room();
    Ok(batch)
}

/// A batch that ends the pair.
pub(crate) fn remove(former: &PairReading) -> Result<Batch, KvError> {
    let mut batch = guarding(Some(former))?;
    for key in [site::key()?, state_key()?, serials_key()?, report_key()?] {
        batch.write(Write::Delete(key));
    }
    Ok(batch)
}

fn guarding(former: Option<&PairReading>) -> Result<Batch, KvError> {
    let mut batch = Batch::default();
    batch.unchanged(site::key()?, former.map(|former| former.site_revision));
    batch.unchanged(state_key()?, former.map(|former| former.state_revision));
    Ok(batch)
}

/// A damaged report counts as none, which states an unknown loss.
pub(crate) async fn read_report(kv: &dyn Kv) -> Result<Option<ReportRecord>, KvError> {
    Ok(kv.get(&report_key()?).await?.and_then(|found| control::parse(&found.value)))
}

pub(crate) fn write_report(
    pair: &PairReading,
    report: LossReport,
    now: UnixMillis,
) -> Result<Batch, KvError> {
    let record = ReportRecord { v: FORMAT_VERSION, written_at_ms: now, report };
    let mut batch = Batch::default();
    batch.unchanged(site::key()?, Some(pair.site_revision));
    batch.put(report_key()?, control::encode(&record)?);
    Ok(batch)
}
