//! `server DIR...`, MinIO's command line, rewritten as one of `serve`.

use std::ffi::{OsStr, OsString};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches as _};
use settings::{EnvironmentVariables, SettingsCatalog, listen_address, refusal};

use crate::dialect;
use crate::ellipsis::expand;
use crate::variables::{self, ADDRESS, CONSOLE_ADDRESS, CONSOLE_LISTEN, VOLUMES};
use crate::volumes::drive_of;

/// The usual ports of our other listeners, which MinIO's flags may claim.
const OTHER_LISTENERS: [(&str, u16); 2] = [("admin-listen", 9001), ("tables-listen", 8000)];

/// The drive in the image's default command.
const IMAGE_DATA: &str = "/data";

const AFTER_HELP: &str = "\
Examples:
  undercroft server /data --address :9000
  undercroft server '/mnt/drive{1...4}' --certs-dir /certs

It also takes every option of `serve`. See docs/start/from-minio.md.";

/// Run `serve` with MinIO's flags and variables instead of ours.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
struct MinioArgs {
    /// Drives; /data{1...4} means four. [default: MINIO_VOLUMES, else the setting `data`]
    #[arg(value_name = "DIR")]
    dirs: Vec<String>,
    /// Address of the S3 API. [default: MINIO_ADDRESS]
    #[arg(long, value_name = "ADDR:PORT")]
    address: Option<String>,
    /// Address of the console, health checks, metrics and the admin API. [default: MINIO_CONSOLE_ADDRESS]
    #[arg(long, value_name = "ADDR:PORT")]
    console_address: Option<String>,
    /// Serve HTTPS with public.crt and private.key in this directory.
    #[arg(long, short = 'S', value_name = "DIR")]
    certs_dir: Option<PathBuf>,
    /// With --dialect minio, a directory whose folder certs stands for --certs-dir. [default: ~/.minio]
    #[arg(long, short = 'C', value_name = "DIR")]
    config_dir: Option<PathBuf>,

    /// Ignored: ETags are always those of S3.
    #[arg(long, alias = "no-compat", hide = true)]
    compat: bool,

    /// Log only warnings and errors.
    #[arg(long)]
    quiet: bool,
    /// Log in JSON.
    #[arg(long)]
    json: bool,
    /// Ignored: the log never contains secrets.
    #[arg(long)]
    anonymous: bool,

    #[arg(skip)]
    is_dialect: bool,
}

/// The subcommand `server` with MinIO's flags, for the help.
pub fn server_command() -> Command {
    MinioArgs::augment_args(Command::new("server"))
}

/// Rewrites the `args` of `server` for `serve`, and sets our variables in `environment` from MinIO's. Returns the new arguments, and
/// warnings.
///
/// # Errors
/// A usage error, or the help.
pub fn as_serve(
    args: Vec<OsString>,
    serve: &Command,
    environment: &mut EnvironmentVariables,
) -> Result<(Vec<OsString>, Vec<String>), clap::Error> {
    let own = serve.get_arguments().map(|arg| SettingsCatalog::optional(arg.clone()).hide(true));
    let command = server_command().bin_name("undercroft server").args(own);
    let matches = command.try_get_matches_from(args)?;
    let mut minio = MinioArgs::from_arg_matches(&matches)?;
    let mut flags: Vec<_> = serve.get_arguments().flat_map(|arg| given(arg, &matches)).collect();
    let flag = flags.iter().find(|(name, _)| *name == "dialect").and_then(|(_, it)| it.as_deref());
    minio.is_dialect = dialect::is_minio(flag, environment);
    let mut warnings = variables::apply(environment, minio.is_dialect)?;
    minio.find_certificates(environment, &mut warnings);
    let own_admin = flags.iter().find(|(name, _)| *name == "admin-listen");
    let own_admin = own_admin.and_then(|(_, text)| listen_address(text.as_ref()?.to_str()?).ok());
    let translated = minio.flags(environment, own_admin, &mut warnings)?;
    // Our own flag wins over MinIO's, but drives add up.
    let is_open = |name: &str| name == "data" || flags.iter().all(|(own, _)| *own != name);
    let translated: Vec<_> = translated.into_iter().filter(|(name, _)| is_open(name)).collect();
    flags.extend(translated.into_iter().map(|(name, value)| (name, Some(value))));
    let flags = flags.into_iter().map(|(name, value)| {
        let mut flag = OsString::from(format!("--{name}"));
        flag.extend(value.iter().flat_map(|value| [OsStr::new("="), value]));
        flag
    });
    Ok((["undercroft".into(), "serve".into()].into_iter().chain(flags).collect(), warnings))
}

