//! Clients of S3, DynamoDB and SQS. They write each answer into the ledger, and never repeat a request.

mod objects;
mod queues;
mod tables;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{FutureExt as _, LocalBoxFuture, try_join_all};
use registers::{Content, What};
use serde_json::Value;

pub(crate) use self::objects::LARGE_BYTES;
use crate::http::{NoResponse, Request, Response, Slowness};
use crate::ledger::{Ledger, Moment, RegisterKind};
use crate::site::{Server, Site};
use crate::{Checked, Finding};

/// Before and after the start of a fault, clients send without a pause for up to this long.
const RUSH_TIME: Duration = Duration::from_millis(40);
/// The search for an order grows exponentially with a history, so a contested key retires early.
const EVENTS_PER_KEY: usize = 24;
const UNKNOWN_EVENTS_PER_KEY: usize = 4;
/// Refusals that faults can cause. Any other that a request does not expect is a finding.
const PASSING_REFUSALS: [&str; 9] = [
    "ConditionalRequestConflict",
    "InvalidSignatureException",
    "OperationAborted",
    "RequestTimeTooSkewed",
    "RequestTimeout",
    "SignatureDoesNotMatch",
    "ThrottlingException",
    "TransactionCanceledException",
    "TransactionConflictException",
];

pub(crate) struct Clients {
    site: Rc<Site>,
    pub(crate) ledger: Ledger,
    objects: objects::ObjectState,
    tables: tables::TableState,
    queue_url: OnceCell<Value>,
    /// The number of each kind's contested key.
    contested: RefCell<[u64; 2]>,
    state: Cell<ClientState>,
    busy: Cell<usize>,
    /// That of the slow transfer that is under way.
    slowness: RefCell<Slowness>,
    rush_until: Cell<Duration>,
    resting: RefCell<Vec<oneshot::Sender<()>>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClientState {
    Working,
    Waiting,
    Ended,
}

/// The outcome of a request.
pub(crate) enum Answer {
    Success(Response),
    /// With one of the errors that the request expects.
    Refusal(String),
    /// It has had no effect, for this reason.
    Failure(String),
    /// It may have had an effect, or may still have one.
    Unknown(String),
}

impl Answer {
    /// The response, or why there is none.
    pub(crate) fn success(self) -> Result<Response, String> {
        match self {
            Self::Success(response) if response.is_whole => Ok(response),
            Self::Success(response) => Err(response.to_string()),
            Self::Refusal(why) | Self::Failure(why) | Self::Unknown(why) => Err(why),
        }
    }
}

/// Whether a request was served, or why not.
pub(crate) type Served = Result<(), String>;

impl Clients {
    pub(crate) fn new(site: Rc<Site>) -> Self {
        Self {
            ledger: Ledger::new(site.world.clone()),
            site,
            objects: objects::ObjectState::default(),
            tables: tables::TableState::default(),
            queue_url: OnceCell::new(),
            contested: RefCell::default(),
            state: Cell::new(ClientState::Working),
            busy: Cell::new(0),
            slowness: RefCell::default(),
            rush_until: Cell::default(),
            resting: RefCell::default(),
        }
    }

    /// Creates the bucket, the table and the queue. May be repeated.
    pub(crate) async fn prepare(&self, server: &Server) -> Checked<Served> {
        let steps = [
            self.create_bucket(server).await?,
            self.create_table(server).await?,
            self.create_queue(server).await?,
        ];
        Ok(steps.into_iter().collect())
    }

    /// Sends requests until the state is [`ClientState::Ended`].
    pub(crate) async fn work(&self) -> Checked {
        type Step = for<'a> fn(&'a Clients, &'a Server) -> LocalBoxFuture<'a, Checked>;
        let steps: [Step; 11] = [
            |clients, server| clients.use_contested_object(server).boxed_local(),
            |clients, server| clients.use_contested_object(server).boxed_local(),
            |clients, server| clients.use_own_object(server).boxed_local(),
            |clients, server| clients.transfer_slowly(server).boxed_local(),
            |clients, server| clients.use_contested_item(server).boxed_local(),
            |clients, server| clients.use_contested_item(server).boxed_local(),
            |clients, server| clients.use_accounts(server).boxed_local(),
            |clients, server| clients.use_accounts(server).boxed_local(),
            |clients, server| clients.send_message(server).boxed_local(),
            |clients, server| clients.consume_messages(server).boxed_local(),
            |clients, server| clients.consume_messages(server).boxed_local(),
        ];
        let client = async |step: Step| loop {
            self.rest().await;
            if self.state.get() == ClientState::Ended {
                return Ok(());
            }
            self.if_working(step(self, &self.site.running_server())).await?;
        };
        try_join_all(steps.map(client)).await.map(drop)
    }

    /// Sends `requests` unless the clients are stopped. A stop waits for them.
    pub(crate) async fn if_working(&self, requests: impl Future<Output = Checked>) -> Checked {
        if self.state.get() == ClientState::Working {
            self.busy.set(self.busy.get() + 1);
            requests.await?;
            self.busy.set(self.busy.get() - 1);
        }
        Ok(())
    }

