//! The steps of a request: route, origin, login, admission, form, handler, template.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use front::{Api, Budget, Exchange, Face, IncomingBody, ReplyBody};
use futures::future::BoxFuture;
use http::{Method, Request, Response, StatusCode};
use minijinja::value::Value;
use parking_lot::Mutex;
use runtime::Claimant;
use serde_json::json;

use crate::config::ConsoleConfig;
use crate::fields::Fields;
use crate::offers::MenuOffers;
use crate::problem::Problem;
use crate::reply::{DONE, Link, Outcome, Reply, redirect, with_body};
use crate::routes::{self, Audience, Route, RouteMatch};
use crate::templates::PageTemplates;
use crate::visit::Visit;
use crate::{files, guards, login};

/// The longest form: an item of 400 KB, as typed JSON and percent-encoded.
const FORM_MAX_BYTES: usize = 4 << 20;
const SIGN_IN_FORM_MAX_BYTES: usize = 16 << 10;
const FORM_WAIT: Duration = Duration::from_secs(30);
/// The memory for forms on their way in and pages on their way out.
const MEMORY_BYTES: usize = 32 << 20;
/// A download holds its part for long, so pages must not wait for the same memory.
const ARCHIVE_MEMORY_BYTES: usize = 128 << 20;
const MEMORY_WAIT: Duration = Duration::from_secs(10);
/// The pages on the cluster must appear while the metadata does not answer.
const FRAME_WAIT: Duration = Duration::from_millis(500);
const HTML: &str = "text/html; charset=utf-8";

type Answer = Result<Response<ReplyBody>, Problem>;

/// The parts of a page's frame that need the metadata.
struct FrameFacts {
    /// The reason for which this site takes no writes.
    read_only: Option<String>,
    menu: MenuOffers,
}

impl FrameFacts {
    const UNKNOWN: Self = Self { read_only: None, menu: MenuOffers::ALL };
}

/// Answers browsers.
pub struct ConsoleFace {
    config: Arc<ConsoleConfig>,
    templates: PageTemplates,
    memory: Budget,
    archive_memory: Budget,
    known_operators: login::KnownOperators,
}

impl Face for ConsoleFace {
    fn api(&self) -> Api {
        Api::Console
    }

    fn answer<'a>(
        &'a self,
        request: Request<IncomingBody>,
        exchange: &'a mut Exchange,
    ) -> BoxFuture<'a, Response<ReplyBody>> {
        Box::pin(async move {
            let (mut visit, path) = self.begin(request, exchange);
            let mut response = match self.run(&mut visit, &path, exchange).await {
                Ok(response) => response,
                Err(problem) => self.refuse(&visit, &problem, exchange).await,
            };
            guards::harden(&visit.head, response.headers_mut());
            response
        })
    }
}

impl ConsoleFace {
    /// Over these handles.
    pub fn new(config: ConsoleConfig) -> Self {
        let budget = |bytes| Budget::new(bytes, config.control.runtime.clock.clone(), MEMORY_WAIT);
        let [memory, archive_memory] = [MEMORY_BYTES, ARCHIVE_MEMORY_BYTES].map(budget);
        let (config, templates) = (Arc::new(config), PageTemplates::new());
        Self { config, templates, memory, archive_memory, known_operators: Arc::default() }
    }

    /// Returns the visit, and its path without the prefix that a proxy has left on it.
    fn begin(&self, request: Request<IncomingBody>, exchange: &mut Exchange) -> (Visit, String) {
        let (head, body) = request.into_parts();
        let prefix = self.config.public_url.as_ref().map_or("", |url| url.path());
        let whole = head.uri.path();
        let path = whole.strip_prefix(prefix).filter(|rest| rest.starts_with('/')).unwrap_or(whole);
        let path = path.to_owned();
        exchange.set_target(path.clone());
        let depth = path.matches('/').count().saturating_sub(1);
        let visit = Visit {
            config: self.config.clone(),
            info: *exchange.info(),
            pacer: exchange.pacer(),
            here: Link::parse(&format!("{path}?{}", head.uri.query().unwrap_or_default())),
            root: if depth == 0 { "./".to_owned() } else { "../".repeat(depth) },
            section: "",
            path: Fields::default(),
            query: Fields::default(),
            form: Fields::default(),
            login: None,
            known_operators: self.known_operators.clone(),
            body: Mutex::new(Some(body)),
            archive_memory: self.archive_memory.clone(),
            head,
        };
        (visit, path)
    }

    async fn run(&self, visit: &mut Visit, path: &str, exchange: &mut Exchange) -> Answer {
        guards::check_origin(&visit.head, self.config.public_url.as_ref())?;
        let no_page = || Problem::not_found("The console has no page at this address.");
        if let Some(name) = path.strip_prefix("/assets/") {
            exchange.set_operation("Asset");
            return files::asset(name, &visit.head.headers).ok_or_else(no_page);
        }
        visit.query = Fields::parse(visit.head.uri.query().unwrap_or_default().as_bytes())?;
        exchange.mark_checked();
        visit.login = login::recognise(visit).await?;
        let RouteMatch { section, route, parameters } =
            routes::find(&visit.head.method, path).ok_or_else(no_page)?;
        (visit.section, visit.path) = (section, parameters);
        exchange.set_operation(route.name);
        match route.audience {
            Audience::Anyone => {}
            Audience::SignedIn => drop(visit.login()?),
            Audience::Operators => drop(visit.require_operator()?),
        }
        match &visit.login {
            Some(login) => exchange.admit(Some(login.key.account)).await?,
            None => exchange.admit_anonymous().await?,
        }
        visit.archive_memory = self.archive_memory.of(exchange.claimant());
        if visit.head.method == Method::POST && route.method == Method::GET {
            return self.submit(visit, route, exchange).await;
        }
        let outcome = (route.handler)(visit).await;
        self.finish(visit, outcome, "", None, exchange.claimant()).await
    }

