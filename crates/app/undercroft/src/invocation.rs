//! Reads the command line, the environment and the settings file, and returns the command to run.

use std::ffi::OsString;
use std::path::Path;

use clap::FromArgMatches as _;
use container::{Dialect, HealthProbe, MinioSettings, ProgramCall};
use settings::{EnvironmentVariables, LayerRules, ResolvedSettings, SettingsCatalog};

use crate::cli::{self, Cli, Command};

/// The settings that describe one store, rather than the machine. The environment's other variables apply to any store, as they
/// predate `UNDERCROFT_DATA`.
const STORE_VARIABLES: [&str; 2] = ["meta", "node"];
const STORE_KEYS: [&str; 18] = [
    "meta",
    "node",
    "metadata",
    "metadata-replicas",
    "credentials",
    "keyring",
    "vault-address",
    "vault-token-file",
    "node-url",
    "node-listen",
    "zone",
    "role",
    "join",
    "join-secret",
    "peer",
    "ephemeral",
    "join-token",
    "setup",
];

/// The request of one run of the program.
pub(crate) enum Invocation {
    /// One of our commands, with its settings.
    Own(Box<(Command, ResolvedSettings)>),
    /// A health check under the name `curl`.
    Curl(HealthProbe),
    /// A command under the name `mc`.
    Mc(Vec<String>),
}

/// The command line, with its settings.
pub(crate) fn catalog() -> SettingsCatalog {
    SettingsCatalog::new(cli::command(), "serve")
}

/// Reads this process's invocation.
///
/// # Errors
/// A usage error, the help or the version.
pub(crate) fn read() -> Result<Invocation, clap::Error> {
    let catalog = catalog();
    let args = Vec::from_iter(std::env::args_os());
    parse(&catalog, args.clone()).map_err(|error| cli::with_hint(error, catalog.program(), &args))
}

fn parse(catalog: &SettingsCatalog, args: Vec<OsString>) -> Result<Invocation, clap::Error> {
    let mut environment: EnvironmentVariables = std::env::vars_os().collect();
    let (args, mut warnings, is_minio) = match container::program_call(args)? {
        ProgramCall::Curl(probe) => return Ok(Invocation::Curl(probe)),
        ProgramCall::Mc(words) => return Ok(Invocation::Mc(words)),
        ProgramCall::Own(args) => (args, Vec::new(), false),
        ProgramCall::Server(args) => {
            let (args, warnings) =
                container::as_serve(args, catalog.main_command(), &mut environment)?;
            (args, warnings, true)
        }
    };
    let rules = LayerRules {
        system_dir: Path::new("/etc"),
        named_file_only: &["dev"],
        store_names: &["data", "dir", "config"],
        store_anchor: "meta",
        store_variables: &STORE_VARIABLES,
        store_keys: &STORE_KEYS,
    };
    let mut resolved = catalog.resolve(args, &environment, &rules)?;
    let mut command = Cli::from_arg_matches(&resolved.matches)?.command;
    if let Some(server) = command.server_args() {
        server.keys.locate(&resolved);
        server.is_minio_form = is_minio;
        server.minio = (server.dialect == Dialect::Minio)
            .then(|| MinioSettings::read(&environment))
            .transpose()?;
        warnings.extend(container::unused_keys(&environment).filter(|_| !is_minio));
        let warning = server.keys.minio_warning(server.dialect, server.credentials.is_some());
        warnings.extend(warning.filter(|_| is_minio));
    }
    if let Command::Doctor(doctor) = &mut command {
        let server = &mut doctor.serve.server;
        server.keys.locate(&resolved);
        server.minio = (server.dialect == Dialect::Minio).then(MinioSettings::default);
    }
    resolved.warnings.append(&mut warnings);
    Ok(Invocation::Own(Box::new((command, resolved))))
}
