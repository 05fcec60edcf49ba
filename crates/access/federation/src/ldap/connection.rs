//! The three operations of LDAP (RFC 4511) that a login needs: StartTLS, simple bind, and search. One runs at a time.

use std::io;

use outbound::OutboundStream;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::ber::{
    self, BOOLEAN, ENUMERATED, ElementReader, INTEGER, OCTETS, SEQUENCE, SET, element,
};

const BIND_REQUEST: u8 = 0x60;
const BIND_RESPONSE: u8 = 0x61;
const UNBIND_REQUEST: u8 = 0x42;
const SEARCH_REQUEST: u8 = 0x63;
const SEARCH_ENTRY: u8 = 0x64;
const SEARCH_DONE: u8 = 0x65;
const SEARCH_REFERENCE: u8 = 0x73;
const EXTENDED_REQUEST: u8 = 0x77;
const EXTENDED_RESPONSE: u8 = 0x78;
const START_TLS: &[u8] = b"1.3.6.1.4.1.1466.20037";
/// The most that a server may send on one connection.
const RECEIVED_MAX_BYTES: usize = 1 << 20;
const DIAGNOSTIC_MAX_CHARS: usize = 300;

/// An entry that a search has found.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FoundEntry {
    pub(super) dn: String,
    /// The values of the requested attribute.
    pub(super) values: Vec<String>,
}

/// It reads no byte beyond a message, so nothing that was sent before StartTLS counts as encrypted.
pub(super) struct LdapConnection<S> {
    stream: S,
    /// A login sends fewer than 128 messages, so the id is one byte.
    message_id: u8,
    received_bytes: usize,
}

impl<S: OutboundStream> LdapConnection<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { stream, message_id: 0, received_bytes: 0 }
    }

    /// Returns the stream, on which the handshake begins.
    pub(super) async fn start_tls(mut self) -> io::Result<S> {
        self.send(EXTENDED_REQUEST, &element(0x80, START_TLS)).await?;
        LdapResult::parse(self.receive().await?, EXTENDED_RESPONSE)?.require_success("StartTLS")?;
        Ok(self.stream)
    }

    pub(super) async fn bind(&mut self, dn: &str, password: &[u8]) -> io::Result<LdapResult> {
        let fields =
            [element(INTEGER, &[3]), element(OCTETS, dn.as_bytes()), element(0x80, password)];
        self.send(BIND_REQUEST, &fields.concat()).await?;
        LdapResult::parse(self.receive().await?, BIND_RESPONSE)
    }

    /// Searches the subtree of `base`. It follows no referral, and fails if the server truncates the result.
    pub(super) async fn search(
        &mut self,
        base: &str,
        filter: Vec<u8>,
        attribute: &str,
    ) -> io::Result<Vec<FoundEntry>> {
        let fields = [
            element(OCTETS, base.as_bytes()),
            // The whole subtree, no aliases, the server's limits of size and time, with values.
            element(ENUMERATED, &[2]),
            element(ENUMERATED, &[0]),
            element(INTEGER, &[0]),
            element(INTEGER, &[0]),
            element(BOOLEAN, &[0]),
            filter,
            element(SEQUENCE, &element(OCTETS, attribute.as_bytes())),
        ];
        self.send(SEARCH_REQUEST, &fields.concat()).await?;
        let mut entries = Vec::new();
        loop {
            match self.receive().await? {
                (SEARCH_ENTRY, entry) => entries.push(parse_entry(&entry).ok_or_else(malformed)?),
                (SEARCH_REFERENCE, _) => {}
                done => {
                    LdapResult::parse(done, SEARCH_DONE)?.require_success("a search")?;
                    return Ok(entries);
                }
            }
        }
    }

    /// Says goodbye, which keeps the server's log clean. A failure changes nothing.
    pub(super) async fn unbind(mut self) {
        let _ = self.send(UNBIND_REQUEST, &[]).await;
    }

    async fn send(&mut self, tag: u8, fields: &[u8]) -> io::Result<()> {
        self.message_id += 1;
        let message = [element(INTEGER, &[self.message_id]), element(tag, fields)].concat();
        self.stream.write_all(&element(SEQUENCE, &message)).await?;
        self.stream.flush().await
    }

    /// The tag and the content of the next reply to the last request.
    async fn receive(&mut self) -> io::Result<(u8, Vec<u8>)> {
        let [tag, first] = self.stream.read_u16().await?.to_be_bytes();
        let further = ber::further_length_bytes(first).filter(|_| tag == SEQUENCE);
        let mut further = vec![0; further.ok_or_else(malformed)?];
        self.stream.read_exact(&mut further).await?;
        let len = ber::length(first, &further);
        self.received_bytes = self.received_bytes.saturating_add(len);
        if self.received_bytes > RECEIVED_MAX_BYTES {
            return Err(io::Error::other("the server sent more than 1 MiB; narrow the filters"));
        }
        let mut message = vec![0; len];
        self.stream.read_exact(&mut message).await?;
        let mut fields = ElementReader(&message);
        let id = fields.take(INTEGER).map(ber::number);
        let operation = fields.any().filter(|_| id == Some(self.message_id.into()));
        operation.map(|(tag, content)| (tag, content.to_vec())).ok_or_else(malformed)
    }
}

