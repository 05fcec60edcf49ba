//! What a person sees at the start. The lines `S3 endpoint`, `Tables endpoint`, `Admin endpoint` and `Console` are stable:
//! programs read them. Each command works when it is pasted into a shell in any directory.

mod caller;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use console::PublicUrl;
use control::words::{counted, drive_tolerance, shell_word};
use host::devices::SharedDevice;
use host::secrets::KeyOrigin;
use tenancy::AccessKey;
use types::AccessKeyId;

use crate::tls::TlsSummary;

pub(crate) use caller::LocalCaller;

/// What the banner tells.
pub(crate) struct Banner<'a> {
    /// Where S3 listens, if this machine serves clients.
    pub(crate) s3: Option<SocketAddr>,
    /// The address of the website listener, if there is one.
    pub(crate) website: Option<SocketAddr>,
    /// Where tables listen, or why they do not.
    pub(crate) tables: Result<SocketAddr, String>,
    /// Whether the S3 address serves DynamoDB; `None` without tables, or if that is not known.
    pub(crate) is_one_address: Option<bool>,
    /// The keyring's file.
    pub(crate) keyring: &'a Path,
    /// Whether shares replace that file.
    pub(crate) has_shares: bool,
    /// Whether this machine lacks the keyring.
    pub(crate) is_keyring_missing: bool,
    /// Where health and metrics listen, if they do.
    pub(crate) admin: Option<SocketAddr>,
    /// The address that serves the console, if any does.
    pub(crate) console: Option<SocketAddr>,
    /// The console's address behind a proxy.
    pub(crate) console_url: Option<&'a PublicUrl>,
    /// The certificates, if the listeners use TLS.
    pub(crate) tls: Option<&'a TlsSummary>,
    /// The region that clients sign for.
    pub(crate) region: &'a str,
    /// Where metadata is, in words.
    pub(crate) metadata: String,
    /// What to know about it, if anything.
    pub(crate) metadata_warning: Option<String>,
    /// Drives that may be lost before metadata is; `None` when drives do not matter to it.
    pub(crate) metadata_bears: Option<usize>,
    /// The file of keys, if the operator has named one.
    pub(crate) own_credentials: Option<&'a PathBuf>,
    /// Whether root sees the console's Cluster section without a further step.
    pub(crate) is_root_operator: bool,
    /// The form of the commands for this server.
    pub(crate) caller: LocalCaller,
    /// The key to start with.
    pub(crate) key: &'a AccessKey,
    /// The configured keys that have no effect, because the cluster was added as a standby.
    pub(crate) ignored_keys: BTreeSet<AccessKeyId>,
    /// Where it is from.
    pub(crate) origin: KeyOrigin,
    /// Whether the secret may be shown: only where a generated one protects nothing but a trial.
    pub(crate) show_secret: bool,
    /// How new blobs are cut: `3+2`.
    pub(crate) geometry: String,
    /// Drives of the cluster.
    pub(crate) drives: usize,
    /// Those that are not there.
    pub(crate) missing: usize,
    /// Those that were lost, and are being refilled.
    pub(crate) refilled: usize,
    /// Drives that may be lost now before an object is; `None` while the shards are being counted.
    pub(crate) data_bears: Option<usize>,
    /// The device with the most drives of this machine, if it has several.
    pub(crate) shared_device: Option<SharedDevice>,
    pub(crate) unreadable_objects: u64,
    /// Whether there are other machines. Then what the cluster bears, and the keyring that it has, are known only after
    /// this.
    pub(crate) has_others: bool,
    /// What the start found, a sentence each.
    pub(crate) notes: Vec<String>,
}

