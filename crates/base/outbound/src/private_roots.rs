//! Verifies a server under authorities that the operator has named for it alone.
//!
//! `openssl x509 -req` makes a certificate that names its host only in the subject, and before OpenSSL 3.2 one of version 1.
//! The rules of the web refuse both, and libpq accepts both. This module adds them to what [`TrustedRoots`] accepts.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use crate::TrustedRoots;
use crate::trust::is_authority;

/// Whether a certificate must name the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostCheck {
    /// It must, among its alternative names or, if it has none, in its subject.
    Required,
    /// Every certificate of the authorities serves.
    Skipped,
}

/// The verifier.
#[derive(Debug)]
pub struct PrivateRoots {
    /// The operator's authorities, never the system's.
    pub roots: TrustedRoots,
    /// The demand on names.
    pub host_check: HostCheck,
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(der).ok().map(|(_, certificate)| certificate)
}

fn parse_version_1(der: &[u8]) -> Option<X509Certificate<'_>> {
    parse(der).filter(|it| it.version() == X509Version::V1 && it.extensions().is_empty())
}

fn has_signed(
    signer: &X509Certificate<'_>,
    message: &[u8],
    signature: &[u8],
    algorithms: &[&dyn SignatureVerificationAlgorithm],
) -> bool {
    let key = &signer.public_key().subject_public_key.data;
    algorithms.iter().any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

fn subject_names(certificate: &X509Certificate<'_>, name: &ServerName<'_>) -> bool {
    let subject = certificate.subject().iter_common_name().next().and_then(|it| it.as_str().ok());
    let Some(subject) = subject else { return false };
    let host = name.to_str();
    let is_match = match subject.strip_prefix("*.") {
        Some(domain) if matches!(name, ServerName::DnsName(_)) => {
            host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        _ => subject.eq_ignore_ascii_case(&host),
    };
    is_match && matches!(certificate.subject_alternative_name(), Ok(None))
}

impl PrivateRoots {
    /// No chain is built for version 1: a listed authority must have signed the certificate itself.
    fn verify_version_1(&self, own: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        if now < own.validity().not_before.timestamp() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now > own.validity().not_after.timestamp() {
            return Err(CertificateError::Expired.into());
        }
        let content: &[u8] = own.tbs_certificate.as_ref();
        let is_issued = self.roots.listed.iter().filter_map(|der| parse(der)).any(|issuer| {
            issuer.subject().as_raw() == own.issuer().as_raw()
                && is_authority(&issuer)
                && has_signed(
                    &issuer,
                    content,
                    &own.signature_value.data,
                    self.roots.algorithms.all,
                )
        });
        if is_issued { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }

    /// The library applies an authority's constraints only to alternative names, so a subject could evade them.
    fn may_constrain_names(&self, intermediates: &[CertificateDer<'_>]) -> bool {
        let is_free = |der: &CertificateDer<'_>| {
            parse(der).is_some_and(|it| matches!(it.name_constraints(), Ok(None)))
        };
        !(self.roots.listed.iter().all(is_free) && intermediates.iter().all(is_free))
    }
}

impl ServerCertVerifier for PrivateRoots {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let wrong_name = if let Some(own) = parse_version_1(own) {
            self.verify_version_1(&own, now)?;
            CertificateError::NotValidForName
        } else {
            // The name is the last thing that it checks.
            match self.roots.verify_server_cert(own, intermediates, name, ocsp, now) {
                Err(Error::InvalidCertificate(
                    error @ (CertificateError::NotValidForName
                    | CertificateError::NotValidForNameContext { .. }),
                )) => error,
                verdict => return verdict,
            }
        };
        let is_named = parse(own).is_some_and(|own| subject_names(&own, name))
            && !self.may_constrain_names(intermediates);
        if is_named || self.host_check == HostCheck::Skipped {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(wrong_name.into())
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(own) = parse_version_1(certificate) else {
            return self.roots.verify_tls12_signature(message, certificate, signed);
        };
        let is_signed = self.roots.algorithms.mapping.iter().any(|(scheme, algorithms)| {
            *scheme == signed.scheme && has_signed(&own, message, signed.signature(), algorithms)
        });
        if is_signed {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(own) = parse_version_1(certificate) else {
            return self.roots.verify_tls13_signature(message, certificate, signed);
        };
        let key = SubjectPublicKeyInfoDer::from(own.public_key().raw);
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.roots.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.roots.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
    use rustls::pki_types::pem::PemObject as _;

    use super::HostCheck::{Required, Skipped};
    use super::*;

    /// Made by OpenSSL 3.0 for `localhost`, and valid from 2027 to 2035.
    const VERSION_1: &str = include_str!("testdata/version-1.crt");
    const ITS_AUTHORITY: &str = include_str!("testdata/authority.crt");

    fn accepts(authority: &str, shown: &str, host: &str, host_check: HostCheck, year: u64) -> bool {
        let mut roots = TrustedRoots::empty();
        roots.add_pem(authority.as_bytes()).unwrap();
        let shown = CertificateDer::from_pem_slice(shown.as_bytes()).unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 365 * 86_400));
        let verifier = PrivateRoots { roots, host_check };
        verifier.verify_server_cert(&shown, &[], &host.try_into().unwrap(), &[], now).is_ok()
    }

    fn params(subject: &str, names: Vec<String>) -> CertificateParams {
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, subject);
        params
    }

    #[test]
    fn only_an_authority_issues_version_1() {
        let der = CertificateDer::from_pem_slice(ITS_AUTHORITY.as_bytes()).unwrap();
        let original = parse(&der).unwrap();
        let its_key = rcgen::SubjectPublicKeyInfo::from_der(original.public_key().raw).unwrap();
        let root = Issuer::new(params("root", vec![]), KeyPair::generate().unwrap());
        let serves_as = |is_ca| {
            let mut twin = params("authority", vec![]);
            twin.is_ca = is_ca;
            let listed = twin.signed_by(&its_key, &root).unwrap().pem();
            accepts(&listed, VERSION_1, "localhost", Required, 2030)
        };
        assert!(serves_as(IsCa::Ca(BasicConstraints::Unconstrained)));
        assert!(!serves_as(IsCa::ExplicitNoCa));
        assert!(!serves_as(IsCa::NoCa));
        assert!(!is_authority(
            &parse(&CertificateDer::from_pem_slice(VERSION_1.as_bytes()).unwrap()).unwrap()
        ));
    }

    #[test]
    fn a_subject_names_the_host_only_under_its_authority_and_without_other_names() {
        let key = KeyPair::generate().unwrap();
        // It has the name of the other authority, but not its key.
        let mut root = params("authority", vec![]);
        root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = root.self_signed(&key).unwrap().pem();
        let issue = |subject: &str, names: Vec<String>| {
            let issuer = Issuer::from_params(&root, &key);
            params(subject, names).signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap().pem()
        };
        let version_3 = issue("localhost", vec![]);
        for (shown, issuer, stranger) in [
            (VERSION_1, ITS_AUTHORITY, authority.as_str()),
            (version_3.as_str(), authority.as_str(), ITS_AUTHORITY),
        ] {
            assert!(accepts(issuer, shown, "localhost", Required, 2030));
            assert!(!accepts(issuer, shown, "other.test", Required, 2030));
            assert!(accepts(issuer, shown, "other.test", Skipped, 2030));
            assert!(!accepts(stranger, shown, "localhost", Skipped, 2030));
            assert!(!accepts(issuer, shown, "localhost", Skipped, 1971));
            assert!(!accepts(issuer, shown, "localhost", Skipped, 5000));
        }
        let named = issue("localhost", vec!["a.test".to_owned()]);
        assert!(!accepts(&authority, &named, "localhost", Required, 2030));
        let wildcard = issue("*.db.test", vec![]);
        assert!(accepts(&authority, &wildcard, "a.db.test", Required, 2030));
        assert!(!accepts(&authority, &wildcard, "a.b.db.test", Required, 2030));
    }
}
