//! The cluster's certificate authority, and its replacement by another.
//!
//! An authority cross-signs its successor. A node that has missed the replacement can therefore verify the new
//! certificates, while a node that has the new authority accepts nothing of the former one.

use std::fmt;
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PublicKeyData,
};
use types::{NodeId, UnixMillis};
use zeroize::Zeroizing;

use crate::fingerprint::Fingerprint;
use crate::identity::{
    BACKDATED, Identity, IdentityError, certificate_texts, certificates, chain_text, issue, join,
    key_pair, name_of, unusable,
};
use crate::succession;

/// Most links to former authorities. The verifier follows at most six.
const LINKS_MAX: usize = 5;

/// The cluster's certificate authority. Joining hosts know the cluster by it.
pub struct Authority {
    cluster: String,
    params: CertificateParams,
    certificate: String,
    /// Its key signed by the former authority, then that one's by its predecessor, and so on. PEM.
    links: String,
    key: Zeroizing<KeyPair>,
}

impl Authority {
    /// Makes the authority of a new cluster.
    pub fn create(cluster: &str) -> Result<Self, IdentityError> {
        let key = Zeroizing::new(KeyPair::generate().map_err(issue)?);
        let params = authority_params(first_name(cluster));
        let certificate = params.self_signed(&*key).map_err(issue)?.pem();
        Ok(Self { cluster: cluster.to_owned(), params, certificate, links: String::new(), key })
    }

    /// Makes an authority with a new key, to replace this one.
    pub fn successor(&self) -> Result<Self, IdentityError> {
        let key = Zeroizing::new(KeyPair::generate().map_err(issue)?);
        let params = authority_params(later_name(&self.cluster, &key));
        let certificate = params.self_signed(&*key).map_err(issue)?.pem();
        let mut link = params.clone();
        link.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let link = link.signed_by(&*key, &self.issuer()).map_err(issue)?.pem();
        let links = certificate_texts(&link).chain(certificate_texts(&self.links));
        let links = chain_text(links.take(LINKS_MAX));
        Ok(Self { cluster: self.cluster.clone(), params, certificate, links, key })
    }

    /// Certificates and private key, to be kept as a secret.
    pub fn to_pem(&self) -> Zeroizing<String> {
        let key = Zeroizing::new(self.key.serialize_pem());
        join(&[&self.certificate, &self.links, &key])
    }

    /// What [`Authority::to_pem`] gave.
    pub fn from_pem(cluster: &str, pem: &str) -> Result<Self, IdentityError> {
        let key = key_pair(pem)?;
        let stored = certificates(pem)?;
        let [own, links @ ..] = stored.as_slice() else {
            return Err(IdentityError::Malformed("the authority's certificate"));
        };
        let name = if links.is_empty() { first_name(cluster) } else { later_name(cluster, &key) };
        let params = authority_params(name);
        let ours = params.self_signed(&*key).map_err(issue)?;
        // Name and public key are all that counts of an authority; two signatures differ.
        let anchor = |der| webpki::anchor_from_trusted_cert(der).map_err(unusable);
        if anchor(own)? != anchor(ours.der())? {
            return Err(IdentityError::OtherCluster);
        }
        // As it was stored, for it is known by its fingerprint.
        let certificate = chain_text(certificate_texts(pem).take(1));
        let links = chain_text(certificate_texts(pem).skip(1));
        Ok(Self { cluster: cluster.to_owned(), params, certificate, links, key })
    }

    /// What hosts know the cluster by before they belong to it.
    pub fn fingerprint(&self) -> Result<Fingerprint, IdentityError> {
        let certificates = certificates(&self.certificate)?;
        let own = certificates.first();
        let own = own.ok_or(IdentityError::Malformed("the authority's certificate"))?;
        Ok(Fingerprint::of(own))
    }

    /// A certificate for `node` with a new key, valid for `lifetime` from `now` on.
    pub fn issue(
        &self,
        node: NodeId,
        lifetime: Duration,
        now: UnixMillis,
    ) -> Result<Identity, IdentityError> {
        let (key, request) = Identity::request()?;
        key.complete(&self.sign(&request, node, lifetime, now)?)
    }

    /// A new certificate for the node and the key of `former`.
    pub fn renew(
        &self,
        former: &Identity,
        lifetime: Duration,
        now: UnixMillis,
    ) -> Result<Identity, IdentityError> {
        let params = node_params(former.node(), lifetime, now)?;
        self.identity(&params, &*former.key_pair()?, &chain_text(former.key_links()?))
    }

