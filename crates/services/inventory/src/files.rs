//! The rows of one file, as AWS's CSV or Parquet.

use std::io::Write as _;
use std::sync::Arc;

use objects::{EncryptionInfo, InventoryVersion, ObjectInfo, ReplicationStatus, RetentionMode};
use parquet::basic::Compression;
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use types::{UnixMillis, percent};

use crate::config::InventoryFormat;
use crate::store::InventoryRecord;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ColumnKind {
    Text,
    Flag,
    Count,
    Time,
}

/// The cells of one column: texts one behind the other with the end of each, or numbers.
struct Column {
    name: &'static str,
    kind: ColumnKind,
    is_present: Vec<i16>,
    text: String,
    numbers: Vec<i64>,
}

pub(crate) struct InventoryFile<'a> {
    record: &'a InventoryRecord,
    columns: Vec<Column>,
}

fn kind_of(name: &str) -> ColumnKind {
    match name {
        "Size" => ColumnKind::Count,
        _ if name.starts_with("Is") => ColumnKind::Flag,
        _ if name.ends_with("Date") => ColumnKind::Time,
        _ => ColumnKind::Text,
    }
}

/// `fileSchema` of the manifest.
pub(crate) fn schema(record: &InventoryRecord) -> String {
    let columns = record.config.columns();
    let field = |name: &&str| {
        let lower = |c: char| {
            c.is_ascii_uppercase().then_some('_').into_iter().chain([c.to_ascii_lowercase()])
        };
        let snake: String = name.chars().flat_map(lower).skip(1).collect();
        match kind_of(name) {
            _ if ["Bucket", "Key"].contains(name) => format!("required binary {snake} (STRING);"),
            ColumnKind::Text => format!("optional binary {snake} (STRING);"),
            ColumnKind::Flag => format!("optional boolean {snake};"),
            ColumnKind::Count => format!("optional int64 {snake};"),
            ColumnKind::Time => format!("optional int64 {snake} (TIMESTAMP(MILLIS,true));"),
        }
    };
    match record.config.format {
        InventoryFormat::Csv => columns.join(", "),
        InventoryFormat::Parquet => format!(
            "message s3.inventory {{ {} }}",
            Vec::from_iter(columns.iter().map(field)).join(" ")
        ),
    }
}

/// The time as `2026-03-15T08:00:00.000Z`.
pub(crate) fn iso(at: UnixMillis) -> String {
    at.to_rfc3339_millis().unwrap_or_default()
}

fn number_of(name: &str, version: &InventoryVersion) -> Option<u64> {
    let object = version.object.as_ref();
    Some(match name {
        "IsLatest" => version.is_latest.into(),
        "IsDeleteMarker" => object.is_none().into(),
        "IsMultipartUploaded" => object?.parts.is_some().into(),
        "Size" => object?.len,
        "LastModifiedDate" => version.last_modified.0,
        "ObjectLockRetainUntilDate" => object?.lock.retention?.until.0,
        "LifecycleExpirationDate" => object?.expiry.as_ref()?.at.0,
        _ => return None,
    })
}

fn text_of(name: &str, object: &ObjectInfo, record: &InventoryRecord) -> Option<String> {
    let either =
        |is_first, [first, second]: [&str; 2]| if is_first { first } else { second }.to_owned();
    Some(match name {
        "ETag" => object.etag.clone(),
        "StorageClass" => object.class.to_string(),
        "ReplicationStatus" => match object.replication? {
            ReplicationStatus::Pending => "PENDING",
            ReplicationStatus::Completed => "COMPLETED",
            ReplicationStatus::Failed => "FAILED",
            ReplicationStatus::Replica => "REPLICA",
        }
        .to_owned(),
        "EncryptionStatus" => match object.encryption {
            None => "NOT-SSE",
            Some(EncryptionInfo::Managed) => "SSE-S3",
            Some(EncryptionInfo::Customer) => "SSE-C",
            Some(EncryptionInfo::Named(_)) => "SSE-KMS",
        }
        .to_owned(),
        "BucketKeyStatus" => either(
            matches!(&object.encryption, Some(EncryptionInfo::Named(it)) if it.has_bucket_key),
            ["ENABLED", "DISABLED"],
        ),
        "ObjectLockMode" => either(
            object.lock.retention?.mode == RetentionMode::Compliance,
            ["COMPLIANCE", "GOVERNANCE"],
        ),
        "ObjectLockLegalHoldStatus" => either(object.lock.legal_hold?, ["ON", "OFF"]),
        "ChecksumAlgorithm" => {
            format!("{:?}", object.checksum.as_ref()?.value.algorithm()).to_uppercase()
        }
        "ObjectOwner" => {
            object.acl.as_ref().and_then(|acl| acl.owner).unwrap_or(record.owner).to_string()
        }
        _ => return None,
    })
}

