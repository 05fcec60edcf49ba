//! Text with wildcards and variables. Every match counts against the [`Effort`] of its decision.

use std::borrow::Cow;

use super::AccessRequest;
use super::effort::Effort;
use super::keys::PolicyKey;
use super::variable::PolicyVariable;

/// The colons of an ARN before its resource.
const ARN_COLONS: usize = 5;

/// Whether `text` matches a pattern with `*` and `?`, as the name of an action would.
pub fn matches_ignoring_case(pattern: &str, text: &str) -> bool {
    TextPattern::glob(&pattern.to_ascii_lowercase()).matches(&text.to_ascii_lowercase())
}

/// The characters that are special in a pattern.
#[derive(Clone, Copy)]
pub(super) struct PatternSyntax {
    pub(super) has_wildcards: bool,
    pub(super) has_variables: bool,
}

#[derive(Clone, Debug)]
enum PatternPart {
    Text(String),
    /// `?`
    One,
    /// `*`
    Many,
    Variable(Box<PolicyVariable>),
}

#[derive(Clone, Debug, Default)]
pub(super) struct TextPattern(Vec<PatternPart>);

impl TextPattern {
    /// A pattern with wildcards and without variables.
    pub(super) fn glob(text: &str) -> Self {
        let mut pattern = Self::default();
        text.chars().for_each(|next| pattern.push(next, true));
        pattern
    }

    /// `None` for a malformed variable.
    pub(super) fn parse(mut text: &str, syntax: PatternSyntax) -> Option<Self> {
        let mut pattern = Self::default();
        while let Some(next) = text.chars().next() {
            text = match text.strip_prefix("${").filter(|_| syntax.has_variables) {
                Some(rest) => pattern.push_variable(rest)?,
                None => {
                    pattern.push(next, syntax.has_wildcards);
                    &text[next.len_utf8()..]
                }
            };
        }
        Some(pattern)
    }

    fn push(&mut self, next: char, has_wildcards: bool) {
        match (next, self.0.last_mut()) {
            ('*', Some(PatternPart::Many)) if has_wildcards => {}
            ('*', _) if has_wildcards => self.0.push(PatternPart::Many),
            ('?', _) if has_wildcards => self.0.push(PatternPart::One),
            (_, Some(PatternPart::Text(text))) => text.push(next),
            _ => self.0.push(PatternPart::Text(next.into())),
        }
    }

