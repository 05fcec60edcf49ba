//! The table of routes: the endpoints without a token, then the operations of `control`.

use std::sync::LazyLock;

use control::process::workers::Order;
use control::{Entry, OPERATIONS};
use http::Method;

use crate::arguments::Arguments;

/// A method and a path, and what a request for them does.
pub(crate) struct Route {
    pub(crate) method: Method,
    /// Has at most one `{parameter}`, which spans a whole segment.
    pub(crate) path: &'static str,
    /// The OpenAPI `operationId`, and the operation in logs and metrics.
    pub(crate) name: &'static str,
    pub(crate) summary: String,
    pub(crate) action: Action,
}

pub(crate) enum Action {
    Index,
    Health,
    Live,
    Ready,
    Metrics,
    Workers,
    Steer(Order),
    OpenApi,
    /// Needs the operators' token.
    Operation(&'static Entry, &'static control::Route, Arguments),
}

pub(crate) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    open_routes().into_iter().chain(OPERATIONS.iter().filter_map(operation)).collect()
});

fn open_routes() -> [Route; 10] {
    let route = |method, path, name, action, summary: &str| Route {
        method,
        path,
        name,
        summary: summary.to_owned(),
        action,
    };
    let get = |path, name, action, summary| route(Method::GET, path, name, action, summary);
    let steer =
        |path, name, order, summary| route(Method::POST, path, name, Action::Steer(order), summary);
    [
        get("/", "index", Action::Index, "Lists the endpoints."),
        get("/health", "health", Action::Health, "Shows the state of nodes, drives and metadata."),
        get("/livez", "livez", Action::Live, "Answers 200 while the process runs."),
        get("/readyz", "readyz", Action::Ready, "Answers 200 while the process serves clients."),
        get("/metrics", "metrics", Action::Metrics, "Shows metrics in Prometheus' text format."),
        get("/workers", "workers", Action::Workers, "Lists the background workers."),
        steer(
            "/workers/{name}/pause",
            "pause_worker",
            Order::Pause,
            "Pauses a worker until it is resumed or the process ends.",
        ),
        steer("/workers/{name}/resume", "resume_worker", Order::Resume, "Resumes a worker."),
        steer(
            "/workers/{name}/run",
            "run_worker",
            Order::Run,
            "Starts a round now, even if the worker is paused.",
        ),
        get("/openapi.json", "openapi", Action::OpenApi, "Describes this API in OpenAPI 3.1."),
    ]
}

fn operation(entry: &'static Entry) -> Option<Route> {
    let route = entry.route.as_ref()?;
    let method = match route.method {
        control::Method::Get => Method::GET,
        control::Method::Post => Method::POST,
        control::Method::Delete => Method::DELETE,
    };
    let arguments = Arguments::of(route);
    let (path, name, summary) = (route.path, entry.name, arguments.summary.clone());
    Some(Route { method, path, name, summary, action: Action::Operation(entry, route, arguments) })
}

/// The route for a request, with the raw text of its path parameter (empty if it has none). `HEAD` takes the route of `GET`.
pub(crate) fn find<'a>(method: &Method, path: &'a str) -> Option<(&'static Route, &'a str)> {
    let method = if method == Method::HEAD { &Method::GET } else { method };
    let mut routes = ROUTES.iter().filter(|route| route.method == method);
    routes.find_map(|route| Some((route, route.capture(path)?)))
}

/// The value of `Allow` for `path`; empty if no route has the path.
pub(crate) fn allowed(path: &str) -> String {
    let routes = ROUTES.iter().filter(|route| route.capture(path).is_some());
    let methods = routes.map(|route| match route.method {
        Method::GET => "GET,HEAD",
        _ => route.method.as_str(),
    });
    methods.collect::<Vec<_>>().join(",")
}

impl Route {
    /// The name of the path parameter.
    pub(crate) fn parameter(&self) -> Option<&'static str> {
        Some(self.path.split_once('{')?.1.split_once('}')?.0)
    }

    fn capture<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some((before, rest)) = self.path.split_once('{') else {
            return (self.path == path).then_some("");
        };
        let value = path.strip_prefix(before)?.strip_suffix(rest.split_once('}')?.1)?;
        (!value.is_empty() && !value.contains('/')).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_route_is_reachable_and_has_its_own_name() {
        for route in ROUTES.iter() {
            let path = route.path.replace("{id}", "x").replace("{name}", "x");
            let (found, value) = find(&route.method, &path).expect("a route");
            assert_eq!((found.name, value == "x"), (route.name, route.parameter().is_some()));
            assert!(route.summary.ends_with('.'), "{}", route.name);
        }
        let names: BTreeSet<_> = ROUTES.iter().map(|route| route.name).collect();
        assert_eq!(names.len(), ROUTES.len());
    }

    #[test]
    fn a_parameter_is_one_whole_segment() {
        for path in ["/v1/nodes/", "/v1/nodes//drain", "/v1/nodes/a/b/drain", "/workers/run", ""] {
            assert_eq!(allowed(path), "", "{path}");
        }
        assert_eq!(allowed("/v1/tenants/acme"), "GET,HEAD,POST,DELETE");
    }
}