    /// A new key and certificate for the node of `former`. Peers that know the former key accept the new one.
    pub fn replace_key(
        &self,
        former: &Identity,
        lifetime: Duration,
        now: UnixMillis,
    ) -> Result<Identity, IdentityError> {
        let key = Zeroizing::new(KeyPair::generate().map_err(issue)?);
        let links = succession::links_to(&key, former)?;
        self.identity(&node_params(former.node(), lifetime, now)?, &key, &links)
    }

    /// A certificate for the key that made `request` ([`Identity::request`]), valid for `lifetime` from `now` on, with the
    /// authority's own behind it. Whose it is, `node` says and not the request.
    pub fn sign(
        &self,
        request: &str,
        node: NodeId,
        lifetime: Duration,
        now: UnixMillis,
    ) -> Result<String, IdentityError> {
        self.chain(&node_params(node, lifetime, now)?, &parse_request(request)?.public_key)
    }

    /// The fingerprint of the key that made `request`.
    pub fn requested_key(request: &str) -> Result<Fingerprint, IdentityError> {
        Ok(Fingerprint::of(&parse_request(request)?.public_key.subject_public_key_info()))
    }

    fn identity(
        &self,
        params: &CertificateParams,
        key: &KeyPair,
        key_links: &str,
    ) -> Result<Identity, IdentityError> {
        let private = Zeroizing::new(key.serialize_pem());
        Identity::from_pem(&join(&[&private, &self.chain(params, key)?, key_links]))
    }

    fn chain(
        &self,
        params: &CertificateParams,
        key: &impl PublicKeyData,
    ) -> Result<String, IdentityError> {
        let certificate = params.signed_by(key, &self.issuer()).map_err(issue)?;
        Ok(certificate.pem() + &self.certificate + &self.links)
    }

    fn issuer(&self) -> Issuer<'_, &KeyPair> {
        Issuer::from_params(&self.params, &*self.key)
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority").field("name", &self.params.distinguished_name).finish()
    }
}

fn parse_request(request: &str) -> Result<CertificateSigningRequestParams, IdentityError> {
    CertificateSigningRequestParams::from_pem(request).map_err(|_| IdentityError::Request)
}

fn first_name(cluster: &str) -> String {
    format!("undercroft {cluster}")
}

/// A verifier looks for issuers by name. With equal names it would try the links in every order.
fn later_name(cluster: &str, key: &KeyPair) -> String {
    let key = Fingerprint::of(&key.subject_public_key_info()).to_string();
    format!("undercroft {cluster} {key:.16}")
}

