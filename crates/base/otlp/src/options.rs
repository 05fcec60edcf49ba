//! The options of the export, from the program's own settings and from OpenTelemetry's variables.
//! <https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables/>
//!
//! All programs of a machine share these variables, so none of them stops a start. Each one that concerns traces takes
//! effect, or a warning names it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use types::percent;

use crate::endpoint::Endpoint;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// Stands for the timeout 0, which means no limit.
const LONGEST_TIMEOUT: Duration = Duration::from_millis(i32::MAX as u64);
const DISABLED: &str = "OTEL_SDK_DISABLED";
const EXPORTERS: &str = "OTEL_TRACES_EXPORTER";
const SAMPLER: &str = "OTEL_TRACES_SAMPLER";
const SAMPLER_ARGUMENT: &str = "OTEL_TRACES_SAMPLER_ARG";
const PROPAGATORS: &str = "OTEL_PROPAGATORS";
/// The beginnings of the variables that concern traces and are not supported.
const UNSUPPORTED: [&str; 9] = [
    "OTEL_ATTRIBUTE_",
    "OTEL_BSP_",
    "OTEL_CONFIG_FILE",
    "OTEL_EVENT_",
    "OTEL_EXPERIMENTAL_CONFIG_FILE",
    "OTEL_EXPORTER_OTLP_CLIENT_",
    "OTEL_EXPORTER_OTLP_TRACES_CLIENT_",
    "OTEL_LINK_",
    "OTEL_SPAN_",
];

/// The program's own settings. They override the variables, except for those that turn traces off.
#[derive(Clone, Debug, Default)]
pub struct OwnSettings {
    /// `--otlp-endpoint`.
    pub endpoint: Option<Endpoint>,
    /// `--trace-sample`, 0 to 1.
    pub share: Option<f64>,
}

/// Chooses the requests to trace.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TraceSampler {
    /// The share of requests, 0 to 1.
    pub share: f64,
    /// Whether a caller's `traceparent` overrides the share.
    pub is_parent_based: bool,
}

/// Where and how spans are sent.
#[derive(Clone, Debug)]
pub struct ExportOptions {
    /// The collector.
    pub endpoint: Endpoint,
    /// The requests to trace.
    pub sampler: TraceSampler,
    /// Further headers of each request. They may hold credentials, so `Debug` hides their values.
    pub headers: HeaderMap,
    /// The longest wait for the answer to one attempt.
    pub timeout: Duration,
    /// Whether bodies are compressed with gzip.
    pub is_compressed: bool,
    /// A PEM file with the authority of the collector's certificate.
    pub certificate: Option<PathBuf>,
    /// Attributes of the resource. They override those of the [`crate::Service`].
    pub resource: BTreeMap<String, String>,
}

/// The outcome of reading the settings.
#[derive(Debug)]
pub struct ExportPlan {
    /// `None` if no traces are sent.
    pub options: Option<ExportOptions>,
    /// One sentence for each variable or setting without its usual effect. None quotes a header.
    pub warnings: Vec<String>,
}

impl ExportOptions {
    /// The defaults for the collector at `endpoint`.
    pub fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            sampler: TraceSampler { share: 1.0, is_parent_based: true },
            headers: HeaderMap::new(),
            timeout: DEFAULT_TIMEOUT,
            is_compressed: false,
            certificate: None,
            resource: BTreeMap::new(),
        }
    }
}

impl ExportPlan {
    /// Reads the names and values of an `environment`.
    pub fn read(own: OwnSettings, environment: impl Iterator<Item = (String, String)>) -> Self {
        let trimmed = environment.map(|(name, value)| (name, value.trim().to_owned()));
        let variables =
            trimmed.filter(|(name, value)| name.starts_with("OTEL_") && !value.is_empty());
        let mut reader = VariableReader { variables: variables.collect(), warnings: Vec::new() };
        let options = reader.options(own).unwrap_or_else(|TracesRefused(reason)| {
            reader.warnings.push(format!("the server sends no traces: {reason}"));
            None
        });
        Self { options, warnings: reader.warnings }
    }
}

/// The reason why no traces are sent, although a setting or a variable asks for them.
struct TracesRefused(String);

struct GivenVariable {
    name: String,
    value: String,
}

