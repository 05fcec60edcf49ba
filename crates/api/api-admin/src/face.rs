//! Answers one request to the admin listener.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use control::health::{self, Health, HealthSource, Status};
use control::{Executor, process::workers};
use front::{Api, BodyError, Budget, Exchange, Face, IncomingBody, receive};
use futures::future::BoxFuture;
use http::request::Parts;
use http::{HeaderValue, Request, StatusCode, header};
use membership::operators::OperatorToken;
use runtime::{Clock, Workers};

use crate::arguments::percent_decode;
use crate::console::ConsolePlace;
use crate::metrics::MetricsHandle;
use crate::reply::{self, Index, Liveness, Problem, Readiness, Response, json};
use crate::routes::{self, Action, ROUTES};
use crate::{guards, openapi};

const BODY_MAX_BYTES: usize = 64 << 10;
/// Memory for all request bodies together.
const BODIES_MAX_BYTES: usize = 64 * BODY_MAX_BYTES;
/// The longest wait for a body, and for its memory.
const BODY_WAIT: Duration = Duration::from_secs(10);

/// What the admin listener answers from.
pub struct AdminFace {
    /// Reports on drives, metadata and redundancy.
    pub health: Arc<dyn HealthSource>,
    /// The background workers of this process.
    pub workers: Arc<Workers>,
    /// The recorded metrics.
    pub metrics: MetricsHandle,
    /// The source of metrics by bucket.
    pub usage: Option<control::accounting::usage::Usage>,
    /// Runs the operations under `/v1`.
    pub executor: Arc<dyn Executor>,
    /// The token that these operations need.
    pub token: OperatorToken,
    /// Lets other machines steer workers without the token.
    pub steers_without_token: bool,
    /// `None` if this process serves no console.
    pub console: Option<ConsolePlace>,
    /// The program's version.
    pub version: &'static str,
}

/// Routes the requests of one listener.
pub(crate) struct Router {
    /// Unset while the process starts.
    face: Arc<OnceLock<AdminFace>>,
    /// Why the start waits for shares, while it does.
    lock: tokio::sync::watch::Receiver<Option<String>>,
    address: SocketAddr,
    bodies: Budget,
    clock: Arc<dyn Clock>,
}

impl Face for Router {
    fn api(&self) -> Api {
        Api::Admin
    }

    fn answer<'a>(
        &'a self,
        request: Request<IncomingBody>,
        exchange: &'a mut Exchange,
    ) -> BoxFuture<'a, Response> {
        Box::pin(async move {
            let (head, body) = request.into_parts();
            if let Some(path) = without_credentials(head.uri.path()) {
                exchange.set_target(path);
            }
            self.dispatch(&head, body, exchange).await.unwrap_or_else(|problem| {
                exchange.set_error_code(problem.error);
                problem.response()
            })
        })
    }

    /// Monitors poll what they can read without a token.
    fn is_probe(&self, head: &Parts) -> bool {
        let action = routes::find(&head.method, head.uri.path()).map(|(route, _)| &route.action);
        matches!(
            action,
            Some(Action::Health | Action::Live | Action::Ready | Action::Metrics | Action::Workers)
        )
    }
}

impl Router {
    pub(crate) fn new(
        face: Arc<OnceLock<AdminFace>>,
        lock: tokio::sync::watch::Receiver<Option<String>>,
        address: SocketAddr,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let bodies = Budget::new(BODIES_MAX_BYTES, clock.clone(), BODY_WAIT);
        Self { face, lock, address, bodies, clock }
    }

    async fn dispatch(
        &self,
        head: &Parts,
        body: IncomingBody,
        exchange: &mut Exchange,
    ) -> Result<Response, Problem> {
        if self.address.ip().is_loopback() {
            guards::check_host(head)?;
        }
        let not_yet = || self.lock.borrow().clone().map_or_else(Problem::starting, Problem::locked);
        let face = || self.face.get().ok_or_else(not_yet);
        let Some((route, parameter)) = routes::find(&head.method, head.uri.path()) else {
            return face().map(|_| no_route(head));
        };
        exchange.set_operation(route.name);
        Ok(match &route.action {
            // This asks nothing: a restart does not help a process whose drives are gone.
            Action::Live => json(StatusCode::OK, &Liveness { status: "live" }),
            Action::Index => face()?.index(head, self.address),
            Action::Health => face()?.health().await,
            Action::Ready => face()?.readiness().await,
            Action::Metrics => face()?.metrics().await,
            Action::OpenApi => json(StatusCode::OK, &openapi::document(face()?.version)),
            Action::Workers => json(StatusCode::OK, &workers::list(&face()?.workers)),
            Action::Steer(order) => {
                let is_local = exchange.info().is_local;
                face()?.authorize_steering(head, is_local, &exchange.pacer()).await?;
                let steered = workers::steer(&face()?.workers, &percent_decode(parameter)?, *order);
                json(StatusCode::OK, &steered.map_err(Problem::unknown_worker)?)
            }
            Action::Operation(entry, _, arguments) => {
                exchange.mark_checked();
                face()?.authenticate(head, &exchange.pacer()).await?;
                exchange.admit(None).await.map_err(BodyError::from)?;
                let received = receive(body, BODY_MAX_BYTES, BODY_WAIT, &self.bodies).await;
                let (body, _memory) = received?;
                let arguments =
                    arguments.gather(parameter, head.uri.query().unwrap_or_default(), &body)?;
                let request =
                    entry.parse(&arguments).map_err(|error| Problem::invalid(error.to_string()))?;
                let context = exchange.info().context(self.clock.now());
                json(StatusCode::OK, &face()?.executor.execute(request, context).await?)
            }
        })
    }
}

