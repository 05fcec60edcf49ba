//! The bytes of an encrypted backup, as `docs/internals/formats/backup.md` draws them. It does no input or output.
//!
//! Each file has a key of its own, which the keyring wraps. Each chunk is sealed for its header, its index and its kind,
//! so a reader notices a chunk that was changed, moved, repeated or taken from another file, and a file that was cut.

use std::sync::Arc;

use keys::{KeyId, Keyring, OpenError, Part, sealing_key};
use runtime::Entropy;
use types::UnixMillis;

const MAGIC: [u8; 4] = *b"UCME";
const VERSION: u32 = 1;
const WRAPPED_KEY_BYTES: usize = 93;
/// A header with the longest id of a cluster.
pub(super) const HEADER_MAX_BYTES: usize = 4 + 4 + 8 + WRAPPED_KEY_BYTES + 1 + u8::MAX as usize;
const CHUNK_PLAIN_MAX_BYTES: usize = 1 << 20;
/// What [`Part::seal`] adds to its input.
const SEAL_BYTES: usize = 45;
const CHUNK_HEAD_BYTES: usize = 1 + 4;
const DATA: u8 = 1;
const END: u8 = 2;

/// The unencrypted beginning of a file. Only the first chunk proves that it is authentic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EncryptedHeader {
    pub(super) made_at: UnixMillis,
    pub(super) cluster: String,
    wrapped_key: [u8; WRAPPED_KEY_BYTES],
    bytes: Vec<u8>,
}

/// An encrypted backup cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DecryptError {
    #[error("it is no encrypted backup")]
    NotEncrypted,
    #[error("it has format version {0}, and this program knows only 1: use the newer program")]
    Version(u32),
    #[error("it is encrypted under the key {0}: give the keyring that has this key")]
    NoKeyring(KeyId),
    #[error(
        "it is encrypted under the key {0}, which the keyring lacks: give the keyring that was saved for this cluster \
         at the time of the backup"
    )]
    MissingKey(KeyId),
    #[error("its header is damaged, or the keyring's key {0} is")]
    DamagedKey(KeyId),
    #[error("it is damaged or was changed at byte {0}")]
    Damaged(u64),
    #[error("it is cut off after byte {0}")]
    Cut(u64),
}

/// Encrypts one backup.
pub(super) struct BackupEncryptor {
    header: EncryptedHeader,
    key: Part,
    entropy: Arc<dyn Entropy>,
    index: u64,
}

/// Decrypts one backup from pieces of any length. It holds at most one chunk and one piece.
pub(super) struct BackupDecryptor<'a> {
    keyring: Option<&'a Keyring>,
    opened: Option<(EncryptedHeader, Part)>,
    pending: Vec<u8>,
    /// The offset of `pending` in the file.
    offset: u64,
    index: u64,
    has_ended: bool,
}

/// Whether a file that begins with these bytes is encrypted.
pub(super) fn is_encrypted(beginning: &[u8]) -> bool {
    beginning.starts_with(&MAGIC)
}

impl EncryptedHeader {
    /// `None` if `bytes` end before the header does.
    pub(super) fn parse(bytes: &[u8]) -> Result<Option<Self>, DecryptError> {
        let Some((magic, rest)) = bytes.split_first_chunk::<4>() else { return Ok(None) };
        if *magic != MAGIC {
            return Err(DecryptError::NotEncrypted);
        }
        let Some((version, rest)) = rest.split_first_chunk::<4>() else { return Ok(None) };
        let version = u32::from_be_bytes(*version);
        if version != VERSION {
            return Err(DecryptError::Version(version));
        }
        let fields = || {
            let (made_at, rest) = rest.split_first_chunk::<8>()?;
            let (wrapped_key, rest) = rest.split_first_chunk()?;
            let (len, rest) = rest.split_first()?;
            let (cluster, rest) = rest.split_at_checked(usize::from(*len))?;
            Some(Self {
                made_at: UnixMillis(u64::from_be_bytes(*made_at)),
                cluster: String::from_utf8_lossy(cluster).escape_debug().to_string(),
                wrapped_key: *wrapped_key,
                bytes: bytes.get(..bytes.len() - rest.len())?.to_vec(),
            })
        };
        Ok(fields())
    }

    fn unwrap_key(&self, keyring: Option<&Keyring>) -> Result<Part, DecryptError> {
        let id = sealing_key(&self.wrapped_key).map_err(|_| DecryptError::Damaged(0))?;
        let keyring = keyring.ok_or(DecryptError::NoKeyring(id))?;
        keyring.unwrap(&self.wrapped_key).map_err(|error| match error {
            OpenError::OtherKey => DecryptError::MissingKey(id),
            OpenError::Damaged => DecryptError::DamagedKey(id),
        })
    }

