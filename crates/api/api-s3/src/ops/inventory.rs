//! Puts, gets, lists and deletes inventory configurations.

use http::StatusCode;
use inventory::{INVENTORY_FIELDS, Inventories, InventoryConfig, InventoryError, InventoryFormat};
use tenancy::action::{GetInventoryConfiguration, PutInventoryConfiguration};
use xml::{Element, Writer};

use super::strict_document::{self, fields, text};
use crate::address::{clip, parse_bucket};
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::stored;
use crate::reply::Reply;
use crate::{condition_keys, mapping};

const ROOT: &str = "InventoryConfiguration";
const BUCKET_ARN: &str = "arn:aws:s3:::";
const DOCUMENT_MAX_BYTES: usize = 16 << 10;
const TARGET_PREFIX_MAX_BYTES: usize = 768;

pub(super) async fn put(mut call: Call) -> ApiResult<Reply> {
    let early = call.may_bucket_early::<PutInventoryConfiguration>().await?;
    let config = read(&*strict_document::read(&mut call, ROOT, DOCUMENT_MAX_BYTES).await?)?;
    call.late_keys = Some(condition_keys::of_inventory(&config.fields));
    let proof = match early {
        Some(proof) => proof,
        None => call.may_bucket::<PutInventoryConfiguration>().await?,
    };
    stored::check_id(id(&call))?;
    if config.id != id(&call) {
        return Err(ApiError::argument(
            "id",
            id(&call),
            "The id in the query differs from the Id in the document.",
        ));
    }
    Box::pin(inventories(&call)?.put(proof, config)).await.map_err(error)?;
    Ok(Reply::empty(StatusCode::OK))
}

pub(super) async fn delete(call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<PutInventoryConfiguration>().await?;
    inventories(&call)?.delete(proof, id(&call)).await.map_err(error)?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

pub(super) async fn get(call: Call) -> ApiResult<Reply> {
    let (all, mut xml) = (configurations(&call).await?, Writer::new());
    xml.open_root(ROOT);
    write(
        &mut xml,
        all.iter().find(|config| config.id == id(&call)).ok_or(Code::NoSuchConfiguration)?,
    );
    Ok(Reply::xml(xml.finish()))
}

/// All configurations of a bucket fit into one page.
pub(super) async fn list(call: Call) -> ApiResult<Reply> {
    let (all, mut xml) = (configurations(&call).await?, Writer::new());
    xml.open_root("ListInventoryConfigurationsResult");
    for config in &all {
        xml.open(ROOT);
        write(&mut xml, config);
    }
    xml.flag("IsTruncated", false);
    xml.close("ListInventoryConfigurationsResult");
    Ok(Reply::xml(xml.finish()))
}

fn id(call: &Call) -> &str {
    call.query.get("id").unwrap_or_default()
}

fn inventories(call: &Call) -> ApiResult<&Inventories> {
    call.shared.config.inventories.as_ref().ok_or_else(|| ApiError::unbuilt("?inventory"))
}

async fn configurations(call: &Call) -> ApiResult<Vec<InventoryConfig>> {
    let proof = call.may_bucket::<GetInventoryConfiguration>().await?;
    let Some(inventories) = &call.shared.config.inventories else { return Ok(Vec::new()) };
    inventories.list(proof).await.map_err(error)
}

fn error(error: InventoryError) -> ApiError {
    match error {
        InventoryError::NotFound => Code::NoSuchConfiguration.into(),
        InventoryError::TooMany => ApiError::with(Code::TooManyConfigurations, error.to_string()),
        InventoryError::Target(_) => ApiError::with(Code::InvalidArgument, error.to_string()),
        InventoryError::Failure(failure) => mapping::failure(failure),
    }
}

/// The one child of a required field.
fn within<'e>(field: Option<&'e Element>, name: &str) -> ApiResult<Option<&'e Element>> {
    Ok(fields(field.ok_or(Code::MalformedXml)?, [name])?[0])
}

/// Whether a required field has the first of its two words.
fn is_first(field: Option<&Element>, [first, second]: [&str; 2]) -> ApiResult<bool> {
    let word = text(field)?;
    let unknown = || {
        ApiError::with(
            Code::MalformedXml,
            format!("{} is neither {first} nor {second}.", clip(word)),
        )
    };
    if word == first || word == second { Ok(word == first) } else { Err(unknown()) }
}

