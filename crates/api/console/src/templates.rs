//! Renders pages. The library escapes every value, and no template marks one as safe.

use minijinja::value::{Serde, Value, merge_maps};
use minijinja::{AutoEscape, Environment, UndefinedBehavior};
use serde::Serialize;

use crate::problem::Problem;
use crate::{files, filters};

pub(crate) struct PageTemplates(Environment<'static>);

impl PageTemplates {
    pub(crate) fn new() -> Self {
        let mut environment = Environment::new();
        environment.set_auto_escape_callback(|_| AutoEscape::Html);
        // A misspelt name fails the page, and so its test.
        environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
        environment.set_loader(|name| Ok(files::read("templates", name)));
        environment.remove_filter("safe");
        filters::register(&mut environment);
        Self(environment)
    }

    /// `frame` has the values that every page gets.
    pub(crate) fn render(
        &self,
        name: &str,
        frame: impl Serialize,
        data: Value,
    ) -> Result<String, Problem> {
        let fresh = files::IS_LIVE.then(Self::new);
        let template = fresh.as_ref().unwrap_or(self).0.get_template(name);
        let context = merge_maps([data, Serde(frame).into()]);
        template.and_then(|template| template.render(context)).map_err(|error| {
            // The alternate form would log the page's values, among them new secrets.
            let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| {
                (*error).source()
            });
            Problem::internal(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_template_compiles_and_escapes() {
        let templates = PageTemplates::new();
        for file in files::all() {
            let Some(name) = file.path.strip_prefix("templates/") else { continue };
            templates.0.get_template(name).unwrap_or_else(|error| panic!("{error:#}"));
            for forbidden in ["autoescape", " style=", "<style", " onclick=", "://cdn"] {
                assert!(!file.text.contains(forbidden), "{name} has {forbidden}");
            }
        }
    }
}
