//! A line that hands calls to the standby's part, or loses, repeats and delays them.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use runtime::{Entropy as _, SimEntropy};
use standby::{LinkError, PartCalls, SitePart as _};
use tenancy::site::SiteRecord;

use crate::BucketsPart;

/// A call that has passed the standby's checks of the pair and the role.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) name: String,
    body: Bytes,
    to: Arc<BucketsPart>,
    site: SiteRecord,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Weather {
    #[default]
    Clear,
    /// A third of the calls go wrong.
    Stormy,
    /// The calls of this name are delayed, and their sender gets an error.
    Delays(&'static str),
    /// The calls of this name never end.
    Hangs(&'static str),
}

#[derive(Default)]
pub(super) struct LineState {
    pub(super) weather: Weather,
    /// The calls that may still arrive.
    pub(super) late: Vec<Call>,
    /// The names of all calls that were made, but for the periodic question about losses.
    pub(super) made: Vec<String>,
}

pub(super) struct TestLine {
    pub(super) state: Arc<Mutex<LineState>>,
    pub(super) dice: Arc<SimEntropy>,
    pub(super) to: Arc<BucketsPart>,
    pub(super) site: SiteRecord,
}

impl Call {
    pub(super) async fn arrive(&self) -> Result<Bytes, LinkError> {
        self.to.receive(&self.site, &self.name, self.body.clone()).await.map_err(LinkError::Part)
    }
}

#[async_trait::async_trait]
impl PartCalls for TestLine {
    async fn call(&self, _part: &str, name: &str, body: Bytes) -> Result<Bytes, LinkError> {
        assert!(body.len() <= standby::BODY_BYTES_MAX);
        let call =
            Call { name: name.to_owned(), body, to: self.to.clone(), site: self.site.clone() };
        let lost = || LinkError::Unreachable("the line has lost the call".to_owned());
        if matches!(self.state.lock().weather, Weather::Hangs(hanging) if hanging == name) {
            return std::future::pending().await;
        }
        let mut loses_reply = false;
        let mut overtaken = None;
        {
            let mut state = self.state.lock();
            if name != crate::wire::LOSSES {
                state.made.push(name.to_owned());
            }
            let roll = match state.weather {
                Weather::Stormy => self.dice.nonzero_u64() % 12,
                Weather::Delays(delayed) if delayed == name => 0,
                Weather::Clear | Weather::Delays(_) | Weather::Hangs(_) => u64::MAX,
            };
            match roll {
                0 => {
                    state.late.push(call);
                    return Err(lost());
                }
                1 => loses_reply = true,
                2 | 3 => state.late.push(call.clone()),
                4 if !state.late.is_empty() => {
                    let at = self.dice.nonzero_u64() as usize % state.late.len();
                    overtaken = Some(state.late[at].clone());
                }
                _ => {}
            }
        }
        let late = async {
            if let Some(overtaken) = overtaken {
                // Nothing waits for its reply.
                let _ = overtaken.arrive().await;
            }
        };
        let (reply, ()) = futures::join!(call.arrive(), late);
        if loses_reply { Err(lost()) } else { reply }
    }
}
