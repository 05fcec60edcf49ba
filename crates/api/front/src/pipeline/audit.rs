//! Reports the requests whose sender did not prove its identity to the audit log. All faces share this rule.

use std::sync::Arc;

use http::StatusCode;
use tenancy::RequestContext;
use tenancy::audit::{AuditSink, AuthenticationFailure};

use super::face::Api;
use super::logs::Summary;
use crate::guesses::FailedAttempt;

/// The codes for bad credentials that come with status 400, or after admission.
const CODES: [&str; 9] = [
    "AuthorizationHeaderMalformed",
    "AuthorizationQueryParametersError",
    "ExpiredToken",
    "ExpiredTokenException",
    "IncompleteSignature",
    "IncompleteSignatureException",
    "InvalidCredentials",
    "InvalidIdentityToken",
    "InvalidSignatureException",
];

/// The audit log's interest in one request.
pub(super) struct AuditWatch {
    sink: Arc<dyn AuditSink>,
    context: RequestContext,
    pub(super) attempt: FailedAttempt,
}

impl AuditWatch {
    pub(super) fn new(sink: Arc<dyn AuditSink>, context: RequestContext) -> Self {
        Self { sink, context, attempt: FailedAttempt::default() }
    }

    /// Reports the finished request if its authentication has failed.
    pub(super) fn end(&self, api: Api, request: &Summary, was_admitted: bool) {
        let is_refused =
            matches!(request.status, Some(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN));
        // A preflight has no credentials to fail.
        let is_refused_early =
            is_refused && !was_admitted && request.method != http::Method::OPTIONS;
        let attempt = self.attempt.get();
        if attempt.is_some() || is_refused_early || CODES.contains(&request.code) {
            self.sink.record_failure(&AuthenticationFailure {
                service: api.label(),
                operation: request.operation,
                access_key: attempt.and_then(Option::as_ref),
                code: request.code,
                context: &self.context,
            });
        }
    }
}
