//! Fills a table from the files under a prefix. The first row that is no item fails the import, and is named.
//!
//! A compressed file can only be read from its start, so a thread keeps the current one open between the steps. After a
//! restart it skips the rows that are stored.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::Arc;

use base64::Engine as _;
use bytes::{Buf as _, Bytes};
use futures::StreamExt as _;
use objects::{EtagCondition, GetError, GetRequest, ListRequest, OutputStream};
use saved_files::{CsvDialect, CsvReader, FileError, Input, decompressed};
use tables::definition::{Definition, KeyKind};
use tables::value::item_size;
use tables::{Item, Value};
use tenancy::Refusal;
use tenancy::action::{GetObject, ListBucket};
use tenancy::policy::KeyValues;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use crate::TableBackups;
use crate::error::{BackupError, INTERNAL_ERROR, INVALID_ITEM};
use crate::export::incomplete_export;
use crate::json_rows::{JsonRow, JsonRows};
use crate::manifest::export_folder;
use crate::store::object_key;
use crate::transfer::{
    BucketFolder, FilePosition, ImportFormat, Transfer, TransferKind, TransferStage,
};

const PAGE_KEYS: usize = 16;
const STEP_ROWS: usize = 2048;
const STEP_BYTES: usize = 1 << 20;
const STACK_BYTES: usize = 8 << 20;
/// The files of an export that have no items.
const MANIFESTS: [&str; 5] = [
    "manifest-files.json",
    "manifest-files.md5",
    "manifest-summary.json",
    "manifest-summary.md5",
    "_started",
];

fn is_manifest(key: &str) -> bool {
    key.contains("AWSDynamoDB/")
        && key.rsplit('/').next().is_some_and(|name| MANIFESTS.contains(&name))
}

/// A file whose next items follow `position`.
pub(crate) struct OpenFile {
    key: String,
    position: FilePosition,
    pieces: mpsc::Receiver<Result<FilePiece, BackupError>>,
}

#[derive(Default)]
struct FilePiece {
    items: Vec<Item>,
    bytes: usize,
    /// The position behind the last item.
    end: FilePosition,
    is_last: bool,
}

impl TableBackups {
    /// Stores the next items, or turns to the next file. Gives whether the import is complete.
    pub(crate) async fn import_step(&self, transfer: &mut Transfer) -> Result<bool, BackupError> {
        let TransferKind::Import { from, format, .. } = &transfer.kind else { return Ok(true) };
        let TransferStage::Import { key, etag, rows, values } = transfer.stage.clone() else {
            return Ok(true);
        };
        let position = FilePosition { rows, values };
        // This also fails the import of a table that was deleted meanwhile.
        transfer.table_uuid = Some(self.tables.table_of(&transfer.table).await?.0.uuid());
        let (Some(key), Some(etag)) = (key.clone(), etag) else {
            // Before the listing, because the export may write its files and complete in between.
            let exports = match key {
                None => self.incomplete_exports_at(transfer.table.owner, from).await?,
                Some(_) => Vec::new(),
            };
            if let Some(running) = exports.iter().find(|export| export.ended_at_ms.is_none()) {
                return Err(incomplete_export(&running.id));
            }
            let Some((key, etag)) = self.next_file(transfer, from, key).await? else {
                // As on AWS, a prefix without files gives an empty table. But an export may have failed to write them.
                return exports
                    .first()
                    .map_or(Ok(true), |failed| Err(incomplete_export(&failed.id)));
            };
            self.refuse_partial_export(transfer.table.owner, from, &key).await?;
            transfer.stage =
                TransferStage::import_at(Some(key), Some(etag), FilePosition::default());
            return Ok(false);
        };
        // An open file is authorised again, because reading it may take hours.
        let place = (from.bucket.clone(), object_key(&key)?);
        let proof = self.authorize_s3::<GetObject>(transfer, place, &KeyValues::new()).await?;
        if proof.resource().bucket.id != from.bucket_id {
            return Err(Refusal::NoSuchBucket.into());
        }
        let open = self
            .open_files
            .lock()
            .remove(&transfer.id)
            .filter(|open| open.key == key && open.position == position);
        let mut request = GetRequest::default();
        request.conditions.if_match = Some(EtagCondition::OneOf(vec![etag.clone()]));
        let unreadable = |error: GetError| BackupError::from(error).in_file(&key);
        let mut open = match open {
            Some(open) => {
                // The engine completes a decision that depends on the file's tags or ACL.
                Box::pin(self.objects.head_object(proof, request)).await.map_err(unreadable)?;
                open
            }
            None => {
                let found = Box::pin(self.objects.get_object(proof, request)).await;
                let stream = found.map_err(unreadable)?.body;
                self.open_file(transfer, stream, format, &key, position).await?
            }
        };
        let piece = open.pieces.recv().await.unwrap_or_else(|| Err(BackupError::damaged(&key)))?;
        self.tables.load_items(&transfer.table, &piece.items).await?;
        transfer.items += piece.items.len() as u64;
        transfer.bytes += piece.bytes as u64;
        let etag = (!piece.is_last).then_some(etag);
        transfer.stage = TransferStage::import_at(Some(key), etag, piece.end);
        if !piece.is_last {
            self.open_files
                .lock()
                .insert(transfer.id.clone(), OpenFile { position: piece.end, ..open });
        }
        Ok(false)
    }

