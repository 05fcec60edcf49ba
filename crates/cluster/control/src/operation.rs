//! The [`Operation`] trait, and its type-erased form for dispatch by name or route.

use std::convert::Infallible;
use std::error::Error;
use std::fmt::Debug;

use futures::future::BoxFuture;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tenancy::RequestContext;
use types::ErrorKind;

use crate::handles::Control;

/// Receives lines of progress from a long operation.
pub type Progress = dyn Fn(&str) + Send + Sync;

/// A request of an operator. The type's fields are the arguments, and its doc comment is the summary in the OpenAPI document.
/// The server logs its `Debug` form, which therefore must hide secrets.
pub trait Operation: Serialize + DeserializeOwned + Debug + Send + Sync + 'static {
    /// The name on the control socket and the OpenAPI `operationId`. Older releases send it, so it never changes.
    const NAME: &'static str;
    /// The field that `{id}` in the route's path fills.
    const PATH_FIELD: &'static str = "id";
    /// Whether a client sends it many times a second, so that the server does not log each request.
    const IS_POLLED: bool = false;
    /// The result on success.
    type Reply: Serialize + DeserializeOwned + Send;
    /// The result on failure.
    type Error: OperationError;

    /// Runs the operation on a server.
    fn run(
        self,
        control: &Control,
        progress: &Progress,
    ) -> impl Future<Output = Result<Self::Reply, Self::Error>> + Send;
}

/// The error of an operation.
pub trait OperationError: Error + Send {
    /// What the caller must do about the error.
    fn kind(&self) -> ErrorKind;
}

impl OperationError for Infallible {
    fn kind(&self) -> ErrorKind {
        match *self {}
    }
}

/// The error of any operation, as a face reports it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// What the caller must do.
    pub kind: ErrorKind,
    /// The error and its causes.
    pub message: String,
}

impl<E: OperationError> From<E> for Refusal {
    fn from(error: E) -> Self {
        let causes = std::iter::successors(error.source(), |&cause| cause.source());
        let message = causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"));
        Self { kind: error.kind(), message }
    }
}

/// A parsed request of any operation.
pub trait Request: Debug + Send {
    /// See [`Operation::NAME`].
    fn name(&self) -> &'static str;

    /// See [`Operation::IS_POLLED`].
    fn is_polled(&self) -> bool;

    /// Its arguments, which may hold secrets.
    fn arguments(&self) -> Value;

    /// Runs the operation and serialises its reply.
    fn execute<'a>(
        self: Box<Self>,
        control: &'a Control,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<Value, Refusal>>;
}

impl<O: Operation> Request for O {
    fn name(&self) -> &'static str {
        O::NAME
    }

    fn is_polled(&self) -> bool {
        O::IS_POLLED
    }

    fn arguments(&self) -> Value {
        serde_json::to_value(self).unwrap_or_default()
    }

    fn execute<'a>(
        self: Box<Self>,
        control: &'a Control,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<Value, Refusal>> {
        Box::pin(async move { reply_as_json((*self).run(control, progress).await?) })
    }
}

pub(crate) fn reply_as_json(reply: impl Serialize) -> Result<Value, Refusal> {
    serde_json::to_value(reply).map_err(|error| Refusal {
        kind: ErrorKind::Internal,
        message: format!("the operation succeeded, but its reply has no JSON form: {error}"),
    })
}

/// Runs requests for a face. [`Control`] is the implementation; tests of faces substitute their own.
#[async_trait::async_trait]
pub trait Executor: Send + Sync + 'static {
    /// Runs `request` and returns its serialised reply.
    ///
    /// # Errors
    /// The operation's error.
    async fn execute(
        &self,
        request: Box<dyn Request>,
        context: RequestContext,
    ) -> Result<Value, Refusal>;
}

#[async_trait::async_trait]
impl Executor for Control {
    async fn execute(
        &self,
        request: Box<dyn Request>,
        context: RequestContext,
    ) -> Result<Value, Refusal> {
        if !request.is_polled() {
            tracing::info!(?request, "operator request");
        }
        self.run_audited(request, "admin-token", context, &|_| {}).await
    }
}

/// The method of a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Reads.
    Get,
    /// Creates or changes.
    Post,
    /// Removes.
    Delete,
}

/// The place of an operation in the admin API, and the schemas that describe it.
pub struct Route {
    /// The method.
    pub method: Method,
    /// The path, with at most one `{id}`.
    pub path: &'static str,
    /// See [`Operation::PATH_FIELD`].
    pub path_field: &'static str,
    /// Generates the request's own schema, never a reference to it.
    pub request: fn(&mut SchemaGenerator) -> Schema,
    /// Generates the reply's schema, or a reference to it.
    pub reply: fn(&mut SchemaGenerator) -> Schema,
}

/// One operation in [`crate::OPERATIONS`].
pub struct Entry {
    /// See [`Operation::NAME`].
    pub name: &'static str,
    /// `None` for an operation that only the control socket offers.
    pub route: Option<Route>,
    parse: fn(&Value) -> serde_json::Result<Box<dyn Request>>,
}

impl Entry {
    /// An operation of both the admin API and the control socket.
    pub(crate) const fn routed<O>(method: Method, path: &'static str) -> Self
    where
        O: Operation<Reply: JsonSchema> + JsonSchema,
    {
        let (request, reply) = (O::json_schema, SchemaGenerator::subschema_for::<O::Reply>);
        let route = Route { method, path, path_field: O::PATH_FIELD, request, reply };
        Self { name: O::NAME, route: Some(route), parse: parse::<O> }
    }

    /// An operation of the control socket alone, which only the owner of the metadata directory can open.
    pub(crate) const fn local<O: Operation>() -> Self {
        Self { name: O::NAME, route: None, parse: parse::<O> }
    }

    /// Builds the request from its arguments: an object, or `null` for none.
    ///
    /// # Errors
    /// When an argument is missing or has the wrong type.
    pub fn parse(&self, arguments: &Value) -> serde_json::Result<Box<dyn Request>> {
        (self.parse)(arguments)
    }
}

fn parse<O: Operation>(arguments: &Value) -> serde_json::Result<Box<dyn Request>> {
    // A request without fields is a unit struct, whose JSON form is `null`.
    let request = O::deserialize(&Value::Null).or_else(|_| O::deserialize(arguments))?;
    Ok(Box::new(request))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("the drive was not added")]
    struct Outer(#[source] std::io::Error);

    impl OperationError for Outer {
        fn kind(&self) -> ErrorKind {
            ErrorKind::Full
        }
    }

    #[test]
    fn a_refusal_keeps_the_kind_and_names_the_causes() {
        let refusal = Refusal::from(Outer(std::io::Error::other("no space")));
        assert_eq!(refusal.kind, ErrorKind::Full);
        assert_eq!(refusal.message, "the drive was not added: no space");
    }
}
