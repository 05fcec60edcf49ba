//! Parquet: reads only the columns that the query names, in the row groups that may have a match.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parquet::basic::{LogicalType, TimeUnit};
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::record::Field;
use parquet::schema::types::{ColumnDescriptor, SchemaDescriptor, Type};
use time::OffsetDateTime;

use super::parquet_bytes::ParquetBytes;
use super::row_groups::GroupFilter;
use crate::SelectSource;
use crate::error::{SelectError, SelectResult, clip};
use crate::query::{PathStep, Query};
use crate::scan::Scan;
use crate::value::Node;

/// As on AWS, of the columns that a query reads.
const GROUP_MAX_BYTES: i64 = 512 << 20;

impl From<ParquetError> for SelectError {
    fn from(error: ParquetError) -> Self {
        let cause = error.to_string().replace("Disabled feature at compile time:", "it uses");
        let cause = &cause[..cause.floor_char_boundary(300)];
        Self::new(
            "ParquetParsingError",
            format!("the file cannot be read as Parquet with Snappy, gzip or zstd: {cause}"),
        )
    }
}

pub(super) fn read(
    source: Arc<dyn SelectSource>,
    range: Range<u64>,
    scan: &mut Scan<'_>,
) -> SelectResult<u64> {
    let bytes = ParquetBytes::new(source);
    // The library panics on some types that it lacks, and on some damage.
    let read = catch_unwind(AssertUnwindSafe(|| read_groups(bytes.clone(), range, scan)));
    read.unwrap_or_else(|_| {
        Err(ParquetError::General("it is damaged, or has an unusual type".to_owned()).into())
    })?;
    Ok(bytes.read_bytes())
}

fn read_groups(bytes: ParquetBytes, range: Range<u64>, scan: &mut Scan<'_>) -> SelectResult<()> {
    let (file, query) = (SerializedFileReader::new(bytes)?, scan.query);
    let schema = file.metadata().file_metadata().schema_descr();
    let (roots, leaves) = bind(query, schema)?;
    let fields = roots.iter().map(|root| schema.root_schema().get_fields()[*root].clone());
    let projection = Type::group_type_builder(schema.root_schema().name())
        .with_fields(fields.collect())
        .build()?;
    let hint =
        |root: &usize| leaf_of(schema, *root).and_then(|leaf| TypeHint::of(&schema.column(leaf)));
    let (hints, mut before): (Vec<_>, _) = (roots.iter().map(hint).collect(), 0_u64);
    for (index, group) in file.metadata().row_groups().iter().enumerate() {
        let rows = before + 1..=before.saturating_add(group.num_rows().max(0) as u64);
        before = *rows.end();
        let begins = group.columns().first().map_or(0, |chunk| chunk.byte_range().0);
        let filter = GroupFilter { group, leaves: &leaves };
        if !range.contains(&begins) || !query.filter.as_ref().is_none_or(|it| filter.may_hold(it)) {
            continue;
        }
        let chunks = group.columns().iter().enumerate();
        let read = chunks.filter(|(leaf, _)| roots.contains(&schema.get_column_root_idx(*leaf)));
        if read.fold(0, |sum, (_, chunk)| chunk.uncompressed_size().saturating_add(sum))
            > GROUP_MAX_BYTES
        {
            return Err(SelectError::new(
                "OverMaxParquetBlockSize",
                "a row group has over 512 MiB in these columns",
            ));
        }
        let reader = file.get_row_group(index)?;
        let mut records = reader.get_row_iter(Some(projection.clone()))?;
        for row in rows {
            if !scan.wants_more() {
                return Ok(());
            }
            let columns = match roots.is_empty() {
                true => Vec::new(),
                false => records
                    .next()
                    .unwrap_or(Err(ParquetError::EOF("rows are missing".to_owned())))?
                    .into_columns(),
            };
            let members = columns
                .into_iter()
                .zip(&hints)
                .map(|((name, field), hint)| (name, node_of(&field, *hint)));
            scan.take_tree(&Node::Object(members.collect()), row)?;
        }
    }
    Ok(())
}

/// The fields of the root that the query reads, and for each of its paths the leaf column that it is, if it is one.
fn bind(
    query: &Query,
    schema: &SchemaDescriptor,
) -> SelectResult<(Vec<usize>, Vec<Option<usize>>)> {
    let names = schema.root_schema().get_fields().iter().map(|field| field.name());
    let (mut roots, mut leaves) = (Vec::new(), Vec::new());
    for path in &query.paths {
        let root = path.first().and_then(|first| first.position(names.clone()));
        if let (None, Some(PathStep::Name { text, .. })) = (root, path.first()) {
            let all = names.collect::<Vec<_>>().join(", ");
            let message =
                format!("there is no column {:?}: the columns are {}", clip(text), clip(&all));
            return Err(SelectError::new("EvaluatorBindingDoesNotExist", message));
        }
        roots.extend(root);
        leaves.push(root.filter(|_| path.len() == 1).and_then(|root| leaf_of(schema, root)));
    }
    if query.columns.is_empty() || query.paths.iter().any(Vec::is_empty) {
        roots.extend(0..names.len());
    }
    roots.sort_unstable();
    roots.dedup();
    Ok((roots, leaves))
}

