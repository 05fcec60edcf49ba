//! Options about single requests: the slow log, traces, and the proxies that name their clients.

use std::time::Duration;

use clap::Args;
use front::IpRange;
use host::cluster::Cluster;
use logging::LogOptions;
use otlp::{Endpoint, EndpointError, Exporter, Exporting, Service};
use outbound::{OutboundClient, OutboundOptions};
use runtime::Runtime;
use runtime::disk::RealDisk;

use crate::values::time;

/// The variable by which all programs of a machine are told of its collector.
const STANDARD_VARIABLE: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

/// Options about single requests.
#[derive(Clone, Debug, Args)]
pub(crate) struct TraceArgs {
    /// OpenTelemetry collector for traces, by OTLP over HTTP or HTTPS.
    ///
    /// Without it, the server reads OTEL_EXPORTER_OTLP_ENDPOINT.
    #[arg(long, value_name = "URL", env = "UNDERCROFT_OTLP_ENDPOINT")]
    otlp_endpoint: Option<Endpoint>,
    /// Fraction of requests to trace, 0 to 1.
    ///
    /// A client's `traceparent` header overrides it.
    #[arg(
        long,
        value_name = "FRACTION",
        env = "UNDERCROFT_TRACE_SAMPLE",
        default_value = "1",
        value_parser = fraction
    )]
    trace_sample: f64,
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
    fn endpoint(&self) -> Result<Option<Endpoint>, EndpointError> {
        if self.otlp_endpoint.is_some() {
            return Ok(self.otlp_endpoint.clone());
        }
        #[allow(clippy::disallowed_methods, reason = "a second variable for one flag")]
        let standard = std::env::var(STANDARD_VARIABLE).ok().filter(|url| !url.is_empty());
        standard.map(|url| url.parse()).transpose()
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
    let endpoint = args.endpoint();
    let traces = |endpoint| {
        let (tls, runtime) = (outbound.tls(&RealDisk)?, Runtime::real());
        let client = OutboundClient::unguarded(tls, outbound.proxies()?, runtime.clock.clone());
        anyhow::Ok(otlp::traces(endpoint, client, args.trace_sample, runtime))
    };
    let (spans, exporter) = endpoint.clone().ok().flatten().map(traces).transpose()?.unzip();
    logging::start(log, spans)?;
    if let Err(error) = endpoint {
        // It was said to all programs: no reason for one not to start.
        tracing::warn!("no traces are sent, {STANDARD_VARIABLE} is of no use here: {error}");
    }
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