    /// The key and the ETag of the first file behind `after` that may have items.
    async fn next_file(
        &self,
        transfer: &Transfer,
        from: &BucketFolder,
        mut after: Option<String>,
    ) -> Result<Option<(String, String)>, BackupError> {
        let last_export = after.as_deref().and_then(export_folder).map(str::to_owned);
        let mut exports = BTreeSet::from_iter(last_export.clone());
        exports.extend(export_folder(&from.prefix).map(str::to_owned));
        let found = 'pages: loop {
            let page = self.list_files(transfer, from, after, PAGE_KEYS).await?;
            for object in page.objects {
                exports.extend(export_folder(&object.key).map(str::to_owned));
                if object.len > 0 && !is_manifest(&object.key) {
                    break 'pages Some((object.key, object.etag));
                }
            }
            if page.next.is_none() {
                break None;
            }
            after = page.next;
        };
        // An export is checked on entering it, for files that have yet to arrive, and on leaving it, for deleted ones.
        let next_export = found.as_ref().and_then(|(key, _)| export_folder(key));
        if next_export.is_none() || next_export != last_export.as_deref() {
            for folder in &exports {
                self.check_manifest(transfer, from, folder).await?;
            }
        }
        Ok(found)
    }

    /// Up to `max` objects under the import's prefix.
    pub(crate) async fn list_files(
        &self,
        transfer: &Transfer,
        from: &BucketFolder,
        after: Option<String>,
        max: usize,
    ) -> Result<objects::ListPage, BackupError> {
        let mut keys = KeyValues::new();
        keys.push("s3:prefix", from.prefix.clone());
        let proof = self.authorize_s3::<ListBucket>(transfer, from.bucket.clone(), &keys).await?;
        if proof.resource().id != from.bucket_id {
            return Err(Refusal::NoSuchBucket.into());
        }
        let request =
            ListRequest { prefix: from.prefix.clone(), after, max, ..ListRequest::default() };
        Ok(Box::pin(self.objects.list_objects(proof, request)).await?)
    }

    async fn open_file(
        &self,
        transfer: &Transfer,
        stream: OutputStream,
        format: &ImportFormat,
        key: &str,
        position: FilePosition,
    ) -> Result<OpenFile, BackupError> {
        let (sender, pieces) = mpsc::channel(1);
        let reader = FileReader {
            table: self.tables.table_of(&transfer.table).await?.0,
            read_item: self.read_item,
            sender,
            stored: position,
            piece: FilePiece::default(),
        };
        let (name, format, runtime) = (key.to_owned(), format.clone(), Handle::current());
        let read = move || {
            reader.run(
                &name,
                &format,
                BlockingFile { runtime, stream, piece: Bytes::new(), failure: None },
            )
        };
        runtime::spawn_detached("import", STACK_BYTES, read)
            .map_err(|_| tables::Failure::Contended)?;
        Ok(OpenFile { key: key.to_owned(), position, pieces })
    }
}

struct BlockingFile {
    runtime: Handle,
    stream: OutputStream,
    piece: Bytes,
    /// Set if the store has failed, and not the file.
    failure: Option<objects::Failure>,
}

impl Read for BlockingFile {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            let next = runtime::block_on(&self.runtime, self.stream.next());
            let Ok(next) = next else {
                // The file is not at fault, so the import may try it again.
                self.failure = Some(objects::Failure::Contended);
                return Err(io::ErrorKind::Other.into());
            };
            match next {
                Some(Ok(piece)) => self.piece = piece,
                ended => {
                    self.stream = Box::pin(futures::stream::empty());
                    self.failure =
                        self.failure.take().or(ended.and_then(Result::err).map(Into::into));
                    return if self.failure.is_some() {
                        Err(io::ErrorKind::Other.into())
                    } else {
                        Ok(0)
                    };
                }
            }
        }
        let len = out.len().min(self.piece.len());
        self.piece.copy_to_slice(&mut out[..len]);
        Ok(len)
    }
}

/// Turns the rows of one file into items. An error is the text for the user.
struct FileReader {
    table: Arc<tables::schema::table::Table>,
    read_item: fn(&[u8]) -> Result<Item, String>,
    sender: mpsc::Sender<Result<FilePiece, BackupError>>,
    stored: FilePosition,
    piece: FilePiece,
}