impl<'a> InventoryFile<'a> {
    pub(crate) fn new(record: &'a InventoryRecord) -> Self {
        let column = |name| Column {
            name,
            kind: kind_of(name),
            is_present: Vec::new(),
            text: String::new(),
            numbers: Vec::new(),
        };
        Self { record, columns: record.config.columns().into_iter().map(column).collect() }
    }

    pub(crate) fn rows(&self) -> usize {
        self.columns[0].is_present.len()
    }

    pub(crate) fn push(&mut self, version: &InventoryVersion) {
        for column in &mut self.columns {
            let text = match column.name {
                "Bucket" => Some(self.record.bucket.to_string()),
                "Key" => Some(version.key.clone()),
                "VersionId" => Some(version.name)
                    .filter(|name| *name != objects::VersionName::Null)
                    .map(|name| name.to_string()),
                name => {
                    version.object.as_ref().and_then(|object| text_of(name, object, self.record))
                }
            };
            column.text.push_str(text.as_deref().unwrap_or_default());
            let number =
                text.map(|_| column.text.len() as u64).or_else(|| number_of(column.name, version));
            column.is_present.push(number.is_some().into());
            column.numbers.extend(number.map(|number| i64::try_from(number).unwrap_or(i64::MAX)));
        }
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>, ParquetError> {
        match self.record.config.format {
            InventoryFormat::Csv => Ok(self.csv()?),
            InventoryFormat::Parquet => self.parquet(),
        }
    }

    /// Only a key can have a quote or begin a spreadsheet's formula, and keys are encoded.
    fn csv(&self) -> std::io::Result<Vec<u8>> {
        let mut file = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        let mut columns: Vec<_> =
            self.columns.iter().map(|it| (it, it.numbers.iter(), it.texts())).collect();
        for row in 0..self.rows() {
            let cells = columns.iter_mut().map(|(column, numbers, texts)| {
                match (column.is_present[row] == 1)
                    .then(|| numbers.next())
                    .flatten()
                    .map(|number| (column.kind, *number))
                {
                    None => String::new(),
                    Some((ColumnKind::Text, _)) if column.name == "Key" => {
                        let key = percent::encode(texts.next().unwrap_or_default(), percent::PATH)
                            .to_string();
                        key.strip_prefix('-').map(|rest| format!("%2D{rest}")).unwrap_or(key)
                    }
                    Some((ColumnKind::Text, _)) => texts.next().unwrap_or_default().to_owned(),
                    Some((ColumnKind::Flag, flag)) => (flag == 1).to_string(),
                    Some((ColumnKind::Count, count)) => count.to_string(),
                    Some((ColumnKind::Time, at)) => iso(UnixMillis(at as u64)),
                }
            });
            file.write_all(format!("\"{}\"\n", Vec::from_iter(cells).join("\",\"")).as_bytes())?;
        }
        file.finish()
    }

    fn parquet(&self) -> Result<Vec<u8>, ParquetError> {
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let schema = Arc::new(parse_message_type(&schema(self.record))?);
        let mut file = SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties))?;
        let mut group = file.next_row_group()?;
        for column in &self.columns {
            let (mut writer, levels) = (
                group.next_column()?.expect("the schema has each column"),
                Some(&column.is_present[..]),
            );
            match column.kind {
                ColumnKind::Text => writer.typed::<ByteArrayType>().write_batch(
                    &Vec::from_iter(column.texts().map(ByteArray::from)),
                    levels,
                    None,
                )?,
                ColumnKind::Flag => writer.typed::<BoolType>().write_batch(
                    &Vec::from_iter(column.numbers.iter().map(|flag| *flag == 1)),
                    levels,
                    None,
                )?,
                ColumnKind::Count | ColumnKind::Time => {
                    writer.typed::<Int64Type>().write_batch(&column.numbers, levels, None)?
                }
            };
            writer.close()?;
        }
        group.close()?;
        file.into_inner()
    }
}

impl Column {
    fn texts(&self) -> impl Iterator<Item = &str> {
        self.numbers.iter().scan(0, |start, end| {
            self.text.get(std::mem::replace(start, *end as usize)..*end as usize)
        })
    }
}
