//! `undercroft check`: its flags, its progress on a terminal and its exit codes. The check itself is in `control::check`.

use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use control::check::{self, Document, DriveProgress, KeyringFile, NOT_CHECKED};
use types::units::ByteSize;

use crate::output::{self, WithText};
use crate::places::keyring_at;
use crate::store::StoreArgs;

const EXIT_CODES: &str = "\
Exit codes:
  0  clean
  1  something is damaged, and every object can be read
  2  bytes of objects or items of tables are lost, or records are wrong
  3  not checked: the report says why

The store must be stopped. Nothing is changed on its drives.";

/// `check`: where the store is, as for `serve` or `dev`.
#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub struct CheckArgs {
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    /// Keyring file, if `serve` uses --keyring.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_KEYRING")]
    pub(crate) keyring: Option<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Prints what is wrong with a command line. The exit code is clap's, except for `check`, where 2 means lost data.
pub fn usage(error: &clap::Error) -> ExitCode {
    // A closed standard error leaves no place to report to.
    let _ = error.print();
    let is_check = std::env::args_os().nth(1).is_some_and(|name| name == "check");
    match error.exit_code() {
        0 => ExitCode::SUCCESS,
        _ if is_check => ExitCode::from(NOT_CHECKED),
        code => ExitCode::from(u8::try_from(code).unwrap_or(1)),
    }
}

/// Checks the store, prints the report and returns one of [`EXIT_CODES`].
pub fn run(args: CheckArgs) -> ExitCode {
    let document = args.store.resolve().map_or_else(Document::unchecked, |place| {
        let default = keyring_at(&place.mode, &place.meta);
        let keyring =
            args.keyring.as_deref().map_or(KeyringFile::Default(&default), KeyringFile::Named);
        check::stopped(&place, keyring, &show_progress)
    });
    if let Err(error) =
        output::print(&WithText { reply: &document, text: document.text() }, args.json)
    {
        eprintln!("undercroft: the report cannot be printed: {error:#}");
        return ExitCode::from(NOT_CHECKED);
    }
    ExitCode::from(document.exit_code())
}

fn show_progress(DriveProgress { number, total, path, bytes, is_done }: DriveProgress<'_>) {
    if std::io::stderr().is_terminal() {
        let end = if is_done { "\n" } else { "" };
        eprint!(
            "\rDrive {number} of {total}, {}: {:>10} read {end}",
            path.display(),
            ByteSize(bytes)
        );
    }
}
