//! Turns a selection and a destination into pairs of keys, one listing at a time. It changes nothing.
//!
//! The form has the selection, `to_bucket`, `to_folder`, a new `name` for a single item, and `after`. Without `to_folder`, each item
//! stays in its folder.

use std::collections::BTreeSet;

use http::{Method, StatusCode};
use serde::Serialize;
use types::limits::LIST_PAGE_MAX_KEYS;

use super::BucketPair;
use crate::pages::objects::bulk::{self, SelectedItem};
use crate::pages::objects::listing::{KeyRange, ListPosition};
use crate::pages::objects::names;
use crate::problem::Problem;
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// A selected item with its new key or prefix.
struct ItemRoute<'a> {
    item: &'a SelectedItem,
    to: String,
}

#[derive(Serialize)]
struct KeyPair {
    from: String,
    to: String,
    /// The two keys as people read them.
    name: String,
    to_name: String,
    /// Known only for the objects in a folder.
    size: Option<u64>,
    /// The reason for which the pair must not be sent.
    refusal: Option<&'static str>,
}

#[derive(Serialize)]
struct PlanStep {
    pairs: Vec<KeyPair>,
    /// The fields `item` and `after` of the next step.
    item: usize,
    after: String,
    is_last: bool,
}

pub(in crate::pages::objects) async fn next(visit: &Visit) -> Outcome {
    let form = &visit.form;
    let buckets = BucketPair::of(visit)?;
    let snapshot = visit.query.text("snapshot");
    let items = bulk::selection(visit)?;
    let folder = form.all("to_folder").next().map(names::decoded).transpose()?;
    let routes = routes(&items, folder.as_deref(), form.text("name"))?;
    // A snapshot never changes, so its objects may go anywhere.
    let may_overlap = buckets.is_one() && snapshot.is_empty();
    if may_overlap {
        refuse_loops(&routes)?;
    }
    let pair = |from: String, to: String, size| {
        // The target would replace an object that is still to be copied, or be listed and copied again.
        let is_selected = may_overlap && items.iter().any(|item| covers(item, &to));
        let refusal = is_selected.then_some("Its new place would lie inside the selection.");
        KeyPair { name: names::shown(&from), to_name: names::shown(&to), from, to, size, refusal }
    };
    if !buckets.is_one() {
        require_bucket(visit, buckets.to).await?;
    }
    let first: usize = form.parsed("item")?.unwrap_or(0);
    let mut step =
        PlanStep { pairs: Vec::new(), item: first, after: String::new(), is_last: false };
    for ItemRoute { item, to } in routes.iter().skip(first) {
        if !item.is_folder {
            step.pairs.push(pair(item.key.clone(), to.clone(), None));
            step.item += 1;
            continue;
        }
        let key = names::decoded(form.text("after"))?;
        let range = KeyRange {
            bucket: buckets.from,
            snapshot,
            prefix: &item.key,
            delimiter: "",
            after: &ListPosition { key, ..ListPosition::default() },
            max_keys: LIST_PAGE_MAX_KEYS,
        };
        let page = Box::pin(range.objects(&visit.client()?)).await?;
        for entry in page.entries {
            let target = format!("{to}{}", entry.key.strip_prefix(&item.key).unwrap_or(&entry.key));
            step.pairs.push(pair(entry.key, target, entry.size));
        }
        step.item += usize::from(page.next.is_none());
        step.after = page.next.unwrap_or_default().key;
        break;
    }
    step.is_last = step.item >= routes.len();
    Reply::json(&step)
}

/// Spares the user the same failure for each object. A visitor may write to a bucket that it cannot ask about.
async fn require_bucket(visit: &Visit, bucket: &str) -> Result<(), Problem> {
    match Box::pin(visit.client()?.bucket(Method::HEAD, bucket).send()).await {
        Err(problem) if problem.status == StatusCode::NOT_FOUND => {
            Err(Problem::not_found(format!("There is no bucket named {bucket}.")))
        }
        _ => Ok(()),
    }
}