impl Banner<'_> {
    /// The text, with a newline at its end.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        // Writing to a String does not fail.
        let _ = self.write(&mut text);
        text
    }

    fn write(&self, out: &mut String) -> std::fmt::Result {
        let Some(admin) = self.admin.map(|admin| self.url(admin)) else { return Ok(()) };
        let s3 = self.s3.map(|s3| self.url(s3));
        let none = "none: this machine does not serve clients";
        writeln!(out, "Undercroft {}\n", env!("CARGO_PKG_VERSION"))?;
        writeln!(out, "S3 endpoint:     {}", s3.as_deref().unwrap_or(none))?;
        if s3.is_some() {
            writeln!(out, "Also there:      {}", self.apis_at_s3_address())?;
        }
        match &self.tables {
            Ok(tables) => {
                let purpose = match self.is_one_address {
                    Some(true) => {
                        "the documents endpoint; DynamoDB clients need only the address above"
                    }
                    Some(false) | None => "the documents endpoint, and DynamoDB",
                };
                writeln!(out, "Tables endpoint: {}  ({purpose})", self.url(*tables))?
            }
            Err(why) => writeln!(out, "Tables endpoint: none: {why}")?,
        }
        if let Some(console) = self.console {
            let public = self.console_url.map_or(String::new(), |url| format!("public: {url}/; "));
            let url = self.url(console);
            let key = if self.is_key_ignored() { "an access key" } else { "the access key below" };
            writeln!(out, "Console:         {url}  ({public}sign in with {key})")?;
            if !self.is_root_operator && !self.is_key_ignored() {
                let add = self.caller.command("operator add --root");
                writeln!(out, "                 Root sees its Cluster section after `{add}`")?;
            }
        }
        // Programs take this line for the last of the endpoints.
        writeln!(out, "Admin endpoint:  {admin}  (GET /health, GET /metrics)")?;
        if let Some(website) = self.website {
            writeln!(out, "Websites:        {}", self.url(website))?;
        }
        if let Some(tls) = self.tls {
            writeln!(out, "TLS:             {}", tls.sources)?;
        }
        writeln!(out, "Region:          {}", self.region)?;
        let drives = self.drives;
        writeln!(
            out,
            "Data:            {drives} drive{}, {}; {}",
            plural(drives),
            self.geometry,
            self.bearable()
        )?;
        writeln!(out, "Metadata:        {}", self.metadata)?;
        writeln!(out, "Credentials:     {}", self.credentials_line())?;
        let keyring = match self.has_shares {
            true => "in memory, and as shares on the drives".to_owned(),
            false => self.keyring.display().to_string(),
        };
        writeln!(out, "Keyring:         {keyring} (keep a copy: all data needs it)")?;
        if let Some(s3) = self.s3.filter(|_| !self.is_key_ignored()) {
            writeln!(out, "\nTry{}:\n", self.place_of_commands())?;
            self.write_commands(out, s3)?;
        }
        writeln!(out)?;
        for id in &self.ignored_keys {
            writeln!(
                out,
                "NOTE: the configured access key {id} has no effect: a cluster that was added as a standby takes only stored \
                 keys.\nUse a key of the first primary, or run `undercroft key create --root` at the site that takes writes."
            )?;
        }
        self.write_warnings(out)
    }

    fn is_key_ignored(&self) -> bool {
        self.ignored_keys.contains(&self.key.id)
    }

    fn apis_at_s3_address(&self) -> String {
        match self.is_one_address {
            Some(true) => "DynamoDB, SQS, IAM and STS".to_owned(),
            Some(false) => {
                format!(
                    "SQS, IAM and STS  (`{}` adds DynamoDB)",
                    self.caller.command("one-address on")
                )
            }
            None => "SQS, IAM and STS".to_owned(),
        }
    }

    fn write_warnings(&self, out: &mut String) -> std::fmt::Result {
        let status = self.caller.command("status");
        if self.has_others {
            let shows = "shows the health of the cluster, and how many failures it tolerates.";
            writeln!(out, "NOTE: `{status}` {shows}")?;
            return self.notes.iter().try_for_each(|note| writeln!(out, "NOTE: {note}"));
        }
        if self.is_keyring_missing {
            writeln!(
                out,
                "WARNING: the keyring {} is missing, stale or unreadable; `{status}` says which.\n\
                 Objects and tables cannot be read or written until a current copy is there.",
                self.keyring.display()
            )?;
        }
        if let Some(warning) = &self.metadata_warning {
            writeln!(out, "WARNING: {warning}")?;
        }
        let (lost, unreadable) = (self.missing + self.refilled, self.unreadable_objects);
        if unreadable > 0 {
            writeln!(
                out,
                "WARNING: {} cannot be read until the missing drives return. Nothing is deleted meanwhile.",
                counted(unreadable, "object", "objects")
            )?;
        } else if lost > 0 {
            let state = if self.refilled == 0 { "missing" } else { "missing or being refilled" };
            let verdict = self.left().map_or_else(String::new, |left| {
                format!(" Everything can be read, and the store {}.", drive_tolerance(left, true))
            });
            writeln!(out, "DEGRADED: {lost} of {} drives {state}.{verdict}", self.drives)?;
        } else if self.data_bears == Some(0) {
            writeln!(
                out,
                "WARNING: data has no redundancy: the loss of one drive loses objects permanently."
            )?;
        }
        self.notes.iter().try_for_each(|note| writeln!(out, "NOTE: {note}"))
    }

    fn url(&self, address: SocketAddr) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", reachable(address))
    }

    /// As [`Self::url`], for a shell command whose client verifies the certificate.
    fn client_url(&self, address: SocketAddr) -> String {
        let name = self.tls.and_then(|tls| certified_name(&tls.hosts, reachable(address).ip()));
        let by_name = name.map(|name| format!("https://{name}:{}", address.port()));
        shell_word(&by_name.unwrap_or_else(|| self.url(address)))
    }

    /// Drives that may still be lost now.
    fn left(&self) -> Option<usize> {
        Some(self.data_bears?.min(self.metadata_bears.unwrap_or(usize::MAX)))
    }

    fn bearable(&self) -> String {
        if self.has_others {
            return "counted over all machines".to_owned();
        }
        match (self.left(), self.missing + self.refilled) {
            (None, _) => format!("`{}` shows the fault tolerance", self.caller.command("status")),
            (Some(0), 0) if self.data_bears > Some(0) => {
                "does not tolerate the failure of the drive with the metadata".to_owned()
            }
            (Some(left), lost) => {
                let tolerance = drive_tolerance(left, lost > 0);
                match self.shared_device.as_ref().filter(|it| left > 0 && it.drives > left) {
                    Some(SharedDevice { name, drives }) => {
                        format!("{tolerance}, but {drives} drives share the device {name}")
                    }
                    None => tolerance,
                }
            }
        }
    }

    /// Names no file of the server's own, which may be sealed, or in an image without a shell.
    fn credentials_line(&self) -> String {
        let id = &self.key.id;
        let place = match self.own_credentials {
            Some(file) => format!("it is in {}", file.display()),
            None => format!("`{}` prints it", self.caller.command("secret credentials")),
        };
        match self.origin {
            _ if self.is_key_ignored() => {
                format!("the keys in `{}`", self.caller.command("key list"))
            }
            KeyOrigin::Environment => format!("{id} from the settings"),
            KeyOrigin::File => format!("{id}; {place}"),
            KeyOrigin::Generated => format!("{id}, made just now; {place}"),
        }
    }

    /// Only the server's user on its machine can fetch the secret.
    fn place_of_commands(&self) -> &'static str {
        match (self.show_secret, self.caller.is_in_container) {
            (true, _) => "",
            (false, true) => {
                " (outside this container, put `docker exec NAME` or the like before `undercroft`)"
            }
            (false, false) => " (on this machine, as the server's user)",
        }
    }

    fn write_commands(&self, out: &mut String, s3: SocketAddr) -> std::fmt::Result {
        let secret = match self.show_secret {
            true => shell_word(self.key.secret.expose()),
            false => format!("$({})", self.caller.command("secret access-key")),
        };
        writeln!(out, "  export AWS_ACCESS_KEY_ID={}", shell_word(self.key.id.as_str()))?;
        writeln!(out, "  export AWS_SECRET_ACCESS_KEY={secret}")?;
        writeln!(out, "  export AWS_ENDPOINT_URL={}", self.client_url(s3))?;
        // Version 1 of the AWS CLI and boto3 read only the second variable, and most SDKs only the first.
        writeln!(out, "  export AWS_REGION={0} AWS_DEFAULT_REGION={0}", shell_word(self.region))?;
        if let Some(file) = self.tls.and_then(|tls| tls.ca_bundle.as_ref()) {
            writeln!(out, "  export AWS_CA_BUNDLE={}", shell_word(&file.to_string_lossy()))?;
        }
        writeln!(out, "  aws s3 mb s3://first-bucket")?;
        writeln!(out, "  echo hello | aws s3 cp - s3://first-bucket/hello.txt")?;
        writeln!(out, "  aws s3 ls s3://first-bucket/")?;
        if self.is_one_address == Some(true) {
            writeln!(out, "  aws dynamodb list-tables")?;
        } else if let Ok(tables) = &self.tables {
            writeln!(
                out,
                "  aws dynamodb list-tables --endpoint-url {}",
                self.client_url(*tables)
            )?;
        }
        Ok(())
    }
}

