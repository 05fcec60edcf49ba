//! The messages of AWS's event stream (<https://docs.aws.amazon.com/AmazonS3/latest/API/RESTSelectObjectAppendix.html>).

use bytes::{BufMut as _, Bytes};
use crc_fast::CrcAlgorithm::Crc32IsoHdlc;

use crate::error::ApiError;

const STRING_TYPE: u8 = 7;
/// The two lengths and the two checksums.
const FRAME_BYTES: usize = 16;

fn message(headers: &[(&str, &str)], payload: &[u8]) -> Bytes {
    let mut head = Vec::new();
    for (name, value) in headers {
        let value = &value[..value.floor_char_boundary(4096)];
        head.put_u8(name.len() as u8);
        head.put_slice(name.as_bytes());
        head.put_u8(STRING_TYPE);
        head.put_u16(value.len() as u16);
        head.put_slice(value.as_bytes());
    }
    let len = FRAME_BYTES + head.len() + payload.len();
    let mut frame = Vec::with_capacity(len);
    frame.put_u32(len as u32);
    frame.put_u32(head.len() as u32);
    frame.put_u32(crc_fast::checksum(Crc32IsoHdlc, &frame) as u32);
    frame.put_slice(&head);
    frame.put_slice(payload);
    frame.put_u32(crc_fast::checksum(Crc32IsoHdlc, &frame) as u32);
    frame.into()
}

fn event(kind: &str, media_type: Option<&str>, payload: &[u8]) -> Bytes {
    let mut headers = vec![(":message-type", "event"), (":event-type", kind)];
    headers.extend(media_type.map(|media_type| (":content-type", media_type)));
    message(&headers, payload)
}

pub(super) fn records(records: &[u8]) -> Bytes {
    event("Records", Some("application/octet-stream"), records)
}

/// `kind` is `Progress` or `Stats`.
pub(super) fn figures(kind: &str, [scanned, processed, returned]: [u64; 3]) -> Bytes {
    let xml = format!(
        "<{kind}><BytesScanned>{scanned}</BytesScanned><BytesProcessed>{processed}</BytesProcessed>\
         <BytesReturned>{returned}</BytesReturned></{kind}>"
    );
    event(kind, Some("text/xml"), xml.as_bytes())
}

pub(super) fn keep_alive() -> Bytes {
    event("Cont", None, &[])
}

pub(super) fn end() -> Bytes {
    event("End", None, &[])
}

pub(super) fn error(error: &ApiError) -> Bytes {
    let (code, text) = (error.code().as_str(), error.message());
    message(&[(":message-type", "error"), (":error-code", code), (":error-message", text)], &[])
}
