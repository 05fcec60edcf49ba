//! The records fit together at every moment: the same check that operators have.

use futures::FutureExt as _;
use kv::Kv as _;
use object_check::Problem;

use crate::cluster::Cluster;

/// See the module.
pub(crate) fn check(cluster: &Cluster) -> Result<(), String> {
    // The store is in memory, and never has anybody wait.
    let problems = problems(cluster).now_or_never().ok_or("the check waits for something")?;
    match problems?.as_slice() {
        [] => Ok(()),
        [first, rest @ ..] => Err(format!("{} (and {} more)", first.message, rest.len())),
    }
}

async fn problems(cluster: &Cluster) -> Result<Vec<Problem>, String> {
    let reader = cluster.store.snapshot().await.map_err(|error| error.to_string())?;
    let sessions = cluster.store.sessions().await.map_err(|error| error.to_string())?;
    let mut problems = Vec::new();
    let mut report = |problem| problems.push(problem);
    let checked = object_check::check(&*reader, &sessions, None, &mut report).await;
    checked.map_err(|error| error.to_string())?;
    Ok(problems)
}