struct VariableReader {
    /// An empty variable counts as unset, and is absent here.
    variables: BTreeMap<String, String>,
    warnings: Vec<String>,
}

impl VariableReader {
    fn options(&mut self, own: OwnSettings) -> Result<Option<ExportOptions>, TracesRefused> {
        let wants_otlp = self.list(EXPORTERS).is_some_and(|names| names.contains(&"otlp".into()));
        if own.endpoint.is_none() && self.of_exporter("ENDPOINT").is_none() && !wants_otlp {
            return Ok(None);
        }
        self.check_switches()?;
        let endpoint = match own.endpoint {
            Some(endpoint) => {
                self.forget_other_collector(&endpoint);
                endpoint
            }
            None => self.endpoint()?,
        };
        let options = ExportOptions {
            endpoint,
            sampler: self.sampler(own.share),
            headers: self.headers()?,
            timeout: self.timeout(),
            is_compressed: self.is_compressed(),
            certificate: self.of_exporter("CERTIFICATE").map(|given| given.value.into()),
            resource: self.resource(),
        };
        self.name_unsupported();
        Ok(Some(options))
    }

    /// The exporter's variable for traces, else the one for all signals.
    fn of_exporter(&self, option: &str) -> Option<GivenVariable> {
        ["OTEL_EXPORTER_OTLP_TRACES_", "OTEL_EXPORTER_OTLP_"].into_iter().find_map(|prefix| {
            let name = format!("{prefix}{option}");
            let value = self.variables.get(&name)?.clone();
            Some(GivenVariable { name, value })
        })
    }

    fn keyword(&self, name: &str) -> Option<String> {
        self.variables.get(name).map(|value| value.to_lowercase())
    }

    fn list(&self, name: &str) -> Option<Vec<String>> {
        Some(self.keyword(name)?.split(',').map(|word| word.trim().to_owned()).collect())
    }

    fn ignore(&mut self, name: &str, reason: &str) {
        self.warnings.push(format!("{name} has no effect: {reason}"));
    }

    fn check_switches(&mut self) -> Result<(), TracesRefused> {
        match self.keyword(DISABLED).as_deref() {
            Some("true") => return Err(TracesRefused(format!("{DISABLED} is true"))),
            Some("false") | None => {}
            Some(_) => self.ignore(DISABLED, "write true or false"),
        }
        let Some(exporters) = self.list(EXPORTERS) else { return Ok(()) };
        let has = |wanted: &str| exporters.iter().any(|exporter| exporter == wanted);
        if has("none") {
            return Err(TracesRefused(format!("{EXPORTERS} is none")));
        }
        if !has("otlp") {
            return Err(TracesRefused(format!("{EXPORTERS} lacks otlp, the only exporter here")));
        }
        if exporters.iter().any(|exporter| exporter != "otlp") {
            self.warnings.push(format!("of the exporters in {EXPORTERS}, only otlp is supported"));
        }
        Ok(())
    }

    fn named_endpoint(&self) -> Result<Endpoint, TracesRefused> {
        let missing = "neither --otlp-endpoint nor OTEL_EXPORTER_OTLP_ENDPOINT names a collector";
        let given = self.of_exporter("ENDPOINT").ok_or_else(|| TracesRefused(missing.into()))?;
        let endpoint = match given.name.contains("_TRACES_") {
            true => Endpoint::exact(&given.value),
            false => given.value.parse(),
        };
        endpoint.map_err(|error| TracesRefused(format!("{} is not usable: {error}", given.name)))
    }

    fn endpoint(&mut self) -> Result<Endpoint, TracesRefused> {
        let protocol = self.of_exporter("PROTOCOL");
        if let Some(given) = protocol.filter(|given| given.value.eq_ignore_ascii_case("grpc")) {
            return Err(TracesRefused(format!(
                "{} is grpc, and only http/protobuf is supported; give the collector's HTTP address in --otlp-endpoint",
                given.name
            )));
        }
        self.named_endpoint()
    }

