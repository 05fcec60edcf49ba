//! Tells operators what a site has: what keeps it from becoming a standby, and what a failover would not find.

use events::QueueHolding;
use kv::control::{self, ControlKind};
use kv::{Direction, KeyRange, KvError};
use standby::Shortfall;
use tenancy::site::{self, RecordOwner, SiteRole, changes};

use crate::TenantsConfig;
use crate::records::{tenants_from, text_of};

/// The most places that one list names. A report takes 20 entries of a part.
const NAMED_MAX: usize = 8;
/// What a comparison would delete. Root's access keys do not count, because the pairing needs one.
const CONTENTS: [(ControlKind, &str); 5] = [
    (control::IDENTITY_NAME, "identity"),
    (control::QUEUE, "queue"),
    (control::EVENT_TARGET, "event target"),
    (control::FUNCTION, "function"),
    (control::REPORT, "report"),
];

impl TenantsConfig {
    pub(crate) async fn contents(&self) -> Result<Vec<String>, KvError> {
        let mut of_start = Vec::from_iter(self.access_keys.credentials().accounts());
        of_start.push(self.root_account().await?);
        let mut contents = Vec::new();
        for tenant in tenants_from(&*self.kv, 0, of_start.len() + 1).await? {
            if of_start.iter().all(|account| account.get() != tenant.number) {
                contents.push(format!("tenant {:012}", tenant.number));
            }
        }
        for (kind, noun) in CONTENTS {
            let range = KeyRange::prefix(&kind.prefix(&[])?);
            for entry in self.kv.scan(&range, 1, Direction::Forward).await?.entries {
                let key = text_of(&entry.key);
                contents.push(format!("{noun} {}", key.rsplit('/').next().unwrap_or_default()));
            }
        }
        Ok(contents)
    }

    pub(crate) async fn left_behind(&self) -> Result<Vec<Shortfall>, KvError> {
        let holdings = events::queue_holdings(&*self.kv, None).await?;
        let mut all = Vec::new();
        // Also while the queues are empty, because a standby's list may be a minute old.
        if !holdings.is_empty() {
            all.push(Shortfall {
                what: "messages".to_owned(),
                place: "all queues".to_owned(),
                count: None,
                cause: "only the definitions follow, so they would not be there after a failover"
                    .to_owned(),
            });
        }
        all.extend(messages(&holdings, "they stay at the site that took them"));
        let cause =
            "only the site that took a change sends its events, and only while it is the primary";
        all.extend(self.undelivered_events(cause).await?);

        if site::read(&*self.kv).await?.is_some_and(|(site, _)| site.role == SiteRole::Replaced) {
            let log = changes::unsent(&*self.kv).await?;
            let owners = log.iter().filter(|change| change.owner != RecordOwner::Cluster);
            let owners = owners.map(|change| (change.owner.to_string(), 1));
            let cause = "they were not sent, and a rejoin undoes them: repeat each revocation at the primary";
            all.extend(shortfalls("changes to identities, keys or settings", owners, cause));
        }
        Ok(all)
    }

    pub(crate) async fn waiting_at_standby(&self) -> Result<Vec<Shortfall>, KvError> {
        let holdings = events::queue_holdings(&*self.kv, None).await?;
        let cause = "they are delivered when that site is the primary again";
        let mut all = messages(&holdings, cause);
        all.extend(self.undelivered_events(cause).await?);
        let kept = self.kept().await?.into_iter().map(|kept| Shortfall {
            what: "messages".to_owned(),
            place: format!("queue {} of tenant {}", kept.name, kept.account),
            count: None,
            cause: "a rejoin has set them aside: see `undercroft site kept` there".to_owned(),
        });
        all.extend(kept);
        Ok(all)
    }

    async fn undelivered_events(&self, cause: &str) -> Result<Vec<Shortfall>, KvError> {
        let routes = self.events.routes(None).await?;
        let routes = routes.iter().map(|route| {
            let status = &route.status;
            (format!("bucket {}, to {}", status.owner, status.name), status.pending)
        });
        Ok(shortfalls("changes with undelivered events", routes, cause))
    }
}

fn messages(holdings: &[QueueHolding], cause: &str) -> Vec<Shortfall> {
    let queues = holdings.iter().map(|QueueHolding { queue, messages, .. }| {
        (format!("queue {} of tenant {}", queue.name, queue.tenant), *messages)
    });
    shortfalls("messages", queues, cause)
}

/// One entry for each of the places that have the most, and one for the others together.
fn shortfalls(
    what: &str,
    counts: impl Iterator<Item = (String, u64)>,
    cause: &str,
) -> Vec<Shortfall> {
    let mut counts = Vec::from_iter(counts.filter(|(_, count)| *count > 0));
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    if counts.len() > NAMED_MAX {
        let rest = counts.split_off(NAMED_MAX);
        let sum = rest.iter().map(|(_, count)| count).sum();
        counts.push((format!("{} further places", rest.len()), sum));
    }
    let shortfall = |(place, count)| Shortfall {
        what: what.to_owned(),
        place,
        count: Some(count),
        cause: cause.to_owned(),
    };
    counts.into_iter().map(shortfall).collect()
}
