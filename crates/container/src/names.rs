//! The names under which old compose files call programs in the image: `minio`, `mc` and `curl`.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

use settings::refusal;

use crate::probe::HealthProbe;

const HEALTH_PATHS: [&str; 7] = [
    "/minio/health/live",
    "/minio/health/ready",
    "/minio/health/cluster",
    "/minio/health/cluster/read",
    "/livez",
    "/readyz",
    "/health",
];

/// Options of curl that do not change the verdict of a health check.
const CURL_SWITCHES: [&str; 6] =
    ["--fail", "--silent", "--show-error", "--insecure", "--head", "--location"];
const CURL_LETTERS: &str = "fsSkILiq";
const CURL_LIMITS: [&str; 4] = ["-m", "--max-time", "--connect-timeout", "--retry"];

const NO_CURL: &str = "this is Undercroft, not curl: it only answers health checks on loopback, such as \
                       `curl -f http://localhost:9000/minio/health/live`. `undercroft health` does the same";
const NO_MC: &str = "this is Undercroft, not mc: it only answers `mc ready local`. To make buckets at the \
                     start, set UNDERCROFT_BUCKETS; for all else, use an S3 client from another image";

/// The meaning of a command line. Each list of arguments begins with the program's name.
#[derive(Debug, PartialEq, Eq)]
pub enum ProgramCall {
    /// One of our own commands.
    Own(Vec<OsString>),
    /// `server`, with that word removed.
    Server(Vec<OsString>),
    /// A health check in curl's form.
    Curl(HealthProbe),
}

/// Classifies `args` by the name of the program, or by a first argument that names one.
///
/// # Errors
/// When they ask `mc` or `curl` for more than a health check.
pub fn program_call(mut args: Vec<OsString>) -> Result<ProgramCall, clap::Error> {
    let name_at = |args: &[OsString], at: usize| {
        let name = Path::new(args.get(at)?).file_name()?;
        ["minio", "mc", "curl"].into_iter().find(|known| name == *known)
    };
    if name_at(&args, 0).is_none() && name_at(&args, 1).is_some() {
        args.remove(0);
    }
    let words: Vec<_> = args.iter().skip(1).map(|arg| arg.to_string_lossy()).collect();
    let words: Vec<&str> = words.iter().map(AsRef::as_ref).collect();
    let command = words.iter().enumerate().find(|(_, word)| !word.starts_with('-'));
    match (name_at(&args, 0), command) {
        (Some("curl"), _) => curl(&words).map(ProgramCall::Curl).ok_or_else(|| refusal(NO_CURL)),
        (Some("mc"), Some((_, &"ready"))) => {
            Ok(ProgramCall::Own(vec!["undercroft".into(), "health".into()]))
        }
        (Some("mc"), _) => Err(refusal(NO_MC)),
        (_, Some((at, &"server"))) => {
            args.remove(at + 1);
            Ok(ProgramCall::Server(args))
        }
        _ => Ok(ProgramCall::Own(args)),
    }
}

fn curl(words: &[&str]) -> Option<HealthProbe> {
    let (mut words, mut probe) = (words.iter().copied(), None);
    while let Some(word) = words.next() {
        let letters = word.strip_prefix('-');
        if CURL_LIMITS.contains(&word) {
            words.next()?.parse::<f64>().ok()?;
        } else if ["-o", "--output"].contains(&word) {
            words.next().filter(|file| *file == "/dev/null")?;
        } else if letters.is_none() && probe.is_none() {
            probe = Some(health_url(word)?);
        } else if !CURL_SWITCHES.contains(&word)
            && !letters?.chars().all(|c| CURL_LETTERS.contains(c))
        {
            return None;
        }
    }
    probe
}

fn health_url(url: &str) -> Option<HealthProbe> {
    let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
    let is_tls = ["http", "https"].contains(&scheme).then_some(scheme == "https")?;
    let (authority, path) = rest.split_at(rest.find('/')?);
    let path = HEALTH_PATHS.into_iter().find(|known| *known == path)?;
    let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (authority, if is_tls { 443 } else { 80 }),
    };
    let ip: IpAddr = match host {
        "localhost" | "0.0.0.0" => Ipv4Addr::LOCALHOST.into(),
        host => host.trim_matches(['[', ']']).parse().ok()?,
    };
    ip.is_loopback().then_some(HealthProbe { address: SocketAddr::new(ip, port), is_tls, path })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::words;

    fn call(line: &str) -> Result<ProgramCall, String> {
        program_call(words(line)).map_err(|error| error.to_string())
    }

    #[test]
    fn names_select_the_command() {
        assert_eq!(
            call("/bin/minio --quiet server /d"),
            Ok(ProgramCall::Server(words("/bin/minio --quiet /d")))
        );
        assert_eq!(call("undercroft minio server /d"), Ok(ProgramCall::Server(words("minio /d"))));
        assert_eq!(call("mc ready local"), Ok(ProgramCall::Own(words("undercroft health"))));
        let own = "undercroft tenant create server";
        assert_eq!(call(own), Ok(ProgramCall::Own(words(own))));
        assert!(call("mc mb local/a").expect_err("no mc").contains("UNDERCROFT_BUCKETS"));
    }

    #[test]
    fn curl_takes_only_health_checks_on_loopback() {
        let probe = |address: &str, is_tls, path| {
            Ok(ProgramCall::Curl(HealthProbe {
                address: address.parse().expect("valid"),
                is_tls,
                path,
            }))
        };
        let live = "/minio/health/live";
        assert_eq!(
            call(&format!("curl -f http://localhost:9000{live}")),
            probe("127.0.0.1:9000", false, live)
        );
        let line = "curl -fsSk https://[::1]/readyz -m 2 -o /dev/null --silent";
        assert_eq!(call(line), probe("[::1]:443", true, "/readyz"));
        for rest in [
            "",
            "http://192.0.2.1/readyz",
            "http://localhost@example.com/readyz",
            "ftp://localhost/readyz",
            "localhost/bucket",
            "-X POST localhost/readyz",
            "-o file localhost/readyz",
            "localhost/readyz localhost/livez",
        ] {
            assert!(call(&format!("curl {rest}")).expect_err(rest).contains("not curl"));
        }
    }
}
