//! The part of mc that init scripts use, for an image that stands in for mc's own. It keeps mc's exit codes, not its output.
//!
//! A command or a flag that it lacks is refused, never ignored. The exception is `--insecure`, which charts pass
//! even for plain HTTP: it is taken, and certificates are verified all the same.

mod admin;
mod buckets;
mod line;
mod objects;
mod pipe;
mod session;
mod share;

use std::process::ExitCode;

use anyhow::bail;

use crate::line::CommandLine;
use crate::session::McSession;

const COMMANDS: &str = "alias set, ready, mb, rb, ls, stat, cp, pipe, rm, share download, anonymous set, version enable, event add, \
                        and admin info, user, group, policy, config set and service restart";

/// Runs the words behind `mc`.
pub fn run(words: Vec<String>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = runtime
        .map_err(anyhow::Error::from)
        .and_then(|runtime| runtime.block_on(Box::pin(dispatch(words))));
    match outcome {
        Ok(line) => {
            line.lines().for_each(|line| println!("{}", line.replace(char::is_control, " ")));
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("mc: <ERROR> {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the text to print.
async fn dispatch(words: Vec<String>) -> anyhow::Result<String> {
    let line = CommandLine::parse(words)?;
    let session = McSession::new(&line)?;
    match line.words()[..] {
        ["alias", "set" | "s", name, url, id, secret]
        | ["config", "host", "add", name, url, id, secret, ..] => {
            line.allow(&["api", "path"])?;
            session.set_alias(name, url, id, secret).await
        }
        ["ready" | "ping", name] => session.wait_until_ready(name).await,
        ["share", "download", name] => Box::pin(share::download(&session, &line, name)).await,
        ["pipe", name] => Box::pin(pipe::run(&session, &line, name)).await,
        ["admin", ref rest @ ..] => Box::pin(admin::run(&session, &line, rest)).await,
        [verb @ ("ls" | "stat" | "cp" | "rm"), ref places @ ..] if !places.is_empty() => {
            Box::pin(objects::run(&session, &line, verb, places)).await
        }
        ref words => Box::pin(buckets::run(&session, &line, words)).await,
    }
}

fn unknown<T>() -> anyhow::Result<T> {
    bail!(
        "this is Undercroft's mc, which has only what init scripts use: {COMMANDS}. See docs/start/from-minio.md"
    )
}
