//! RestoreTableFromBackup and RestoreTableToPointInTime. As on AWS, the new table has no tags, stream, expiry, policy or
//! recovery of its own.

use serde::Deserialize;
use serde_json::json;
use table_backups::{RestoreSource, RestoreTarget, TransferKind};
use tables::access::TableAccess;
use tables::definition::Index;
use tables::schema::table::Table;
use tables::settings::{Billing, Settings};

use super::{find, millis, own_table, refusal, required, service};
use crate::call::{Call, write};
use crate::error::{ApiError, ApiResult};
use crate::ops::create_table::Encryption;
use crate::validation::Breaches;
use crate::wire::{RawOnDemand, RawThroughput, billing, billing_mode, describe};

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
    global_secondary_index_override: Option<Vec<KeptIndex>>,
    local_secondary_index_override: Option<Vec<KeptIndex>>,
    #[serde(rename = "SSESpecificationOverride")]
    encryption: Option<Encryption>,
}

/// A restore can leave indexes out, and change none but in its throughput.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct KeptIndex {
    index_name: String,
    provisioned_throughput: Option<RawThroughput>,
}

pub(in crate::ops) async fn from_backup(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    required("targetTableName", request.target_table_name.as_deref())?;
    let (proof, backup) = find(call, "backup", request.backup_arn.as_deref()).await?;
    let TransferKind::Backup { source, .. } = backup.kind else {
        unreachable!("a backup was asked for")
    };
    restore(call, &request, &source, RestoreSource::Backup(proof, backup.id)).await
}

pub(in crate::ops) async fn to_time(call: &Call, request: Request) -> ApiResult<Vec<u8>> {
    required("targetTableName", request.target_table_name.as_deref())?;
    let name = own_table(
        call,
        request.source_table_arn.as_deref().or(request.source_table_name.as_deref()),
    )?;
    if request.use_latest_restorable_time == request.restore_date_time.is_some() {
        return Err(ApiError::invalid("Give either RestoreDateTime or UseLatestRestorableTime."));
    }
    let proof = call.may(&name).await?;
    let table = call.engine().current_table(call.case(&name, None).await?.own_schema()).await;
    let table = table.map_err(|failure| refusal(failure.into(), &name))?;
    restore(
        call,
        &request,
        &table,
        RestoreSource::Time(proof, request.restore_date_time.map(millis)),
    )
    .await
}

async fn restore(
    call: &Call,
    request: &Request,
    table: &Table,
    source: RestoreSource,
) -> ApiResult<Vec<u8>> {
    let (name, mut definition) =
        (own_table(call, request.target_table_name.as_deref())?, table.definition.clone());
    keep(&mut definition.global, request.global_secondary_index_override.as_deref())?;
    keep(&mut definition.local, request.local_secondary_index_override.as_deref())?;
    let settings = settings(request, &table.settings, &definition.global)?;
    let access = TableAccess { is_creation: true, ..TableAccess::default() };
    let target = RestoreTarget {
        proof: call.decide(&call.case(&name, None).await?, &access).await?,
        definition,
        settings,
    };
    let made =
        service(call)?.restore(source, target).await.map_err(|error| refusal(error, &name))?;
    write(&json!({ "TableDescription": describe(call, &made, "CREATING") }))
}

fn keep(indexes: &mut Vec<Index>, kept: Option<&[KeptIndex]>) -> ApiResult<()> {
    let Some(kept) = kept else { return Ok(()) };
    indexes.retain(|index| kept.iter().any(|it| it.index_name == index.name));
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
    let Billing::Provisioned(of_table) = new.billing else {
        let change = request.on_demand_throughput_override.map(RawOnDemand::read).transpose()?;
        return Ok(Settings {
            on_demand_limit: old.on_demand_limit.with(change.unwrap_or_default()),
            ..new
        });
    };
    for Index { name, .. } in global {
        let asked = request
            .global_secondary_index_override
            .iter()
            .flatten()
            .find(|it| it.index_name == *name);
        let given = asked
            .and_then(|it| it.provisioned_throughput?.read())
            .or(old.index_throughput.get(name).copied());
        new.index_throughput.insert(name.clone(), given.unwrap_or(of_table));
    }
    Ok(new)
}