/// Each use of `arg` on the command line, with its value unless it is a switch.
fn given<'a>(arg: &'a Arg, matches: &ArgMatches) -> Vec<(&'a str, Option<OsString>)> {
    let id = arg.get_id().as_str();
    let is_given = matches.value_source(id) == Some(ValueSource::CommandLine);
    let Some(long) = arg.get_long().filter(|_| is_given) else { return Vec::new() };
    let values = matches.get_raw(id).into_iter().flatten();
    values.map(|value| (long, arg.get_action().takes_values().then(|| value.into()))).collect()
}

impl MinioArgs {
    /// MinIO serves HTTPS as soon as its folder has a certificate.
    fn find_certificates(
        &mut self,
        environment: &EnvironmentVariables,
        warnings: &mut Vec<String>,
    ) {
        let at_home = environment.get("HOME").map(|home| Path::new(home).join(".minio"));
        let dir = self.config_dir.take().or(at_home).map(|dir| dir.join("certs"));
        match dir.filter(|dir| self.certs_dir.is_none() && dir.join("public.crt").exists()) {
            Some(dir) if self.is_dialect => self.certs_dir = Some(dir),
            Some(dir) => warnings.push(format!(
                "the certificate in {} is not used: give --certs-dir, or `--dialect minio`",
                dir.display()
            )),
            None => {}
        }
    }

    /// The flags of `serve` with the same meaning. `own_admin` is the value of our flag `--admin-listen`.
    fn flags(
        self,
        environment: &EnvironmentVariables,
        own_admin: Option<SocketAddr>,
        warnings: &mut Vec<String>,
    ) -> Result<Vec<(&'static str, OsString)>, clap::Error> {
        let variable =
            |name| environment.get(name).map(|value| value.to_string_lossy().into_owned());
        let mut dirs = self.dirs;
        let is_default = dirs.is_empty();
        if is_default {
            dirs.extend(
                variable(VOLUMES).unwrap_or_default().split_whitespace().map(str::to_owned),
            );
        }
        // The image's default command must not put the store into an anonymous volume while the variable names another place.
        let is_set = |text: String| !text.is_empty();
        if (is_default || dirs == [IMAGE_DATA]) && variable("UNDERCROFT_DATA").is_some_and(is_set) {
            dirs.clear();
        }
        let mut flags = Vec::new();
        for dir in &dirs {
            flags.extend(
                drives(dir)?
                    .into_iter()
                    .map(|dir| ("data", drive_of(dir.into(), self.is_dialect).into())),
            );
        }
        let (mut ports, mut console) = (Vec::new(), None);
        for (name, flag, text, fallback) in [
            ("s3-listen", "--address", self.address, ADDRESS),
            ("admin-listen", "--console-address", self.console_address, CONSOLE_ADDRESS),
        ] {
            let place = if text.is_some() { flag } else { fallback };
            let Some(text) = text.or_else(|| variable(fallback)) else { continue };
            // A compose file's list form passes the quotes of `":9001"` on.
            let address = listen_address(text.trim_matches(['"', '\'']))
                .map_err(|why| refusal(format!("invalid value {text:?} for {place}: {why}")))?;
            ports.push(address.port());
            console = console.or((fallback == CONSOLE_ADDRESS).then_some(address));
            flags.push((name, address.to_string().into()));
        }
        if let Some(address) = console.filter(|_| !variable(CONSOLE_LISTEN).is_some_and(is_set)) {
            // With its own flag the admin listener stays private, unless it has this port anyway.
            let is_apart = own_admin.is_some_and(|admin| admin.port() != address.port());
            let place = if is_apart { address.to_string() } else { "admin".to_owned() };
            flags.push(("console-listen", place.into()));
        }
        for (name, port) in OTHER_LISTENERS {
            let variable = format!("UNDERCROFT_{}", name.to_uppercase().replace('-', "_"));
            let set =
                environment.get(&variable).and_then(|text| listen_address(text.to_str()?).ok());
            let port = set.map_or(port, |address| address.port());
            if port != 0 && ports.contains(&port) && flags.iter().all(|(own, _)| *own != name) {
                flags.push((name, "127.0.0.1:0".into()));
            }
        }
        flags.extend(self.certs_dir.into_iter().flat_map(|dir| certificate(&dir, warnings)));
        flags.extend(self.quiet.then(|| ("log-level", "warn".into())));
        flags.extend(self.json.then(|| ("log-format", "json".into())));
        Ok(flags)
    }
}

