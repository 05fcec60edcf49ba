//! The request behind a change, for the entry that the ledger adds to the bucket's feed.

use object_records::change::ChangeRequest;

tokio::task_local! {
    static ORIGIN: RequestOrigin;
}

/// The facts of a request that its events name.
#[derive(Clone, Debug, Default)]
pub struct RequestOrigin {
    /// Its id, signer and client.
    pub request: ChangeRequest,
    /// Set for an upload by form.
    pub is_form: bool,
}

/// Runs `work`, whose changes name `origin`. The changes of other work are the server's own.
pub fn on_behalf_of<T>(
    origin: RequestOrigin,
    work: impl Future<Output = T>,
) -> impl Future<Output = T> {
    ORIGIN.scope(origin, work)
}

pub(super) fn origin() -> RequestOrigin {
    ORIGIN.try_with(RequestOrigin::clone).unwrap_or_default()
}
