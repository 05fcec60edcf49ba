//! Properties over seeded random cases.

use runtime::{Entropy, SimEntropy};

use super::super::acl::{Grant, Grantee, Permission};
use super::super::pattern::TextPattern;
use super::*;

const CASES: u64 = 1500;
const KEYS: [&str; 4] = ["a", "a/b", "ann", "b"];

struct CaseGenerator(SimEntropy);

impl CaseGenerator {
    fn pick<T: Clone>(&self, choices: &[T]) -> T {
        choices[(self.0.nonzero_u64() >> 8) as usize % choices.len()].clone()
    }

    fn maybe<T>(&self, make: impl FnOnce() -> T) -> Option<T> {
        self.pick(&[true, false, false]).then(make)
    }

    fn statement(&self, effect: &str, has_principal: bool) -> Json {
        let key = self.pick(&[
            "*",
            "*",
            "a*",
            "a/?",
            "b",
            "${aws:username}",
            "${s3:ExistingObjectTag/t}",
        ]);
        let mut statement = json!({
            "Effect": effect,
            self.pick(&["Action", "Action", "NotAction"]): self.pick(&["*", "s3:Get*", "s3:PutObject"]),
            self.pick(&["Resource", "Resource", "NotResource"]): format!("arn:aws:s3:::photos/{key}"),
        });
        self.maybe(|| {
            let operator = self.pick(&["StringEquals", "StringNotEquals", "StringLikeIfExists"]);
            let key = self.pick(&["s3:ExistingObjectTag/t", "aws:username", "s3:versionid"]);
            statement["Condition"] = json!({ operator: { key: self.pick(&["a", "ann"]) } });
        });
        if has_principal {
            let (ann, job) = (entity(OWNER, "user", "ann").arn, entity(OWNER, "role", "job").arn);
            let negated = self.maybe(|| "NotPrincipal").filter(|_| effect == "Deny");
            let name = self.pick(&["*", OWNER, OTHER, &ann, &job]);
            statement[negated.unwrap_or("Principal")] = json!({ "AWS": name });
        }
        statement
    }

    fn statements(&self, has_principal: bool) -> Vec<Json> {
        let effects =
            self.pick(&[&["Allow"][..], &["Allow", "Allow"], &["Allow", "Allow", "Deny"]]);
        effects.iter().map(|effect| self.statement(effect, has_principal)).collect()
    }

    fn policy(&self) -> NamedPolicy {
        own(self.statements(false))
    }

    fn case(&self) -> TestCase {
        let subjects =
            [root(OWNER), user(OWNER), role(OWNER), root(OTHER), user(OTHER), anonymous()];
        TestCase {
            action: self.pick(&["s3:GetObject", "s3:PutObject"]),
            arn: format!("arn:aws:s3:::photos/{}", self.pick(&KEYS)),
            limit: self.maybe(|| self.policy()),
            identity: vec![self.policy()],
            boundary: self.maybe(|| self.policy()),
            session: self.maybe(|| vec![self.policy()]),
            resource: self.pick(&[true, true, false]).then(|| shared(self.statements(true))),
            is_restricted: self.maybe(|| ()).is_some(),
            acls: self.maybe(|| (self.pick(&acls()), self.pick(&[true, false]))),
            ..TestCase::new(self.pick(&subjects))
        }
    }
}

fn own(statements: Vec<Json>) -> NamedPolicy {
    named(parse(&statements.into(), PolicyKind::Identity).expect("a policy"))
}

fn shared(statements: Vec<Json>) -> NamedPolicy {
    named(parse(&statements.into(), PolicyKind::Bucket(&bucket())).expect("a policy"))
}

fn acls() -> Vec<Acl> {
    let grantees =
        [Grantee::Account(account(OWNER)), Grantee::Account(account(OTHER)), Grantee::AllUsers];
    let acl = |owner, grantee| Acl {
        owner: Some(account(owner)),
        grants: vec![Grant { grantee, permission: Permission::FullControl }],
    };
    [OWNER, OTHER].into_iter().flat_map(|owner| grantees.map(|it| acl(owner, it))).collect()
}

