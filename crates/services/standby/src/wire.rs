//! The signed form of calls between sites and of their replies.
//!
//! A call's header names its terms and the length and digest of its body, and the signature covers that header and the path. So a
//! receiver refuses a stranger before it reads a body. A reply's signature covers that of its call, which has a nonce. No
//! signature has a time: every call is safe to repeat, and a wrong clock must not cut the line.

use aws_lc_rs::{digest, hmac};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode};
use serde::{Deserialize, Serialize};
use types::{ClusterId, ErrorKind, hex};

use crate::link::{BODY_BYTES_MAX, LinkError};
use crate::part::PartError;
use crate::report::bounded_text;
use crate::roles::CallTerms;
use crate::serials::CallSerials;

/// Each call's path begins with this. No bucket has such a name.
pub const PATH_PREFIX: &str = "/_undercroft/site/v1/";
/// The header that marks a call.
pub const CALL_HEADER: &str = "x-undercroft-site";
/// The header with the signature of a call or a reply.
pub const SIGNATURE_HEADER: &str = "x-undercroft-site-signature";
/// A part's reply ends with a serial.
pub(crate) const REPLY_BYTES_MAX: usize = BODY_BYTES_MAX + size_of::<u64>();

/// The key that signs calls: the pair's secret, or for an offer that of a root key.
#[derive(Clone)]
pub struct SigningKey(hmac::Key);

impl SigningKey {
    /// Derives the key from `secret`.
    pub fn new(secret: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, secret))
    }

    fn sign(&self, text: &str) -> String {
        hex::encode(hmac::sign(&self.0, text.as_bytes()).as_ref())
    }

    fn verifies(&self, text: &str, signature: &str) -> bool {
        let verifies = |tag: Vec<u8>| hmac::verify(&self.0, text.as_bytes(), &tag).is_ok();
        hex::decode(signature).is_some_and(verifies)
    }
}

fn sha256(body: &[u8]) -> String {
    hex::encode(digest::digest(&digest::SHA256, body).as_ref())
}

/// The head of a call.
#[derive(Clone, Debug)]
pub struct CallHead {
    /// The path after [`PATH_PREFIX`].
    pub(crate) name: String,
    /// The pair's id, or for an offer the id of a root key.
    pub(crate) signer: String,
    pub(crate) from: ClusterId,
    pub(crate) terms: CallTerms,
    pub(crate) serials: CallSerials,
    pub(crate) nonce: u64,
    body_len: usize,
    body_digest: String,
    signature: String,
}

/// The sender of a call.
pub(crate) struct CallSigner {
    pub(crate) id: String,
    pub(crate) key: SigningKey,
    pub(crate) cluster: ClusterId,
}

impl CallSigner {
    pub(crate) fn sign(
        &self,
        name: &str,
        terms: CallTerms,
        serials: CallSerials,
        nonce: u64,
        body: &[u8],
    ) -> CallHead {
        let mut head = CallHead {
            name: name.to_owned(),
            signer: self.id.clone(),
            from: self.cluster,
            terms,
            serials,
            nonce,
            body_len: body.len(),
            body_digest: sha256(body),
            signature: String::new(),
        };
        head.signature = self.key.sign(&head.signed_text());
        head
    }
}

impl CallHead {
    /// `None` if the request is no well-formed call.
    pub fn parse(path: &str, headers: &HeaderMap) -> Option<Self> {
        let mut fields = headers.get(CALL_HEADER)?.to_str().ok()?.splitn(11, ' ');
        let from = fields.next()?.parse().ok()?;
        let mut number = || fields.next()?.parse::<u64>().ok();
        let terms = CallTerms { epoch: number()?, copy: number()?, history: number()? };
        let serials =
            CallSerials { serial: number()?, oldest_open: number()?, received: number()? };
        let nonce = number()?;
        let body_len = usize::try_from(number()?).ok().filter(|len| *len <= BODY_BYTES_MAX)?;
        Some(Self {
            name: path.strip_prefix(PATH_PREFIX)?.to_owned(),
            from,
            terms,
            serials,
            nonce,
            body_len,
            body_digest: fields.next()?.to_owned(),
            signer: fields.next()?.to_owned(),
            signature: headers.get(SIGNATURE_HEADER)?.to_str().ok()?.to_owned(),
        })
    }

    /// The id of the pair or of the access key whose secret has signed.
    pub fn signer(&self) -> &str {
        &self.signer
    }

    /// The calling cluster.
    pub fn cluster(&self) -> ClusterId {
        self.from
    }

    /// The length of the body, at most [`BODY_BYTES_MAX`].
    pub fn body_len(&self) -> usize {
        self.body_len
    }

