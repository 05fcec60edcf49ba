//! Streams folders as a ZIP file. Only its directory is held in memory.
//!
//! The objects are listed first, so that too large a folder is refused with a page and not with a broken file.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::sync::Arc;

use bytes::Bytes;
use front::{ReplyBody, Share};
use futures::channel::mpsc;
use futures::{SinkExt as _, StreamExt as _, future, stream};
use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use rawzip::ZipArchiveWriter;
use rawzip::time::UtcDateTime;

use super::bulk::{self, SelectedItem};
use super::listing::FolderWalk;
use super::{content, names, snapshots};
use crate::faces::FaceClient;
use crate::problem::Problem;
use crate::reply::Outcome;
use crate::visit::Visit;

/// Enough for 50,000 objects with keys of 80 bytes.
const DIRECTORY_MAX_BYTES: usize = 32 << 20;
const ENTRY_BYTES: usize = 350;
/// A key is held by the plan twice, by the writer, and by the last piece of the file.
const KEY_COPIES: usize = 4;
const OMISSIONS: &str = "NOT-IN-THIS-ARCHIVE.txt";

struct ArchivePlan {
    client: FaceClient,
    bucket: String,
    snapshot: String,
    /// The key of each path in the archive.
    entries: BTreeMap<String, String>,
    _memory: Share,
}

/// The bytes that the writer has produced and the client has not yet been given.
#[derive(Clone, Default)]
struct PendingBytes(Arc<Mutex<Vec<u8>>>);

