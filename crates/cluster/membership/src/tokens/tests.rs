//! Who may join by a token, how often, and what a copy of it bears.

use proptest::prelude::*;

use super::*;
use crate::bed::{Bed, facts};
use kv::control::encode;

const HOUR: Duration = Duration::from_secs(3600);
const CLUSTER: ClusterId = ClusterId::new(0xc1);

/// Signs everything but "bad".
struct Scribe;

impl Signer for Scribe {
    fn fingerprint(&self) -> [u8; 32] {
        [9; 32]
    }

    fn requested_key(&self, csr: &str) -> Result<net::Fingerprint, IdentityError> {
        Ok(net::Fingerprint([csr.len() as u8; 32]))
    }

    fn sign(
        &self,
        csr: &str,
        node: NodeId,
        _: Duration,
        _: UnixMillis,
    ) -> Result<String, IdentityError> {
        if csr == "bad" {
            Err(IdentityError::Malformed("bad"))
        } else {
            Ok(format!("{csr} is {node}"))
        }
    }
}

fn tokens(bed: &Bed) -> Tokens<Scribe> {
    Tokens::new(bed.records.clone(), CLUSTER, Scribe)
}

async fn token(tokens: &Tokens<Scribe>) -> Token {
    let addresses = ["quic://10.0.0.1:9995".parse().expect("a URL")];
    tokens.create(HOUR, "rack-4", &addresses).await.expect("is made")
}

fn request(csr: &str, node: Option<u64>) -> JoinRequest {
    let facts = facts(NodeId::new(7));
    JoinRequest { node: node.map(NodeId::new), facts, csr: csr.to_owned() }
}

async fn nodes(bed: &Bed) -> Vec<Node> {
    nodes::list(&bed.records).await.expect("answers")
}

#[tokio::test]
async fn of_two_hosts_with_one_token_one_joins() {
    let bed = Bed::new().await;
    let tokens = tokens(&bed);
    let token = token(&tokens).await;
    let requests = [request("a", None), request("b", None)];
    let (a, b) =
        tokio::join!(tokens.redeem(&token, &requests[0]), tokens.redeem(&token, &requests[1]));
    let (joined, refused) = match (a, b) {
        (Ok(joined), Err(refused)) | (Err(refused), Ok(joined)) => (joined, refused),
        both => panic!("{both:?}"),
    };
    assert!(matches!(refused, TokenError::Used(node) if node == joined.node.id), "{refused}");
    assert_eq!(nodes(&bed).await, std::slice::from_ref(&joined.node));
    assert!(joined.certificate.ends_with(&joined.node.id.to_string()));
    let listed = tokens.list().await.expect("answers");
    assert_eq!(listed.len(), 1);
    assert_eq!((&*listed[0].label, listed[0].used_by), ("rack-4", Some(joined.node.id)));
}

#[tokio::test]
async fn a_host_that_got_no_answer_is_the_same_node_when_it_asks_again() {
    for wanted in [None, Some(7)] {
        let bed = Bed::new().await;
        let tokens = tokens(&bed);
        let token = token(&tokens).await;
        let mine = request("mine", wanted);
        bed.deaf.set(true);
        let lost = tokens.redeem(&token, &mine).await.expect_err("nobody knows");
        assert!(matches!(lost, TokenError::Store(_)), "{lost}");
        bed.deaf.set(false);
        let joined = tokens.redeem(&token, &mine).await.expect("it is the same host");
        assert_eq!(nodes(&bed).await, std::slice::from_ref(&joined.node));
        for other in [request("theirs", wanted), request("mine", Some(8))] {
            let refused = tokens.redeem(&token, &other).await;
            assert!(matches!(refused, Err(TokenError::Used(_))), "{refused:?}");
        }
        nodes::ban(&bed.records, joined.node.id).await.expect("is banned");
        let refused = tokens.redeem(&token, &mine).await;
        assert!(matches!(refused, Err(TokenError::ShutOut(_))), "{refused:?}");
        bed.clock.advance(HOUR);
        let refused = tokens.redeem(&token, &mine).await;
        assert!(matches!(refused, Err(TokenError::Used(_))), "{refused:?}");
    }
}

#[tokio::test]
async fn what_is_refused_uses_nothing_up() {
    let bed = Bed::new().await;
    let tokens = tokens(&bed);
    let token = token(&tokens).await;
    let taken = NodeId::new(5);
    nodes::register(&bed.records, taken, facts(taken)).await.expect("is new");
    nodes::enable(&bed.records, taken).await.expect("joins");
    let refused = |request: JoinRequest, token: Token| {
        let tokens = &tokens;
        async move { tokens.redeem(&token, &request).await.expect_err("is refused") }
    };
    let error = refused(request("bad", None), token.clone()).await;
    assert!(matches!(error, TokenError::Certificate(_)), "{error}");
    let error = refused(request("a", Some(5)), token.clone()).await;
    assert!(matches!(error, TokenError::Node(NodeError::Taken { .. })), "{error}");
    let error = refused(request(&"a".repeat(CSR_MAX_BYTES + 1), None), token.clone()).await;
    assert!(matches!(error, TokenError::RequestTooLong), "{error}");
    let mut nameless = request("a", None);
    nameless.facts.name.clear();
    let error = refused(nameless, token.clone()).await;
    assert!(matches!(error, TokenError::Node(NodeError::Invalid(_))), "{error}");
    let secret = Zeroizing::new([1; 32]);
    let error = refused(request("a", None), Token { secret, ..token.clone() }).await;
    assert!(matches!(error, TokenError::Unknown), "{error}");
    let error = refused(request("a", None), Token { fingerprint: [8; 32], ..token.clone() }).await;
    assert!(matches!(error, TokenError::OtherCluster), "{error}");
    let joined = tokens.redeem(&token, &request("a", Some(6))).await.expect("is still good");
    assert_eq!(joined.node.id, NodeId::new(6));
    assert_eq!(joined.peers.iter().map(|peer| peer.id).collect::<Vec<_>>(), [taken]);
}

