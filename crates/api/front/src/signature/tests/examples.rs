//! Signatures that AWS publishes, and canonical requests of clients that depart from the specification.

use aws_lc_rs::digest::{SHA256, digest};

use super::super::signing_keys::SigningKey;
use super::*;

#[test]
fn the_example_of_iam_verifies_and_names_its_principal() {
    let principal = verify(&head(example()), b"", IAM).expect("verified");
    assert_eq!((Some(principal.account), principal.access_key.as_str()), (AccountId::new(7), KEY));
}

/// Cases of AWS's test suite for Signature Version 4.
#[test]
fn the_published_test_suite_verifies() {
    let repeated = [("my-header1", "value2"), ("my-header1", "value2"), ("my-header1", "value1")];
    let padded = [("my-header1", " value1"), ("my-header2", " \"a   b   c\"")];
    let plain = "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31";
    for (uri, headers, signature) in [
        ("/", &[][..], plain),
        ("/example1/example2/../..", &[], plain),
        ("/", &repeated, "c9d5ea9f3f72853aea855b47ea873832890dbdd183b4468f858259531a5138ea"),
        ("/", &padded, "acc3ed3afb60bb290fc8d2dd0098b9911fcaa05412b367055dee359757a9c736"),
        ("//example//", &[], "9a624bd73a37c9a373b5312afbebe7a714a789de108f0bdfe846570885f57e84"),
        ("/./example", &[], "ef75d96142cf21edca26f06005da7988e4f8dc83a165a80865db7089db637ec5"),
        (
            "/?Param-3=Value3&Param=Value2&%E1%88%B4=Value1",
            &[],
            "371d3713e185cc334048618a97f809c9ffe339c62934c032af5a0e595648fcac",
        ),
        (
            "/?Param2=value2&Param1=value1",
            &[],
            "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
        ),
    ] {
        let service = Service("service");
        let (mut request, mut names) = (Request::get(uri), Vec::new());
        let (host, date) = (("host", "example.amazonaws.com"), ("x-amz-date", DATE));
        for (name, value) in [&[host], headers, &[date]].concat() {
            request = request.header(name, value);
            names.push(name);
        }
        names.dedup();
        let text = authorization(service, &names.join(";"), signature);
        let verified = verify(&head(request.header("authorization", text)), b"", service);
        assert_eq!(verified.map(drop), Ok(()), "{uri} {headers:?}");
    }
}

/// The examples of S3's documentation: a ranged GET and a listing.
#[test]
fn the_examples_of_s3_verify() {
    let empty = types::hex::encode(digest(&SHA256, b"").as_ref());
    for (uri, names, signature) in [
        (
            "/test.txt",
            "host;range;x-amz-content-sha256;x-amz-date",
            "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41",
        ),
        (
            "/?max-keys=2&prefix=J",
            "host;x-amz-content-sha256;x-amz-date",
            "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
        ),
    ] {
        let text = authorization(Service::S3, names, signature).replace("20150830", "20130524");
        let request = Request::get(uri)
            .header("host", "examplebucket.s3.amazonaws.com")
            .header("range", "bytes=0-9")
            .header("x-amz-content-sha256", &empty)
            .header("x-amz-date", "20130524T000000Z")
            .header("authorization", text.replace(", ", ","));
        let secret = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";
        let verified = verify_s3(&head(request), secret, UnixMillis(1_369_353_600_000));
        assert_eq!(verified.map(drop), Ok(()), "{uri}");
    }
}

/// Whether S3 accepts `uri` with the header `note: sent` from a client that signed this path, query and value.
fn accepts(uri: &str, sent: &[u8], [path, query, value]: [&str; 3]) -> bool {
    let canonical = format!(
        "GET\n{path}\n{query}\nhost:h:9000\nnote:{value}\nx-amz-content-sha256:UNSIGNED-PAYLOAD\nx-amz-date:{DATE}\n\n\
         host;note;x-amz-content-sha256;x-amz-date\nUNSIGNED-PAYLOAD"
    );
    let hash = hex::digits(digest(&SHA256, canonical.as_bytes()).as_ref());
    let key = SigningKey::derive(&Secret::new(SECRET), "20150830/us-east-1/s3/aws4_request");
    let signature = String::from_utf8(key.sign(ALGORITHM, DATE, &[hash]).to_vec()).expect("digits");
    let unsorted = "x-amz-date;note;host;x-amz-content-sha256";
    let request = Request::get(uri)
        .header("host", "h:9000")
        .header("note", sent)
        .header("x-amz-content-sha256", "UNSIGNED-PAYLOAD")
        .header("x-amz-date", DATE)
        .header("authorization", authorization(Service::S3, unsorted, &signature));
    verify_s3(&head(request), SECRET, NOW).is_ok()
}

#[test]
fn s3_accepts_every_spelling_of_the_same_path_and_query() {
    for (uri, path, query, is_same) in [
        ("/b/a+b=c", "/b/a%2Bb%3Dc", "", true),
        ("/b/a+b=c", "/b/a+b=c", "", true),
        ("/b/a+b", "/b/a%20b", "", false),
        ("/b/%7e%c3%a9%2F", "/b/~%C3%A9/", "", true),
        ("/b/%2541", "/b/%41", "", false),
        ("/b//a/../c", "/b//a/../c", "", true),
        ("/b/a/../c", "/b/c", "", false),
        ("/b?p=a+b&acl&&q=%2b/", "/b", "acl=&p=a%20b&q=%2B%2F", true),
        ("/b?p=a+b", "/b", "p=a%2Bb", false),
        ("/b?p=2&a&p=1", "/b", "a=&p=1&p=2", true),
        ("/b?p=2&a&p=1", "/b", "a=&p=2&p=1", true),
        ("/b/=?p=2&p=1", "/b/=", "p=2&p=1", true),
        ("/b?p=1&p=2", "/b", "p=2&p=1", false),
    ] {
        assert_eq!(accepts(uri, b"x", [path, query, "x"]), is_same, "{uri} as {path}?{query}");
    }
}

#[test]
fn s3_folds_whitespace_and_reads_both_encodings() {
    for (sent, signed, is_same) in [
        (&b""[..], "", true),
        (b"  a \t b ", "a b", true),
        ("é\u{a0}€".as_bytes(), "é €", true),
        (b"\xe9", "é", true),
        ("9\u{202f}AM \t b".as_bytes(), "9 AM b", true),
        ("9\u{202f}AM \t b".as_bytes(), "9\u{202f}AM b", true),
        ("9\u{202f}AM  \t b".as_bytes(), "9\u{202f}AM \t b", true),
        (b"9 AM", "9\u{202f}AM", false),
        (b"a b", "ab", false),
    ] {
        assert_eq!(accepts("/b", sent, ["/b", "", signed]), is_same, "{signed}");
    }
}
