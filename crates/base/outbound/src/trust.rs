//! Verifies the certificates of servers.
//!
//! `openssl req -x509` makes a certificate that calls itself an authority and may name its host only in the subject.
//! The rules of the web refuse it. Like curl, this module accepts it when the operator has listed that very certificate.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use runtime::disk::Disk;
use runtime::off_the_runtime;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use crate::saved::strict_pem;
use crate::wire::{TlsClient, read_file};

/// The system's bundle of authorities on Debian and Alpine, on Red Hat, and on SUSE.
const SYSTEM_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];
/// A system's bundle of roots has about 200 KiB.
const CA_FILE_MAX_BYTES: u64 = 16 << 20;

/// The certificates that a client trusts: those of authorities, and those of single servers.
#[derive(Debug)]
pub struct TrustedRoots {
    authorities: RootCertStore,
    pub(crate) listed: Vec<CertificateDer<'static>>,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
}

impl TrustedRoots {
    /// Trusts no certificate.
    pub fn empty() -> Self {
        let algorithms = default_provider().signature_verification_algorithms;
        Self { authorities: RootCertStore::empty(), listed: Vec::new(), algorithms }
    }

    /// The system's bundle, and the certificates that OpenSSL would find. `SSL_CERT_FILE` and `SSL_CERT_DIR` thus
    /// add to the bundle. Empty on a system without any.
    pub(crate) fn system(disk: &dyn Disk) -> Self {
        let mut roots = Self::empty();
        let _ = SYSTEM_BUNDLES.iter().any(|path| roots.add_file(disk, Path::new(path)).is_ok());
        let mut found = off_the_runtime(rustls_native_certs::load_native_certs).certs;
        found.retain(|certificate| !roots.listed.contains(certificate));
        roots.add(found);
        roots
    }

    /// The file with the system's authorities, for a library that takes only a path.
    pub fn system_bundle(disk: &dyn Disk) -> Option<PathBuf> {
        SYSTEM_BUNDLES
            .iter()
            .map(PathBuf::from)
            .find(|path| Self::empty().add_file(disk, path).is_ok())
    }

    /// Only the certificates in `file`, or the system's without one.
    ///
    /// # Errors
    /// When the file cannot be read, or there is no certificate.
    pub fn file_or_system(disk: &dyn Disk, file: Option<&Path>) -> io::Result<Self> {
        let mut roots = Self::empty();
        match file {
            Some(path) => roots.add_file(disk, path)?,
            None => roots = Self::system(disk),
        }
        if roots.listed.is_empty() {
            return Err(io::Error::other(
                "the system has no CA certificates; install ca-certificates",
            ));
        }
        Ok(roots)
    }

    /// Adds the certificates of a PEM file.
    ///
    /// # Errors
    /// When the file cannot be read or holds no certificate.
    pub fn add_file(&mut self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        self.add_pem(&read_file(disk, path, CA_FILE_MAX_BYTES)?)
    }

    /// Adds the certificates in the contents of a PEM file.
    ///
    /// # Errors
    /// When there is none.
    pub fn add_pem(&mut self, pem: &[u8]) -> io::Result<()> {
        let pem = strict_pem(pem);
        let found: Vec<_> = CertificateDer::pem_slice_iter(&pem).map_while(Result::ok).collect();
        if self.add(found) == 0 {
            return Err(io::Error::other(
                "it holds no PEM certificate; convert a binary one with `openssl x509 -inform der`",
            ));
        }
        Ok(())
    }

    /// Returns the number of readable certificates.
    fn add(&mut self, certificates: Vec<CertificateDer<'static>>) -> usize {
        let before = self.listed.len();
        for der in certificates {
            let Ok((_, parsed)) = x509_parser::parse_x509_certificate(&der) else { continue };
            // The library lets every root issue, so one server's key could vouch for any host.
            if is_authority(&parsed) {
                self.authorities.add_parsable_certificates([der.clone()]);
            }
            self.listed.push(der);
        }
        self.listed.len() - before
    }

    /// A client that verifies servers against these certificates.
    ///
    /// # Errors
    /// When the TLS library has no usable protocol version.
    pub fn into_client(self) -> io::Result<TlsClient> {
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
        let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
        let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(self));
        Ok(builder.with_no_client_auth().into())
    }
}