    /// Whether `key` has signed this head.
    pub fn is_signed_by(&self, key: &SigningKey) -> bool {
        key.verifies(&self.signed_text(), &self.signature)
    }

    pub(crate) fn covers(&self, body: &[u8]) -> bool {
        body.len() == self.body_len && sha256(body) == self.body_digest
    }

    /// `None` if the signer's id has no form in HTTP.
    pub(crate) fn headers(&self) -> Option<HeaderMap> {
        let mut headers = HeaderMap::new();
        headers.insert(CALL_HEADER, HeaderValue::from_str(&self.fields()).ok()?);
        headers.insert(SIGNATURE_HEADER, HeaderValue::from_str(&self.signature).ok()?);
        Some(headers)
    }

    fn fields(&self) -> String {
        let Self { signer, from, nonce, body_len, body_digest, .. } = self;
        let CallTerms { epoch, copy, history } = self.terms;
        let CallSerials { serial, oldest_open, received } = self.serials;
        let numbers = format!("{epoch} {copy} {history} {serial} {oldest_open} {received}");
        format!("{from} {numbers} {nonce} {body_len} {body_digest} {signer}")
    }

    fn signed_text(&self) -> String {
        format!("undercroft site call\n{}\n{}", self.name, self.fields())
    }

    fn reply_text(&self, status: StatusCode, body: &[u8]) -> String {
        format!("undercroft site reply\n{}\n{}\n{}", self.signature, status.as_u16(), sha256(body))
    }

    /// The signed reply to this call.
    pub fn reply(&self, key: &SigningKey, outcome: Result<Bytes, LinkError>) -> CallReply {
        let mut reply = match outcome {
            Ok(body) => CallReply { status: StatusCode::OK, signature: None, body },
            Err(error) => CallReply::unsigned(&error),
        };
        // The audit log takes a 403 for a failed authentication.
        if reply.status == StatusCode::FORBIDDEN {
            reply.status = StatusCode::CONFLICT;
        }
        reply.signature = Some(key.sign(&self.reply_text(reply.status, &reply.body)));
        reply
    }

    /// The outcome in `reply`. Only a signed reply counts as an answer.
    pub(crate) fn open(&self, key: &SigningKey, reply: CallReply) -> Result<Bytes, LinkError> {
        let text = self.reply_text(reply.status, &reply.body);
        if !reply.signature.as_ref().is_some_and(|signature| key.verifies(&text, signature)) {
            return Err(LinkError::Unreachable(reply.hearsay()));
        }
        if reply.status == StatusCode::OK {
            return Ok(reply.body);
        }
        let Ok(ErrorBody { code, message }) = serde_json::from_slice(&reply.body) else {
            return Err(LinkError::Unreachable(reply.hearsay()));
        };
        let kind = KINDS.iter().find(|(_, name)| *name == code).map(|(kind, _)| *kind);
        Err(match kind {
            Some(kind) => LinkError::Part(PartError { kind, message }),
            None if code == REFUSED => LinkError::Refused(message),
            None => LinkError::Unreachable(message),
        })
    }
}

/// The reply to a call.
#[derive(Clone, Debug)]
pub struct CallReply {
    /// 200 for a success.
    pub status: StatusCode,
    /// The value of [`SIGNATURE_HEADER`].
    pub signature: Option<String>,
    /// The result, or an error in JSON.
    pub body: Bytes,
}

#[derive(Serialize, Deserialize)]
struct ErrorBody {
    code: String,
    message: String,
}

const REFUSED: &str = "refused";
const KINDS: [(ErrorKind, &str); 10] = [
    (ErrorKind::Invalid, "invalid"),
    (ErrorKind::NotFound, "not-found"),
    (ErrorKind::Conflict, "conflict"),
    (ErrorKind::Denied, "denied"),
    (ErrorKind::Unavailable, "unavailable"),
    (ErrorKind::Full, "full"),
    (ErrorKind::Unknown, "unknown"),
    (ErrorKind::Corrupt, "corrupt"),
    (ErrorKind::NotImplemented, "not-implemented"),
    (ErrorKind::Internal, "internal"),
];

impl CallReply {
    /// The reply to a call whose signature was not verified.
    pub fn unsigned(error: &LinkError) -> Self {
        // Load balancers take a machine out after replies of 5xx, so only a busy one answers so.
        let (status, code, message) = match error {
            LinkError::Unreachable(message) | LinkError::Local(PartError { message, .. }) => {
                (StatusCode::SERVICE_UNAVAILABLE, "busy", message)
            }
            LinkError::Refused(message) => (StatusCode::FORBIDDEN, REFUSED, message),
            LinkError::Part(PartError { kind, message }) => {
                let code = KINDS.iter().find(|(it, _)| it == kind);
                (StatusCode::CONFLICT, code.map_or("internal", |(_, name)| *name), message)
            }
        };
        let body = ErrorBody { code: code.to_owned(), message: message.clone() };
        Self { status, signature: None, body: serde_json::to_vec(&body).unwrap_or_default().into() }
    }

