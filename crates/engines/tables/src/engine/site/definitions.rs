//! Makes a standby's table like the primary's. All of it is pure.
//!
//! The numbers of indexes and streams, the spread over slices, the progress of filling and the recovery log belong to each
//! site, whose store may be of another kind. The rest of the record is the primary's, and from format 5 on the order of
//! scans too.

use types::{Revision, TableId, UnixMillis};

use crate::definition::Index;
use crate::recovery::TableLog;
use crate::schema::job::Work;
use crate::schema::order::{OrderNumber, TakenOrder};
use crate::schema::place::EXPIRY;
use crate::schema::site::{OrderSharing, SiteMark};
use crate::schema::table::Table;
use crate::settings::{Expiry, Settings};

/// A standby's table after a change, and the jobs that this change begins.
pub(super) struct Followed {
    pub(super) table: Table,
    pub(super) jobs: Vec<(u16, Work)>,
}

/// An empty table with the primary's keys and indexes, which [`follow`] completes.
pub(super) fn empty_like(
    primary: &Table,
    id: TableId,
    may_spread: bool,
    order: Option<TakenOrder>,
) -> Table {
    // In a spread table, the entries of local indexes lie with their items.
    let is_spread = may_spread
        && (order.is_none()
            || primary.definition.local.is_empty()
            || primary.has_entries_with_items());
    let mut definition = primary.definition.clone();
    definition.global.iter_mut().for_each(|index| index.is_filling = false);
    let settings = Settings {
        counts_collections: !definition.local.is_empty(),
        is_spread,
        counts_by_slice: is_spread,
        expiry: primary.settings.expiry.clone(),
        ..Settings::default()
    };
    let mut table = Table::new(id, primary.created_at_ms, definition, settings);
    table.shared_id = Some(primary.shared_id());
    if order.is_some() {
        // The indexes have the primary's numbers.
        table.order_numbers = primary.order_numbers.clone();
    }
    table.order = order;
    table
}

/// `local` with the primary's indexes, expiry, stream and other settings, but its own recovery log. A stream that begins gets
/// `site_tag`. `None` if the table has no number or no room left for an index or a stream.
pub(super) fn follow(
    local: &Table,
    primary: &Table,
    site_tag: u16,
    order: OrderSharing,
) -> Option<Followed> {
    let own = &local.settings;
    let settings = Settings {
        counts_collections: own.counts_collections,
        is_spread: own.is_spread,
        counts_by_slice: own.counts_by_slice,
        is_expiry_filling: own.is_expiry_filling,
        streams: own.streams.clone(),
        log: own.log.clone(),
        ..primary.settings.clone()
    };
    let table = local.with(local.definition.clone(), settings);
    let mut followed = Followed { table, jobs: Vec::new() };
    if own.expiry != primary.settings.expiry {
        let is_on = primary.settings.expiry != Expiry::Never;
        followed.table.settings.is_expiry_filling = is_on;
        followed.jobs.push((EXPIRY, if is_on { Work::Fill } else { Work::Drop }));
    }
    followed.follow_indexes(primary, order)?;
    followed.follow_stream(primary, site_tag)?;
    Some(followed)
}

impl Followed {
    fn follow_indexes(&mut self, primary: &Table, order: OrderSharing) -> Option<()> {
        let before = self.table.clone();
        let is_copy_of = |own: &Index, wanted: &Index| {
            own.name == wanted.name
                && own.keys == wanted.keys
                && own.projected == wanted.projected
                && (order.is_separate() || before.order_number(own) == primary.order_number(wanted))
        };
        let Table { definition, order_numbers, .. } = &mut self.table;
        let wanted = &primary.definition.global;
        let is_gone = |own: &mut Index| !wanted.iter().any(|index| is_copy_of(own, index));
        for gone in definition.global.extract_if(.., is_gone) {
            self.jobs.push((gone.number, Work::Drop));
        }
        order_numbers.retain(|numbers| definition.indexes().any(|it| it.number == numbers.own));
        for index in wanted {
            if before.definition.global.iter().any(|own| is_copy_of(own, index)) {
                continue;
            }
            let number = definition.take_number()?;
            definition.global.push(Index { number, is_filling: true, ..index.clone() });
            self.jobs.push((number, Work::Fill));
            let hashed = primary.order_number(index);
            if !order.is_separate() && hashed != number {
                order_numbers.push(OrderNumber { own: number, hashed });
            }
        }
        Some(())
    }

    /// The time at which a stream began names it, and is the same on both sites.
    fn follow_stream(&mut self, primary: &Table, site_tag: u16) -> Option<()> {
        let is_copying = matches!(self.table.site, Some(SiteMark::Copying { .. }));
        let Table { definition, settings, .. } = &mut self.table;
        let wanted = primary.settings.stream();
        let running = settings.stream().map(|stream| stream.begun_at_ms);
        if running == wanted.map(|stream| stream.begun_at_ms) {
            return Some(());
        }
        if is_copying {
            // Its streams are empty, and the log may bring an older record than the one that was copied.
            settings.streams.clear();
        } else if let Some(stream) = settings.streams.last_mut().filter(|_| running.is_some()) {
            let mut all = primary.settings.streams.iter();
            let same = all.find(|other| other.begun_at_ms == stream.begun_at_ms);
            let ended_at_ms = same.and_then(|same| same.ended_at_ms);
            stream.ended_at_ms = Some(ended_at_ms.unwrap_or(stream.begun_at_ms));
        }
        let Some(wanted) = wanted else { return Some(()) };
        let number = settings.begin_stream(definition, wanted.view, wanted.begun_at_ms)?;
        settings.streams.last_mut()?.site_tag = Some(site_tag);
        self.jobs.push((number, Work::Trim));
        Some(())
    }
}

/// The period of a table's point-in-time recovery, if that is on.
pub(super) fn recovery_days(table: &Table) -> Option<u8> {
    Some(table.settings.log.as_ref()?.window?.days)
}

/// Turns point-in-time recovery on or off in a table whose stored record has the revision `read`.
pub(super) fn set_recovery(table: &mut Table, days: Option<u8>, read: Revision, now: UnixMillis) {
    let unused = TableLog { from: read, window: None, cuts: Vec::new() };
    let mut log = table.settings.log.take().unwrap_or(unused);
    log.set_days(days, now);
    table.settings.log = Some(log).filter(|log| log.window.is_some() || !log.cuts.is_empty());
}

/// The jobs that a table's record calls for, each from its beginning.
pub(super) fn jobs_of(table: &Table) -> Vec<(u16, Work)> {
    let settings = &table.settings;
    let filling = table.definition.global.iter().filter(|index| index.is_filling);
    let mut jobs: Vec<_> = filling.map(|index| (index.number, Work::Fill)).collect();
    jobs.extend(settings.streams.iter().map(|stream| (stream.number, Work::Trim)));
    if settings.expiry != Expiry::Never {
        jobs.push((EXPIRY, if settings.is_expiry_filling { Work::Fill } else { Work::Expire }));
    }
    jobs
}