fn leaf_of(schema: &SchemaDescriptor, root: usize) -> Option<usize> {
    let leaf = (0..schema.num_columns()).find(|leaf| schema.get_column_root_idx(*leaf) == root)?;
    (schema.get_column_root(leaf).is_primitive() && schema.column(leaf).max_rep_level() == 0)
        .then_some(leaf)
}

/// The types that the library gives as plain integers or bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TypeHint {
    /// The timestamps that pandas writes.
    Nanos,
    Uuid,
}

impl TypeHint {
    pub(super) fn of(column: &ColumnDescriptor) -> Option<Self> {
        let logical = column.logical_type_ref()?;
        let is_in_nanos = [true, false]
            .iter()
            .any(|utc| *logical == LogicalType::timestamp(*utc, TimeUnit::NANOS));
        is_in_nanos.then_some(Self::Nanos).or((*logical == LogicalType::Uuid).then_some(Self::Uuid))
    }
}

/// UTF-8 stays text; other bytes are hexadecimal.
fn text_of(bytes: &[u8], hint: Option<TypeHint>) -> String {
    let hex = |bytes: &[u8]| String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
    match (str::from_utf8(bytes), hint) {
        (_, Some(TypeHint::Uuid)) if bytes.len() == 16 => {
            [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex(&bytes[part])).join("-")
        }
        (Ok(text), _) => text.to_owned(),
        (Err(_), _) => hex(bytes),
    }
}

fn time_of_day(micros: i64) -> Node {
    let (seconds, fraction) = (micros / 1_000_000, format!(".{:06}", micros % 1_000_000));
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    Node::Text(format!(
        "{:02}:{:02}:{:02}{fraction}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    ))
}

pub(super) fn node_of(field: &Field, hint: Option<TypeHint>) -> Node {
    let time = |count: i64, nanos: i128| {
        OffsetDateTime::from_unix_timestamp_nanos(i128::from(count) * nanos)
            .map_or(Node::Null, Node::Time)
    };
    match field {
        Field::Null => Node::Null,
        Field::Bool(flag) => Node::Bool(*flag),
        Field::Byte(number) => Node::Int((*number).into()),
        Field::Short(number) => Node::Int((*number).into()),
        Field::Int(number) => Node::Int((*number).into()),
        Field::Long(count) if hint == Some(TypeHint::Nanos) => time(*count, 1),
        Field::Long(number) => Node::Int(*number),
        Field::TimeMillis(count) => time_of_day(i64::from(*count) * 1000),
        Field::TimeMicros(count) => time_of_day(*count),
        Field::UByte(number) => Node::Int((*number).into()),
        Field::UShort(number) => Node::Int((*number).into()),
        Field::UInt(number) => Node::Int((*number).into()),
        Field::ULong(number) => Node::unsigned(*number),
        Field::Float16(number) => Node::Float(number.to_f64()),
        // Through its shortest text, so that 0.1 stays 0.1.
        Field::Float(number) => number.to_string().parse().map_or(Node::Null, Node::Float),
        Field::Double(number) => Node::Float(*number),
        Field::Decimal(decimal) => {
            let sign =
                if decimal.data().first().is_some_and(|first| *first >= 0x80) { -1.0 } else { 0.0 };
            let unscaled =
                decimal.data().iter().fold(sign, |sum, byte| sum * 256.0 + f64::from(*byte));
            Node::Float(unscaled / 10_f64.powi(decimal.scale()))
        }
        Field::Str(text) => Node::Text(text.clone()),
        Field::Bytes(bytes) => Node::Text(text_of(bytes.data(), hint)),
        Field::Date(days) => time((*days).into(), 86_400_000_000_000),
        Field::TimestampMillis(count) => time(*count, 1_000_000),
        Field::TimestampMicros(count) => time(*count, 1000),
        Field::Group(row) => Node::Object(
            row.get_column_iter().map(|(name, it)| (name.clone(), node_of(it, None))).collect(),
        ),
        Field::ListInternal(list) => {
            Node::List(list.elements().iter().map(|it| node_of(it, None)).collect())
        }
        Field::MapInternal(map) => {
            let name = |key| node_of(key, None).value().to_text().into_owned();
            Node::Object(
                map.entries().iter().map(|(key, it)| (name(key), node_of(it, None))).collect(),
            )
        }
    }
}