    /// Runs the action of a form. If it fails, shows the form's page again with what was typed.
    async fn submit(&self, visit: &mut Visit, route: &Route, exchange: &mut Exchange) -> Answer {
        let claimant = exchange.claimant();
        let max_bytes = if visit.login.is_some() { FORM_MAX_BYTES } else { SIGN_IN_FORM_MAX_BYTES };
        let memory = self.memory.of(claimant);
        let (body, share) =
            front::receive(visit.take_body()?, max_bytes, FORM_WAIT, &memory).await?;
        visit.form = Fields::parse(&body)?;
        let action = route.actions.iter().find(|known| known.name == visit.form.text("_action"));
        let action = action.ok_or_else(|| Problem::invalid("This page has no such form."))?;
        exchange.set_operation(action.name);
        let outcome = (action.handler)(visit).await;
        // A request that waits for memory holds none.
        drop((body, share));
        match outcome {
            Err(problem) if visit.wants_json() => Err(problem),
            Err(problem) => match (route.handler)(visit).await {
                page @ Ok(Reply::Page(..)) => {
                    note_error(&problem, exchange);
                    self.finish(visit, page, "", Some(&problem), claimant).await
                }
                _ => Err(problem),
            },
            done => self.finish(visit, done, action.name, None, claimant).await,
        }
    }

    async fn finish(
        &self,
        visit: &Visit,
        outcome: Outcome,
        action: &str,
        failure: Option<&Problem>,
        claimant: Claimant,
    ) -> Answer {
        let go =
            |link: Link| redirect(&format!("{}{}", visit.root, link.with(DONE, action).as_str()));
        match outcome? {
            Reply::Page(template, data) => {
                let facts = self.frame_facts(visit).await;
                let page = self.render(visit, template, data, failure, &facts)?;
                let memory = self.memory.of(claimant).reserve(page.len()).await?;
                let status = failure.map_or(StatusCode::OK, |problem| problem.status);
                Ok(with_body(status, HTML, memory.attach(page)))
            }
            Reply::Go(link) => go(link),
            Reply::Back => go(visit.here.clone()),
            Reply::Raw(response) => Ok(*response),
        }
    }

    async fn frame_facts(&self, visit: &Visit) -> FrameFacts {
        let clock = &*self.config.control.runtime.clock;
        let menu = runtime::timeout(clock, FRAME_WAIT, visit.menu_offers());
        let (read_only, menu) = futures::join!(self.read_only_banner(visit), menu);
        FrameFacts { read_only, menu: menu.and_then(Result::ok).unwrap_or(MenuOffers::ALL) }
    }

    /// The reason for which this site takes no writes. It names the other site, so it needs a login.
    async fn read_only_banner(&self, visit: &Visit) -> Option<String> {
        visit.login.as_ref()?;
        let control = &self.config.control;
        let answer = runtime::timeout(&*control.runtime.clock, FRAME_WAIT, control.write_refusal());
        // An unknown role shows no banner. The gate still refuses each write with the same words.
        answer.await?.ok()?.map(|refusal| refusal.to_string())
    }

    fn render(
        &self,
        visit: &Visit,
        template: &str,
        data: Value,
        failure: Option<&Problem>,
        facts: &FrameFacts,
    ) -> Result<String, Problem> {
        let frame = json!({
            "root": visit.root,
            "here": format!("{}{}", visit.root, visit.here.as_str()),
            "section": visit.section,
            "who": visit.login.as_ref().map(|login| &login.who),
            "version": self.config.control.version,
            "has_tables": self.config.tables.is_some(),
            "notice": routes::notice(visit.query.text(DONE)),
            "read_only": facts.read_only,
            "menu_offers": facts.menu,
            "failure": failure,
            "failed_form": failure.map(|_| visit.form.text("_form")),
            "typed": failure.map(|_| visit.form.by_name()),
        });
        self.templates.render(template, frame, data)
    }

    /// Scripts get JSON, a visitor without a login goes to sign in, and all others get a page.
    async fn refuse(
        &self,
        visit: &Visit,
        problem: &Problem,
        exchange: &mut Exchange,
    ) -> Response<ReplyBody> {
        note_error(problem, exchange);
        let response = if visit.wants_json() {
            Ok(with_body(problem.status, "application/json", json!(problem).to_string()))
        } else if problem.status == StatusCode::UNAUTHORIZED {
            let sign_in = Link::to(["sign-in"]).with("next", visit.here.as_str());
            redirect(&format!("{}{}", visit.root, sign_in.as_str()))
        } else {
            let data = json!({
                "problem": problem,
                "status": problem.status.as_u16(),
                "request_id": visit.info.id.to_string(),
            });
            let data = minijinja::value::Serde(data).into();
            // A server that is busy or failing gets no further work.
            let facts = match problem.status.is_client_error() {
                true => self.frame_facts(visit).await,
                false => FrameFacts::UNKNOWN,
            };
            let page = self.render(visit, "error.html", data, None, &facts);
            page.map(|page| with_body(problem.status, HTML, page))
        };
        response.unwrap_or_else(|_| {
            with_body(problem.status, "text/plain; charset=utf-8", problem.message.clone())
        })
    }
}

fn note_error(problem: &Problem, exchange: &mut Exchange) {
    // The face that refused has logged its own code.
    exchange.set_error_code(if let Cow::Borrowed(code) = problem.code { code } else { "Refused" });
}