fn certificate(dir: &Path, warnings: &mut Vec<String>) -> Vec<(&'static str, OsString)> {
    let (cert, key) = (dir.join("public.crt"), dir.join("private.key"));
    if cert.try_exists().unwrap_or(true) {
        return vec![("tls-cert", cert.into()), ("tls-key", key.into())];
    }
    warnings.push(format!("--certs-dir has no effect: {} has no public.crt", dir.display()));
    Vec::new()
}

fn drives(dir: &str) -> Result<Vec<String>, clap::Error> {
    if dir.contains("://") {
        return Err(refusal(
            "a URL names a drive of a distributed MinIO, and `server` takes only directories of this machine. \
             For tests, run one server on local directories, as in `server /data`. For a cluster, start the first \
             machine with --node-url and let the others join (docs/operate/cluster.md)",
        ));
    }
    expand(dir).map_err(|why| refusal(format!("invalid directory {dir:?}: {why}")))
}

#[cfg(test)]
mod tests {
    use clap::ArgAction;

    use super::*;
    use crate::words;

    fn rewritten(line: &str, variables: &[(&str, &str)]) -> Result<String, String> {
        let serve = Command::new("serve")
            .arg(Arg::new("data").long("data").required(true).action(ArgAction::Append))
            .arg(Arg::new("admin").long("admin-listen"))
            .arg(Arg::new("level").long("log-level").default_value("info"))
            .arg(Arg::new("tls").long("tls").action(ArgAction::SetTrue));
        let mut environment = variables.iter().copied().collect();
        let rewritten = as_serve(words(&format!("minio {line}")), &serve, &mut environment);
        let (args, _) = rewritten.map_err(|error| error.to_string())?;
        Ok(args[2..].join(OsStr::new(" ")).to_string_lossy().into_owned())
    }

    #[test]
    fn flags_of_minio_become_ours() {
        for (line, flags) in [
            ("/d{1...2} --json", "--data=/d1 --data=/d2 --log-format=json"),
            (
                "--console-address \":9090\" /d",
                "--data=/d --admin-listen=0.0.0.0:9090 --console-listen=admin",
            ),
            (
                "--console-address :2 --admin-listen :1",
                "--admin-listen=:1 --console-listen=0.0.0.0:2",
            ),
            ("/d --address :9001", "--data=/d --s3-listen=0.0.0.0:9001 --admin-listen=127.0.0.1:0"),
            ("--tls /d --quiet --log-level debug", "--log-level=debug --tls --data=/d"),
        ] {
            assert_eq!(rewritten(line, &[]).as_deref(), Ok(flags));
        }
        let flags = rewritten("--console-address :1", &[("MINIO_BROWSER", "off")]);
        assert_eq!(flags.as_deref(), Ok("--admin-listen=0.0.0.0:1"));
        let flags = rewritten("", &[(VOLUMES, "/a /b"), (ADDRESS, "localhost:1")]);
        assert_eq!(flags.as_deref(), Ok("--data=/a --data=/b --s3-listen=127.0.0.1:1"));
    }

    #[test]
    fn our_variable_overrides_the_default_drive_of_the_image() {
        let variables = [("UNDERCROFT_DATA", "/mnt/a"), (VOLUMES, "/b")];
        for (line, flags) in [("/data", ""), ("", ""), ("/export", "--data=/export")] {
            assert_eq!(rewritten(line, &variables).as_deref(), Ok(flags));
        }
    }

    #[test]
    fn refusals_say_what_to_do() {
        for (line, advice) in [
            ("http://minio{1...4}/data", "let the others join"),
            ("/d{1..4}", "three dots"),
            ("/d --address 9000", "for --address: give an address"),
            ("/d --adress :1", "--address"),
        ] {
            let error = rewritten(line, &[]).expect_err(line);
            assert!(error.contains(advice), "{error}");
        }
    }
}
