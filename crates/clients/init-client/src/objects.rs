//! The commands on objects: enough to test for a bucket, to seed it, and to empty it.

#![allow(clippy::disallowed_methods, reason = "an operator's files")]

use std::path::Path;

use anyhow::{Context as _, ensure};
use http::Method;
use s3_client::{RemoteVersion, VersionQuery};

use crate::line::CommandLine;
use crate::session::{McSession, RemotePlace};

const RECURSIVE: [&str; 2] = ["r", "recursive"];
/// A file is sent from memory.
const FILE_MAX_BYTES: u64 = 256 << 20;

pub(crate) fn read_file(path: impl AsRef<Path>) -> anyhow::Result<Vec<u8>> {
    let path = path.as_ref();
    let is_small = path.metadata().map_or(true, |it| it.len() <= FILE_MAX_BYTES);
    ensure!(is_small, "{} has more than 256 MiB: copy it with `undercroft mirror`", path.display());
    std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

pub(crate) fn media_type(path: impl AsRef<Path>) -> &'static str {
    mime_guess::from_path(path).first_raw().unwrap_or("application/octet-stream")
}

pub(crate) fn make_folder(path: &str) -> anyhow::Result<()> {
    std::fs::create_dir_all(path).with_context(|| format!("cannot create the folder {path}"))
}

pub(crate) async fn run(
    session: &McSession,
    line: &CommandLine,
    verb: &str,
    names: &[&str],
) -> anyhow::Result<String> {
    line.allow(&["r", "recursive", "force"])?;
    let (is_recursive, mut done) = (line.has(&RECURSIVE), String::new());
    if let ("cp", Some((target, files))) = (verb, names.split_last()) {
        let place = session
            .place(target)
            .await
            .context("Undercroft's mc copies only files to a server; see `undercroft mirror`")?;
        ensure!(!files.is_empty() && !place.bucket.is_empty(), "cp takes files, and a bucket");
        for file in files {
            let is_folder =
                files.len() > 1 || is_recursive || place.key.is_empty() || place.key.ends_with('/');
            let name = Path::new(file)
                .file_name()
                .filter(|_| is_folder && !file.ends_with(['/', '.']))
                .unwrap_or_default();
            let key =
                Path::new(place.key).join(name).to_string_lossy().trim_end_matches('/').to_owned();
            Box::pin(upload(&place, Path::new(file), &key, is_recursive, &mut done)).await?;
        }
        return Ok(done);
    }
    for name in names {
        let place = session.place(name).await?;
        match verb {
            _ if place.bucket.is_empty() => {
                ensure!(verb == "ls", "{name} names no bucket");
                for bucket in place.client.list_buckets().await? {
                    done += &format!("0B {bucket}/\n");
                }
            }
            "stat" if place.key.is_empty() => drop(place.client.bucket(Method::HEAD).send().await?),
            "stat" => drop(place.client.object(Method::HEAD, place.key).send().await?),
            "ls" => done += &list(&place, is_recursive).await?,
            _ if !is_recursive => drop(
                place
                    .client
                    .object(
                        Method::DELETE,
                        Some(place.key)
                            .filter(|it| !it.is_empty())
                            .context("rm takes a key, or --recursive")?,
                    )
                    .send()
                    .await?,
            ),
            _ => {
                ensure!(line.has(&["force"]), "rm --recursive needs --force");
                for object in objects(&place).await? {
                    place.client.object(Method::DELETE, &object.key).send().await?;
                }
            }
        }
    }
    Ok(done)
}

/// The object of this key, and those below it.
async fn objects(place: &RemotePlace<'_>) -> anyhow::Result<Vec<RemoteVersion>> {
    let (mut query, mut all) = (
        VersionQuery { prefix: place.key.to_owned(), is_current: true, ..VersionQuery::default() },
        Vec::new(),
    );
    let folder = if place.key.is_empty() {
        String::new()
    } else {
        format!("{}/", place.key.trim_end_matches('/'))
    };
    loop {
        let page = place.client.list_versions(&query).await?;
        all.extend(
            page.versions
                .into_iter()
                .filter(|it| it.key == place.key || it.key.starts_with(&folder)),
        );
        if page.next.is_none() || page.next == query.after {
            return Ok(all);
        }
        query.after = page.next;
    }
}

async fn list(place: &RemotePlace<'_>, is_recursive: bool) -> anyhow::Result<String> {
    let mut lines = Vec::new();
    for RemoteVersion { key, size, .. } in objects(place).await? {
        let rest = Some(key[place.key.len()..].trim_start_matches('/'))
            .filter(|it| !it.is_empty())
            .unwrap_or(&key);
        lines.push(match rest.split_once('/').filter(|_| !is_recursive) {
            Some((folder, _)) => format!("0B {folder}/\n"),
            None => format!("{size}B {rest}\n"),
        });
    }
    lines.dedup();
    Ok(lines.concat())
}

async fn upload(
    place: &RemotePlace<'_>,
    path: &Path,
    key: &str,
    is_recursive: bool,
    done: &mut String,
) -> anyhow::Result<()> {
    if path.is_dir() {
        ensure!(is_recursive, "{} is a folder: give --recursive", path.display());
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            let key = Path::new(key).join(entry.file_name());
            Box::pin(upload(place, &entry.path(), &key.to_string_lossy(), true, done)).await?;
        }
        return Ok(());
    }
    place
        .client
        .object(Method::PUT, key)
        .header("content-type", media_type(path))
        .checked_document(read_file(path)?)
        .send()
        .await?;
    *done += &format!("`{}` -> `{}/{key}`\n", path.display(), place.bucket);
    Ok(())
}