#[tokio::test]
async fn tokens_end_and_are_forgotten() {
    let bed = Bed::new().await;
    let tokens = tokens(&bed);
    let (late, revoked) = (token(&tokens).await, token(&tokens).await);
    tokens.revoke(revoked.id).await.expect("is there");
    assert!(matches!(tokens.revoke(revoked.id).await, Err(TokenError::Unknown)));
    let refused = tokens.redeem(&revoked, &request("a", None)).await;
    assert!(matches!(refused, Err(TokenError::Unknown)), "{refused:?}");
    bed.clock.advance(HOUR);
    let refused = tokens.redeem(&late, &request("a", None)).await;
    assert!(matches!(refused, Err(TokenError::Expired)), "{refused:?}");
    assert_eq!(tokens.list().await.expect("answers").len(), 1);
    bed.clock.advance(REMEMBERED_FOR);
    let last = token(&tokens).await;
    let listed = tokens.list().await.expect("answers");
    assert_eq!(listed.iter().map(|token| token.id).collect::<Vec<_>>(), [last.id]);
    assert!(nodes(&bed).await.is_empty());
}

#[tokio::test]
async fn the_secret_is_neither_stored_nor_shown() {
    let bed = Bed::new().await;
    let tokens = tokens(&bed);
    let token = token(&tokens).await;
    let found = bed.kv.get(&key(token.id).expect("a key")).await.expect("reads");
    let stored = String::from_utf8(found.expect("is there").value.to_vec()).expect("JSON");
    let golden = format!(
        r#"{{"v":1,"id":"{}","label":"rack-4","secret_sha256":"{}","created_at_ms":1767225600000,"expires_at_ms":1767229200000}}"#,
        token.id,
        sha256(&*token.secret)
    );
    assert_eq!(stored, golden);
    let shown = format!("{token:?}");
    assert!(shown.starts_with("Token { cluster") && !shown.contains("secret"), "{shown}");
}

#[test]
fn the_stored_form_of_a_used_token_is_golden() {
    let text = concat!(
        r#"{"v":1,"id":"0000000000000003","label":"","secret_sha256":"00","created_at_ms":1,"expires_at_ms":2,"#,
        r#""used":{"node":"0000000000000005","at_ms":1,"csr_sha256":"01"}}"#
    );
    let stored: Stored = serde_json::from_str(text).expect("JSON");
    assert_eq!(encode(&stored).expect("JSON"), text.as_bytes());
}

#[test]
fn the_text_form_is_golden() {
    let token = Token {
        cluster: CLUSTER,
        fingerprint: [9; 32],
        id: JoinTokenId::new(3),
        secret: Zeroizing::new([5; 32]),
        addresses: vec!["quic://10.0.0.1:9995".parse().expect("a URL")],
    };
    let text = concat!(
        "uc1_aaaaaaaaaaaaaaaaaaaaaaaayeeqscijbeeqscijbeeqscijbeeqscijbeeqscijbeeqscijbeeqsaaaaaaaaaaaamcqkbifaucqkbifaucq",
        "kbifaucqkbifaucqkbifaucqkbifaucqk4lvnfrtulzpgeyc4mbogaxdcorzhe4tlsj5hfya"
    );
    assert_eq!(*token.to_text(), text);
}

proptest! {
    #[test]
    fn tokens_survive_a_copy_and_typing_errors_are_told(
        bytes: [u8; 32],
        id: u64,
        hosts in prop::collection::vec("[a-z]{1,20}", 1..4),
        at: prop::sample::Index,
        letter in "[a-z2-7_ ]",
    ) {
        let address = |host: &String| format!("grpc://{host}:7400").parse().expect("a URL");
        let token = Token {
            cluster: ClusterId::new(u128::from(id) << 7),
            fingerprint: bytes.map(|byte| !byte),
            id: JoinTokenId::new(id),
            secret: Zeroizing::new(bytes),
            addresses: hosts.iter().map(address).collect(),
        };
        let text = token.to_text();
        prop_assert!(text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_'), "one word");
        for copy in [text.to_string(), format!(" {}\n", text.to_uppercase())] {
            let read: Token = copy.parse().expect("a token");
            prop_assert_eq!(read.secret, token.secret.clone());
            prop_assert_eq!((read.cluster, read.fingerprint, read.id, read.addresses),
                (token.cluster, token.fingerprint, token.id, token.addresses.clone()));
        }
        let at = at.index(text.len());
        let mut letters = text.to_string();
        letters.replace_range(at..at + 1, &letter);
        prop_assert_eq!(letters.parse::<Token>().is_ok(), letters == *text);
        prop_assert!(text[..at].parse::<Token>().is_err(), "cut short");
        if at + 1 < text.len() && text.as_bytes()[at] != text.as_bytes()[at + 1] {
            let swapped = format!("{}{}{}{}", &text[..at], &text[at + 1..at + 2], &text[at..at + 1], &text[at + 2..]);
            prop_assert!(swapped.parse::<Token>().is_err(), "swapped");
        }
    }

    #[test]
    fn any_text_is_read_without_a_panic(text in "(uc1_)?[a-z2-7]*|\\PC*") {
        let _ = text.parse::<Token>();
    }
}