fn read(root: &Element) -> ApiResult<InventoryConfig> {
    let names = [
        "Id",
        "IsEnabled",
        "Filter",
        "Destination",
        "Schedule",
        "IncludedObjectVersions",
        "OptionalFields",
    ];
    let [id, is_enabled, filter, destination, schedule, versions, optional] = fields(root, names)?;
    let destination = within(destination, "S3BucketDestination")?.ok_or(Code::MalformedXml)?;
    let [bucket, format, account, prefix, encryption] =
        fields(destination, ["Bucket", "Format", "AccountId", "Prefix", "Encryption"])?;
    let [managed, named] =
        encryption.map_or(Ok([None; 2]), |it| fields(it, ["SSE-S3", "SSE-KMS"]))?;
    if text(format)? == "ORC" {
        return Err(ApiError::unbuilt("an inventory in ORC; use CSV or Parquet"));
    }
    let target = text(bucket)?
        .strip_prefix(BUCKET_ARN)
        .filter(|_| prefix.is_none_or(|it| it.text.len() <= TARGET_PREFIX_MAX_BYTES));
    let target = target.ok_or_else(|| {
        ApiError::with(
            Code::InvalidArgument,
            "The target is arn:aws:s3:::BUCKET, with a prefix of up to 768 bytes.",
        )
    })?;
    let field = |field: &Element| match text(Some(field))? {
        name if field.name == "Field" && INVENTORY_FIELDS.contains(&name) => Ok(name.to_owned()),
        "ObjectAccessControlList" => {
            Err(ApiError::unbuilt("the inventory field ObjectAccessControlList"))
        }
        name => Err(ApiError::with(
            Code::MalformedXml,
            format!("{} is none of the fields {}.", clip(name), INVENTORY_FIELDS.join(", ")),
        )),
    };
    Ok(InventoryConfig {
        id: text(id)?.to_owned(),
        is_enabled: is_first(is_enabled, ["true", "false"])?,
        prefix: filter
            .map(|_| within(filter, "Prefix"))
            .transpose()?
            .flatten()
            .map(|it| it.text.clone()),
        has_versions: is_first(versions, ["All", "Current"])?,
        is_weekly: is_first(within(schedule, "Frequency")?, ["Weekly", "Daily"])?,
        fields: optional.iter().flat_map(|it| &it.children).map(field).collect::<ApiResult<_>>()?,
        format: if is_first(format, ["CSV", "Parquet"])? {
            InventoryFormat::Csv
        } else {
            InventoryFormat::Parquet
        },
        target: parse_bucket(target)?.to_string(),
        target_account: account.map(|it| it.text.trim().to_owned()),
        target_prefix: prefix.map(|it| it.text.clone()),
        is_encrypted: managed.is_some(),
        kms_key: named.map(|_| text(within(named, "KeyId")?)).transpose()?.map(str::to_owned),
    })
}

/// Writes the content of an open [`ROOT`], and closes it.
fn write(xml: &mut Writer, config: &InventoryConfig) {
    xml.text("Id", &config.id);
    xml.flag("IsEnabled", config.is_enabled);
    if let Some(prefix) = &config.prefix {
        xml.open("Filter");
        xml.text("Prefix", prefix);
        xml.close("Filter");
    }
    xml.markup("<Destination><S3BucketDestination>");
    xml.optional("AccountId", config.target_account.as_deref());
    xml.text("Bucket", &format!("{BUCKET_ARN}{}", config.target));
    xml.text("Format", config.format.as_str());
    xml.optional("Prefix", config.target_prefix.as_deref());
    if let Some(key) = &config.kms_key {
        xml.markup("<Encryption><SSE-KMS>");
        xml.text("KeyId", key);
        xml.markup("</SSE-KMS></Encryption>");
    } else if config.is_encrypted {
        xml.markup("<Encryption><SSE-S3/></Encryption>");
    }
    xml.markup("</S3BucketDestination></Destination><Schedule>");
    xml.text("Frequency", if config.is_weekly { "Weekly" } else { "Daily" });
    xml.close("Schedule");
    xml.text("IncludedObjectVersions", if config.has_versions { "All" } else { "Current" });
    if !config.fields.is_empty() {
        xml.open("OptionalFields");
        config.fields.iter().for_each(|field| xml.text("Field", field));
        xml.close("OptionalFields");
    }
    xml.close(ROOT);
}
