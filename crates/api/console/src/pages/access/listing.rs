//! Pages of users, groups and policies, and the choices that forms offer.

use iam::{EntityKind, Identity, Page, PageRequest, PolicyFilter};
use serde::Serialize;

use crate::problem::{Problem, UnlessDenied as _};
use crate::visit::Visit;

pub(super) const PAGE_ROWS: usize = 50;
/// With more choices than this, a form has a text field instead of a list.
const CHOICES_MAX: usize = 200;
/// No name is longer.
const NAME_MAX_CHARS: usize = 128;

/// The value `paging` of templates.
#[derive(Default, Serialize)]
pub(super) struct Paging {
    /// The beginning of the wanted names.
    pub(super) search: String,
    pub(super) is_first: bool,
    pub(super) next: Option<String>,
}

impl Paging {
    pub(super) fn of(visit: &Visit) -> Self {
        let search = visit.query.text("search").trim().chars().take(NAME_MAX_CHARS).collect();
        Self { search, is_first: visit.query.optional("from").is_none(), next: None }
    }

    /// IAM orders names in lower case, and its marker is the first name of a page. So a search is a marker too.
    pub(super) fn request(&self, visit: &Visit) -> PageRequest {
        let marker = visit.query.optional("from").unwrap_or(&self.search).to_ascii_lowercase();
        PageRequest { marker, max_items: PAGE_ROWS }
    }

    pub(super) fn matches(&self, name: &str) -> bool {
        name.get(..self.search.len()).is_some_and(|start| start.eq_ignore_ascii_case(&self.search))
    }

    /// Keeps the items that the search wants, and notes whether more follow.
    pub(super) fn take<T>(&mut self, mut page: Page<T>, identity: fn(&T) -> &Identity) -> Vec<T> {
        page.items.retain(|item| self.matches(&identity(item).head().name));
        self.next = page.marker.filter(|name| self.matches(name));
        page.items
    }
}

/// The page of users or groups that the query asks for; `None` if the visitor may not list them.
pub(super) async fn page(
    visit: &Visit,
    kind: EntityKind,
) -> Result<(Option<Vec<Identity>>, Paging), Problem> {
    let ((iam, actor), mut paging) = (visit.iam()?, Paging::of(visit));
    let page = iam.list(&actor, kind, "/", &paging.request(visit)).await.unless_denied()?;
    Ok((page.map(|page| paging.take(page, |identity| identity)), paging))
}

/// The names of all users, groups or roles; `None` if they are too many or the visitor may not list them.
pub(in crate::pages) async fn names(
    visit: &Visit,
    kind: EntityKind,
) -> Result<Option<Vec<String>>, Problem> {
    let (iam, actor) = visit.iam()?;
    let page = iam.list(&actor, kind, "/", &choices()).await.unless_denied()?;
    Ok(whole(page, |identity| identity.head().name.clone()))
}

/// [`names`] for policies, as pairs of ARN and name.
pub(super) async fn policy_choices(visit: &Visit) -> Result<Option<Vec<[String; 2]>>, Problem> {
    let (iam, actor) = visit.iam()?;
    let page = iam.list_policies(&actor, &PolicyFilter::default(), &choices()).await;
    Ok(whole(page.unless_denied()?, |(policy, _)| {
        let origin = if policy.is_canned() { " (built in)" } else { "" };
        [policy.arn.clone(), format!("{}{origin}", policy.head().name)]
    }))
}

fn choices() -> PageRequest {
    PageRequest { marker: String::new(), max_items: CHOICES_MAX }
}

fn whole<T, U>(page: Option<Page<T>>, choice: fn(&T) -> U) -> Option<Vec<U>> {
    page.filter(|page| page.marker.is_none()).map(|page| page.items.iter().map(choice).collect())
}
