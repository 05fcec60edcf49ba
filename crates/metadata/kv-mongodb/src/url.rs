//! Connects to the server that a URL names, and refuses what could lose an acknowledged write.

use std::time::Duration;

use kv::KvError;
use mongodb::Client;
use mongodb::bson::doc;
use mongodb::error::ErrorKind;
use mongodb::options::{
    Acknowledgment, ClientOptions, ConnectionString, ReadPreference, SelectionCriteria, Tls,
};
use outbound::TrustedRoots;
use runtime::disk::RealDisk;

use crate::wire::{Fault, Wire};

/// The wire version of MongoDB 7.0.
const WIRE_VERSION_MIN: i32 = 21;
const DEFAULT_DATABASE: &str = "undercroft";

fn refusal(why: impl Into<String>) -> KvError {
    KvError::Unavailable(why.into())
}

pub(crate) async fn connect(url: &str, deadline: Duration) -> Result<Wire, KvError> {
    let mut options = parse(url).await?;
    let database = options.default_database.clone().unwrap_or_else(|| DEFAULT_DATABASE.to_owned());
    let name = format!("undercroft-{database}");
    options.app_name = Some(name.clone());
    options.server_selection_timeout.get_or_insert(deadline / 2);
    options.max_pool_size.get_or_insert(64);
    let client = Client::with_options(options).map_err(Fault::from)?;
    let hello =
        client.database("admin").run_command(doc! { "hello": 1 }).await.map_err(Fault::from)?;
    let is_sharded = hello.get_str("msg").is_ok_and(|kind| kind == "isdbgrid");
    if !is_sharded && !hello.contains_key("setName") {
        return Err(refusal(
            "this MongoDB is a standalone server, which has no transactions: name the routers of a sharded cluster, or a \
             replica set",
        ));
    }
    if hello.get_i32("maxWireVersion").unwrap_or(0) < WIRE_VERSION_MIN {
        return Err(refusal("this MongoDB is older than 7.0: upgrade it"));
    }
    Ok(Wire { database: client.database(&database), client, name, is_sharded })
}

/// Removes zstd from the compressors that the URL offers. The driver's zstd would add the decoders of obsolete formats to
/// the library that also reads tenants' files.
fn without_zstd(url: &str) -> String {
    let Some((base, query)) = url.split_once('?') else { return url.to_owned() };
    let mut kept = Vec::new();
    for option in query.split('&') {
        match option.split_once('=') {
            Some((name, list)) if name.eq_ignore_ascii_case("compressors") => {
                let list = types::percent::decode(list).unwrap_or_else(|| list.to_owned());
                let others =
                    Vec::from_iter(list.split(',').filter(|it| !it.eq_ignore_ascii_case("zstd")));
                if others.is_empty() {
                    tracing::warn!(
                        "traffic to MongoDB is not compressed: use snappy or zlib in place of zstd"
                    );
                } else {
                    kept.push(format!("{name}={}", others.join(",")));
                }
            }
            _ => kept.push(option.to_owned()),
        }
    }
    if kept.is_empty() { base.to_owned() } else { format!("{base}?{}", kept.join("&")) }
}

/// The driver's message may quote any part of the URL, so this parses it again without the password.
fn malformed(url: &str) -> KvError {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let place = rest.rsplit_once('@').map_or(rest, |(_, place)| place);
    match ConnectionString::parse(format!("{scheme}://{place}")) {
        Err(error) if !url.to_lowercase().contains("password=") => {
            refusal(format!("the URL is wrong: {}", error.kind))
        }
        _ => refusal(
            "the URL is wrong: check its options, and percent-encode the user and the password",
        ),
    }
}

async fn parse(url: &str) -> Result<ClientOptions, KvError> {
    let url = without_zstd(url);
    let mut options = ClientOptions::parse(url.as_str()).await.map_err(|error| match &*error.kind {
        ErrorKind::DnsResolve { message, .. } => refusal(format!(
            "its SRV records cannot be used ({message}): check the name, or list the hosts behind mongodb://"
        )),
        _ => malformed(&url),
    })?;
    if let Some(Tls::Enabled(tls)) = &mut options.tls
        && tls.ca_file_path.is_none()
    {
        // On a system without a bundle, the driver's own roots apply.
        tls.ca_file_path = TrustedRoots::system_bundle(&RealDisk);
    }
    let concern = options.write_concern.clone().unwrap_or_default();
    let primary = SelectionCriteria::ReadPreference(ReadPreference::Primary);
    let weakenings = [
        (concern.w.is_some_and(|w| w != Acknowledgment::Majority), "w", "a write needs a majority"),
        (concern.journal == Some(false), "journal=false", "a write must be on disk"),
        (
            options.selection_criteria.as_ref().is_some_and(|it| *it != primary),
            "readPreference",
            "a secondary may be stale",
        ),
        (options.read_concern.is_some(), "readConcernLevel", "each read chooses its own"),
    ];
    match weakenings.into_iter().find(|(is_given, ..)| *is_given) {
        Some((_, option, why)) => Err(refusal(format!("remove {option} from the URL: {why}"))),
        None => Ok(options),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn compressors_apply_and_tls_trusts_the_system_unless_a_file_is_named() {
        let options = async |query: &str| {
            parse(&format!("mongodb://127.0.0.1/db?{query}")).await.expect(query)
        };
        for (query, count) in [
            ("compressors=zstd,snappy", 1),
            ("compressors=zlib%2Csnappy", 2),
            ("compressors=zstd", 0),
        ] {
            assert_eq!(
                options(query).await.compressors.unwrap_or_default().len(),
                count,
                "{query}"
            );
        }
        for (query, file) in [
            ("tls=true", TrustedRoots::system_bundle(&RealDisk)),
            ("tls=true&tlsCAFile=ca.pem", Some("ca.pem".into())),
        ] {
            let Some(Tls::Enabled(tls)) = options(query).await.tls else { panic!("{query}") };
            assert_eq!(tls.ca_file_path, file);
        }
    }

    #[tokio::test]
    async fn what_weakens_durability_is_refused_and_no_password_is_quoted() {
        for (rest, cause) in [
            ("sesame@127.0.0.1/db?w=1", "remove w "),
            ("sesame@127.0.0.1/db?journal=false", "remove journal=false"),
            ("sesame@127.0.0.1/db?readPreference=secondaryPreferred", "remove readPreference"),
            ("sesame@127.0.0.1/db?readConcernLevel=local", "remove readConcernLevel"),
            ("sesame@127.0.0.1/db?colour=red", "Unsupported option"),
            ("a?sesame@127.0.0.1/db", "percent-encode"),
            ("sesame/a@127.0.0.1/db", "percent-encode"),
        ] {
            let said = parse(&format!("mongodb://uc:{rest}")).await.expect_err(rest).to_string();
            assert!(said.contains(cause) && !said.contains("sesame"), "{said}");
        }
        parse("mongodb://127.0.0.1/db?w=majority&journal=true&readPreference=primary")
            .await
            .expect("as strong as ours");
    }
}
