//! The grammar: tokens in, trees out. What names and values mean, and which functions there are, is not known here.

use super::condition::Comparison;
use super::error::ExpressionError;
use super::lexer::{Sort, Tokens};

/// Most operators and functions of an expression.
const OPERATORS_MAX: usize = 300;
/// Deepest nesting of functions and of operands in parentheses. Conditions in parentheses have no limit but their operators.
pub(super) const DEPTH_MAX: usize = 100;
const CONDITION_WORDS: [&str; 5] = ["AND", "OR", "NOT", "BETWEEN", "IN"];
/// Sections of an update.
pub(super) const SECTIONS: [&str; 4] = ["SET", "REMOVE", "ADD", "DELETE"];

/// A step of a path, as written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RawStep {
    /// A word or `#name`.
    Name(String),
    /// `[number]`
    Index(usize),
}

/// Parts of an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Tree {
    /// The first step is a name.
    Path(Vec<RawStep>),
    /// `:value`
    Value(String),
    Call(String, Vec<Tree>),
    /// `+` or `-`
    Sum(char, Box<[Tree; 2]>),
    Compare(Comparison, Box<[Tree; 2]>),
    Between(Box<[Tree; 3]>),
    /// The first is looked for in the others.
    In(Vec<Tree>),
    And(Box<[Tree; 2]>),
    Or(Box<[Tree; 2]>),
    Not(Box<Tree>),
}

impl Tree {
    /// Whether it is something that a value can be, not something that holds or not. A function can be both.
    fn is_operand(&self) -> bool {
        matches!(self, Self::Path(_) | Self::Value(_) | Self::Call(..))
    }

    /// The parts that it is made of, in their order.
    pub(super) fn parts(&self) -> &[Self] {
        match self {
            Self::Path(_) | Self::Value(_) => &[],
            Self::Call(_, parts) | Self::In(parts) => parts,
            Self::Sum(_, parts) | Self::Compare(_, parts) | Self::And(parts) | Self::Or(parts) => {
                &parts[..]
            }
            Self::Between(parts) => &parts[..],
            Self::Not(part) => std::slice::from_ref(part),
        }
    }

    /// Visits it and all that it is made of, from left to right.
    pub(super) fn visit<'a>(
        &'a self,
        visit: &mut impl FnMut(&'a Self) -> Result<(), ExpressionError>,
    ) -> Result<(), ExpressionError> {
        visit(self)?;
        self.parts().iter().try_for_each(|part| part.visit(visit))
    }
}

/// An element of an update, with its section.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RawAction {
    pub(super) section: &'static str,
    pub(super) path: Vec<RawStep>,
    /// None for REMOVE.
    pub(super) operand: Option<Tree>,
}

/// Reads a condition.
pub(super) fn condition(source: &str) -> Result<Tree, ExpressionError> {
    let mut parser = Parser::new(source)?;
    let tree = parser.any_of()?;
    parser.expect_condition(&tree)?;
    parser.end()?;
    Ok(tree)
}

/// Reads an update: its actions, and the sections in their order.
pub(super) fn update(source: &str) -> Result<(Vec<RawAction>, Vec<&'static str>), ExpressionError> {
    let mut parser = Parser::new(source)?;
    let (mut actions, mut sections) = (Vec::new(), Vec::new());
    loop {
        let section = parser.keyword(&SECTIONS).ok_or_else(|| parser.unexpected())?;
        sections.push(section);
        loop {
            actions.push(parser.action(section)?);
            if !parser.sign(",") {
                break;
            }
        }
        if parser.sort() == Sort::End {
            parser.end()?;
            return Ok((actions, sections));
        }
    }
}

/// Reads the paths of a projection.
pub(super) fn paths(source: &str) -> Result<Vec<Vec<RawStep>>, ExpressionError> {
    let mut parser = Parser::new(source)?;
    let mut paths = vec![parser.path()?];
    while parser.sign(",") {
        paths.push(parser.path()?);
    }
    parser.end()?;
    Ok(paths)
}

/// Operands in front of an AND or OR.
struct Joined {
    /// Joined by OR so far.
    any: Option<Tree>,
    /// Joined by AND after the last OR.
    all: Tree,
    word: &'static str,
}

/// What precedes an operand of a condition within its parentheses.
struct Before {
    joined: Option<Joined>,
    negations: usize,
}

fn or(any: Option<Tree>, all: Tree) -> Tree {
    match any {
        Some(any) => Tree::Or(Box::new([any, all])),
        None => all,
    }
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    /// The token that is looked at.
    at: usize,
    operators: usize,
    depth: usize,
    /// Where the last parentheses opened and closed.
    group: Option<(usize, usize)>,
    has_redundant: bool,
}