    fn push_variable<'a>(&mut self, text: &'a str) -> Option<&'a str> {
        if let [escaped @ (b'*' | b'?' | b'$'), b'}', ..] = text.as_bytes() {
            self.push(char::from(*escaped), false);
            return text.get(2..);
        }
        let (variable, rest) = PolicyVariable::parse(text)?;
        self.0.push(PatternPart::Variable(Box::new(variable)));
        Some(rest)
    }

    /// The text before its first wildcard or variable.
    pub(super) fn fixed_start(&self) -> &str {
        if let Some(PatternPart::Text(text)) = self.0.first() { text } else { "" }
    }

    /// The keys of its variables.
    pub(super) fn keys(&self) -> impl Iterator<Item = &PolicyKey> {
        self.0.iter().filter_map(|part| match part {
            PatternPart::Variable(variable) => Some(&variable.key),
            _ => None,
        })
    }

    /// Replaces each variable by its value as literal text. `None` when one has no value: such a pattern matches nothing.
    pub(super) fn resolve(
        &self,
        request: &AccessRequest<'_>,
        effort: &Effort,
    ) -> Option<Cow<'_, Self>> {
        effort.spend(self.0.len())?;
        if self.keys().next().is_none() {
            return Some(Cow::Borrowed(self));
        }
        let parts = self.0.iter().map(|part| match part {
            PatternPart::Variable(variable) => {
                variable.value(request, effort).map(PatternPart::Text)
            }
            PatternPart::Text(text) => effort.spend(text.len()).map(|()| part.clone()),
            other => Some(other.clone()),
        });
        Some(Cow::Owned(Self(parts.collect::<Option<_>>()?)))
    }

    /// The text of a pattern that has no wildcard and no variable.
    pub(super) fn literal(&self) -> Option<String> {
        let texts = self.0.iter().map(|part| match part {
            PatternPart::Text(text) => Some(text.as_str()),
            _ => None,
        });
        texts.collect()
    }

    /// The text with its variables resolved, and `*` for each wildcard.
    fn outline(&self, request: &AccessRequest<'_>, effort: &Effort) -> Option<String> {
        let resolved = self.resolve(request, effort)?;
        let texts = resolved.0.iter().map(|part| match part {
            PatternPart::Text(text) => text.as_str(),
            _ => "*",
        });
        Some(texts.collect())
    }

    /// Matches the whole of `text`. A variable that was not resolved matches nothing.
    pub(super) fn matches(&self, text: &str) -> bool {
        self.matches_within(text, &Effort::default())
    }

    /// [`Self::matches`] as a part of a decision.
    pub(super) fn matches_within(&self, mut text: &str, effort: &Effort) -> bool {
        let mut parts = self.0.as_slice();
        // Only the last `*` ever needs to take more.
        let mut retry: Option<(&[PatternPart], &str)> = None;
        while effort.spend(0).is_some() {
            let step = match parts {
                [] if text.is_empty() => return true,
                [PatternPart::Many] => return true,
                [PatternPart::Many, rest @ ..] => {
                    retry = seek(rest, text, effort).map(|text| (rest, text));
                    retry
                }
                [PatternPart::One, rest @ ..] => skip_one(text).map(|text| (rest, text)),
                [PatternPart::Text(start), rest @ ..] => {
                    effort.spend(start.len().min(text.len()));
                    text.strip_prefix(start.as_str()).map(|text| (rest, text))
                }
                [] | [PatternPart::Variable(_), ..] => None,
            };
            let next = step.or_else(|| {
                retry = retry
                    .and_then(|(parts, text)| Some((parts, seek(parts, skip_one(text)?, effort)?)));
                retry
            });
            let Some(next) = next else { return false };
            (parts, text) = next;
        }
        false
    }

    /// Whether a text that begins with `prefix` might match. Only `false` is certain.
    fn may_match_under(&self, prefix: &str) -> bool {
        match self.0.as_slice() {
            [PatternPart::Text(whole)] => whole.starts_with(prefix),
            [PatternPart::Text(start), ..] => {
                start.starts_with(prefix) || prefix.starts_with(start.as_str())
            }
            _ => true,
        }
    }
}

/// Skips to the first place in `text` where `parts`, which follow a `*`, can begin.
fn seek<'a>(parts: &[PatternPart], text: &'a str, effort: &Effort) -> Option<&'a str> {
    match parts {
        [PatternPart::Text(end)] => text.get(text.len().checked_sub(end.len())?..),
        [PatternPart::Text(literal), ..] => {
            let found = text.find(literal.as_str());
            effort.spend(literal.len() + found.unwrap_or(text.len()))?;
            text.get(found?..)
        }
        _ => Some(text),
    }
}

fn skip_one(text: &str) -> Option<&str> {
    let mut rest = text.chars();
    rest.next().map(|_| rest.as_str())
}

/// A pattern for ARNs. A wildcard before the resource stays within its field, so an object's key cannot pose as a bucket or an account.
#[derive(Clone, Debug)]
pub(super) struct ArnPattern {
    /// Empty if no field before the resource has a wildcard: `rest` then matches the whole ARN.
    fields: Vec<TextPattern>,
    rest: TextPattern,
}

