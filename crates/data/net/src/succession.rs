//! The succession of a node's keys: each key signs a certificate, a *link*, for the next one.
//!
//! The cluster knows a member by its recorded key. A peer that was off when that key was replaced may need the member to
//! read the records at all, so it accepts a key that descends from the one it knows. That gives the holder of a replaced
//! key nothing: a peer that knows a newer key accepts none of its ancestors, and none of their other descendants.

use rcgen::{CertificateParams, DistinguishedName, DnType, Issuer, KeyPair, PublicKeyData as _};
use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

use crate::fingerprint::Fingerprint;
use crate::identity::{Identity, IdentityError, Validity, chain_text, check_issuer, issue};

/// Most keys that a chain names. It also bounds the signatures that a stranger can make a node verify.
const KEYS_MAX: usize = 12;

/// The fingerprint of the public key in `certificate`.
pub(crate) fn key_of(certificate: &CertificateDer<'_>) -> Option<Fingerprint> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    Some(Fingerprint::of(&certificate.subject_public_key_info()))
}

/// The end of a node's `chain` that holds the links, the newest first. It verifies nothing.
pub(crate) fn key_links<'a, 'b>(chain: &'a [CertificateDer<'b>]) -> &'a [CertificateDer<'b>] {
    let Some((own, others)) = chain.split_first() else { return &[] };
    let key = key_of(own);
    let first = others.iter().position(|other| key_of(other) == key);
    first.and_then(|first| others.get(first..)).unwrap_or_default()
}

/// The key of the first certificate of `chain`, and then each key that has provably signed the one before it in the list.
pub(crate) fn lineage(chain: &[CertificateDer<'_>]) -> Vec<Fingerprint> {
    let signer = |[link, signer]: &[CertificateDer<'_>; 2]| {
        check_issuer(link, signer, Validity::of(link).ok()?).ok()?;
        key_of(signer)
    };
    let former = key_links(chain).array_windows().map_while(signer);
    chain.first().and_then(key_of).into_iter().chain(former).take(KEYS_MAX).collect()
}

/// The links, as PEM, that lead from the keys of `former` to `key`.
pub(crate) fn links_to(key: &KeyPair, former: &Identity) -> Result<String, IdentityError> {
    let former_key = former.key_pair()?;
    let former_params = link_params(&former_key);
    let issuer = Issuer::from_params(&former_params, &*former_key);
    let link = link_params(key).signed_by(key, &issuer).map_err(issue)?.pem();
    // The first key has no link, so it needs a certificate that shows it.
    let first = former_params.self_signed(&*former_key).map_err(issue)?.pem();
    let mut older = former.key_links()?;
    if older.is_empty() {
        older.push(&first);
    }
    Ok(chain_text([link.as_str()].into_iter().chain(older).take(KEYS_MAX)))
}

/// A link names no node and is no authority, so it serves for nothing else.
fn link_params(key: &KeyPair) -> CertificateParams {
    let key = Fingerprint::of(&key.subject_public_key_info()).to_string();
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, format!("undercroft key {key:.32}"));
    params
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use types::{NodeId, UnixMillis};

    use super::*;
    use crate::Authority;
    use crate::identity::certificates;

    const DAY: Duration = Duration::from_secs(86_400);
    const NOW: UnixMillis = UnixMillis(1_767_225_600_000);

    fn chain(identity: &Identity) -> Vec<CertificateDer<'static>> {
        certificates(&identity.to_pem()).expect("certificates")
    }

    #[test]
    fn a_chain_names_the_newest_keys_and_survives_renewals() {
        let mut authority = Authority::create("c1").expect("made");
        let mut identity = authority.issue(NodeId::new(7), DAY, NOW).expect("issued");
        let mut keys = vec![identity.key()];
        for _ in 0..KEYS_MAX + 2 {
            assert_eq!(lineage(&chain(&identity)), keys);
            identity = authority.replace_key(&identity, DAY, NOW).expect("issued");
            authority = authority.successor().expect("made");
            identity = authority.renew(&identity, DAY, NOW).expect("issued");
            keys.insert(0, identity.key());
            keys.truncate(KEYS_MAX);
        }
    }

    #[test]
    fn borrowed_links_prove_nothing() {
        let authority = Authority::create("c1").expect("made");
        let first = authority.issue(NodeId::new(7), DAY, NOW).expect("issued");
        let member = authority.replace_key(&first, DAY, NOW).expect("issued");
        let stranger = authority.issue(NodeId::new(7), DAY, NOW).expect("issued");
        let forged = [chain(&stranger), key_links(&chain(&member)).to_vec()].concat();
        assert_eq!(lineage(&forged), [stranger.key()]);

        // A link of its own, and behind it the member's in place of its signer.
        let successor = authority.replace_key(&stranger, DAY, NOW).expect("issued");
        let mut forged = chain(&successor);
        forged.pop();
        forged.extend_from_slice(key_links(&chain(&member)));
        assert_eq!(lineage(&forged), [successor.key()]);
    }
}