/// The address that a client on this machine can use: listening on every address includes loopback.
fn reachable(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    SocketAddr::new(ip, address.port())
}

/// The first DNS name among a certificate's `hosts`, unless they have `ip`.
fn certified_name(hosts: &[String], ip: IpAddr) -> Option<&str> {
    let is_name = |host: &&str| !host.contains('*') && host.parse::<IpAddr>().is_err();
    let has_ip = hosts.iter().any(|host| host.parse() == Ok(ip));
    hosts.iter().map(String::as_str).find(is_name).filter(|_| !has_ip)
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

#[cfg(test)]
mod tests {
    use tenancy::Secret;
    use types::AccountId;

    use super::*;

    fn text(show_secret: bool, origin: KeyOrigin, missing: usize, parity: usize) -> String {
        text_of(show_secret, origin, [missing, 0], parity)
    }

    fn text_of(
        show_secret: bool,
        origin: KeyOrigin,
        [missing, refilled]: [usize; 2],
        parity: usize,
    ) -> String {
        let key = AccessKey {
            kind: tenancy::CredentialKind::Configured,
            account: AccountId::new(1).expect("small"),
            id: AccessKeyId::new("KEY").expect("valid"),
            secret: Secret::new("the-secret-itself"),
        };
        let banner = Banner {
            website: None,
            s3: Some("0.0.0.0:9000".parse().expect("an address")),
            tables: Ok("0.0.0.0:8000".parse().expect("an address")),
            is_one_address: Some(true),
            keyring: Path::new("keyring.json"),
            has_shares: false,
            is_keyring_missing: false,
            admin: Some("[::1]:9001".parse().expect("an address")),
            console: Some("0.0.0.0:9002".parse().expect("an address")),
            console_url: None,
            tls: None,
            region: "us-east-1",
            metadata: "5 replicas".to_owned(),
            metadata_warning: (parity == 0).then(|| "one store".to_owned()),
            metadata_bears: Some(parity.saturating_sub(missing)),
            own_credentials: None,
            is_root_operator: show_secret,
            caller: LocalCaller {
                program: "undercroft".to_owned(),
                store_flag: "--data /a".to_owned(),
                is_in_container: true,
            },
            key: &key,
            ignored_keys: BTreeSet::new(),
            origin,
            show_secret,
            geometry: "3+2".to_owned(),
            drives: 5,
            missing,
            refilled,
            data_bears: Some(parity.saturating_sub(missing + refilled)),
            shared_device: Some(SharedDevice { name: "sda".to_owned(), drives: 2 }),
            unreadable_objects: if missing > parity { 7 } else { 0 },
            has_others: false,
            notes: vec!["Drive x is missing.".to_owned()],
        };
        banner.text()
    }

    #[test]
    fn programs_find_the_endpoints() {
        let text = text(true, KeyOrigin::Generated, 0, 2);
        let line = |start: &str| text.lines().find(|line| line.starts_with(start)).expect("there");
        assert!(line("S3 endpoint").ends_with("http://127.0.0.1:9000"));
        assert!(line("Tables endpoint").contains("http://127.0.0.1:8000 "));
        assert!(line("Admin endpoint").contains("http://[::1]:9001 "));
        assert!(line("Console").contains("http://127.0.0.1:9002 "));
        assert!(text.contains("the-secret-itself") && text.contains("5 replicas"), "{text}");
        assert!(line("Keyring").contains("keyring.json (keep a copy"));
        assert!(!text.contains("DEGRADED"));
    }

    #[test]
    fn the_commands_set_the_region_for_both_versions_of_the_aws_cli() {
        let text = text(true, KeyOrigin::Generated, 0, 2);
        assert!(text.contains("export AWS_REGION=us-east-1 AWS_DEFAULT_REGION=us-east-1\n"));
    }

    #[test]
    fn the_tolerance_names_a_device_that_has_more_drives_than_may_fail() {
        let shared = "the failure of 1 drive, but 2 drives share the device sda\n";
        let beyond = text(true, KeyOrigin::Generated, 0, 1);
        assert!(beyond.contains(shared), "{beyond}");
        let within = text(true, KeyOrigin::Generated, 0, 2);
        assert!(!within.contains("sda"), "{within}");
    }

    #[test]
    fn secrets_are_shown_only_when_asked_for() {
        for origin in [KeyOrigin::File, KeyOrigin::Environment] {
            assert!(!text(false, origin, 0, 2).contains("the-secret-itself"));
        }
    }

    #[test]
    fn a_server_in_a_container_names_commands_and_no_file_of_keys() {
        let text = text(false, KeyOrigin::Generated, 0, 2);
        for words in [
            "`undercroft secret credentials --data /a`",
            "AWS_SECRET_ACCESS_KEY=$(undercroft secret access-key --data /a)\n",
            "`undercroft operator add --root --data /a`",
            "docker exec",
        ] {
            assert!(text.contains(words), "{words} in:\n{text}");
        }
        assert!(!text.contains("credentials.json"), "{text}");
    }

    #[test]
    fn the_commands_use_a_host_that_the_certificate_has() {
        let hosts = |names: &[&str]| Vec::from_iter(names.iter().map(|name| (*name).to_owned()));
        let ip = IpAddr::V4(Ipv4Addr::LOCALHOST);
        assert_eq!(certified_name(&hosts(&["localhost", "127.0.0.1"]), ip), None);
        let public = hosts(&["*.s3.example.com", "10.0.0.1", "s3.example.com"]);
        assert_eq!(certified_name(&public, ip), Some("s3.example.com"));
    }

    #[test]
    fn what_is_missing_is_said_in_words() {
        assert!(text(false, KeyOrigin::File, 1, 2).contains("the failure of 1 more drive."));
        assert!(text(false, KeyOrigin::File, 3, 2).contains("7 objects cannot be read"));
        let refilled = text_of(false, KeyOrigin::File, [0, 2], 2);
        assert!(refilled.contains("2 of 5 drives missing or being refilled"), "{refilled}");
        assert!(refilled.contains("no further drive failure"), "{refilled}");
        assert!(!refilled.contains("failure of 2"), "{refilled}");
        assert!(text(false, KeyOrigin::File, 0, 0).contains("no redundancy"));
        assert!(text(false, KeyOrigin::File, 0, 2).contains("NOTE: Drive x is missing."));
    }
}
