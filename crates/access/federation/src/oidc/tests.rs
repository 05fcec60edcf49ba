//! Tokens of every algorithm, bad claims, and a provider on loopback that rotates its keys and fails.

use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeyPair as RsaKeyPair, KeySize};
use aws_lc_rs::signature::{self, EcdsaKeyPair, EcdsaSigningAlgorithm, KeyPair as _, RsaEncoding};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use outbound::OutboundOptions;
use runtime::SimClock;
use runtime::disk::RealDisk;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::signing_key::{SigningKey, any_has_signed};
use super::*;

const NOW: UnixMillis = UnixMillis(1_000_000);

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn token(header: Value, claims: &Value, sign: impl Fn(&[u8]) -> Vec<u8>) -> String {
    let signed = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
    format!("{signed}.{}", encode(sign(signed.as_bytes())))
}

/// A new key, and a token that it has signed.
fn ecdsa(
    algorithm: &'static EcdsaSigningAlgorithm,
    names: [&str; 2],
    claims: &Value,
) -> (Value, String) {
    let pair = EcdsaKeyPair::generate(algorithm).unwrap();
    let point = &pair.public_key().as_ref()[1..];
    let (x, y) = point.split_at(point.len() / 2);
    let sign = |text: &[u8]| pair.sign(&SystemRandom::new(), text).unwrap().as_ref().to_vec();
    let key =
        json!({"kty": "EC", "kid": encode(x), "crv": names[1], "x": encode(x), "y": encode(y)});
    (key, token(json!({"alg": names[0], "kid": encode(x)}), claims, sign))
}

fn has_signed(key: &Value, token: &str) -> bool {
    let key: SigningKey = serde_json::from_value(key.clone()).unwrap();
    WebToken::parse(token).is_ok_and(|token| any_has_signed(&[key], &token))
}

