//! RestoreTableFromBackup and RestoreTableToPointInTime. As on AWS, the new table has no tags, stream, expiry, policy or
//! recovery of its own.

use serde::Deserialize;
use serde_json::json;
use table_backups::{RestoreSource, RestoreTarget, TransferKind};
use tables::UpdateTableError;
use tables::definition::Index;
use tables::schema::table::Table;
use tables::settings::{Billing, OnDemandChange, OnDemandLimit, Settings};

use super::{find, millis, own_table, refusal, refuse_failed, required, service};
use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult};
use crate::names::NamedTable;
use crate::ops::create_table::Encryption;
use crate::ops::unbuilt;
use crate::validation::Breaches;
use crate::wire::{RawIndex, RawOnDemand, RawThroughput, billing, billing_mode, describe};

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(in crate::ops) struct Request {
    target_table_name: Option<String>,
    backup_arn: Option<String>,
    source_table_name: Option<String>,
    source_table_arn: Option<String>,
    use_latest_restorable_time: bool,
    restore_date_time: Option<f64>,
    billing_mode_override: Option<String>,
    provisioned_throughput_override: Option<RawThroughput>,
    on_demand_throughput_override: Option<RawOnDemand>,
    global_secondary_index_override: Option<Vec<RawIndex>>,
    local_secondary_index_override: Option<Vec<RawIndex>>,
    #[serde(rename = "SSESpecificationOverride")]
    encryption: Option<Encryption>,
}

pub(in crate::ops) async fn from_backup(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    required("targetTableName", request.target_table_name.as_deref())?;
    let (proof, backup) = find(call, "backup", request.backup_arn.as_deref()).await?;
    refuse_failed(call, &backup)?;
    let TransferKind::Backup { source, .. } = backup.kind else {
        unreachable!("a backup was asked for")
    };
    let name = own_table(call, Some(backup.table.name.as_str()))?;
    restore(call, &request, &name, &source, RestoreSource::Backup(proof, backup.id)).await
}

pub(in crate::ops) async fn to_time(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    required("targetTableName", request.target_table_name.as_deref())?;
    let name = own_table(
        call,
        request.source_table_arn.as_deref().or(request.source_table_name.as_deref()),
    )?;
    if let Some(other) = request.source_table_name.as_deref().filter(|it| !it.is_empty())
        && own_table(call, Some(other))?.name != name.name
    {
        return Err(ApiError::invalid("SourceTableArn and SourceTableName name different tables."));
    }
    if request.use_latest_restorable_time == request.restore_date_time.is_some() {
        return Err(ApiError::invalid("Give either RestoreDateTime or UseLatestRestorableTime."));
    }
    let proof = call.may(&name).await?;
    let table = call.engine().current_table(call.case(&name, None).await?.own_schema()).await;
    let table = table.map_err(|failure| refusal(failure.into(), &name))?;
    let source = RestoreSource::Time(proof, request.restore_date_time.map(millis));
    restore(call, &request, &name, &table, source).await
}

async fn restore(
    call: &Call,
    request: &Request,
    source_name: &NamedTable,
    table: &Table,
    source: RestoreSource,
) -> ApiResult<Vec<u8>> {
    let (name, mut definition) =
        (own_table(call, request.target_table_name.as_deref())?, table.definition.clone());
    keep(&mut definition.global, request.global_secondary_index_override.as_deref())?;
    keep(&mut definition.local, request.local_secondary_index_override.as_deref())?;
    let settings = settings(request, &table.settings, &definition.global)?;
    let target = RestoreTarget { proof: call.may_restore_into(&name).await?, definition, settings };
    let made = service(call)?
        .restore(source, target)
        .await
        .map_err(|error| refusal(error, source_name))?;
    write(&json!({ "TableDescription": describe(call, &made, "CREATING") }))
}

/// A restore can leave indexes out, and change none but in its throughput.
fn keep(indexes: &mut Vec<Index>, kept: Option<&[RawIndex]>) -> ApiResult<()> {
    let Some(kept) = kept else { return Ok(()) };
    indexes.retain(|index| kept.iter().any(|it| it.names(index)));
    for index in indexes.iter() {
        let asked = kept.iter().find(|it| it.names(index));
        if let Some(member) = asked.and_then(|it| it.differing_member(index)) {
            return Err(unbuilt(&format!(
                "A restore with another {member} for the index {}",
                index.name
            )));
        }
    }
    match indexes.len() == kept.len() {
        true => Ok(()),
        false => Err(ApiError::invalid(
            "An override may only leave out indexes of the source. Add others with UpdateTable.",
        )),
    }
}

fn settings(request: &Request, old: &Settings, global: &[Index]) -> ApiResult<Settings> {
    let (mut breaches, throughput) = (Breaches::default(), request.provisioned_throughput_override);
    let is_provisioned = billing_mode(&mut breaches, request.billing_mode_override.as_deref());
    throughput.inspect(|it| it.check(&mut breaches));
    breaches.finish()?;
    let mut new = Settings { is_infrequent: old.is_infrequent, ..Settings::default() };
    new.tells_sealing =
        request.encryption.as_ref().map_or(Ok(old.tells_sealing), Encryption::read)?;
    new.billing = match (is_provisioned.unwrap_or(!old.is_on_demand()), throughput) {
        (true, None) if !old.is_on_demand() => old.billing,
        (is_provisioned, throughput) => billing(is_provisioned, throughput)?,
    };
    let change = request.on_demand_throughput_override.map(RawOnDemand::read).transpose()?;
    new.on_demand_limit = on_demand_limit(&new, old.on_demand_limit, change)?;
    for index in global {
        let name = &index.name;
        let asked =
            request.global_secondary_index_override.iter().flatten().find(|it| it.names(index));
        let change = asked.map_or(Ok(None), RawIndex::on_demand_limit)?.map(|(_, change)| change);
        let former = old.index_on_demand_limits.get(name).copied().unwrap_or_default();
        let limit = on_demand_limit(&new, former, change)?;
        if limit != OnDemandLimit::default() {
            new.index_on_demand_limits.insert(name.clone(), limit);
        }
        if let Billing::Provisioned(of_table) = new.billing {
            let given = asked.and_then(RawIndex::throughput).map(|(_, given)| given);
            let given = given.or(old.index_throughput.get(name).copied());
            new.index_throughput.insert(name.clone(), given.unwrap_or(of_table));
        }
    }
    Ok(new)
}

/// The limit of the new table or of one of its indexes. A provisioned table has none, and refuses one.
fn on_demand_limit(
    new: &Settings,
    former: OnDemandLimit,
    change: Option<OnDemandChange>,
) -> ApiResult<OnDemandLimit> {
    let change = change.unwrap_or_default();
    if new.is_on_demand() {
        return Ok(former.with(change));
    }
    let unlimited = OnDemandLimit::default();
    if unlimited.with(change) != unlimited {
        return Err(ApiError::invalid(UpdateTableError::NotOnDemand));
    }
    Ok(unlimited)
}
