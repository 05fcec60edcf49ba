//! Options about single requests: the slow log, traces, and the proxies that name their clients.

use std::time::Duration;

use clap::Args;
use front::IpRange;
use host::cluster::Cluster;
use logging::LogOptions;
use otlp::{Endpoint, ExportOptions, ExportPlan, Exporter, Exporting, OwnSettings, Service};
use outbound::{OutboundClient, OutboundOptions, TrustedRoots};
use runtime::Runtime;
use runtime::disk::RealDisk;

use crate::values::time;

/// Options about single requests.
#[derive(Clone, Debug, Args)]
pub(crate) struct TraceArgs {
    /// OpenTelemetry collector for traces, by OTLP over HTTP or HTTPS.
    ///
    /// Without it, the server reads OTEL_EXPORTER_OTLP_ENDPOINT. It also obeys OpenTelemetry's other variables: see
    /// docs/operate/observability.md.
    #[arg(long, value_name = "URL", env = "UNDERCROFT_OTLP_ENDPOINT")]
    otlp_endpoint: Option<Endpoint>,
    /// Fraction of requests to trace, 0 to 1.
    ///
    /// A client's `traceparent` header overrides it. [default: as OTEL_TRACES_SAMPLER says, else 1]
    #[arg(
        long,
        value_name = "FRACTION",
        env = "UNDERCROFT_TRACE_SAMPLE",
        value_parser = fraction
    )]
    trace_sample: Option<f64>,
    /// Log a warning for requests slower than this; 0 means never.
    ///
    /// Time spent waiting for the client does not count.
    #[arg(
        long,
        value_name = "TIME",
        env = "UNDERCROFT_SLOW_REQUEST",
        default_value = "1s",
        value_parser = time
    )]
    pub(crate) slow_request: Duration,
    /// Address or CIDR range of a trusted proxy.
    ///
    /// The server ignores X-Forwarded-For and X-Forwarded-Proto from all other peers.
    #[arg(
        long = "trusted-proxy",
        value_name = "RANGE",
        env = "UNDERCROFT_TRUSTED_PROXY",
        value_delimiter = ','
    )]
    pub(crate) trusted_proxies: Vec<IpRange>,
}

impl TraceArgs {
    fn export_plan(&self) -> ExportPlan {
        let own = OwnSettings { endpoint: self.otlp_endpoint.clone(), share: self.trace_sample };
        let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
        ExportPlan::read(own, std::env::vars_os().map(|(name, value)| (text(name), text(value))))
    }
}

/// Starts the log, and returns the exporter of traces if they are configured.
///
/// # Errors
/// When a log cannot be opened, or `outbound` cannot be used.
pub(crate) fn start_log(
    args: &TraceArgs,
    outbound: &OutboundOptions,
    log: &LogOptions,
) -> anyhow::Result<Option<Exporter>> {
    let ExportPlan { mut options, mut warnings } = args.export_plan();
    let mut trust = outbound.clone();
    if let Some(file) = options.as_ref().and_then(|options| options.certificate.clone()) {
        // All programs of the machine share the variable, so its fault does not stop this one.
        if let Err(error) = TrustedRoots::empty().add_file(&RealDisk, &file) {
            let variable = "the file of OTEL_EXPORTER_OTLP_CERTIFICATE is not usable";
            warnings.push(format!("the server sends no traces: {variable}: {error}"));
            options = None;
        }
        trust.ca_file = Some(file);
    }
    let traces = |options: ExportOptions| {
        let runtime = Runtime::real();
        let tls = trust.tls(&RealDisk)?;
        let client = OutboundClient::unguarded(tls, outbound.proxies()?, runtime.clock.clone());
        anyhow::Ok(otlp::traces(options, client, runtime))
    };
    let (spans, exporter) = options.map(traces).transpose()?.unzip();
    logging::start(log, spans)?;
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    Ok(exporter)
}

/// Begins to send traces, in the name of this machine.
pub(crate) fn export(exporter: Exporter, cluster: &Cluster) -> Exporting {
    let instance = cluster.node.map(|node| node.to_string());
    exporter.start(Service { name: "undercroft", version: env!("CARGO_PKG_VERSION"), instance })
}

fn fraction(text: &str) -> Result<f64, String> {
    let number = text.parse().ok().filter(|number| (0.0..=1.0).contains(number));
    number.ok_or_else(|| "a number from 0 to 1, as in 0.01".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions() {
        assert_eq!(["0", "0.25", "1"].map(fraction), [Ok(0.0), Ok(0.25), Ok(1.0)]);
        assert!(["", "-0.1", "1.01", "nan", "inf", "10%"].map(fraction).iter().all(Result::is_err));
    }
}