/// The certificate never ends: what is trusted is the key, which an operator or a ban replaces.
fn authority_params(name: String) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn node_params(
    node: NodeId,
    lifetime: Duration,
    now: UnixMillis,
) -> Result<CertificateParams, IdentityError> {
    let mut params = CertificateParams::new([name_of(node)]).map_err(issue)?;
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(now.0);
    // A clock without a battery starts in 1970, and no earlier date can be read back.
    let earliest = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(1);
    params.not_before = (now - BACKDATED).max(earliest);
    params.not_after = now + lifetime;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name_of(node));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(params)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::identity::node_of;

    const DAY: Duration = Duration::from_secs(86_400);
    const NOW: UnixMillis = UnixMillis(1_767_225_600_000);

    #[test]
    fn what_is_stored_comes_back() {
        let authority = Authority::create("c1").expect("made");
        let stored = authority.to_pem();
        let loaded = Authority::from_pem("c1", &stored).expect("loaded");
        let other = Authority::from_pem("c2", &stored).expect_err("refused");
        assert_eq!(other, IdentityError::OtherCluster);
        let identity = loaded.issue(NodeId::new(0x1f), DAY, NOW).expect("issued");
        let read = Identity::from_pem(&identity.to_pem()).expect("read");
        assert_eq!(read.node(), NodeId::new(0x1f));
        assert!(read.tls(Arc::new(runtime::SimClock::default())).is_ok());
        assert_eq!(loaded.fingerprint(), authority.fingerprint());
        let again = Authority::from_pem("c1", &loaded.to_pem()).expect("loaded");
        assert_eq!(again.fingerprint(), authority.fingerprint());
        let (certificate, key) = stored.split_at(authority.certificate.len());
        let turned = format!("{key}{certificate}");
        let turned = Authority::from_pem("c1", &turned).expect("loaded");
        assert_eq!(turned.certificate, authority.certificate, "and no key with it");
        for pem in ["", "-----BEGIN CERTIFICATE-----", authority.to_pem().as_str()] {
            assert!(matches!(Identity::from_pem(pem), Err(IdentityError::Malformed(_))), "{pem}");
        }
    }

    #[test]
    fn a_clock_that_starts_in_1970_makes_a_usable_certificate() {
        let authority = Authority::create("c1").expect("made");
        let now = UnixMillis(30_000);
        let identity = authority.issue(NodeId::new(7), DAY, now).expect("issued");
        assert!(identity.validity().contains(now));
    }

    #[test]
    fn a_certificate_names_one_node() {
        let authority = Authority::create("c1").expect("made");
        let identity = authority.issue(NodeId::new(7), DAY, NOW).expect("issued");
        let chain = certificates(&identity.to_pem()).expect("certificates");
        let nodes: Vec<_> = chain.iter().map(node_of).collect();
        assert_eq!(nodes, [Some(NodeId::new(7)), None], "an authority is no node");
    }

    #[test]
    fn a_key_gets_the_certificate_that_was_made_for_it() {
        let authority = Authority::create("c1").expect("made");
        let (key, request) = Identity::request().expect("made");
        assert!(!request.contains("PRIVATE"));
        let node = NodeId::new(7);
        let signed = authority.sign(&request, node, DAY, NOW).expect("signed");
        assert!(!signed.contains("PRIVATE"));
        let identity = key.complete(&signed).expect("whole");
        assert_eq!(identity.node(), node);
        assert_eq!(identity.validity().renew_at(), UnixMillis(NOW.0 + 16 * 3600 * 1000));

        let (other, _) = Identity::request().expect("made");
        assert!(matches!(other.complete(&signed), Err(IdentityError::Unusable(_))));
        let (key, request) = Identity::request().expect("made");
        let elsewhere = Authority::create("c1").expect("made");
        let signed = authority.sign(&request, node, DAY, NOW).expect("signed");
        let own = signed.split_inclusive("-----END CERTIFICATE-----\n").next().expect("one");
        let mixed = own.to_owned() + &elsewhere.certificate;
        assert!(matches!(key.complete(&mixed), Err(IdentityError::Unusable(_))));
        let tampered = request.replacen("MI", "MJ", 1);
        for wrong in ["", &signed, &tampered] {
            assert_eq!(authority.sign(wrong, node, DAY, NOW), Err(IdentityError::Request));
        }
    }

    #[test]
    fn a_successor_comes_back_from_its_text_and_a_renewal_keeps_the_key() {
        let first = Authority::create("c1").expect("made");
        let (key, request) = Identity::request().expect("made");
        let signed = first.sign(&request, NodeId::new(7), DAY, NOW).expect("signed");
        let former = key.complete(&signed).expect("whole");
        assert_eq!(Authority::requested_key(&request), Ok(former.key()));

        let stored = first.successor().expect("made").to_pem();
        let second = Authority::from_pem("c1", &stored).expect("loaded");
        let other = Authority::from_pem("c2", &stored).expect_err("refused");
        assert_eq!(other, IdentityError::OtherCluster);
        let renewed = second.renew(&former, DAY, NOW).expect("issued");
        assert_eq!(renewed.key(), former.key());
        assert_eq!(second.fingerprint(), Ok(renewed.issuer()));
        assert_ne!(renewed.issuer(), former.issuer());
    }

    #[test]
    fn debug_shows_no_key() {
        let authority = Authority::create("c1").expect("made");
        let identity = authority.issue(NodeId::new(7), DAY, NOW).expect("issued");
        let tls = identity.tls(Arc::new(runtime::SimClock::default())).expect("usable");
        assert_eq!(format!("{identity:?}"), "Identity { node: NodeId(0000000000000007), .. }");
        assert_eq!(format!("{tls:?}"), "Tls { node: NodeId(0000000000000007), .. }");
        assert!(!format!("{authority:?}").contains("PRIVATE"));
        assert_eq!(format!("{:?}", Identity::request().expect("made").0), "PendingKey");
    }
}