/// Whether a listed certificate may issue others, by the rules of OpenSSL.
pub(crate) fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    if certificate.version() == X509Version::V1 {
        // It has no extensions that could say so.
        return certificate.subject().as_raw() == certificate.issuer().as_raw();
    }
    let Ok(usage) = certificate.key_usage() else { return false };
    let may_sign = usage.map(|it| it.value.key_cert_sign());
    match certificate.basic_constraints() {
        Ok(Some(constraints)) => constraints.value.ca && may_sign != Some(false),
        Ok(None) => may_sign == Some(true),
        Err(_) => false,
    }
}

/// A listed certificate needs no issuer, but it must be valid now and name the server.
fn verify_listed(
    der: &CertificateDer<'_>,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let (_, listed) =
        x509_parser::parse_x509_certificate(der).or(Err(CertificateError::BadEncoding))?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < listed.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > listed.validity().not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    let mut subjects = listed.subject().iter_common_name().filter_map(|it| it.as_str().ok());
    if matches!(listed.subject_alternative_name(), Ok(None))
        && subjects.any(|subject| subject.eq_ignore_ascii_case(&name.to_str()))
    {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(der)?, name)
}

impl ServerCertVerifier for TrustedRoots {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.listed.iter().any(|listed| listed.as_ref() == own.as_ref()) {
            verify_listed(own, name, now)?;
        } else {
            let (own, all) = (ParsedCertificate::try_from(own)?, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(
                &own,
                &self.authorities,
                intermediates,
                now,
                all,
            )?;
            verify_server_name(&own, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, Certificate, CertificateParams, DnType, IsCa, Issuer, KeyPair};

    use super::*;

    /// As `openssl req -x509 -subj /CN=subject.test` makes them, valid from 1975 to 2030.
    fn of_openssl(names: Vec<String>) -> CertificateParams {
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, "subject.test");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(2030, 1, 1);
        params
    }

    fn accepts(listed: &Certificate, shown: &Certificate, name: &str, year: u64) -> bool {
        let mut roots = TrustedRoots::empty();
        roots.add_pem(listed.pem().as_bytes()).unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400));
        roots.verify_server_cert(shown.der(), &[], &name.try_into().unwrap(), &[], now).is_ok()
    }

    #[test]
    fn a_listed_certificate_of_openssl_serves_for_its_name_and_time() {
        let [bare, named] = [vec![], vec!["a.test".to_owned()]]
            .map(|names| of_openssl(names).self_signed(&KeyPair::generate().unwrap()).unwrap());
        assert!(accepts(&named, &named, "a.test", 2020));
        assert!(accepts(&bare, &bare, "subject.test", 2020));
        assert!(!accepts(&bare, &bare, "a.test", 2020));
        assert!(!accepts(&bare, &named, "a.test", 2020));
        for (name, year) in [("subject.test", 2020), ("a.test", 1971), ("a.test", 2031)] {
            assert!(!accepts(&named, &named, name, year), "{name} in {year}");
        }
    }

    #[test]
    fn a_listed_certificate_of_a_server_vouches_only_for_itself() {
        let key = KeyPair::generate().unwrap();
        let only_handshakes = vec![rcgen::KeyUsagePurpose::DigitalSignature];
        for (is_ca, key_usages) in [
            (IsCa::NoCa, vec![]),
            (IsCa::ExplicitNoCa, vec![]),
            (IsCa::Ca(BasicConstraints::Unconstrained), only_handshakes),
        ] {
            let mut params = of_openssl(vec!["a.test".to_owned()]);
            params.is_ca = is_ca;
            params.key_usages = key_usages;
            let listed = params.self_signed(&key).unwrap();
            let issued = CertificateParams::new(["b.test".to_owned()]).unwrap();
            let issued = issued.signed_by(&key, &Issuer::from_params(&params, &key)).unwrap();
            assert!(accepts(&listed, &listed, "a.test", 2020));
            assert!(!accepts(&listed, &issued, "b.test", 2020), "{:?}", params.is_ca);
        }
    }

    #[test]
    fn an_issued_certificate_needs_its_authority_and_its_name() {
        let (params, keys) = (of_openssl(vec![]), [(); 2].map(|()| KeyPair::generate().unwrap()));
        let [authority, other] = keys.each_ref().map(|key| params.self_signed(key).unwrap());
        let issued = CertificateParams::new(["a.test".to_owned()]).unwrap();
        let issued = issued.signed_by(&keys[1], &Issuer::from_params(&params, &keys[0])).unwrap();
        assert!(accepts(&authority, &issued, "a.test", 2020));
        assert!(!accepts(&authority, &issued, "b.test", 2020));
        assert!(!accepts(&other, &issued, "a.test", 2020));
    }
}
