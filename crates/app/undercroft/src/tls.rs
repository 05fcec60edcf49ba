//! The TLS options of the command line, what the banner says about them, and the warning for listeners without TLS.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::bail;
use clap::Args;
use front::tls::{AcmeOptions, PemFiles, PreferredHttp, Tls, TlsOptions};
use outbound::ProxyRules;
use runtime::disk::Disk;

/// The directory for keys and certificates, inside the metadata directory.
const DIRECTORY: &str = "tls";

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// Options of TLS. They apply to all listeners for clients and operators.
#[derive(Clone, Debug, Args)]
pub(crate) struct TlsArgs {
    /// Serve HTTPS with this PEM certificate chain.
    ///
    /// It applies to all listeners, and reloads when it changes. With several, a client gets the one for the name it
    /// requests, else the first.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_TLS_CERT", value_delimiter = ',')]
    tls_cert: Vec<PathBuf>,
    /// PEM private key of each --tls-cert, in the same order. [default: the key in the certificate's file]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_TLS_KEY", value_delimiter = ',')]
    tls_key: Vec<PathBuf>,
    /// Serve HTTPS with a generated private CA.
    ///
    /// The certificate covers localhost, the listen addresses, the host name and each --domain. The server prints the
    /// file that clients must trust.
    #[arg(long, env = "UNDERCROFT_TLS_SELF_SIGNED")]
    tls_self_signed: bool,
    /// Additional DNS name or IP address for --tls-self-signed.
    #[arg(long, value_name = "NAME", env = "UNDERCROFT_TLS_NAME", value_delimiter = ',', value_parser = name_or_address)]
    tls_name: Vec<String>,
    /// Prefer HTTP/2 for S3 over TLS, as the other listeners do.
    ///
    /// This slows uploads that wait for `100 Continue`.
    #[arg(long, env = "UNDERCROFT_S3_PREFER_HTTP2")]
    s3_prefer_http2: bool,
    /// Get and renew an ACME certificate for this name.
    ///
    /// The CA must reach a listener on port 443, or --acme-http-listen on port 80.
    #[arg(long, value_name = "NAME", env = "UNDERCROFT_ACME_DOMAIN", value_delimiter = ',', value_parser = acme_domain)]
    acme_domain: Vec<String>,
    /// Accept the CA's terms of service; required with --acme-domain.
    #[arg(long, env = "UNDERCROFT_ACME_AGREE_TOS")]
    acme_agree_tos: bool,
    /// Contact address for a new ACME account.
    #[arg(long, value_name = "ADDRESS", env = "UNDERCROFT_ACME_EMAIL", requires = "acme_domain")]
    acme_email: Option<String>,
    /// Directory URL of the ACME CA.
    #[arg(long, value_name = "URL", env = "UNDERCROFT_ACME_DIRECTORY", default_value = LETS_ENCRYPT)]
    acme_directory: String,
    /// PEM root certificate of a private ACME server. [default: the system's CAs]
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_ACME_CA", requires = "acme_domain")]
    acme_ca: Option<PathBuf>,
    /// Answer HTTP-01 challenges at this address. [default: TLS-ALPN-01 on the TLS listeners]
    #[arg(
        long,
        value_name = "ADDR:PORT",
        env = "UNDERCROFT_ACME_HTTP_LISTEN",
        requires = "acme_domain",
        value_parser = settings::listen_address
    )]
    pub(crate) acme_http_listen: Option<SocketAddr>,
}

impl TlsArgs {
    /// `None` without TLS. `names` are those of this machine, for a self-signed certificate.
    ///
    /// # Errors
    /// When the options contradict each other.
    pub(crate) fn options(
        &self,
        meta: &Path,
        mut names: BTreeSet<String>,
        proxies: ProxyRules,
    ) -> anyhow::Result<Option<TlsOptions>> {
        let (files, acme) = (self.files()?, self.acme(proxies)?);
        // The self-signed certificate serves until the ACME CA has issued one.
        if self.tls_self_signed || acme.is_some() {
            names.extend(self.tls_name.iter().chain(&self.acme_domain).cloned());
        } else if !self.tls_name.is_empty() {
            bail!("--tls-name adds a name to the self-signed certificate: add --tls-self-signed");
        } else if files.is_empty() {
            return Ok(None);
        } else {
            names.clear();
        }
        Ok(Some(TlsOptions {
            files,
            acme,
            self_signed_names: names.into_iter().collect(),
            directory: std::path::absolute(meta.join(DIRECTORY))?,
        }))
    }

