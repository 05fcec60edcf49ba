//! Why TLS cannot be set up, or a certificate cannot be used. The messages name the file and what to do.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

/// Why TLS cannot be set up, or a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file is missing or unreadable.
    #[error("cannot read {0} ({1}); check the path, and that the server's user may read it")]
    Read(PathBuf, io::Error),
    /// A file cannot be stored.
    #[error(
        "cannot write {0} ({1}); check the free space, and that the server's user may write there"
    )]
    Write(PathBuf, io::Error),
    /// A file has no certificate, or ends within one.
    #[error(
        "{0} holds no complete X.509 version 3 certificate; give a PEM file with the server's certificate first, then its \
         intermediates"
    )]
    Certificate(PathBuf),
    /// A file is DER or PKCS#12.
    #[error(
        "{0} is binary, not PEM; convert it with `openssl x509 -inform der`, `openssl pkey -inform der` or `openssl pkcs12 -nodes`"
    )]
    Binary(PathBuf),
    /// A file has no key, or one of an unsupported kind.
    #[error(
        "{0} holds no usable private key; give an unencrypted PEM key (PKCS#8, PKCS#1 or SEC1; RSA of at least 2048 bits, ECDSA \
         or Ed25519) with --tls-key"
    )]
    Key(PathBuf),
    /// The key belongs to another certificate.
    #[error(
        "the key in {key} does not belong to the first certificate in {certificate}; give each --tls-key in the order of its \
         --tls-cert, and put the server's certificate before its intermediates"
    )]
    Mismatch {
        /// The file of the chain.
        certificate: PathBuf,
        /// The file of the key.
        key: PathBuf,
    },
    /// The stored CA of the self-signed certificate cannot be parsed.
    #[error("{0} is damaged; remove it to make a new CA, which clients must then trust")]
    DamagedCa(PathBuf),
    /// The file of `--acme-ca` has no root certificate.
    #[error(
        "{0} holds no root certificate; give --acme-ca a PEM file with the root of the ACME server's own certificate"
    )]
    AcmeRoot(PathBuf),
    /// The listener for HTTP-01 cannot be bound.
    #[error("{0} cannot be used for ACME challenges ({1}); name another with --acme-http-listen")]
    AcmeListen(SocketAddr, io::Error),
    /// A certificate cannot be made, for example for a name that is not ASCII.
    #[error("cannot make a certificate ({0}); check the names given with --domain")]
    Generate(#[from] rcgen::Error),
    /// The TLS library refuses its configuration.
    #[error("cannot set up TLS: {0}")]
    Library(#[from] rustls::Error),
}