impl<'a> Parser<'a> {
    fn new(source: &'a str) -> Result<Self, ExpressionError> {
        let tokens = Tokens::new(source)?;
        Ok(Self { tokens, at: 0, operators: 0, depth: 0, group: None, has_redundant: false })
    }

    fn sort(&self) -> Sort {
        self.tokens.get(self.at).sort
    }

    fn unexpected(&self) -> ExpressionError {
        self.tokens.unexpected(self.at)
    }

    /// Whether the next is this sign: then it is passed.
    fn sign(&mut self, sign: &str) -> bool {
        let token = self.tokens.get(self.at);
        let is_it = token.sort == Sort::Sign && token.text == sign;
        self.at += usize::from(is_it);
        is_it
    }

    fn expect(&mut self, sign: &str) -> Result<(), ExpressionError> {
        if self.sign(sign) { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Which of these the next one is, in any case of letters: then it is passed.
    fn keyword(&mut self, words: &[&'static str]) -> Option<&'static str> {
        let token = self.tokens.get(self.at);
        let is_it = |word: &&&'static str| token.text.eq_ignore_ascii_case(word);
        let word = *words.iter().filter(|_| token.sort == Sort::Word).find(is_it)?;
        self.at += 1;
        Some(word)
    }

    fn end(&self) -> Result<(), ExpressionError> {
        if self.sort() != Sort::End {
            return Err(self.unexpected());
        }
        if self.operators > OPERATORS_MAX {
            return Err(ExpressionError::TooManyOperators(self.operators));
        }
        if self.has_redundant { Err(ExpressionError::RedundantParentheses) } else { Ok(()) }
    }

    fn expect_condition(&self, tree: &Tree) -> Result<(), ExpressionError> {
        match tree {
            Tree::Path(_) | Tree::Value(_) => Err(self.unexpected()),
            _ => Ok(()),
        }
    }

    fn expect_operand(&self, tree: &Tree) -> Result<(), ExpressionError> {
        if tree.is_operand() { Ok(()) } else { Err(self.unexpected()) }
    }

    /// Goes one level deeper.
    fn nested<T>(
        &mut self,
        parse: impl FnOnce(&mut Self) -> Result<T, ExpressionError>,
    ) -> Result<T, ExpressionError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(ExpressionError::TooDeep);
        }
        let parsed = parse(self)?;
        self.depth -= 1;
        Ok(parsed)
    }

    /// `… OR …`, where `… AND …` binds stronger. Parentheses take no recursion, since clients nest hundreds of them.
    fn any_of(&mut self) -> Result<Tree, ExpressionError> {
        let (mut joined, mut enclosing) = (None, Vec::new());
        loop {
            let negations = self.negations();
            let (mut before, open) = (Before { joined, negations }, self.at);
            if self.sign("(") {
                enclosing.push((before, open));
                joined = None;
                continue;
            }
            let mut tree = self.plain_operand(&CONDITION_WORDS)?;
            joined = loop {
                let (any, all) = self.join(before, tree)?;
                let at = self.at;
                if let Some(word) = self.keyword(&["AND", "OR"]) {
                    if matches!(all, Tree::Path(_) | Tree::Value(_)) {
                        return Err(self.tokens.unexpected(at));
                    }
                    self.operators += 1;
                    break Some(Joined { any, all, word });
                }
                tree = or(any, all);
                let Some((outer, open)) = enclosing.pop() else { return Ok(tree) };
                self.close(open)?;
                before = outer;
            };
        }
    }

    /// Number of `NOT` in front of an operand.
    fn negations(&mut self) -> usize {
        let begin = self.at;
        while self.keyword(&["NOT"]).is_some() {}
        self.operators += self.at - begin;
        self.at - begin
    }

    /// Reads the rest of an operand that begins with `first`. Returns what OR joins so far, and what AND joins after the last OR.
    fn join(
        &mut self,
        before: Before,
        first: Tree,
    ) -> Result<(Option<Tree>, Tree), ExpressionError> {
        let mut tree = self.comparison(first)?;
        if before.negations > 0 {
            self.expect_condition(&tree)?;
        }
        // Pairs cancel out. At least one stays, since key conditions refuse NOT.
        for _ in 0..before.negations.min(2 - before.negations % 2) {
            tree = Tree::Not(Box::new(tree));
        }
        let Some(Joined { any, all, word }) = before.joined else { return Ok((None, tree)) };
        self.expect_condition(&tree)?;
        Ok(match word {
            "AND" => (any, Tree::And(Box::new([all, tree]))),
            _ => (Some(or(any, all)), tree),
        })
    }

    /// `… = …`, `… BETWEEN …` or `… IN …`, where `left` is an operand.
    fn comparison(&mut self, left: Tree) -> Result<Tree, ExpressionError> {
        if !left.is_operand() {
            return Ok(left);
        }
        let token = self.tokens.get(self.at);
        if let Some(comparison) = Comparison::from_sign(token.text) {
            self.at += 1;
            self.operators += 1;
            return Ok(Tree::Compare(comparison, Box::new([left, self.operand()?])));
        }
        match self.keyword(&["BETWEEN", "IN"]) {
            Some("BETWEEN") => {
                self.operators += 1;
                let low = self.operand()?;
                self.keyword(&["AND"]).ok_or_else(|| self.unexpected())?;
                Ok(Tree::Between(Box::new([left, low, self.operand()?])))
            }
            Some(_) => {
                self.operators += 1;
                self.expect("(")?;
                let mut all = vec![left];
                all.extend(self.operands()?);
                Ok(Tree::In(all))
            }
            None => Ok(left),
        }
    }

    /// Something in parentheses, or an operand.
    fn primary(&mut self) -> Result<Tree, ExpressionError> {
        let open = self.at;
        if !self.sign("(") {
            return self.plain_operand(&CONDITION_WORDS);
        }
        let tree = self.nested(Self::any_of)?;
        self.close(open)?;
        Ok(tree)
    }

    /// The end of parentheses that began there.
    fn close(&mut self, open: usize) -> Result<(), ExpressionError> {
        let close = self.at;
        self.expect(")")?;
        self.has_redundant |= self.group == Some((open + 1, close - 1));
        self.group = Some((open, close));
        Ok(())
    }

    fn operand(&mut self) -> Result<Tree, ExpressionError> {
        let tree = self.primary()?;
        self.expect_operand(&tree)?;
        Ok(tree)
    }

    /// Operands up to the closing parenthesis.
    fn operands(&mut self) -> Result<Vec<Tree>, ExpressionError> {
        let mut operands = vec![self.operand()?];
        while self.sign(",") {
            operands.push(self.operand()?);
        }
        self.expect(")")?;
        Ok(operands)
    }

    /// A function, a value or a path that is none of these words.
    fn plain_operand(&mut self, keywords: &[&'static str]) -> Result<Tree, ExpressionError> {
        let (token, next) = (self.tokens.get(self.at), self.tokens.get(self.at + 1));
        let is_keyword = || keywords.iter().any(|word| token.text.eq_ignore_ascii_case(word));
        match token.sort {
            Sort::Value => {
                self.at += 1;
                Ok(Tree::Value(token.text.to_owned()))
            }
            Sort::Word if is_keyword() => Err(self.unexpected()),
            Sort::Word if next.sort == Sort::Sign && next.text == "(" => {
                self.at += 2;
                self.operators += 1;
                Ok(Tree::Call(token.text.to_owned(), self.nested(Self::operands)?))
            }
            _ => Ok(Tree::Path(self.path()?)),
        }
    }

    fn path(&mut self) -> Result<Vec<RawStep>, ExpressionError> {
        let mut steps = vec![self.name()?];
        loop {
            if self.sign(".") {
                steps.push(self.name()?);
            } else if self.sign("[") {
                let token = self.tokens.get(self.at);
                let index = (token.sort == Sort::Index).then_some(token.text);
                let index = index.and_then(|digits| digits.parse().ok());
                steps.push(RawStep::Index(index.ok_or_else(|| self.unexpected())?));
                self.at += 1;
                self.expect("]")?;
            } else {
                return Ok(steps);
            }
        }
    }

    fn name(&mut self) -> Result<RawStep, ExpressionError> {
        let token = self.tokens.get(self.at);
        if !matches!(token.sort, Sort::Word | Sort::Name) {
            return Err(self.unexpected());
        }
        self.at += 1;
        Ok(RawStep::Name(token.text.to_owned()))
    }

    fn action(&mut self, section: &'static str) -> Result<RawAction, ExpressionError> {
        let word = self.tokens.get(self.at).text;
        if SECTIONS.iter().any(|section| word.eq_ignore_ascii_case(section)) {
            return Err(self.unexpected());
        }
        let path = self.path()?;
        let operand = match section {
            "REMOVE" => None,
            "SET" => {
                self.expect("=")?;
                Some(self.sum()?)
            }
            _ => {
                let token = self.tokens.get(self.at);
                if token.sort != Sort::Value {
                    return Err(self.unexpected());
                }
                self.at += 1;
                Some(Tree::Value(token.text.to_owned()))
            }
        };
        Ok(RawAction { section, path, operand })
    }

    /// What SET sets: an operand, or two with a sign between them.
    fn sum(&mut self) -> Result<Tree, ExpressionError> {
        let left = self.set_operand()?;
        let sign = match self.tokens.get(self.at).text {
            "+" => '+',
            "-" => '-',
            _ => return Ok(left),
        };
        self.expect_operand(&left)?;
        self.at += 1;
        self.operators += 1;
        let right = self.set_operand()?;
        self.expect_operand(&right)?;
        Ok(Tree::Sum(sign, Box::new([left, right])))
    }

    fn set_operand(&mut self) -> Result<Tree, ExpressionError> {
        let open = self.at;
        if !self.sign("(") {
            return self.plain_operand(&SECTIONS);
        }
        let tree = self.nested(Self::sum)?;
        self.close(open)?;
        Ok(tree)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(source: &str) -> String {
        condition(source).expect_err(source).to_string()
    }

    #[test]
    fn conditions_bind_as_in_sql() {
        let (all, grouped) =
            ("a = :a OR b = :b AND NOT c = :c", "a = :a OR (b = :b AND (NOT c = :c))");
        assert_eq!(condition(all), condition(grouped));
        assert_ne!(
            condition("(a = :a OR b = :b) AND c = :c"),
            condition("a = :a OR b = :b AND c = :c")
        );
        assert_eq!(condition("(a) = (:b)"), condition("a = :b"));
        assert!(condition("size(a.b[3].#c) between :x and :y and a in (:x, b)").is_ok());
    }

    #[test]
    fn refusals_name_the_token() {
        let cases = [
            ("a-b", r#"Syntax error; token: "-", near: "a-b""#),
            ("attribute_exists(a) AND NOT #b", r##"Syntax error; token: "<EOF>", near: "#b""##),
            ("a = :v = =", r#"Syntax error; token: "=", near: ":v = =""#),
            ("begins_with()", r#"Syntax error; token: ")", near: "()""#),
            ("a AND b = :b", r#"Syntax error; token: "AND", near: "a AND b""#),
            ("a = :a)", r#"Syntax error; token: ")", near: ":a)""#),
            ("a[:i] = :a", r#"Syntax error; token: ":i", near: "[:i]""#),
            ("((a = :a))", "The expression has redundant parentheses;"),
            ("((a)) = :a", "The expression has redundant parentheses;"),
        ];
        for (source, expected) in cases {
            assert_eq!(refused(source), expected, "{source}");
        }
        assert!(condition("(a = :a) AND ((b = :b) OR (c = :c))").is_ok());
    }

    #[test]
    fn sizes_and_depths_are_bounded() {
        let chain = |count: usize| vec!["a = :a"; count].join(" OR ");
        assert!(condition(&chain(150)).is_ok());
        assert_eq!(
            refused(&chain(151)),
            "The expression contains too many operators; operator count: 301"
        );
        for deep in ["(", "NOT ", "NOT (", "a(", "a = ("] {
            let _ = refused(&deep.repeat(4000 / deep.len()));
        }
        // boto3 nests once for each operator.
        let nested = |count: usize| {
            let first = format!("{}a = :a", "(".repeat(count));
            first + &" OR a = :a)".repeat(count)
        };
        assert!(condition(&nested(149)).is_ok());
        let not = |count: usize| format!("{}a = :a{}", "NOT (".repeat(count), ")".repeat(count));
        assert!(condition(&not(299)).is_ok());
        assert_eq!(
            refused(&not(300)),
            "The expression contains too many operators; operator count: 301"
        );
        assert_eq!(condition("NOT NOT NOT a = :a"), condition("NOT a = :a"));
        assert_ne!(condition("NOT NOT a = :a"), condition("a = :a"));
        let _ = update(&format!("SET a = {}", "(".repeat(4000))).expect_err("too deep");
    }

    #[test]
    fn updates_have_sections() {
        let (actions, sections) =
            update("set a = b + :c, d.e = f(a, :g) remove h[0] ADD i :j").expect("fine");
        assert_eq!(sections, ["SET", "REMOVE", "ADD"]);
        assert_eq!(
            actions.iter().map(|a| a.section).collect::<Vec<_>>(),
            ["SET", "SET", "REMOVE", "ADD"]
        );
        let told = |source: &str| update(source).expect_err(source).to_string();
        assert_eq!(
            told("INVALID SYNTAX HERE"),
            r#"Syntax error; token: "INVALID", near: "INVALID SYNTAX""#
        );
        assert_eq!(told("SET a = :a,"), r#"Syntax error; token: "<EOF>", near: ",""#);
        assert_eq!(told("ADD hits : incr"), r#"Syntax error; token: ":", near: "hits : incr""#);
    }
}