impl FileReader {
    fn run(mut self, name: &str, format: &ImportFormat, mut file: BlockingFile) {
        let read = runtime::catch_panic(|| self.read_file(format, &mut file));
        drop(self.sender.blocking_send(match (file.failure.take(), read) {
            (Some(failure), _) => Err(BackupError::from(failure).in_file(name)),
            (None, Err(panicked)) => Err(BackupError::Failed(INTERNAL_ERROR, panicked.to_string())),
            (None, Ok(Err(cause))) => {
                let cause = &cause[..cause.floor_char_boundary(500)];
                Err(BackupError::Failed(INVALID_ITEM, format!("{name}: {cause}")))
            }
            (None, Ok(Ok(()))) => Ok(FilePiece { is_last: true, ..self.piece }),
        }));
    }

    fn read_file(&mut self, format: &ImportFormat, file: &mut BlockingFile) -> Result<(), String> {
        let input = decompressed(file)
            .map_err(FileError::from)
            .and_then(Input::new)
            .map_err(|error| error.to_string())?;
        match format {
            ImportFormat::Json => self.read_json(input),
            ImportFormat::Csv(field, names) => self.read_csv(
                CsvReader::new(input, CsvDialect { field: *field, ..CsvDialect::default() }),
                names.clone(),
            ),
        }
    }

    fn read_json(&mut self, input: Input<impl Read>) -> Result<(), String> {
        let mut rows = JsonRows::new(io::BufReader::new(input));
        while let Some(JsonRow { number, end, value }) = rows.next_row()? {
            if end > self.stored {
                self.take(number, end, (self.read_item)(value.get().as_bytes()))?;
            }
        }
        Ok(())
    }

    fn read_csv(
        &mut self,
        mut csv: CsvReader<impl Read>,
        mut names: Option<Vec<String>>,
    ) -> Result<(), String> {
        while csv.advance().map_err(|error| error.to_string())? {
            let separator = csv.likely_separator();
            let hint = || {
                separator
                    .map(|it| format!("; it has {it:?} in its only field, so set the Delimiter"))
                    .unwrap_or_default()
            };
            let Some(names) = &names else {
                let header = Vec::from_iter(csv.fields().map(|name| name.trim().to_owned()));
                if let Some(key) =
                    self.table.definition.keys.all().find(|key| !header.contains(&key.name))
                {
                    return Err(format!(
                        "row {} names no column {:?}{}",
                        csv.number(),
                        key.name,
                        hint()
                    ));
                }
                names = Some(header);
                continue;
            };
            let end = FilePosition { rows: csv.number(), values: 0 };
            if end > self.stored {
                let item = csv_item(&self.table.definition, names, &Vec::from_iter(csv.fields()));
                self.take(csv.number(), end, item.map_err(|cause| cause + &hint()))?;
            }
        }
        Ok(())
    }

    fn take(
        &mut self,
        row: u64,
        end: FilePosition,
        item: Result<Item, String>,
    ) -> Result<(), String> {
        let admitted = item.and_then(|item| {
            self.table.definition.admit(&item).map(|()| item).map_err(|error| error.to_string())
        });
        let item = admitted.map_err(|cause| format!("row {row}: {cause}"))?;
        self.piece.end = end;
        self.piece.bytes += item_size(&item);
        self.piece.items.push(item);
        if self.piece.items.len() >= STEP_ROWS || self.piece.bytes >= STEP_BYTES {
            self.sender
                .blocking_send(Ok(std::mem::take(&mut self.piece)))
                .map_err(|_| "the import has ended")?;
        }
        Ok(())
    }
}

/// As on AWS, keys have their types, all else is text, and an empty field is no attribute.
fn csv_item(definition: &Definition, names: &[String], fields: &[&str]) -> Result<Item, String> {
    if fields.len() < names.len() || fields[names.len()..].iter().any(|field| !field.is_empty()) {
        return Err(format!("it has {} fields, and the header {}", fields.len(), names.len()));
    }
    let mut item = Item::new();
    for (name, field) in names.iter().zip(fields).filter(|(_, field)| !field.is_empty()) {
        let mut keys =
            definition.keys.all().chain(definition.indexes().flat_map(|index| index.keys.all()));
        let value = match keys.find(|key| key.name == *name).map(|key| key.kind) {
            Some(KeyKind::Number) => field.trim().parse().ok().map(Value::Number),
            Some(KeyKind::Binary) => base64::prelude::BASE64_STANDARD
                .decode(field.trim())
                .ok()
                .map(|it| Value::Binary(it.into())),
            Some(KeyKind::String) | None => Some(Value::String((*field).to_owned())),
        };
        if item
            .insert(
                name.clone(),
                value
                    .ok_or_else(|| format!("{field:?} does not have the type of the key {name}"))?,
            )
            .is_some()
        {
            return Err(format!("two columns have the name {name:?}"));
        }
    }
    Ok(item)
}
