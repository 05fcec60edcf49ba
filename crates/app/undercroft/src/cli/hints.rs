//! Hints for the commands and flags that users know from other servers. clap only finds names that are spelled alike.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use control::words::shell_word;

/// Words that are no commands, and the hint for each.
const COMMAND_HINTS: &[(&[&str], &str)] = &[
    (&["version"], "`undercroft --version` prints the version"),
    (
        &["start", "run", "up", "daemon"],
        "`undercroft dev` starts a trial, and `undercroft serve --data DIR` serves your drives",
    ),
    (
        &["stop", "restart", "shutdown", "down"],
        "stop the server with Ctrl-C or SIGTERM, or through its service manager",
    ),
    (&["info", "stats"], "`undercroft status` describes the cluster"),
    (
        &["backup", "restore"],
        "see `undercroft meta backup --help` and `undercroft meta restore --help`",
    ),
    (&["keyring"], "`undercroft key save FILE` saves the keyring; see `undercroft key --help`"),
    (
        &["credentials", "password", "login"],
        "`undercroft secret credentials` prints root's key, and `undercroft key create --user NAME` makes a user's",
    ),
    (&["console", "ui", "web"], "the server serves the console, by default on port 9002"),
    (
        &["ls", "cp", "rm", "s3", "bucket", "buckets", "table", "tables", "queue", "queues"],
        "use the console or a client such as the AWS CLI for buckets, tables and queues; see docs/start/clients.md",
    ),
];

const ADDRESSES: &[&str] = &["--port", "-p", "--address", "--addr", "--listen", "--bind", "--host"];
const DIRECTORIES: &[&str] =
    &["--data", "--dir", "--data-dir", "--datadir", "--path", "--drive", "--disk", "--volume"];

/// A hint for flags that a command lacks. The first one counts whose `own` flag the command has.
struct FlagHint {
    wrong: &'static [&'static str],
    own: &'static str,
    text: &'static str,
}

const FLAG_HINTS: &[FlagHint] = &[
    FlagHint { wrong: ADDRESSES, own: "address", text: "set the address as in --address :9000" },
    FlagHint {
        wrong: ADDRESSES,
        own: "s3-listen",
        text: "set the address as in --s3-listen 127.0.0.1:9000, or --s3-listen :9000 for all interfaces",
    },
    FlagHint {
        wrong: &["--console-address", "--console-port"],
        own: "console-listen",
        text: "set the console's address as in --console-listen 127.0.0.1:9002",
    },
    FlagHint {
        wrong: &["--certs-dir", "--cert", "--ssl", "--tls", "--https"],
        own: "tls-cert",
        text: "use --tls-cert FILE with --tls-key FILE, or --tls-self-signed",
    },
    FlagHint {
        wrong: &["--user", "--password", "--root-user", "--root-password", "--secret-key"],
        own: "credentials",
        text: "set root's key in UNDERCROFT_ACCESS_KEY_ID and UNDERCROFT_SECRET_ACCESS_KEY",
    },
    FlagHint {
        wrong: &["--verbose", "-v", "--debug", "--quiet", "-q"],
        own: "log-level",
        text: "use --log-level debug or --log-level warn",
    },
    FlagHint { wrong: DIRECTORIES, own: "data", text: "name each drive with --data DIR" },
    FlagHint {
        wrong: DIRECTORIES,
        own: "dir",
        text: "`dev` keeps all data in --dir DIR; `undercroft serve --data DIR` serves your drives",
    },
    FlagHint {
        wrong: &["--endpoint", "--endpoint-url", "--url", "--host", "--port", "--address"],
        own: "meta",
        text: "this command uses no network address: run it on a machine of the cluster, and choose a server with --data DIR",
    },
];

/// Replaces the tips of `error` if a better one is known. `args` begin with the name of the `program`.
pub(crate) fn with_hint(
    mut error: clap::Error,
    program: &Command,
    args: &[OsString],
) -> clap::Error {
    let Some(hint) = hint(&error, program, args) else { return error };
    error.remove(ContextKind::SuggestedArg);
    error.remove(ContextKind::SuggestedSubcommand);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
    error
}

fn hint(error: &clap::Error, program: &Command, args: &[OsString]) -> Option<String> {
    let first = args.get(1)?.to_str()?;
    let mut command = program;
    for word in args.iter().skip(1) {
        let Some(inner) = command.find_subcommand(word) else { break };
        command = inner;
    }
    match error.kind() {
        ErrorKind::InvalidSubcommand => {
            let (_, hint) = COMMAND_HINTS.iter().find(|(words, _)| words.contains(&first))?;
            Some((*hint).to_owned())
        }
        ErrorKind::UnknownArgument => {
            let ContextValue::String(word) = error.get(ContextKind::InvalidArg)? else {
                return None;
            };
            if word.starts_with('-') { flag_hint(command, word) } else { operand_hint(first, word) }
        }
        _ => None,
    }
}

fn flag_hint(command: &Command, flag: &str) -> Option<String> {
    let has = |own: &str| command.get_arguments().any(|arg| arg.get_long() == Some(own));
    let hint = FLAG_HINTS.iter().find(|hint| hint.wrong.contains(&flag) && has(hint.own))?;
    Some(hint.text.to_owned())
}

fn operand_hint(command: &str, operand: &str) -> Option<String> {
    let dir = shell_word(operand);
    match command {
        "serve" => Some(format!(
            "name each drive as in --data {dir}; `undercroft server` takes MinIO's command line"
        )),
        "dev" => Some(format!("name the directory as in --dir {dir}")),
        "init" | "join" => Some(format!("name each drive as in --data {dir}")),
        "status" | "doctor" | "check" => {
            Some(format!("name a drive as in --data {dir}, or the directory of `dev` with --dir"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(line: &str) -> String {
        let args = Vec::from_iter(format!("undercroft {line}").split(' ').map(OsString::from));
        let program = crate::cli::command();
        let error = program.clone().try_get_matches_from(&args).expect_err(line);
        with_hint(error, &program, &args).to_string()
    }

    #[test]
    fn the_likely_mistakes_name_the_right_form() {
        for (line, hint) in [
            ("version", "undercroft --version"),
            ("start", "undercroft dev"),
            ("serve --data a --port 9000", "--s3-listen 127.0.0.1:9000"),
            ("dev --address=:9000", "--s3-listen :9000"),
            ("dev -p 9000", "--s3-listen"),
            ("server /data --port 9000", "--address :9000"),
            ("serve --console-address :9001", "--console-listen"),
            ("serve /mnt/a", "--data /mnt/a; `undercroft server`"),
            ("serve --dir a", "--data DIR"),
            ("dev here", "--dir here"),
            ("dev --data a", "--dir DIR"),
            ("user list --endpoint x", "on a machine of the cluster"),
        ] {
            let said = refusal(line);
            assert!(said.contains(hint) && said.matches("tip:").count() == 1, "{line}: {said}");
        }
    }

    #[test]
    fn a_typing_error_keeps_the_similar_name() {
        assert!(refusal("serve --dta a").contains("'--data'"));
        assert!(refusal("staus").contains("'status'"));
    }

    #[test]
    fn no_hint_hides_behind_a_command() {
        let program = crate::cli::command();
        for word in COMMAND_HINTS.iter().flat_map(|(words, _)| *words) {
            assert!(program.find_subcommand(word).is_none(), "{word}");
        }
    }
}