fn covers(item: &SelectedItem, key: &str) -> bool {
    if item.is_folder { key.starts_with(&item.key) } else { key == item.key }
}

/// Leaves out the items that go with a selected folder, as a search may offer both.
fn routes<'a>(
    items: &'a [SelectedItem],
    folder: Option<&str>,
    name: &str,
) -> Result<Vec<ItemRoute<'a>>, Problem> {
    if folder.is_some_and(|folder| !folder.is_empty() && !folder.ends_with('/')) {
        return Err(Problem::invalid("The folder lacks its final slash."));
    }
    if !name.is_empty() && items.len() > 1 {
        return Err(Problem::invalid("Select one object or folder to give it a new name."));
    }
    if name.contains('/') || [".", ".."].contains(&name) {
        return Err(Problem::invalid("A name has no “/”, and is neither “.” nor “..”."));
    }
    let is_inner = |item: &SelectedItem| {
        items.iter().any(|other| other.key != item.key && covers(other, &item.key))
    };
    let mut routes = Vec::new();
    let mut targets = BTreeSet::new();
    for item in items.iter().filter(|item| !is_inner(item)) {
        let (own_folder, own_name) = names::split_name(&item.key);
        let folder = folder.unwrap_or(own_folder);
        let to = match name {
            "" => format!("{folder}{own_name}"),
            _ if item.is_folder => format!("{folder}{name}/"),
            _ => format!("{folder}{name}"),
        };
        if !targets.insert(to.clone()) {
            let name = names::shown(own_name);
            let message = format!("Two selected items are named {name}. Select only one of them.");
            return Err(Problem::invalid(message));
        }
        routes.push(ItemRoute { item, to });
    }
    Ok(routes)
}

fn refuse_loops(routes: &[ItemRoute<'_>]) -> Result<(), Problem> {
    let Some(route) = routes.iter().find(|route| covers(route.item, &route.to)) else {
        return Ok(());
    };
    let name = names::shown(names::split_name(&route.item.key).1);
    Err(Problem::invalid(if route.to == route.item.key {
        format!("“{name}” is there already. Choose another folder or name.")
    } else {
        format!("The folder “{name}” cannot go into itself. Choose a folder outside it.")
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(keys: &[&str], folder: Option<&str>, name: &str) -> Result<String, String> {
        let item = |key: &&str| SelectedItem { key: (*key).into(), is_folder: key.ends_with('/') };
        let items: Vec<_> = keys.iter().map(item).collect();
        let routes = routes(&items, folder, name).map_err(|problem| problem.message)?;
        refuse_loops(&routes).map_err(|problem| problem.message)?;
        Ok(routes.into_iter().map(|route| route.to).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn items_keep_their_names_unless_one_gets_another() {
        assert_eq!(targets(&["a/x", "a/d/y", "a/d/"], Some("b/"), "").as_deref(), Ok("b/x b/d/"));
        assert_eq!(targets(&["a/d/"], None, "dd").as_deref(), Ok("a/dd/"));
        assert_eq!(targets(&["a/x"], Some(""), "y").as_deref(), Ok("y"));
    }

    #[test]
    fn loops_and_clashes_are_refused() {
        for (keys, folder, name, says) in [
            (&["a/"][..], Some("a/"), "", "into itself"),
            (&["a/"], Some("a/b/"), "c", "into itself"),
            (&["a/"], Some(""), "", "there already"),
            (&["a/x"], None, "x", "there already"),
            (&["a/x", "b/x"], Some(""), "", "Two selected"),
            (&["a", "b"], None, "c", "Select one"),
            (&["a"], None, "b/c", "no “/”"),
            (&["a"], Some("b"), "", "final slash"),
        ] {
            let refusal = targets(keys, folder, name).expect_err("a refusal");
            assert!(refusal.contains(says), "{refusal}");
        }
    }
}