    /// The words of a reply that any server may have sent. They serve only as a hint for operators.
    pub(crate) fn hearsay(&self) -> String {
        match serde_json::from_slice::<ErrorBody>(&self.body) {
            Ok(error) => bounded_text(&error.message),
            Err(_) => format!(
                "its address answers with status {}, but not as the S3 address of Undercroft 0.4 or later",
                self.status.as_u16()
            ),
        }
    }
}

/// The body that carries a part's `reply` and its serial.
pub(crate) fn with_serial(reply: &[u8], serial: u64) -> Bytes {
    [reply, &serial.to_be_bytes()].concat().into()
}

/// Removes the serial from a body that [`with_serial`] made.
pub(crate) fn take_serial(body: &mut Bytes) -> Result<u64, LinkError> {
    let too_short = || LinkError::Unreachable("its reply has no serial".to_owned());
    let serial = u64::from_be_bytes(*body.last_chunk().ok_or_else(too_short)?);
    body.truncate(body.len() - size_of::<u64>());
    Ok(serial)
}

/// Lets a caller that knows `cluster` recognise it, and tells others nothing.
pub(crate) fn fingerprint(cluster: ClusterId, nonce: u64) -> String {
    sha256(format!("undercroft site cluster\n{cluster}\n{nonce}").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERMS: CallTerms = CallTerms { epoch: 3, copy: 4, history: 5 };
    const SERIALS: CallSerials = CallSerials { serial: 9, oldest_open: 8, received: 6 };
    const PATH: &str = "/_undercroft/site/v1/part/buckets/put";

    fn signer() -> CallSigner {
        let key = SigningKey::new(b"secret");
        CallSigner { id: "pair".to_owned(), key, cluster: ClusterId::new(10) }
    }

    fn call(nonce: u64) -> CallHead {
        signer().sign("part/buckets/put", TERMS, SERIALS, nonce, b"abc")
    }

    #[test]
    fn a_call_has_its_golden_form() {
        let headers = call(7).headers().unwrap();
        assert_eq!(
            headers[CALL_HEADER],
            "0000000000000000000000000000000a 3 4 5 9 8 6 7 3 \
             ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad pair"
        );
        assert_eq!(
            headers[SIGNATURE_HEADER],
            "d7bfa0e11cc76a0dc8fb0531bcaf53b9db19fbbc86e59f254a8d51b0da7af609"
        );
    }

    #[test]
    fn the_signature_covers_the_path_each_field_and_the_body() {
        let headers = call(7).headers().unwrap();
        let head = CallHead::parse(PATH, &headers).unwrap();
        assert!(head.is_signed_by(&signer().key) && head.covers(b"abc"));
        assert!(!head.is_signed_by(&SigningKey::new(b"other")) && !head.covers(b"abd"));
        let moved = CallHead::parse(&format!("{PATH}s"), &headers).unwrap();
        assert!(!moved.is_signed_by(&signer().key));
        for changed in 0..11 {
            let mut fields: Vec<_> = head.fields().split(' ').map(str::to_owned).collect();
            fields[changed].replace_range(..1, "1");
            let mut headers = headers.clone();
            headers.insert(CALL_HEADER, fields.join(" ").parse().unwrap());
            assert!(!CallHead::parse(PATH, &headers).unwrap().is_signed_by(&signer().key));
        }
    }

    #[test]
    fn only_the_signed_reply_to_this_call_is_an_answer() {
        let key = signer().key;
        let reply = call(7).reply(&key, Ok(Bytes::from("yes")));
        assert_eq!(call(7).open(&key, reply.clone()), Ok(Bytes::from("yes")));
        for (head, reply) in [
            (call(8), reply.clone()),
            (call(7), CallReply { body: Bytes::from("no"), ..reply.clone() }),
            (call(7), CallReply { signature: None, ..reply }),
            (call(7), CallReply::unsigned(&LinkError::Refused("no".to_owned()))),
        ] {
            assert!(matches!(head.open(&key, reply), Err(LinkError::Unreachable(_))));
        }
    }

    #[test]
    fn an_error_keeps_its_kind_and_text() {
        let key = signer().key;
        let of_parts = KINDS.map(|(kind, _)| LinkError::Part(PartError::new(kind, "why")));
        let others = [LinkError::Refused, LinkError::Unreachable].map(|it| it("why".to_owned()));
        for error in of_parts.into_iter().chain(others) {
            assert_eq!(call(7).open(&key, call(7).reply(&key, Err(error.clone()))), Err(error));
        }
    }
}