    /// The headers of one collector may be its credentials, so another one must not receive them.
    fn forget_other_collector(&mut self, own: &Endpoint) {
        let is_same = |named: Endpoint| named.0.endpoint() == own.0.endpoint();
        if self.of_exporter("ENDPOINT").is_none() || self.named_endpoint().is_ok_and(is_same) {
            return;
        }
        let is_of_collector = |name: &String, _: &mut String| {
            let is_for_traces = !name.contains("_METRICS_") && !name.contains("_LOGS_");
            name.starts_with("OTEL_EXPORTER_OTLP_") && is_for_traces
        };
        let forgotten = self.variables.extract_if(.., is_of_collector).map(|(name, _)| name);
        let names = Vec::from_iter(forgotten).join(", ");
        self.warnings.push(format!(
            "these variables have no effect, because --otlp-endpoint names another collector: {names}"
        ));
    }

    fn sampler(&mut self, own_share: Option<f64>) -> TraceSampler {
        let usual = TraceSampler { share: own_share.unwrap_or(1.0), is_parent_based: true };
        let Some(name) = self.keyword(SAMPLER) else {
            if self.variables.contains_key(SAMPLER_ARGUMENT) {
                self.ignore(SAMPLER_ARGUMENT, "OTEL_TRACES_SAMPLER is not set");
            }
            return usual;
        };
        if own_share.is_some() && name != "always_off" {
            self.ignore(SAMPLER, "--trace-sample overrides it");
            return usual;
        }
        let root = name.strip_prefix("parentbased_");
        let share = match root.unwrap_or(&name) {
            "always_on" => 1.0,
            "always_off" => 0.0,
            "traceidratio" => self.ratio(),
            _ => {
                let known =
                    "use always_on, always_off or traceidratio, with or without parentbased_";
                self.ignore(SAMPLER, known);
                return usual;
            }
        };
        TraceSampler { share, is_parent_based: root.is_some() }
    }

    fn ratio(&mut self) -> f64 {
        let Some(text) = self.variables.get(SAMPLER_ARGUMENT) else { return 1.0 };
        let ratio = text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
        ratio.unwrap_or_else(|| {
            self.ignore(SAMPLER_ARGUMENT, "write a number from 0 to 1");
            1.0
        })
    }

    /// A collector may route by a header, so spans never leave without one that the operator meant.
    fn headers(&self) -> Result<HeaderMap, TracesRefused> {
        let Some(given) = self.of_exporter("HEADERS") else { return Ok(HeaderMap::new()) };
        let header = |(name, value): (String, String)| {
            let mut value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
            value.set_sensitive(true);
            Some((HeaderName::try_from(name).ok()?, value))
        };
        let headers = pairs(&given.value).and_then(|pairs| pairs.into_iter().map(header).collect());
        headers.ok_or_else(|| {
            TracesRefused(format!("{} is no list of the form NAME=VALUE,NAME=VALUE", given.name))
        })
    }

    fn timeout(&mut self) -> Duration {
        let Some(given) = self.of_exporter("TIMEOUT") else { return DEFAULT_TIMEOUT };
        match given.value.parse() {
            Ok(0) => LONGEST_TIMEOUT,
            Ok(millis) => Duration::from_millis(millis).min(LONGEST_TIMEOUT),
            Err(_) => {
                self.ignore(&given.name, "write a whole number of milliseconds");
                DEFAULT_TIMEOUT
            }
        }
    }

    fn is_compressed(&mut self) -> bool {
        let Some(given) = self.of_exporter("COMPRESSION") else { return false };
        let method = given.value.to_lowercase();
        if method != "gzip" && method != "none" {
            self.ignore(&given.name, "write gzip or none");
        }
        method == "gzip"
    }

    fn resource(&mut self) -> BTreeMap<String, String> {
        let name = "OTEL_RESOURCE_ATTRIBUTES";
        let listed = self.variables.get(name).map_or(Some(Vec::new()), |text| pairs(text));
        if listed.is_none() {
            self.ignore(name, "write a list of the form NAME=VALUE,NAME=VALUE");
        }
        let mut resource = BTreeMap::from_iter(listed.unwrap_or_default());
        let service = self.variables.get("OTEL_SERVICE_NAME");
        resource.extend(service.map(|service| ("service.name".to_owned(), service.clone())));
        resource
    }