/// Whether the case is allowed, for each of some objects.
fn answers(case: &TestCase) -> Vec<bool> {
    let tag = |value: &str| vec![("t".to_owned(), value.to_owned())];
    let mut answers = Vec::new();
    for (tags, acl) in [Vec::new(), tag("a"), tag("ann")]
        .iter()
        .cycle()
        .zip(acls().iter().chain(acls().iter().skip(1)))
    {
        let object = ObjectState::Read(ObjectFacts { tags, acl: Some(acl), version: None });
        answers.push(case.decide(object) == Decision::Allow);
    }
    answers
}

fn assert_no_wider(narrow: &TestCase, wide: &[bool], seed: u64) {
    assert!(answers(narrow).iter().zip(wide).all(|(narrow, wide)| narrow <= wide), "seed {seed}");
}

#[test]
fn a_deny_a_session_a_boundary_or_a_limit_never_widens() {
    for seed in 0..CASES {
        let generator = CaseGenerator(SimEntropy::new(seed));
        let statements = generator.statements(true);
        let resource = Some(shared(statements.clone()));
        let case =
            TestCase { session: None, boundary: None, limit: None, resource, ..generator.case() };
        let identity = [case.identity.clone(), vec![own(vec![generator.statement("Deny", false)])]];
        let denying = shared([statements, vec![generator.statement("Deny", true)]].concat());
        let wide = answers(&case);
        for narrow in [
            TestCase { identity: identity.concat(), ..case.clone() },
            TestCase { resource: Some(denying), ..case.clone() },
            TestCase { session: Some(vec![generator.policy()]), ..case.clone() },
            TestCase { boundary: Some(generator.policy()), ..case.clone() },
            TestCase { limit: Some(generator.policy()), ..case.clone() },
        ] {
            assert_no_wider(&narrow, &wide, seed);
        }
    }
}

#[test]
fn an_answer_without_the_object_or_the_key_holds_for_all_of_them() {
    let (mut decisions, mut refusals) = ([0; 3], 0);
    for seed in 0..CASES {
        let mut case = CaseGenerator(SimEntropy::new(seed)).case();
        let (early, answers_now) = (case.decide(ObjectState::Unread), answers(&case));
        decisions[early as usize] += 1;
        let agrees = |answer: &bool| *answer == (early == Decision::Allow);
        assert!(early == Decision::NeedsObject || answers_now.iter().all(agrees), "seed {seed}");
        case.arn = "arn:aws:s3:::photos/".to_owned();
        if may_allow(&case.request(ObjectState::Unread), &case.policies()) {
            continue;
        }
        refusals += 1;
        for (key, version) in KEYS.into_iter().zip(["a", "b"].into_iter().cycle()) {
            case.keys = KeyValues::new();
            case.keys.push("s3:versionid", version);
            case.arn = format!("arn:aws:s3:::photos/{key}");
            assert!(!answers(&case).contains(&true), "seed {seed}, key {key}");
        }
    }
    assert!(
        decisions.iter().chain([&refusals]).all(|count| *count >= 30),
        "{decisions:?} {refusals}"
    );
}

#[test]
fn wildcards_match_as_their_definition_says() {
    fn by_definition(pattern: &[char], text: &[char]) -> bool {
        match (pattern, text) {
            ([], _) => text.is_empty(),
            (['*', rest @ ..], _) => (0..=text.len()).any(|at| by_definition(rest, &text[at..])),
            ([one, rest @ ..], [next, text @ ..]) => {
                [*next, '?'].contains(one) && by_definition(rest, text)
            }
            (_, []) => false,
        }
    }
    let generator = CaseGenerator(SimEntropy::new(1));
    let word = |letters: &[char]| -> Vec<char> {
        (0..generator.pick(&[0, 1, 2, 3, 4, 5, 6])).map(|_| generator.pick(letters)).collect()
    };
    for _ in 0..20_000 {
        let (pattern, text) = (word(&['a', 'é', '*', '?']), word(&['a', 'é']));
        let found =
            TextPattern::glob(&String::from_iter(&pattern)).matches(&String::from_iter(&text));
        assert_eq!(found, by_definition(&pattern, &text), "{pattern:?} {text:?}");
    }
}
