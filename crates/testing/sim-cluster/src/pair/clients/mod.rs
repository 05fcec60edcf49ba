//! The clients of a pair. Each writes a key once, and may delete it once, so the fate of each key is known or it is not.

mod objects;
mod tables;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use sim_linux::Dice;

pub(super) use self::objects::ObjectName;
pub(super) use self::tables::BegunScan;
use crate::Checked;
use crate::http::{Request, Response};
use crate::site::Site;

/// Each audit reads all keys, so there are few.
const PRESENT_MAX: usize = 25;

/// What a read must find.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// Its write was acknowledged at this time.
    Present(Duration),
    /// So was its deletion.
    Deleted(Duration),
    Unknown,
}

/// The fates of the keys of one kind.
struct Fates<K>(RefCell<BTreeMap<K, Fate>>);

pub(super) struct PairClients {
    /// The site to which the applications' address leads.
    site: RefCell<Rc<Site>>,
    dice: Dice,
    buckets: RefCell<Vec<&'static str>>,
    has_table: Cell<bool>,
    objects: Fates<ObjectName>,
    items: Fates<u64>,
    serial: Cell<u64>,
    /// The number of [`PausedClients`] values.
    pauses: Cell<usize>,
    busy: Cell<usize>,
}

/// No client sends a request while this exists.
pub(super) struct PausedClients<'a>(&'a PairClients);

impl<K: Ord + Clone> Fates<K> {
    fn set(&self, key: K, fate: Fate) {
        self.0.borrow_mut().insert(key, fate);
    }

    fn all(&self) -> Vec<(K, Fate)> {
        self.0.borrow().clone().into_iter().collect()
    }

    /// The keys that are present, and were written within `times`.
    fn present(&self, times: impl std::ops::RangeBounds<Duration>) -> Vec<K> {
        let is_wanted = |fate| matches!(fate, Fate::Present(since) if times.contains(&since));
        self.all().into_iter().filter(|(_, fate)| is_wanted(*fate)).map(|(key, _)| key).collect()
    }

    fn forget_after(&self, bound: Duration) {
        for fate in self.0.borrow_mut().values_mut() {
            if matches!(*fate, Fate::Present(since) | Fate::Deleted(since) if since > bound) {
                *fate = Fate::Unknown;
            }
        }
    }

    /// A key to delete. There is always one when there are too many.
    fn draw_victim(&self, dice: &Dice) -> Option<K> {
        let present = self.present(..);
        let is_due = present.len() >= PRESENT_MAX || dice.happens(0.15);
        dice.pick(present).filter(|_| is_due)
    }
}

impl PairClients {
    pub(super) fn new(site: Rc<Site>, dice: Dice) -> Self {
        Self {
            site: RefCell::new(site),
            dice,
            buckets: RefCell::default(),
            has_table: Cell::new(false),
            objects: Fates(RefCell::default()),
            items: Fates(RefCell::default()),
            serial: Cell::new(0),
            pauses: Cell::new(0),
            busy: Cell::new(0),
        }
    }

    /// Never returns.
    pub(super) async fn work<T>(&self) -> T {
        futures::join!(
            self.repeat(async |site| self.change_object(site).await),
            self.repeat(async |site| self.change_item(site).await)
        );
        std::future::pending().await
    }

    async fn repeat(&self, request: impl AsyncFn(&Site)) {
        loop {
            self.site()
                .sleep(self.dice.scale(Duration::from_millis(100)..=Duration::from_secs(5)))
                .await;
            if self.pauses.get() == 0 {
                self.busy.set(self.busy.get() + 1);
                request(&self.site()).await;
                self.busy.set(self.busy.get() - 1);
            }
        }
    }

    fn site(&self) -> Rc<Site> {
        self.site.borrow().clone()
    }

    pub(super) fn move_to(&self, site: &Rc<Site>) {
        self.site.replace(site.clone());
    }

    /// Returns when no request is under way.
    pub(super) async fn pause(&self) -> PausedClients<'_> {
        self.pauses.set(self.pauses.get() + 1);
        while self.busy.get() > 0 {
            self.site().sleep(Duration::from_millis(100)).await;
        }
        PausedClients(self)
    }

    /// The product has said that the changes after `bound` may be lost.
    pub(super) fn forget_after(&self, bound: Duration) {
        self.objects.forget_after(bound);
        self.items.forget_after(bound);
    }

    /// Reads all keys whose fate is known. The outer error is a read that has failed, and may succeed later.
    pub(super) async fn audit(&self, site: &Site) -> Result<Checked, String> {
        Ok(self.audit_objects(site).await?.and(self.audit_items(site).await?))
    }

    fn serial(&self) -> u64 {
        self.serial.set(self.serial.get() + 1);
        self.serial.get()
    }
}

impl Drop for PausedClients<'_> {
    fn drop(&mut self) {
        self.0.pauses.set(self.0.pauses.get() - 1);
    }
}

/// The whole response of any machine of `site`, whatever its status.
async fn send(site: &Site, service: &str, request: Request) -> Result<Response, String> {
    let server = site.running_server();
    let to = server.s3_address();
    let request = request.signed(service, to, site.world.wall_time(server.machine));
    let name = format!("{} {} at {server}", request.method, request.target);
    match request.send(&site.world, site.office, to).await {
        Ok(response) if response.is_whole => {
            if response.status >= 300 && response.status != 404 {
                site.timeline.detail(format_args!("{name}: {response}"));
            }
            Ok(response)
        }
        Ok(response) => Err(format!("{name}: {response}")),
        Err(_) => Err(format!("{name}: no answer")),
    }
}

/// The response, if it reports success.
async fn succeed(site: &Site, service: &str, request: Request) -> Result<Response, String> {
    let name = format!("{} {}", request.method, request.target);
    let response = send(site, service, request).await?;
    if response.status < 300 { Ok(response) } else { Err(format!("{name}: {response}")) }
}