#[test]
fn every_algorithm_verifies_only_its_own_signatures() {
    let claims = json!({"sub": "ada"});
    let mut signed = vec![
        ecdsa(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, ["ES256", "P-256"], &claims),
        ecdsa(&signature::ECDSA_P384_SHA384_FIXED_SIGNING, ["ES384", "P-384"], &claims),
        ecdsa(&signature::ECDSA_P521_SHA512_FIXED_SIGNING, ["ES512", "P-521"], &claims),
    ];
    let pair = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
    let public = signature::RsaPublicKeyComponents::<Vec<u8>>::from(pair.public_key());
    let encodings: [(&str, &'static dyn RsaEncoding); 6] = [
        ("RS256", &signature::RSA_PKCS1_SHA256),
        ("RS384", &signature::RSA_PKCS1_SHA384),
        ("RS512", &signature::RSA_PKCS1_SHA512),
        ("PS256", &signature::RSA_PSS_SHA256),
        ("PS384", &signature::RSA_PSS_SHA384),
        ("PS512", &signature::RSA_PSS_SHA512),
    ];
    for (name, encoding) in encodings {
        let sign = |text: &[u8]| {
            let mut signature = vec![0; pair.public_modulus_len()];
            pair.sign(encoding, &SystemRandom::new(), text, &mut signature).unwrap();
            signature
        };
        let key =
            json!({"kty": "RSA", "alg": name, "n": encode(&public.n), "e": encode(&public.e)});
        signed.push((key, token(json!({"alg": name}), &claims, sign)));
    }
    for (at, (key, token)) in signed.iter().enumerate() {
        for (other, (_, token)) in signed.iter().enumerate() {
            assert_eq!(has_signed(key, token), at == other, "{key} {token}");
        }
        assert!(has_signed(key, &format!("{token}==")), "padding is ignored");
        let forged = token.replace(&encode(claims.to_string()), &encode(r#"{"sub":"eve"}"#));
        assert!(!has_signed(key, &forged));
        let mut for_encryption = key.clone();
        for_encryption["use"] = json!("enc");
        assert!(!has_signed(&for_encryption, token));
    }
    for header in
        [json!({"alg": "none"}), json!({"alg": "HS256"}), json!({"alg": "RS256", "crit": ["x"]})]
    {
        assert!(WebToken::parse(&token(header, &claims, |_| vec![])).is_err());
    }
}

#[test]
fn a_token_without_a_key_id_is_tried_with_four_keys_of_its_kind() {
    let algorithm = &signature::ECDSA_P256_SHA256_FIXED_SIGNING;
    let [(other, _), (own, text)] =
        [(); 2].map(|()| ecdsa(algorithm, ["ES256", "P-256"], &json!({})));
    let mut token = WebToken::parse(&text).unwrap();
    let is_found = |token: &WebToken<'_>, before: &Value, count| {
        let keys = [vec![before.clone(); count], vec![own.clone()]].concat();
        any_has_signed(&serde_json::from_value::<Vec<SigningKey>>(keys.into()).unwrap(), token)
    };
    assert!(is_found(&token, &other, 99));
    token.key_id = None;
    assert!(is_found(&token, &other, 3) && !is_found(&token, &other, 4));
    assert!(is_found(&token, &json!({"kty": "RSA"}), 99));
}

#[test]
fn claims_are_checked() {
    let check = |name: &str, value: Value| {
        let mut claims = json!({"sub": "ada", "aud": ["other", "app"], "exp": 1001});
        claims[name] = value;
        let text = token(json!({"alg": "RS256"}), &claims, |_| vec![]);
        WebToken::parse(&text).unwrap().identity(&["app".into(), "cli".into()], NOW)
    };
    assert_eq!(check("azp", json!("cli")).unwrap().audience, "cli");
    assert_eq!(check("nbf", json!(1300)).unwrap().audience, "app");
    let claims = check("SUB", json!("eve")).unwrap().claims;
    assert!(claims.iter().all(|(_, value)| value != "eve"), "{claims:?}");
    assert_eq!(check("exp", json!(1000)), Err(OidcError::Expired));
    assert_eq!(check("groups", json!(vec!["a-group-of-staff"; 500])).unwrap().claims.len(), 505);
    let (long, list) = ("n".repeat(7000), json!(vec![1; 3000]));
    let tags = json!({"principal_tags": {&long: list}});
    for refused in [check(&long, list), check("https://aws.amazon.com/tags", tags)] {
        assert!(matches!(refused, Err(OidcError::Invalid(why)) if why.contains("64 KiB")));
    }
    for (name, value) in
        [("exp", json!(null)), ("nbf", json!(1301)), ("aud", json!("x")), ("sub", json!(""))]
    {
        assert!(matches!(check(name, value), Err(OidcError::Invalid(_))), "{name}");
    }
}

/// Serves one document that is both the discovery document and the key set, and counts the requests.
async fn serve(listener: TcpListener, state: Arc<Mutex<(Value, usize)>>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        state.lock().1 += 1;
        let body = state.lock().0.to_string();
        let reply = format!(
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(reply.as_bytes()).await.unwrap();
    }
}

#[tokio::test]
async fn keys_are_cached_rotated_rationed_and_kept_through_an_outage() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (url, state) = (format!("http://{address}"), Arc::new(Mutex::new((Value::Null, 0))));
    tokio::spawn(serve(listener, state.clone()));
    let clock = Arc::new(SimClock::default());
    let options =
        OutboundOptions { allowed: vec![address.parse().unwrap()], ..OutboundOptions::default() };
    let client = OutboundClient::new(&options, &RealDisk, clock.clone()).unwrap();
    let verifier = OidcVerifier::new(client, clock.clone());
    let claims = json!({"iss": url, "sub": "ada", "aud": "app", "exp": 1001});
    let [old, new, last] = [(); 3]
        .map(|()| ecdsa(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, ["ES256", "P-256"], &claims));
    let publish =
        |key: &Value| state.lock().0 = json!({"issuer": url, "jwks_uri": url, "keys": [7, key]});
    let verify = async |token: &str| {
        let token = WebToken::parse(token).unwrap();
        verifier.verify(&token, &url, &["app".into()], NOW).await.map(drop)
    };
    let fetches = || state.lock().1 / 2;

    publish(&old.0);
    assert_eq!((verify(&old.1).await, verify(&old.1).await, fetches()), (Ok(()), Ok(()), 1));
    publish(&new.0);
    assert_eq!((verify(&new.1).await, fetches()), (Ok(()), 2));
    for _ in 0..10 {
        assert!(matches!(verify(&old.1).await, Err(OidcError::Invalid(_))));
    }
    assert_eq!(fetches(), 4);

    publish(&last.0);
    clock.advance(Duration::from_secs(301));
    assert!(matches!(verify(&new.1).await, Err(OidcError::Invalid(_))), "a withdrawn key");
    state.lock().0["issuer"] = json!("https://another.example");
    clock.advance(Duration::from_secs(301));
    assert_eq!(verify(&last.1).await, Ok(()));
    clock.advance(Duration::from_secs(3600));
    assert!(matches!(verify(&last.1).await, Err(OidcError::Unreachable(_))));
}
