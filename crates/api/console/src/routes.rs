//! The table of routes, and the search in it.
//!
//! A page's forms post to the page's own URL and name their [`FormAction`] in the field `_action`. So the face can answer a refused
//! form with the same page, the typed values and the error, and no handler has code for that.

use futures::future::BoxFuture;
use http::Method;
use types::percent;

use crate::fields::Fields;
use crate::files::EmbeddedFile;
use crate::pages::SECTIONS;
use crate::reply::Outcome;
use crate::visit::Visit;

pub(crate) type Handler = for<'a> fn(&'a Visit) -> BoxFuture<'a, Outcome>;

/// The callers that a route admits. Beyond that, the gate decides each call that the handler makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    Anyone,
    SignedIn,
    Operators,
}

/// The routes of one entry of the menu, with their templates and scripts.
pub(crate) struct MenuSection {
    /// The name by which the layout marks the current entry.
    pub(crate) name: &'static str,
    pub(crate) routes: &'static [Route],
    pub(crate) files: &'static [EmbeddedFile],
}

pub(crate) struct Route {
    pub(crate) method: Method,
    /// A segment `{name}` matches any text. Object keys go into the query, because browsers and proxies rewrite `..` and `//`.
    pub(crate) path: &'static str,
    /// The operation in logs and metrics.
    pub(crate) name: &'static str,
    pub(crate) audience: Audience,
    pub(crate) handler: Handler,
    pub(crate) actions: &'static [FormAction],
}

/// The handler of a form.
pub(crate) struct FormAction {
    /// The value of `_action`, and the operation in logs and metrics. No two actions share it.
    pub(crate) name: &'static str,
    /// The sentence that the next page shows. The URL carries only the name, so a link cannot put words into the console's mouth.
    pub(crate) notice: &'static str,
    pub(crate) handler: Handler,
}

impl Route {
    /// A `GET` with the forms that post to it.
    pub(crate) const fn page(
        path: &'static str,
        name: &'static str,
        audience: Audience,
        handler: Handler,
        actions: &'static [FormAction],
    ) -> Self {
        Self { method: Method::GET, path, name, audience, handler, actions }
    }

    /// A route for scripts, whose handler reads the body itself.
    pub(crate) const fn endpoint(
        method: Method,
        path: &'static str,
        name: &'static str,
        handler: Handler,
    ) -> Self {
        Self { method, path, name, audience: Audience::SignedIn, handler, actions: &[] }
    }

    fn takes(&self, method: &Method) -> bool {
        let is_head = method == Method::HEAD && self.method == Method::GET;
        *method == self.method || is_head || (method == Method::POST && !self.actions.is_empty())
    }

    fn parameters(&self, path: &str) -> Option<Fields> {
        let (mut found, mut segments) = (Fields::default(), path.split('/'));
        for pattern in self.path.split('/') {
            let segment = segments.next()?;
            match pattern.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
                Some(name) if !segment.is_empty() => found.push(name, &percent::decode(segment)?),
                None if pattern == segment => {}
                _ => return None,
            }
        }
        segments.next().is_none().then_some(found)
    }
}

impl FormAction {
    pub(crate) const fn new(name: &'static str, notice: &'static str, handler: Handler) -> Self {
        Self { name, notice, handler }
    }
}

/// The route of a request.
pub(crate) struct RouteMatch {
    pub(crate) section: &'static str,
    pub(crate) route: &'static Route,
    pub(crate) parameters: Fields,
}

fn all() -> impl Iterator<Item = (&'static str, &'static Route)> {
    SECTIONS.iter().flat_map(|section| section.routes.iter().map(|route| (section.name, route)))
}

pub(crate) fn find(method: &Method, path: &str) -> Option<RouteMatch> {
    all().filter(|(_, route)| route.takes(method)).find_map(|(section, route)| {
        Some(RouteMatch { section, route, parameters: route.parameters(path)? })
    })
}

/// The notice of the action with this name.
pub(crate) fn notice(action: &str) -> Option<&'static str> {
    let mut actions = all().flat_map(|(_, route)| route.actions);
    actions.find(|known| known.name == action).map(|known| known.notice)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The matrix of identities in `conformance` reads this file, and fails for a line that it has no case for.
    #[test]
    fn the_list_for_the_matrix_has_every_route_and_action() {
        let mut lines = String::new();
        for (_, Route { method, path, name, audience, actions, .. }) in all() {
            lines += &format!("{method} {path} {name} {audience:?}\n");
            for action in *actions {
                lines += &format!("POST {path} {} {audience:?}\n", action.name);
            }
        }
        assert!(include_str!("../routes.txt") == lines, "routes.txt must be:\n{lines}");
        let names: Vec<_> = lines.lines().map(|line| line.split(' ').nth(2)).collect();
        assert_eq!(BTreeSet::from_iter(&names).len(), names.len(), "two share a name:\n{lines}");
    }

    #[test]
    fn a_parameter_is_one_decoded_segment() {
        let found = find(&Method::GET, "/buckets/a%2Fb").expect("a route");
        assert_eq!(found.parameters.text("bucket"), "a/b");
        for path in ["/buckets/%ff", "/buckets//settings", "//buckets"] {
            assert!(find(&Method::GET, path).is_none(), "{path}");
        }
        assert!(find(&Method::DELETE, "/buckets").is_none());
    }
}
