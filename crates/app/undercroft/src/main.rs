//! The `undercroft` program: configuration, roles, wiring, command line. No logic of storage.

mod auditing;
mod backups;
mod banner;
mod bench_s3;
mod bench_tables;
mod bench_trust;
mod buckets;
mod cli;
mod config;
mod examine;
mod health;
mod identities;
mod invocation;
mod kms;
mod listeners;
mod logs;
mod process;
mod running;
mod self_restart;
mod server;
mod signals;
mod tables;
mod tls;
mod together;
mod traces;
mod web_console;
mod website;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use commands::{check, meta, operator, output, values};
use settings::ResolvedSettings;
use systemd::ServiceNotifier;

use cli::{BenchCommand, Command};
use config::{ServerArgs, ServerConfig};
use invocation::Invocation;
use self_restart::SelfRestart;

/// How long tasks that are left may take when a server has ended.
const END_PATIENCE: Duration = Duration::from_secs(1);

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let (command, resolved) = match invocation::read() {
        Ok(Invocation::Own(own)) => *own,
        Ok(Invocation::Curl(probe)) => return health::as_curl(probe),
        Ok(Invocation::Mc(words)) => return init_client::run(words),
        Err(error) => return check::usage(&error),
    };
    let result = run(command, &resolved);
    logging::flush();
    match result {
        Ok(code) => code,
        Err(error) => {
            if let Some(usage) = error.downcast_ref() {
                return check::usage(usage);
            }
            eprintln!("undercroft: {error:#}");
            if let Some(restart) = error.downcast_ref::<SelfRestart>() {
                eprintln!("undercroft: it could not start again: {}", restart.run());
            }
            ExitCode::FAILURE
        }
    }
}

fn run(mut command: Command, resolved: &ResolvedSettings) -> anyhow::Result<ExitCode> {
    let traces = command.server_args().map(|args| start_log(args)).transpose()?;
    for warning in &resolved.warnings {
        match traces {
            Some(_) => tracing::warn!("{warning}"),
            None => eprintln!("undercroft: warning: {warning}"),
        }
    }
    let traces = traces.flatten();
    match command {
        Command::Dev(args) => {
            let config = ServerConfig::dev(args)?;
            run_server(|service| server::run(config, traces, service))?;
        }
        Command::Serve(mut args) => {
            self_restart::continue_with(&mut args);
            if args.machine.is_all() {
                run_server(|service| together::run(args, traces, service))?;
            } else {
                let config = ServerConfig::serve(args)?;
                run_server(|service| server::run(config, traces, service))?;
            }
        }
        Command::Init(args) => {
            let config = ServerConfig::init(args)?;
            run_server(|service| server::run(config, traces, service))?;
        }
        Command::Idle => process::single_thread()?.block_on(signals::idle())?,
        Command::Check(args) => return Ok(check::run(args)),
        Command::Doctor(args) => return args.run(resolved),
        Command::Meta(command) => return meta::run(command),
        Command::Recover(args) => return args.run(),
        Command::Apply(args) => return args.run(),
        Command::Export(args) => args.run()?,
        Command::Mirror(args) => return args.run(),
        Command::Join(args) => operator::join(args)?,
        Command::Secret(args) => args.run()?,
        Command::Status(args) => return args.run(),
        Command::Health(args) => args.run(resolved)?,
        Command::Config(command) => command.run(resolved)?,
        Command::Completions { shell } => output::write(&invocation::catalog().completions(shell))?,
        Command::Manual => output::write(&invocation::catalog().manual()?)?,
        Command::Operator(command) => command.run()?,
        // One thread leaves the processors to a server that is measured on the same machine.
        Command::Bench(BenchCommand::S3(args)) => {
            process::single_thread()?.block_on(bench_s3::run(args))?
        }
        Command::Bench(BenchCommand::Tables(args)) => {
            process::single_thread()?.block_on(bench_tables::run(args))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn start_log(args: &ServerArgs) -> anyhow::Result<Option<otlp::Exporter>> {
    traces::start_log(&args.traces, &args.audit.outbound, &args.log.options())
}

/// Runs a server to its end, and abandons calls that still hang on a disk: no acknowledged write depends on them.
fn run_server<F>(server: impl FnOnce(ServiceNotifier) -> F) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    // At least four workers: encoding a stripe occupies one for a moment.
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(cores.max(4))
        .thread_name("undercroft-worker")
        .enable_all()
        .build()
        .context("the system gives no threads")?;
    let service = ServiceNotifier::new(|name| std::env::var_os(name));
    runtime.spawn(service.clone().keep_alive(runtime::Runtime::real().clock));
    // Unwinding would drop the runtime, which waits without a limit for calls that hang on a disk.
    let served = runtime::run_essential(|| runtime.block_on(server(service)));
    runtime.shutdown_timeout(END_PATIENCE);
    served
}
