//! Writes the tar of a bundle, while tasks open the next objects.

use std::collections::VecDeque;
use std::io::{self, Write as _};

use bytes::Bytes;
use futures::future::RemoteHandle;
use futures::{FutureExt as _, StreamExt as _};
use objects::{GetRequest, GetResult, OutputStream};
use serde_json::{Value, json};
use tar::{EntryType, Header};
use types::ObjectKey;

use super::{BundleEntry, for_whole_bundle, hide_absence};
use crate::call::{Call, WholeBody};
use crate::error::{ApiResult, Code};
use crate::mapping;

/// The last entry, if keys were skipped.
pub(super) const SKIPPED_NAME: &str = "__bundle_errors.json";
const BLOCK_BYTES: usize = 512;
const PIECE_BYTES: usize = 256 << 10;
/// An open object holds its first stripe. So the number of open objects follows the size of the last.
const AHEAD_BYTES: u64 = 2 << 20;
const AHEAD_MAX: u64 = 32;

pub(super) enum Compressor {
    None,
    Gzip(flate2::write::GzEncoder<Vec<u8>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl Compressor {
    /// With the media type of the result.
    pub(super) fn named(name: &str) -> io::Result<(Self, &'static str)> {
        Ok(match name {
            "gzip" => (
                Self::Gzip(flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast())),
                "application/gzip",
            ),
            "zstd" => (Self::Zstd(zstd::Encoder::new(Vec::new(), 1)?), "application/zstd"),
            _ => (Self::None, "application/x-tar"),
        })
    }

    fn pass(&mut self, piece: Vec<u8>, is_last: bool) -> io::Result<Vec<u8>> {
        match self {
            Self::None => Ok(piece),
            Self::Gzip(encoder) => runtime::off_the_runtime(|| {
                encoder.write_all(&piece)?;
                if is_last { encoder.try_finish() } else { encoder.flush() }
                    .map(|()| std::mem::take(encoder.get_mut()))
            }),
            Self::Zstd(encoder) => runtime::off_the_runtime(|| {
                encoder.write_all(&piece)?;
                if is_last { encoder.do_finish() } else { encoder.flush() }
                    .map(|()| std::mem::take(encoder.get_mut()))
            }),
        }
    }
}

pub(super) struct BundleStream {
    call: Call,
    request: GetRequest,
    waiting: std::vec::IntoIter<BundleEntry>,
    /// Dropping a handle ends its task.
    opening: VecDeque<(ObjectKey, RemoteHandle<ApiResult<GetResult>>)>,
    ahead: usize,
    /// The rest of the current object, and its length.
    current: Option<(OutputStream, u64)>,
    skipped: Vec<Value>,
    is_strict: bool,
    /// `None` after the end.
    compressor: Option<Compressor>,
    _keys: WholeBody,
}

impl BundleStream {
    pub(super) fn new(
        call: Call,
        entries: Vec<BundleEntry>,
        request: GetRequest,
        (compressor, is_strict): (Compressor, bool),
        _keys: WholeBody,
    ) -> Self {
        let (waiting, opening, compressor) =
            (entries.into_iter(), VecDeque::new(), Some(compressor));
        Self {
            call,
            request,
            waiting,
            opening,
            ahead: 2,
            current: None,
            skipped: Vec::new(),
            is_strict,
            compressor,
            _keys,
        }
    }

    /// `None` after the end. An error must break the connection, so that no client takes a part for the whole.
    pub(super) async fn next_piece(&mut self) -> ApiResult<Option<Bytes>> {
        let Some(mut compressor) = self.compressor.take() else { return Ok(None) };
        let (mut piece, mut has_more) = (Vec::with_capacity(PIECE_BYTES + PIECE_BYTES / 4), true);
        while has_more && piece.len() < PIECE_BYTES {
            has_more = objects::charged_to(self.call.claimant(), self.advance(&mut piece)).await?;
        }
        let piece = compressor.pass(piece, !has_more).map_err(|_| Code::InternalError)?;
        self.compressor = has_more.then_some(compressor);
        Ok(Some(piece.into()))
    }

    /// Appends the next bytes of the tar, and gives whether more follow.
    async fn advance(&mut self, out: &mut Vec<u8>) -> ApiResult<bool> {
        if let Some((body, len)) = &mut self.current {
            match body.next().await {
                Some(bytes) => {
                    out.extend_from_slice(&bytes.map_err(|error| mapping::failure(error.into()))?)
                }
                None => {
                    pad(out, *len);
                    self.current = None;
                }
            }
            return Ok(true);
        }
        self.open_ahead();
        let Some((key, opened)) = self.opening.pop_front() else {
            if !self.skipped.is_empty() {
                let list = json!({ "skipped": self.skipped }).to_string();
                write_entry(out, SKIPPED_NAME, EntryType::Regular, list.as_bytes());
            }
            out.extend([0; 2 * BLOCK_BYTES]);
            return Ok(false);
        };
        match opened.await {
            Ok(GetResult { info, body }) => {
                self.ahead = (AHEAD_BYTES / info.len.max(1))
                    .clamp(2, AHEAD_MAX)
                    .min(2 * self.ahead as u64) as usize;
                write_header(
                    out,
                    key.as_str(),
                    EntryType::Regular,
                    (info.len, info.last_modified.seconds()),
                );
                self.current = Some((body, info.len));
            }
            Err(error) => {
                let error = hide_absence(&self.call, &key, error).await;
                // A failure of the store says nothing about the key, and must not thin out a dataset.
                let is_of_all = [Code::NoSuchBucket, Code::NoSuchSnapshot].contains(&error.code());
                if self.is_strict || is_of_all || error.code().status().is_server_error() {
                    return Err(for_whole_bundle(error, &key));
                }
                self.skipped.push(json!({ "key": key.as_str(), "reason": error.code().as_str() }));
            }
        }
        Ok(true)
    }

    fn open_ahead(&mut self) {
        while self.opening.len() < self.ahead
            && let Some((key, proof)) = self.waiting.next()
        {
            let (engine, request) = (self.call.engine().clone(), self.request.clone());
            let open = async move {
                engine.get_object(proof?, request).await.map_err(|error| mapping::get(error, None))
            };
            let (task, handle) =
                objects::charged_to(self.call.claimant(), open.boxed()).remote_handle();
            tokio::spawn(task);
            self.opening.push_back((key, handle));
        }
    }
}

fn pad(out: &mut Vec<u8>, len: u64) {
    out.resize(out.len() + (len.next_multiple_of(BLOCK_BYTES as u64) - len) as usize, 0);
}

fn write_entry(out: &mut Vec<u8>, name: &str, kind: EntryType, content: &[u8]) {
    write_header(out, name, kind, (content.len() as u64, 0));
    out.extend_from_slice(content);
    pad(out, content.len() as u64);
}

/// The library's own way to set a name would normalise the key.
fn write_header(out: &mut Vec<u8>, name: &str, kind: EntryType, (len, seconds): (u64, u64)) {
    let mut header = Header::new_gnu();
    let field = &mut header.as_old_mut().name;
    if name.len() > field.len() {
        write_entry(
            out,
            "././@LongLink",
            EntryType::GNULongName,
            &[name.as_bytes(), &[0]].concat(),
        );
    }
    let short = &name.as_bytes()[..name.floor_char_boundary(field.len())];
    field[..short.len()].copy_from_slice(short);
    header.set_entry_type(kind);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_size(len);
    header.set_mtime(seconds);
    header.set_cksum();
    out.extend_from_slice(header.as_bytes());
}