    fn name_unsupported(&mut self) {
        let protocol = self.of_exporter("PROTOCOL");
        if let Some(given) = protocol.filter(|it| !it.value.eq_ignore_ascii_case("http/protobuf")) {
            self.ignore(&given.name, "the server sends http/protobuf");
        }
        if self.list(PROPAGATORS).is_some_and(|names| !names.contains(&"tracecontext".into())) {
            self.ignore(PROPAGATORS, "the server reads the header traceparent");
        }
        let is_unsupported = |name: &&str| UNSUPPORTED.iter().any(|start| name.starts_with(start));
        let names = self.variables.keys().map(String::as_str).filter(is_unsupported);
        let names = Vec::from_iter(names).join(", ");
        if !names.is_empty() {
            self.warnings.push(format!("these variables of OpenTelemetry have no effect: {names}"));
        }
    }
}

/// Reads `a=b,c=d`, whose parts are percent-encoded. `None` if any pair is malformed.
fn pairs(text: &str) -> Option<Vec<(String, String)>> {
    let pair = |entry: &str| {
        let (name, value) = entry.split_once('=').filter(|(name, _)| !name.trim().is_empty())?;
        Some((percent::decode(name.trim())?, percent::decode(value.trim())?))
    };
    text.split(',').filter(|entry| !entry.trim().is_empty()).map(pair).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLLECTOR: &str = "OTEL_EXPORTER_OTLP_ENDPOINT=http://shared:4318";

    /// `lines` has one variable in each word.
    fn plan(own: &OwnSettings, lines: &str) -> ExportPlan {
        let variables = lines.split_whitespace().filter_map(|line| line.split_once('='));
        ExportPlan::read(own.clone(), variables.map(|(name, value)| (name.into(), value.into())))
    }

    fn options(more: &str) -> ExportOptions {
        let plan = plan(&OwnSettings::default(), &format!("{COLLECTOR} {more}"));
        assert_eq!(plan.warnings, [""; 0], "{more}");
        plan.options.expect("traces are sent")
    }

    fn own_collector(url: &str) -> OwnSettings {
        OwnSettings { endpoint: Some(url.parse().expect("a URL")), share: None }
    }

    #[test]
    fn without_a_collector_the_variables_are_not_ours() {
        let plan =
            plan(&OwnSettings::default(), "OTEL_BSP_SCHEDULE_DELAY=1 OTEL_SDK_DISABLED=true");
        assert!(plan.options.is_none() && plan.warnings.is_empty(), "{plan:?}");
    }

    #[test]
    fn a_switch_turns_traces_off_also_with_our_own_setting() {
        for own in [OwnSettings::default(), own_collector("http://shared:4318")] {
            for switch in [
                "OTEL_SDK_DISABLED=TRUE",
                "OTEL_TRACES_EXPORTER=none",
                "OTEL_TRACES_EXPORTER=zipkin",
                "OTEL_EXPORTER_OTLP_HEADERS=hunter2",
            ] {
                let plan = plan(&own, &format!("{COLLECTOR} {switch}"));
                let (name, _) = switch.split_once('=').expect("a variable");
                assert!(plan.options.is_none() && plan.warnings[0].contains(name), "{plan:?}");
                assert!(!plan.warnings[0].contains("hunter2"));
            }
        }
        options("OTEL_SDK_DISABLED=false OTEL_TRACES_EXPORTER=OTLP OTEL_TRACES_SAMPLER=");
    }

    #[test]
    fn a_collector_that_cannot_be_served_is_refused_by_name() {
        for (line, name) in [
            (format!("{COLLECTOR} OTEL_EXPORTER_OTLP_PROTOCOL=grpc"), "OTLP_PROTOCOL"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=shared:4317".into(), "TRACES_ENDPOINT"),
            ("OTEL_TRACES_EXPORTER=otlp".into(), "--otlp-endpoint"),
        ] {
            let plan = plan(&OwnSettings::default(), &line);
            assert!(plan.options.is_none() && plan.warnings[0].contains(name), "{plan:?}");
        }
    }

    #[test]
    fn the_variables_for_traces_override_the_general_ones() {
        assert_eq!(options("").endpoint.to_string(), "http://shared:4318/v1/traces");
        let options = options(
            "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://own:1 \
             OTEL_EXPORTER_OTLP_PROTOCOL=grpc OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=http/protobuf \
             OTEL_EXPORTER_OTLP_HEADERS=a=b OTEL_EXPORTER_OTLP_TRACES_HEADERS=Authorization=Basic%20hunter2==,c=%C3%A4 \
             OTEL_EXPORTER_OTLP_TIMEOUT=1 OTEL_EXPORTER_OTLP_TRACES_TIMEOUT=2500 \
             OTEL_EXPORTER_OTLP_COMPRESSION=gzip OTEL_EXPORTER_OTLP_CERTIFICATE=/ca.pem",
        );
        assert_eq!(options.endpoint.to_string(), "http://own:1/");
        assert_eq!(options.headers["authorization"], "Basic hunter2==");
        assert_eq!(options.headers["c"], "ä");
        assert_eq!(options.headers.len(), 2);
        assert_eq!(options.timeout, Duration::from_millis(2500));
        assert!(options.is_compressed && !format!("{options:?}").contains("hunter2"));
        assert_eq!(options.certificate, Some("/ca.pem".into()));
    }

    #[test]
    fn the_headers_of_one_collector_do_not_go_to_another() {
        let key = "OTEL_EXPORTER_OTLP_HEADERS=key=hunter2";
        let headers = |url: &str, lines: &str| {
            plan(&own_collector(url), lines).options.expect("traces are sent").headers.len()
        };
        assert_eq!(headers("http://own", key), 1);
        let both = format!("{COLLECTOR} {key}");
        assert_eq!(headers("http://shared:4318", &both), 1);
        assert_eq!(headers("http://own", &both), 0);
        assert!(plan(&own_collector("http://own"), &both).warnings[0].contains("OTLP_HEADERS"));
    }

    #[test]
    fn each_sampler_has_its_share() {
        for (name, share, is_parent_based) in [
            ("always_on", 1.0, false),
            ("always_off", 0.0, false),
            ("traceidratio", 0.25, false),
            ("parentbased_always_on", 1.0, true),
            ("parentbased_always_off", 0.0, true),
            ("ParentBased_TraceIdRatio", 0.25, true),
        ] {
            let options = options(&format!("{SAMPLER}={name} {SAMPLER_ARGUMENT}=0.25"));
            assert_eq!(options.sampler, TraceSampler { share, is_parent_based }, "{name}");
        }
        let own = OwnSettings { endpoint: None, share: Some(0.5) };
        for (name, share) in [("always_on", 0.5), ("always_off", 0.0)] {
            let plan = plan(&own, &format!("{COLLECTOR} {SAMPLER}={name}"));
            assert_eq!(plan.options.expect("options").sampler.share, share);
        }
    }

    #[test]
    fn the_service_name_overrides_the_attribute() {
        let lines = "OTEL_RESOURCE_ATTRIBUTES=service.name=a,site=x%2Cy OTEL_SERVICE_NAME=b";
        let expected = [("service.name", "b"), ("site", "x,y")];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(options(lines).resource, BTreeMap::from(expected));
    }

    #[test]
    fn a_variable_without_an_effect_is_named() {
        for line in [
            "OTEL_SDK_DISABLED=1",
            "OTEL_TRACES_EXPORTER=otlp,console",
            "OTEL_TRACES_SAMPLER=xray",
            "OTEL_TRACES_SAMPLER_ARG=0.5",
            "OTEL_TRACES_SAMPLER_ARG=2 OTEL_TRACES_SAMPLER=traceidratio",
            "OTEL_EXPORTER_OTLP_PROTOCOL=http/json",
            "OTEL_EXPORTER_OTLP_TIMEOUT=5s",
            "OTEL_EXPORTER_OTLP_COMPRESSION=zstd",
            "OTEL_EXPORTER_OTLP_CLIENT_KEY=/key.pem",
            "OTEL_RESOURCE_ATTRIBUTES=a",
            "OTEL_PROPAGATORS=b3",
            "OTEL_BSP_MAX_QUEUE_SIZE=1",
        ] {
            let plan = plan(&OwnSettings::default(), &format!("{COLLECTOR} {line}"));
            let (name, _) = line.split_once('=').expect("a variable");
            let [warning] = plan.warnings.as_slice() else { panic!("{plan:?}") };
            assert!(plan.options.is_some() && warning.contains(name), "{warning}");
        }
        options("OTEL_METRICS_EXPORTER=none OTEL_COLLECTOR_PORT=tcp OTEL_PROPAGATORS=tracecontext");
    }
}