impl io::Write for PendingBytes {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl PendingBytes {
    async fn send(&self, sender: &mut mpsc::Sender<io::Result<Bytes>>) -> io::Result<()> {
        let bytes = std::mem::take(&mut *self.0.lock());
        sender.send(Ok(bytes.into())).await.map_err(io::Error::other)
    }
}

pub(super) async fn of_folder(visit: &Visit) -> Outcome {
    let key = names::split(visit.query.text("prefix")).0.to_owned();
    reply(visit, &[SelectedItem { key, is_folder: true }]).await
}

pub(super) async fn of_selection(visit: &Visit) -> Outcome {
    reply(visit, &bulk::selection(visit)?).await
}

async fn reply(visit: &Visit, items: &[SelectedItem]) -> Outcome {
    let folder = names::split(visit.query.text("prefix")).0;
    let plan = Box::pin(plan(visit, items, folder)).await?;
    let name = names::split_name(folder).1.trim_end_matches('/');
    let name = format!("{}.zip", if name.is_empty() { &plan.bucket } else { name });
    let (mut sender, pieces) = mpsc::channel(0);
    let writing = Box::pin(async move {
        if let Err(error) = write(plan, &mut sender).await {
            _ = sender.send(Err(error)).await;
        }
    });
    // The reply drives the writer, so the work ends when the client leaves.
    let driven = stream::select(pieces, stream::once(writing).filter_map(|()| future::ready(None)));
    let body = ReplyBody::open_stream(driven);
    Ok(content::file_reply(body, "application/zip", "attachment", &name)?.into())
}

async fn plan(visit: &Visit, items: &[SelectedItem], folder: &str) -> Result<ArchivePlan, Problem> {
    let (client, bucket) = (visit.client()?, visit.path.text("bucket"));
    let (mut entries, mut memory, mut bytes) = (BTreeMap::new(), Share::default(), 0);
    let mut add = |key: String, size: Option<u64>| {
        bytes += ENTRY_BYTES + KEY_COPIES * key.len();
        place(&mut entries, key, folder, size == Some(0));
        bytes
    };
    for item in items {
        if !item.is_folder {
            add(item.key.clone(), None);
            continue;
        }
        let mut walk = FolderWalk::new(visit, &item.key);
        while let Some(listed) = walk.next(&client).await? {
            let own = listed.into_iter().filter(|it| it.key != folder || it.size != Some(0));
            let bytes = own.map(|it| add(it.key, it.size)).max().unwrap_or_default();
            if bytes > DIRECTORY_MAX_BYTES {
                return Err(Problem::invalid(
                    "These are too many objects for one ZIP file, which takes about 50,000. \
                     Choose a smaller folder, or copy it with “aws s3 sync” or rclone.",
                ));
            }
            memory.grow(&visit.archive_memory, bytes).await?;
        }
    }
    let nothing = || Problem::not_found("There are no objects here to download.");
    let first = entries.values().next().ok_or_else(nothing)?;
    // A user who may read nothing learns that now. Other failures concern one object.
    let snapshot = visit.query.text("snapshot").to_owned();
    let head = snapshots::reading(client.object(Method::HEAD, bucket, first)?, &snapshot);
    if let Err(problem) = head.send().await
        && problem.is_denied()
    {
        return Err(Problem::denied(format!("You may not read {}.", names::shown(first))));
    }
    Ok(ArchivePlan { client, bucket: bucket.to_owned(), snapshot, entries, _memory: memory })
}

/// Gives a key a path of its own. Of two keys with one path, that which needed no change keeps it.
fn place(entries: &mut BTreeMap<String, String>, mut key: String, folder: &str, is_empty: bool) {
    let own = key.strip_prefix(folder).unwrap_or(&key);
    let mut path = path_of(own);
    if path.ends_with('/') && !is_empty {
        path.push('_');
    } else if path == own
        && let Some(holder) = entries.get_mut(&path)
    {
        std::mem::swap(holder, &mut key);
    }
    while entries.contains_key(&path) {
        path.insert(names::split_name(&path).0.len(), '_');
    }
    entries.insert(path, key);
}

/// A path that stays inside the folder where it is unpacked.
fn path_of(key: &str) -> String {
    let (name, end) = key.strip_suffix('/').map_or((key, ""), |folder| (folder, "/"));
    name.split('/').map(names::file_name).collect::<Vec<_>>().join("/") + end
}

async fn write(plan: ArchivePlan, sender: &mut mpsc::Sender<io::Result<Bytes>>) -> io::Result<()> {
    let (pending, mut omissions) = (PendingBytes::default(), String::new());
    let mut archive = ZipArchiveWriter::new(pending.clone());
    for (path, key) in &plan.entries {
        let get = async {
            let call = plan.client.object(Method::GET, &plan.bucket, key)?;
            snapshots::reading(call, &plan.snapshot).send().await
        };
        let (head, mut body) = match Box::pin(get).await {
            Ok(reply) => reply.into_parts(),
            Err(problem) if is_about_the_object(&problem) => {
                _ = write!(omissions, "{}: {}\r\n", names::shown(key), problem.message);
                continue;
            }
            Err(problem) => return Err(io::Error::other(problem.message)),
        };
        let time = UtcDateTime::from_unix(super::modified_ms(&head.headers).unwrap_or(0) / 1000);
        if path.ends_with('/') {
            archive.new_dir(path).last_modified(time).create().map_err(io::Error::other)?;
            continue;
        }
        let file = archive.new_file(path).last_modified(time);
        let (mut entry, config) = file.start().map_err(io::Error::other)?;
        let mut data = config.wrap(&mut entry);
        while let Some(frame) = body.frame().await {
            data.write_all(&frame.map_err(io::Error::other)?.into_data().unwrap_or_default())?;
            pending.send(sender).await?;
        }
        let (_, descriptor) = data.finish().map_err(io::Error::other)?;
        entry.finish(descriptor).map_err(io::Error::other)?;
    }
    if !omissions.is_empty() {
        let (mut entry, config) = archive.new_file(OMISSIONS).start().map_err(io::Error::other)?;
        let mut data = config.wrap(&mut entry);
        data.write_all(omissions.as_bytes())?;
        let (_, descriptor) = data.finish().map_err(io::Error::other)?;
        entry.finish(descriptor).map_err(io::Error::other)?;
    }
    archive.finish().map_err(io::Error::other)?;
    pending.send(sender).await
}

/// Denied, deleted since the listing, or encrypted with its owner's key. Any other failure breaks the download off.
fn is_about_the_object(problem: &Problem) -> bool {
    [StatusCode::BAD_REQUEST, StatusCode::FORBIDDEN, StatusCode::NOT_FOUND]
        .contains(&problem.status)
        && problem.code != "InvalidAccessKeyId"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_never_leaves_its_folder() {
        for (key, path) in
            [("../a", "_../a"), ("/a//b/", "_/a/_/b/"), (r"..\C:", ".._C_"), ("", "_")]
        {
            assert_eq!(path_of(key), path);
        }
    }
}