impl AdminFace {
    async fn authorize_steering(
        &self,
        head: &Parts,
        is_local: bool,
        pacer: &front::GuessPacer,
    ) -> Result<(), Problem> {
        if is_local || self.steers_without_token {
            let verdict = guards::check_not_from_page(head);
            if verdict.is_ok() || !head.headers.contains_key(header::AUTHORIZATION) {
                return verdict;
            }
        }
        self.authenticate(head, pacer).await
    }

    async fn authenticate(&self, head: &Parts, pacer: &front::GuessPacer) -> Result<(), Problem> {
        let given = head.headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
        let given = given.and_then(|value| value.strip_prefix("Bearer "));
        let is_valid = given.is_some_and(|token| self.token.is(token));
        if given.is_some() && pacer.settle("", !is_valid).await.is_err() {
            let message = "too many wrong tokens from your address: check the token, and wait";
            return Err(Problem::new(StatusCode::TOO_MANY_REQUESTS, "throttled", message));
        }
        if is_valid {
            return Ok(());
        }
        let message = "show the operators' token: Authorization: Bearer TOKEN (`undercroft secret admin-token` prints it)";
        Err(Problem::new(StatusCode::UNAUTHORIZED, "unauthorized", message))
    }

    fn index(&self, head: &Parts, address: SocketAddr) -> Response {
        if let Some(redirect) = self.console.as_ref().and_then(|it| it.redirect(head, address)) {
            return redirect;
        }
        let endpoints = ROUTES
            .iter()
            .map(|route| (format!("{} {}", route.method, route.path), route.summary.as_str()));
        let index = Index {
            service: "undercroft admin",
            version: self.version,
            endpoints: endpoints.collect(),
        };
        json(StatusCode::OK, &index)
    }

    async fn health(&self) -> Response {
        let health = Health::new(&self.health.report().await, self.version);
        let code = match health.summary.status {
            Status::Healthy | Status::Degraded => StatusCode::OK,
            Status::Unhealthy => StatusCode::SERVICE_UNAVAILABLE,
        };
        json(code, &health)
    }

    async fn readiness(&self) -> Response {
        let report = self.health.report().await;
        let health::Readiness { serves, takes_writes } = health::readiness(&report);
        let (code, status) = match serves {
            true => (StatusCode::OK, "ready"),
            false => (StatusCode::SERVICE_UNAVAILABLE, "not_ready"),
        };
        json(
            code,
            &Readiness { status, takes_writes, forming: report.forming().map(str::to_owned) },
        )
    }

    async fn metrics(&self) -> Response {
        let buckets = async { Some(self.usage.as_ref()?.bucket_metrics().await) };
        let (report, buckets) = tokio::join!(self.health.report(), buckets);
        let text = self.metrics.render(&report, &buckets.unwrap_or_default());
        reply::text_as(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text)
    }
}

/// The path for the logs, if it may quote a URL with a password or a query, however often that was escaped.
fn without_credentials(path: &str) -> Option<String> {
    let lower = path.to_ascii_lowercase();
    let has = |marks: &[&str]| marks.iter().any(|mark| lower.contains(mark));
    let is_suspect = has(&["%3f", "%25"]) || (has(&[":", "%3a"]) && has(&["@", "%40"]));
    let (plain, _) = path.split_once([':', '%', '@']).filter(|_| is_suspect)?;
    Some(format!("{}/(hidden)", plain.rsplit_once('/')?.0))
}

/// 405 if another method has the path, else 404.
fn no_route(head: &Parts) -> Response {
    let (method, path) = (&head.method, head.uri.path());
    let Some(allow) =
        HeaderValue::try_from(routes::allowed(path)).ok().filter(|allow| !allow.is_empty())
    else {
        let message = format!("there is no {method} {path}; see GET /");
        return Problem::new(StatusCode::NOT_FOUND, "not_found", message).response();
    };
    let message = format!("{path} does not take {method}; see GET /");
    let mut response =
        Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", message).response();
    response.headers_mut().insert(header::ALLOW, allow);
    response
}