/// The server's verdict on one operation.
pub(super) struct LdapResult {
    pub(super) code: usize,
    diagnostic: String,
}

impl LdapResult {
    fn parse((tag, content): (u8, Vec<u8>), expected: u8) -> io::Result<Self> {
        let mut fields = ElementReader(&content);
        let code = fields.take(ENUMERATED).filter(|code| tag == expected && !code.is_empty());
        let code = code.map(ber::number).ok_or_else(malformed)?;
        let text = fields.take(OCTETS).and_then(|_matched_dn| fields.take(OCTETS));
        let text = String::from_utf8_lossy(text.unwrap_or_default());
        let printable = text.chars().filter(|letter| !letter.is_control());
        Ok(Self { code, diagnostic: printable.take(DIAGNOSTIC_MAX_CHARS).collect() })
    }

    pub(super) fn require_success(self, what: &str) -> io::Result<()> {
        let Self { code, diagnostic } = self;
        let colon = if diagnostic.is_empty() { "" } else { ": " };
        match code {
            0 => Ok(()),
            _ => Err(io::Error::other(format!(
                "{what} failed with LDAP result code {code}{colon}{diagnostic}"
            ))),
        }
    }
}

fn parse_entry(content: &[u8]) -> Option<FoundEntry> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
    let mut fields = ElementReader(content);
    let mut entry = FoundEntry { dn: text(fields.take(OCTETS)?)?, values: Vec::new() };
    let mut attributes = ElementReader(fields.take(SEQUENCE)?);
    while !attributes.0.is_empty() {
        let mut attribute = ElementReader(attributes.take(SEQUENCE)?);
        attribute.take(OCTETS)?;
        let mut values = ElementReader(attribute.take(SET)?);
        while !values.0.is_empty() {
            entry.values.push(text(values.take(OCTETS)?)?);
        }
    }
    Some(entry)
}

fn malformed() -> io::Error {
    io::Error::other("the server's reply is not the expected LDAP message")
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn bind_answered_by(reply: &[u8]) -> Option<usize> {
        let (ours, mut theirs) = tokio::io::duplex(1024);
        theirs.write_all(reply).await.unwrap();
        theirs.shutdown().await.unwrap();
        LdapConnection::new(ours).bind("cn=a", b"b").await.ok().map(|result| result.code)
    }

    #[test]
    fn a_failure_quotes_the_diagnostic_text() {
        let reply = (BIND_RESPONSE, b"\x0a\x01\x08\x04\x00\x04\x09use TLS\n\0".to_vec());
        let error = LdapResult::parse(reply, BIND_RESPONSE).unwrap().require_success("a bind");
        assert_eq!(
            error.unwrap_err().to_string(),
            "a bind failed with LDAP result code 8: use TLS"
        );
    }

    #[tokio::test]
    async fn only_a_whole_reply_to_this_bind_counts() {
        let success = b"\x30\x0c\x02\x01\x01\x61\x07\x0a\x01\x00\x04\x00\x04\x00";
        assert_eq!(bind_answered_by(success).await, Some(0));
        // Active Directory writes every length in four bytes.
        let long = b"\x30\x84\0\0\0\x10\x02\x01\x01\x61\x84\0\0\0\x07\x0a\x01\x31\x04\x00\x04\x00";
        assert_eq!(bind_answered_by(long).await, Some(49));
        for (at, byte) in [(0, 0x31), (1, 0x80), (4, 2), (5, SEARCH_DONE), (8, 0)] {
            let mut changed = *success;
            changed[at] = byte;
            assert_eq!(bind_answered_by(&changed).await, None, "byte {at}");
        }
        assert_eq!(bind_answered_by(&success[..10]).await, None);
        assert_eq!(bind_answered_by(b"\x30\x84\xff\xff\xff\xff").await, None);
    }
}