    /// The associated data of a chunk.
    fn place(&self, index: u64, kind: u8) -> Vec<u8> {
        [self.bytes.as_slice(), &index.to_be_bytes(), &[kind]].concat()
    }
}

impl BackupEncryptor {
    /// Begins a file under `wrapping_key`, which is in the keyring.
    pub(super) fn new(
        cluster: &str,
        made_at: UnixMillis,
        wrapping_key: &Part,
        entropy: Arc<dyn Entropy>,
    ) -> anyhow::Result<Self> {
        let key = Part::random(&*entropy);
        let mut bytes = MAGIC.to_vec();
        bytes.extend(VERSION.to_be_bytes());
        bytes.extend(made_at.0.to_be_bytes());
        bytes.extend(key.wrap(wrapping_key, &*entropy));
        bytes.push(u8::try_from(cluster.len())?);
        bytes.extend(cluster.as_bytes());
        let header = EncryptedHeader::parse(&bytes)?.filter(|header| header.bytes == bytes);
        let header = header.ok_or(DecryptError::Damaged(0))?;
        Ok(Self { header, key, entropy, index: 0 })
    }

    pub(super) fn header(&self) -> &EncryptedHeader {
        &self.header
    }

    /// The file's next bytes.
    pub(super) fn encrypt(&mut self, plain: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        for chunk in plain.chunks(CHUNK_PLAIN_MAX_BYTES) {
            self.append_chunk(DATA, chunk, &mut out);
        }
        out
    }

    /// The file's last bytes.
    pub(super) fn finish(mut self) -> Vec<u8> {
        let mut out = Vec::new();
        self.append_chunk(END, &[], &mut out);
        out
    }

    fn append_chunk(&mut self, kind: u8, plain: &[u8], out: &mut Vec<u8>) {
        if self.index == 0 {
            out.extend(&self.header.bytes);
        }
        let sealed = self.key.seal(&*self.entropy, &self.header.place(self.index, kind), plain);
        out.push(kind);
        out.extend((sealed.len() as u32).to_be_bytes());
        out.extend_from_slice(&sealed);
        self.index += 1;
    }
}

impl<'a> BackupDecryptor<'a> {
    pub(super) fn new(keyring: Option<&'a Keyring>) -> Self {
        Self { keyring, opened: None, pending: Vec::new(), offset: 0, index: 0, has_ended: false }
    }

    /// Takes the file's next bytes, and returns the plain bytes of the chunks that they complete.
    pub(super) fn decrypt(&mut self, piece: &[u8]) -> Result<Vec<u8>, DecryptError> {
        self.pending.extend_from_slice(piece);
        if self.opened.is_none()
            && let Some(header) = EncryptedHeader::parse(&self.pending)?
        {
            let key = header.unwrap_key(self.keyring)?;
            self.consume(header.bytes.len());
            self.opened = Some((header, key));
        }
        let mut plain = Vec::new();
        while self.open_chunk(&mut plain)? {}
        Ok(plain)
    }

    /// Confirms that the file was whole, and returns its header.
    pub(super) fn finish(self) -> Result<EncryptedHeader, DecryptError> {
        match self.opened {
            Some((header, _)) if self.has_ended => Ok(header),
            _ => Err(DecryptError::Cut(self.offset + self.pending.len() as u64)),
        }
    }

    /// Returns whether a whole chunk was pending.
    fn open_chunk(&mut self, plain: &mut Vec<u8>) -> Result<bool, DecryptError> {
        let damaged = DecryptError::Damaged(self.offset);
        if self.has_ended && !self.pending.is_empty() {
            return Err(damaged);
        }
        let Some((header, key)) = &self.opened else { return Ok(false) };
        let Some((head, rest)) = self.pending.split_first_chunk::<CHUNK_HEAD_BYTES>() else {
            return Ok(false);
        };
        let [kind, len @ ..] = *head;
        let len = u32::from_be_bytes(len) as usize;
        if len > CHUNK_PLAIN_MAX_BYTES + SEAL_BYTES {
            return Err(damaged);
        }
        let Some(sealed) = rest.get(..len) else { return Ok(false) };
        let opened = key.open(&header.place(self.index, kind), sealed).map_err(|_| damaged)?;
        plain.extend_from_slice(&opened);
        self.has_ended = kind == END;
        self.index += 1;
        self.consume(CHUNK_HEAD_BYTES + len);
        Ok(true)
    }

    fn consume(&mut self, len: usize) {
        self.pending.drain(..len);
        self.offset += len as u64;
    }
}