    pub(crate) fn s3_http(&self) -> PreferredHttp {
        if self.s3_prefer_http2 { PreferredHttp::Http2 } else { PreferredHttp::Http1 }
    }

    /// The operator's certificates.
    pub(crate) fn files(&self) -> anyhow::Result<Vec<PemFiles>> {
        let chains = &self.tls_cert;
        let keys = if self.tls_key.is_empty() { chains } else { &self.tls_key };
        if keys.len() != chains.len() {
            let (chains, keys) = (chains.len(), keys.len());
            bail!(
                "there are {chains} --tls-cert and {keys} --tls-key; give one key for each certificate, in the same order"
            );
        }
        let pairs = chains.iter().cloned().zip(keys.iter().cloned());
        Ok(pairs.map(|(chain, key)| PemFiles { chain, key }).collect())
    }

    fn acme(&self, proxies: ProxyRules) -> anyhow::Result<Option<AcmeOptions>> {
        let url = &self.acme_directory;
        if self.acme_domain.is_empty() {
            return Ok(None);
        }
        if !url.starts_with("https://") {
            bail!("--acme-directory must be an https:// URL, not {url}");
        }
        if !self.acme_agree_tos {
            bail!(
                "the CA at {url} requires consent to its terms of service: read them, then add --acme-agree-tos"
            );
        }
        Ok(Some(AcmeOptions {
            domains: BTreeSet::from_iter(self.acme_domain.clone()).into_iter().collect(),
            email: self.acme_email.clone(),
            directory_url: url.clone(),
            root_file: self.acme_ca.clone(),
            proxies,
            http_listen: self.acme_http_listen,
        }))
    }
}

/// The names and addresses by which clients may reach a machine that listens at `addresses` and serves `domains`.
pub(crate) fn machine_names(
    addresses: impl Iterator<Item = SocketAddr>,
    domains: &[String],
    disk: &dyn Disk,
) -> BTreeSet<String> {
    let mut names = BTreeSet::from(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
    let addresses = addresses.map(|address| address.ip()).filter(|ip| !ip.is_unspecified());
    names.extend(addresses.map(|ip| ip.to_string()));
    names.extend(host_name(disk));
    // A `--domain` may have a port.
    let domains = domains.iter().filter_map(|domain| dns_name(domain.split(':').next()?));
    names.extend(domains.flat_map(|domain| [format!("*.{domain}"), domain]));
    names
}

fn host_name(disk: &dyn Disk) -> Option<String> {
    let mut bytes = [0; 256];
    let file = disk.open(Path::new("/proc/sys/kernel/hostname"), false).ok()?;
    let len = file.read_at(&mut bytes, 0).ok()?;
    dns_name(std::str::from_utf8(bytes.get(..len)?).ok()?.trim())
}

/// `text` in lower case, if it is a DNS name.
fn dns_name(text: &str) -> Option<String> {
    let name = text.trim_matches('.');
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_allowed);
    let is_name = name.split('.').all(is_label) && name.parse::<IpAddr>().is_err();
    is_name.then(|| name.to_ascii_lowercase())
}

fn name_or_address(text: &str) -> Result<String, &'static str> {
    let address = text.parse::<IpAddr>().ok().map(|address| address.to_string());
    address.or_else(|| dns_name(text)).ok_or("give a DNS name or an IP address, without a port")
}

fn acme_domain(text: &str) -> Result<String, &'static str> {
    dns_name(text)
        .ok_or("give a DNS name; a certificate for a wildcard or an address needs --tls-cert")
}

/// What the banner says about TLS.
pub(crate) struct TlsSummary {
    /// Where the certificates come from.
    pub(crate) sources: String,
    /// The file that clients must trust, if the default certificate is the self-signed one.
    pub(crate) ca_bundle: Option<PathBuf>,
    /// The hosts for which the default certificate is valid, or will be once ACME has issued it.
    pub(crate) hosts: Vec<String>,
}

