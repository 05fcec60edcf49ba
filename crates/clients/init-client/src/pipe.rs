//! `mc pipe`: uploads standard input, whose length is unknown, with one part in memory.

use std::io::Read as _;

use anyhow::{Context as _, ensure};
use http::Method;
use s3_client::{S3Request, root_element};

use crate::line::CommandLine;
use crate::objects::media_type;
use crate::session::{McSession, RemotePlace};

const PART_BYTES: usize = 16 << 20;
/// S3's limit.
const PARTS_MAX: u64 = 10_000;

pub(crate) async fn run(
    session: &McSession,
    line: &CommandLine,
    name: &str,
) -> anyhow::Result<String> {
    line.allow(&[])?;
    let place = session.place(name).await?;
    ensure!(!place.bucket.is_empty() && !place.key.is_empty(), "pipe takes ALIAS/BUCKET/KEY");
    let creation = |method| {
        place.client.object(method, place.key).header("content-type", media_type(place.key))
    };
    let first = next_part().await?;
    if first.len() < PART_BYTES {
        creation(Method::PUT).checked_document(first).send().await?;
    } else {
        let id = creation(Method::POST).begin_upload().await?;
        let upload = OpenUpload { place: &place, id };
        if let Err(error) = upload.complete(first).await {
            if let Err(error) = upload.request(Method::DELETE).answer().await {
                eprintln!("mc: the unfinished upload stays in the bucket: {error}");
            }
            return Err(error);
        }
    }
    Ok(format!("standard input -> `{}/{}`", place.bucket, place.key))
}

struct OpenUpload<'a> {
    place: &'a RemotePlace<'a>,
    id: String,
}

impl OpenUpload<'_> {
    fn request(&self, method: Method) -> S3Request {
        self.place.client.object(method, self.place.key).query("uploadId", &self.id)
    }

    /// Sends `part` and the rest of standard input, and makes the object visible.
    async fn complete(&self, mut part: Vec<u8>) -> anyhow::Result<()> {
        let mut document = xml::Writer::new();
        document.open_root("CompleteMultipartUpload");
        let mut number = 0;
        while !part.is_empty() {
            number += 1;
            ensure!(number <= PARTS_MAX, "pipe takes at most 156 GiB, so no object was written");
            let request = self.request(Method::PUT).query("partNumber", &number.to_string());
            let headers = request.checked_document(part).send().await?.headers;
            let etag = headers.get("etag").context("the server gave a part no ETag")?;
            document.open("Part");
            document.number("PartNumber", number);
            document.text("ETag", etag.to_str()?);
            document.close("Part");
            part = next_part().await?;
        }
        document.close("CompleteMultipartUpload");
        let reply = self.request(Method::POST).document(document.finish()).send().await?;
        let root = root_element(&reply.body);
        ensure!(
            root.as_deref() == Some("CompleteMultipartUploadResult"),
            "the server has not confirmed the object"
        );
        Ok(())
    }
}

/// A short part is the last one. It reads on another thread, so that the client notices connections that the server
/// closes while the input pauses.
async fn next_part() -> anyhow::Result<Vec<u8>> {
    let read = || {
        let mut part = Vec::new();
        std::io::stdin().take(PART_BYTES as u64).read_to_end(&mut part).map(|_| part)
    };
    tokio::task::spawn_blocking(read).await?.context("cannot read standard input")
}