impl ArnPattern {
    pub(super) fn new(whole: TextPattern) -> Self {
        let (mut fields, mut rest) = (Vec::new(), TextPattern::default());
        for part in &whole.0 {
            let PatternPart::Text(text) = part else {
                rest.0.push(part.clone());
                continue;
            };
            for next in text.chars() {
                match next {
                    ':' if fields.len() < ARN_COLONS => fields.push(std::mem::take(&mut rest)),
                    _ => rest.push(next, false),
                }
            }
        }
        let is_wildcard = |part: &PatternPart| matches!(part, PatternPart::One | PatternPart::Many);
        match fields.iter().flat_map(|field| &field.0).any(is_wildcard) {
            true => Self { fields, rest },
            false => Self { fields: Vec::new(), rest: whole },
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &PolicyKey> {
        self.fields.iter().chain([&self.rest]).flat_map(TextPattern::keys)
    }

    pub(super) fn outline(&self, request: &AccessRequest<'_>, effort: &Effort) -> Option<String> {
        let parts = self.fields.iter().chain([&self.rest]).map(|it| it.outline(request, effort));
        Some(parts.collect::<Option<Vec<_>>>()?.join(":"))
    }

    pub(super) fn is_literal(&self) -> bool {
        self.fields.is_empty() && self.rest.literal().is_some()
    }

    pub(super) fn matches(&self, arn: &str, request: &AccessRequest<'_>, effort: &Effort) -> bool {
        effort.spend(0);
        // Most patterns are a name or a prefix, and every request tests them.
        match (self.fields.as_slice(), self.rest.0.as_slice()) {
            ([], [PatternPart::Text(name)]) => return arn == name,
            ([], [PatternPart::Text(start), PatternPart::Many]) => return arn.starts_with(start),
            // Resolving a variable allocates.
            ([], [PatternPart::Text(start), ..]) if !arn.starts_with(start) => return false,
            _ => {}
        }
        let matches = |pattern: &TextPattern, text: &str| {
            pattern.resolve(request, effort).is_some_and(|it| it.matches_within(text, effort))
        };
        let rest = self.fields.iter().try_fold(arn, |arn, field| {
            arn.split_once(':').filter(|(text, _)| matches(field, text)).map(|(_, rest)| rest)
        });
        rest.is_some_and(|rest| matches(&self.rest, rest))
    }

    /// Whether an ARN that begins with `prefix` might match. Only `false` is certain.
    pub(super) fn may_match_under(&self, prefix: &str) -> bool {
        let resource = prefix.splitn(self.fields.len() + 1, ':').nth(self.fields.len());
        resource.is_none_or(|resource| self.rest.may_match_under(resource))
    }

    /// Whether every ARN that begins with `prefix` matches. Only `true` is certain.
    pub(super) fn covers(
        &self,
        prefix: &str,
        request: &AccessRequest<'_>,
        effort: &Effort,
    ) -> bool {
        matches!(self.rest.0.last(), Some(PatternPart::Many))
            && self.matches(prefix, request, effort)
    }
}

/// A pattern for the names of actions, which ignores case.
#[derive(Clone, Debug)]
pub(super) enum ActionPattern {
    Exact(String),
    Prefix(String),
    /// In lower case.
    Glob(TextPattern),
}

impl ActionPattern {
    pub(super) fn new(text: &str) -> Self {
        match text.find(['*', '?']).map(|at| text.split_at(at)) {
            None => Self::Exact(text.to_owned()),
            Some((prefix, "*")) => Self::Prefix(prefix.to_owned()),
            Some(_) => Self::Glob(TextPattern::glob(&text.to_ascii_lowercase())),
        }
    }

    pub(super) fn matches(&self, action: &str) -> bool {
        let same = |a: &str, b: &str| a == b || a.eq_ignore_ascii_case(b);
        match self {
            Self::Exact(name) => same(name, action),
            Self::Prefix(prefix) => action.get(..prefix.len()).is_some_and(|it| same(it, prefix)),
            Self::Glob(pattern) => pattern.matches(&action.to_ascii_lowercase()),
        }
    }
}