impl TlsSummary {
    pub(crate) fn new(args: &TlsArgs, tls: &Tls) -> Self {
        let mut sources: Vec<_> =
            args.tls_cert.iter().map(|path| path.display().to_string()).collect();
        if !args.acme_domain.is_empty() {
            sources.push(format!("ACME for {}", args.acme_domain.join(", ")));
        }
        let ca_file = tls.self_signed_ca_file();
        let ca_bundle = ca_file.clone().filter(|_| sources.is_empty());
        sources
            .extend(ca_file.map(|file| format!("self-signed, clients trust {}", file.display())));
        let hosts = match args.tls_cert.is_empty() && !args.acme_domain.is_empty() {
            true => args.acme_domain.clone(),
            false => {
                tls.certificates().list().into_iter().take(1).flat_map(|it| it.names).collect()
            }
        };
        Self { sources: sources.join("; "), ca_bundle, hosts }
    }
}

/// One warning for all `listeners` without TLS that other machines can reach.
pub(crate) fn exposure_warning<const N: usize>(
    listeners: [(&str, Option<SocketAddr>); N],
) -> Option<String> {
    let exposed = listeners.into_iter().filter_map(|(name, address)| {
        let address = address.filter(|address| !address.ip().to_canonical().is_loopback())?;
        Some(format!("{name} on {address}"))
    });
    let exposed = exposed.collect::<Vec<_>>().join(", ");
    (!exposed.is_empty()).then(|| {
        format!(
            "no TLS for {exposed}: anyone on the network path can read and alter the traffic. Add --tls-cert, --acme-domain or \
             --tls-self-signed, unless only a TLS proxy can reach these addresses"
        )
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use runtime::disk::SimDisk;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        tls: TlsArgs,
    }

    fn config(options: &str) -> Result<Line, clap::Error> {
        Line::try_parse_from(["undercroft"].into_iter().chain(options.split_whitespace()))
    }

    #[test]
    fn keys_pair_up_with_certificates() {
        let files = |options| config(options).expect("parsed").tls.files().ok();
        let pair = |chain: &str, key: &str| PemFiles { chain: chain.into(), key: key.into() };
        let two = files("--tls-cert a --tls-key b --tls-cert c --tls-key d");
        assert_eq!(two, Some(vec![pair("a", "b"), pair("c", "d")]));
        assert_eq!(files("--tls-cert a"), Some(vec![pair("a", "a")]));
        assert_eq!(files("--tls-cert a,c --tls-key b"), None);
        assert_eq!(files("--tls-key b"), None);
    }

    #[test]
    fn acme_needs_consent_and_plain_names() {
        let acme = |options| config(options).expect("parsed").tls.acme(ProxyRules::default());
        let refusal = acme("--acme-domain s3.test").expect_err("no consent").to_string();
        assert!(refusal.ends_with("add --acme-agree-tos"), "{refusal}");
        let options = acme("--acme-domain S3.test.,s3.test --acme-agree-tos").expect("usable");
        assert_eq!(options.expect("on").domains, ["s3.test"]);
        assert!(config("--acme-domain *.s3.test").is_err());
        assert!(config("--acme-domain 192.0.2.1").is_err());
    }

    #[test]
    fn the_self_signed_certificate_covers_addresses_and_domains() {
        let names = |options| {
            let addresses =
                [([192, 0, 2, 1], 1), ([0, 0, 0, 0], 2)].into_iter().map(SocketAddr::from);
            let names =
                machine_names(addresses, &["S3.test:9000".to_owned()], &SimDisk::new(1 << 20, 1));
            let options = config(options).expect("parsed").tls.options(
                Path::new("/meta"),
                names,
                ProxyRules::default(),
            );
            options.expect("usable").map(|options| options.self_signed_names.join(" "))
        };
        let all = "*.s3.test 127.0.0.1 192.0.2.1 2001:db8::1 ::1 localhost s3.test";
        assert_eq!(names("--tls-self-signed --tls-name 2001:DB8::1").as_deref(), Some(all));
        assert_eq!(names("--tls-cert a").as_deref(), Some(""));
        assert_eq!(names(""), None);
    }

    #[test]
    fn only_listeners_beyond_loopback_are_warned_of() {
        let warning = |s3: &str, admin: &str| {
            exposure_warning([
                ("S3", s3.parse().ok()),
                ("tables", None),
                ("admin", admin.parse().ok()),
            ])
        };
        assert_eq!(warning("127.0.0.2:1", "[::1]:2"), None);
        let both = warning("0.0.0.0:1", "192.0.2.1:2").expect("a warning");
        assert!(both.starts_with("no TLS for S3 on 0.0.0.0:1, admin on 192.0.2.1:2: "), "{both}");
    }
}