    async fn rest(&self) {
        let world = &self.site.world;
        if world.now() >= self.rush_until.get() {
            let (sender, rush) = oneshot::channel();
            self.resting.borrow_mut().push(sender);
            world.timeout(self.site.dice.up_to(Duration::from_secs(3)), rush).await;
        }
        self.site.sleep_up_to(RUSH_TIME / 4).await;
    }

    /// Makes all clients busy, and returns in the middle of that.
    pub(crate) async fn rush(&self) {
        self.rush_until.set(self.site.world.now() + RUSH_TIME);
        self.resting.borrow_mut().clear();
        self.site.sleep_up_to(RUSH_TIME).await;
    }

    /// Returns when no request of the former state is under way.
    pub(crate) async fn set_state(&self, state: ClientState) {
        self.state.set(state);
        self.slowness.borrow().end();
        while state != ClientState::Working && self.busy.get() > 0 {
            self.site.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Reads all that clients have ever written, and judges the ledger.
    pub(crate) async fn audit(&self, server: &Server) -> Checked<Served> {
        let audits = [
            self.audit_objects(server).await?,
            self.audit_table(server).await?,
            self.audit_queue(server).await?,
        ];
        self.ledger.check()?;
        Ok(audits.into_iter().collect())
    }

    /// The key for which the clients of a kind compete now.
    fn contested_key(&self, kind: RegisterKind) -> String {
        let number = &mut self.contested.borrow_mut()[kind as usize];
        let history = self.ledger.history(kind, &format!("contested-{number}"));
        let unknown = history.iter().filter(|event| !event.is_certain).count();
        if history.len() >= EVENTS_PER_KEY || unknown >= UNKNOWN_EVENTS_PER_KEY {
            *number += 1;
        }
        format!("contested-{number}")
    }

    /// The value that a key has most likely.
    fn likely_value(&self, kind: RegisterKind, key: &str) -> Option<Content> {
        self.ledger.history(kind, key).into_iter().rev().find_map(|event| match event.what {
            What::Put(it) | What::PutNew(it) | What::Replace(_, it) | What::Saw(Some(it)) => {
                Some(it)
            }
            _ => None,
        })
    }

    /// Enters a write into the ledger. A refusal proves that its condition did not hold.
    fn record(&self, kind: RegisterKind, key: &str, began: Moment, write: What, answer: &Answer) {
        match (answer, write) {
            (Answer::Success(_), write) => self.ledger.done(kind, key, began, write),
            (Answer::Unknown(_), write) => self.ledger.unknown(kind, key, began, write),
            (Answer::Refusal(_), What::PutNew(_)) => {
                self.ledger.done(kind, key, began, What::SawAny)
            }
            (Answer::Refusal(_), What::Replace(old, _)) => {
                self.ledger.done(kind, key, began, What::SawOther(old));
            }
            (Answer::Refusal(_) | Answer::Failure(_), _) => {}
        }
    }

    /// Signs with the server's own time, as an SDK does once it has seen the skew.
    async fn send(
        &self,
        server: &Server,
        service: &str,
        request: Request,
        expected: &[&str],
    ) -> Checked<Answer> {
        let site = &self.site;
        let to = server.s3_address();
        let request = request.signed(service, to, site.world.wall_time(server.machine));
        let name = format!("{service} {} {} at {server}", request.method, request.target);
        let sent_at = site.world.now();
        let response = match request.send(&site.world, site.office, to).await {
            Ok(response) => response,
            Err(NoResponse::Unsent) => {
                return Ok(Answer::Failure(format!("{name}: no connection")));
            }
            Err(NoResponse::Unanswered) => {
                site.timeline.detail(format_args!("{name}: no answer"));
                return Ok(Answer::Unknown(format!("{name}: no answer")));
            }
        };
        // S3 may report the failure of a copy or a completion in the body of a 200.
        let is_late_error = request.method != "GET" && response.text().contains("<Error>");
        if response.status < 300 && !is_late_error {
            return Ok(Answer::Success(response));
        }
        let code = response.error_code();
        if expected.contains(&code.as_str()) {
            return Ok(Answer::Refusal(code));
        }
        let why = format!("{name}: {response}");
        site.timeline.detail(&why);
        match response.status {
            400..500 if PASSING_REFUSALS.contains(&code.as_str()) => Ok(Answer::Failure(why)),
            300..500 if response.is_whole => {
                // A slow upload reads its answer long after the server gave it.
                let evidence = format!("{why} (sent at {:.3} s)", sent_at.as_secs_f64());
                Err(Finding::new("a valid request is not refused", evidence))
            }
            _ => Ok(Answer::Unknown(why)),
        }
    }

    /// Calls an operation of a JSON protocol. `target` is its full name.
    async fn call(
        &self,
        server: &Server,
        service: &str,
        target: String,
        input: Value,
        expected: &[&str],
    ) -> Checked<Answer> {
        let request = Request::new("POST", "/")
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-target", target)
            .body(input.to_string());
        self.send(server, service, request, expected).await
    }
}
