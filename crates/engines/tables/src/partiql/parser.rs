//! The grammar of statements.

use std::ops::Range;

use super::error::{Malformed, Misuse, Place, StatementError};
use super::keywords::is_keyword;
use super::lexer::{Token, tokens};
use super::{Returning, Select, Statement};
use crate::expression::condition::{between, call, compare, is_one_of, is_test, size};
use crate::expression::path::check_apart;
use crate::expression::{
    Action, Comparison, Condition, Operand, Path, SetOperand, SetValue, Step, Update,
};
use crate::number::{Number, NumberError};
use crate::value::{Item, Kind, Value};

/// How deep conditions and values may lie in each other.
const DEPTH_MAX: usize = 100;

/// What `IS` can ask for, and which kind of value it is.
const KINDS: [(&str, Kind); 9] = [
    ("NULL", Kind::Null),
    ("BOOL", Kind::Bool),
    ("BOOLEAN", Kind::Bool),
    ("BLOB", Kind::Binary),
    ("STRING", Kind::String),
    ("NUMERIC", Kind::Number),
    ("STRUCT", Kind::Map),
    ("TUPLE", Kind::Map),
    ("LIST", Kind::List),
];

/// What closes a bracket, and what it is called.
const ENDS: [(&str, &str); 4] = [
    (")", "RIGHT_PAREN"),
    ("]", "RIGHT_BRACKET"),
    ("}", "RIGHT_CURLY"),
    (">>", "RIGHT_DOUBLE_ANGLE_BRACKET"),
];

type Parsed<T> = Result<T, StatementError>;

pub(super) fn parse(source: &str, parameters: Vec<Value>) -> Parsed<Statement> {
    let tokens = tokens(source)?;
    let mut parser = Parser { source, tokens, at: 0, depth: 0, parameters: parameters.into_iter() };
    let statement = parser.statement()?;
    parser.sign(";");
    if parser.at < parser.tokens.len() {
        return Err(Malformed::Leftover.into());
    }
    if parser.parameters.next().is_some() {
        return Err(StatementError::Parameters);
    }
    Ok(statement)
}

struct Parser<'a> {
    source: &'a str,
    tokens: Vec<(Token, Range<usize>)>,
    at: usize,
    depth: usize,
    parameters: std::vec::IntoIter<Value>,
}

impl Parser<'_> {
    fn token(&self, at: usize) -> Option<&Token> {
        self.tokens.get(at).map(|(token, _)| token)
    }

    /// A token as it is written.
    fn text(&self, at: usize) -> &str {
        let range = self.tokens.get(at).map(|(_, range)| range.clone());
        range.and_then(|range| self.source.get(range)).unwrap_or_default()
    }

    /// That the next token cannot be where it is.
    fn unexpected(&self) -> StatementError {
        match self.token(self.at) {
            Some(Token::Word(word)) if is_keyword(word) => Malformed::Keyword.into(),
            _ => Malformed::Term.into(),
        }
    }

    /// That a token makes no sense there.
    fn misused(&self, at: usize, misuse: Misuse) -> StatementError {
        let start = self.tokens.get(at).map_or(self.source.len(), |(_, range)| range.start);
        let before = self.source.get(..start).unwrap_or_default();
        let line = before.rsplit('\n').next().unwrap_or_default();
        let place = Place {
            line: before.matches('\n').count() + 1,
            column: line.chars().count() + 1,
            length: self.text(at).chars().count(),
        };
        StatementError::Misused { misuse, place }
    }

    fn is_word(&self, at: usize, word: &str) -> bool {
        matches!(self.token(at), Some(Token::Word(found)) if found.eq_ignore_ascii_case(word))
    }

    fn is_sign(&self, at: usize, sign: &str) -> bool {
        matches!(self.token(at), Some(Token::Sign(found)) if *found == sign)
    }

    /// Passes this keyword, if it is the next.
    fn word(&mut self, word: &str) -> bool {
        let is_it = self.is_word(self.at, word);
        self.at += usize::from(is_it);
        is_it
    }

    /// Passes this sign, if it is the next.
    fn sign(&mut self, sign: &str) -> bool {
        let is_it = self.is_sign(self.at, sign);
        self.at += usize::from(is_it);
        is_it
    }

    fn expect_word(&mut self, word: &str) -> Parsed<()> {
        if self.word(word) { Ok(()) } else { Err(self.unexpected()) }
    }

    fn expect_sign(&mut self, sign: &str) -> Parsed<()> {
        if self.sign(sign) {
            return Ok(());
        }
        match ENDS.iter().find(|(end, _)| *end == sign) {
            Some((_, name)) => Err(Malformed::Open(name).into()),
            None => Err(self.unexpected()),
        }
    }

    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(Malformed::TooDeep.into());
        }
        let parsed = parse(self)?;
        self.depth -= 1;
        Ok(parsed)
    }

    /// Some, with commas between them.
    fn listed<T>(&mut self, one: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut all = vec![one(self)?];
        while self.sign(",") {
            all.push(one(self)?);
        }
        Ok(all)
    }

    fn statement(&mut self) -> Parsed<Statement> {
        if self.word("SELECT") {
            self.select().map(Statement::Select)
        } else if self.word("EXISTS") {
            self.expect_sign("(")?;
            self.expect_word("SELECT")?;
            let select = self.select()?;
            self.expect_sign(")")?;
            Ok(Statement::Exists(select))
        } else if self.word("INSERT") {
            self.expect_word("INTO")?;
            self.insert()
        } else if self.word("UPDATE") {
            let table = self.written_table()?;
            let update = Update { actions: self.actions()? };
            self.expect_word("WHERE")?;
            let condition = self.any_of()?;
            Ok(Statement::Update { table, update, condition, returning: self.returning()? })
        } else if self.word("FROM") {
            let table = self.written_table()?;
            self.expect_word("WHERE")?;
            let condition = self.any_of()?;
            let update = Update { actions: self.actions()? };
            Ok(Statement::Update { table, update, condition, returning: self.returning()? })
        } else if self.word("DELETE") {
            self.expect_word("FROM")?;
            self.delete()
        } else {
            Err(Malformed::NoOperation.into())
        }
    }

    fn insert(&mut self) -> Parsed<Statement> {
        let (table, index) = self.source_of_items()?;
        if index.is_some() {
            return Err(StatementError::InsertIntoIndex);
        }
        if !self.word("VALUE") {
            return Err(Malformed::Leftover.into());
        }
        self.expect_sign("{")?;
        Ok(Statement::Insert { table, item: self.map(Self::member)? })
    }

    fn delete(&mut self) -> Parsed<Statement> {
        let table = self.written_table()?;
        self.expect_word("WHERE")?;
        let condition = self.any_of()?;
        let returning = self.returning()?;
        match returning {
            Some(other) if other.is_modified || other.is_new => {
                Err(StatementError::DeleteReturning(other))
            }
            _ => Ok(Statement::Delete { table, condition, returning }),
        }
    }

    fn select(&mut self) -> Parsed<Select> {
        let columns = if self.sign("*") { None } else { Some(self.listed(Self::column)?) };
        // So no more is told than there is.
        check_apart(columns.iter().flatten())?;
        self.expect_word("FROM")?;
        let (table, index) = self.only_source()?;
        let condition = if self.word("WHERE") { Some(self.any_of()?) } else { None };
        let order = match self.word("ORDER") {
            true => {
                self.expect_word("BY")?;
                self.listed(|parser| {
                    let name = parser.name()?;
                    let is_descending = parser.word("DESC");
                    if !is_descending {
                        parser.word("ASC");
                    }
                    Ok((name, is_descending))
                })?
            }
            false => Vec::new(),
        };
        Ok(Select { table, index, columns, condition, order })
    }

    fn column(&mut self) -> Parsed<Path> {
        match self.function() {
            Some(_) => Err(self.misused(self.at, Misuse::Column)),
            None => self.path(),
        }
    }

    /// A table, or one of its indexes.
    fn source_of_items(&mut self) -> Parsed<(String, Option<String>)> {
        let Path { attribute: table, mut steps } = self.path()?;
        let index = match (steps.pop(), steps.is_empty()) {
            (None, _) => None,
            (Some(Step::Name(index)), true) => Some(index),
            _ => return Err(StatementError::LongPath),
        };
        if table.is_empty() || index.as_ref().is_some_and(String::is_empty) {
            return Err(StatementError::EmptyName);
        }
        Ok((table, index))
    }

    /// The same, without another name for it.
    fn only_source(&mut self) -> Parsed<(String, Option<String>)> {
        let source = self.source_of_items()?;
        let has_alias = match self.token(self.at) {
            Some(Token::Word(word)) => word.eq_ignore_ascii_case("AS") || !is_keyword(word),
            Some(Token::Name(_)) => true,
            _ => false,
        };
        if has_alias { Err(StatementError::Alias) } else { Ok(source) }
    }

    fn written_table(&mut self) -> Parsed<String> {
        match self.only_source()? {
            (table, None) => Ok(table),
            _ => Err(StatementError::WriteToIndex),
        }
    }

    fn returning(&mut self) -> Parsed<Option<Returning>> {
        if !self.word("RETURNING") {
            return Ok(None);
        }
        let is_modified = self.word("MODIFIED");
        if !is_modified {
            self.expect_word("ALL")?;
        }
        let is_new = self.word("NEW");
        if !is_new {
            self.expect_word("OLD")?;
        }
        self.expect_sign("*")?;
        Ok(Some(Returning { is_modified, is_new }))
    }

    /// `SET path = value` and `REMOVE path`, one behind the other.
    fn actions(&mut self) -> Parsed<Vec<Action>> {
        let mut actions = Vec::new();
        loop {
            if self.word("SET") {
                actions.extend(self.listed(Self::set)?);
            } else if self.word("REMOVE") {
                actions.extend(self.listed(|parser| parser.path().map(Action::Remove))?);
            } else if actions.is_empty() {
                return Err(Malformed::NoOperation.into());
            } else {
                check_apart(actions.iter().map(Action::path))?;
                return Ok(actions);
            }
        }
    }

    fn set(&mut self) -> Parsed<Action> {
        let path = self.path()?;
        self.expect_sign("=")?;
        match self.function().as_deref() {
            Some("set_add") => return self.set_change(path, Action::Add),
            Some("set_delete") => return self.set_change(path, Action::Delete),
            _ => {}
        }
        let left = self.set_operand()?;
        let value = if self.sign("+") {
            SetValue::Plus(left, self.set_operand()?)
        } else if self.sign("-") {
            SetValue::Minus(left, self.set_operand()?)
        } else {
            SetValue::Operand(left)
        };
        Ok(Action::Set(path, value))
    }

    /// `set_add(path, members)`, where the path is the one that is set.
    fn set_change(&mut self, path: Path, make: fn(Path, Value) -> Action) -> Parsed<Action> {
        let (at, function) = (self.at, self.text(self.at).to_ascii_uppercase());
        let Ok([of, members]) = <[Operand; 2]>::try_from(self.arguments()?) else {
            return Err(self.misused(at, Misuse::ArgumentCount(function)));
        };
        if !matches!(&of, Operand::Path(of) if *of == path) {
            return Err(self.misused(at, Misuse::OtherTarget(function)));
        }
        match members {
            Operand::Value(
                set @ (Value::StringSet(_) | Value::NumberSet(_) | Value::BinarySet(_)),
            ) => Ok(make(path, set)),
            // It is the path that AWS points at.
            _ => Err(self.misused(at + 2, Misuse::NoSet(function))),
        }
    }

    fn set_operand(&mut self) -> Parsed<SetOperand> {
        if self.function().as_deref() == Some("list_append") {
            self.at += 2;
            let first = self.nested(Self::set_operand)?;
            self.expect_sign(",")?;
            let second = self.nested(Self::set_operand)?;
            self.expect_sign(")")?;
            return Ok(SetOperand::ListAppend(Box::new([first, second])));
        }
        match self.operand()? {
            Operand::Path(path) => Ok(SetOperand::Path(path)),
            Operand::Value(value) => Ok(SetOperand::Value(value)),
            Operand::Size(_) => Err(self.unexpected()),
        }
    }

    fn any_of(&mut self) -> Parsed<Condition> {
        let mut all = vec![self.all_of()?];
        while self.word("OR") {
            all.push(self.all_of()?);
        }
        Ok(if all.len() == 1 { all.swap_remove(0) } else { Condition::Or(all) })
    }

    fn all_of(&mut self) -> Parsed<Condition> {
        let mut all = vec![self.condition()?];
        while self.word("AND") {
            all.push(self.condition()?);
        }
        Ok(if all.len() == 1 { all.swap_remove(0) } else { Condition::And(all) })
    }

    fn condition(&mut self) -> Parsed<Condition> {
        if self.word("NOT") {
            return self.nested(Self::condition).map(not);
        }
        if self.sign("(") {
            let inner = self.nested(Self::any_of)?;
            self.expect_sign(")")?;
            return Ok(inner);
        }
        if let Some(name) = self.function().filter(|name| is_test(name)) {
            return self.test(&name);
        }
        let left = self.operand()?;
        if let Some(Token::Sign(sign)) = self.token(self.at) {
            let sign = if *sign == "!=" { "<>" } else { sign };
            let comparison = Comparison::from_sign(sign).ok_or_else(|| self.unexpected())?;
            self.at += 1;
            return Ok(compare(comparison, left, self.operand()?)?);
        }
        if self.word("IS") {
            return self.is(left);
        }
        let is_not = self.word("NOT");
        let condition = if self.word("BETWEEN") {
            let low = self.operand()?;
            self.expect_word("AND")?;
            between(left, low, self.operand()?)?
        } else {
            self.expect_word("IN")?;
            let end = if self.sign("[") { "]" } else { ")" };
            if end == ")" {
                self.expect_sign("(")?;
            }
            let all = self.listed(Self::operand)?;
            self.expect_sign(end)?;
            is_one_of(left, all)?
        };
        Ok(if is_not { not(condition) } else { condition })
    }

    /// A function that holds or does not, and perhaps `= true` or `= false`.
    fn test(&mut self, name: &str) -> Parsed<Condition> {
        let condition = call(name, &self.arguments()?)?;
        if !self.sign("=") || self.word("true") {
            return Ok(condition);
        }
        self.expect_word("false")?;
        Ok(not(condition))
    }

    /// `IS [NOT] MISSING`, `IS [NOT] NULL` and other kinds.
    fn is(&mut self, left: Operand) -> Parsed<Condition> {
        let is_not = self.word("NOT");
        let condition = if self.word("MISSING") {
            match left {
                Operand::Path(path) => not(Condition::Exists(path)),
                _ => return Err(self.unexpected()),
            }
        } else {
            let kind = KINDS.iter().find(|(name, _)| self.is_word(self.at, name));
            let (_, kind) = kind.ok_or_else(|| self.unexpected())?;
            self.at += 1;
            Condition::IsKind(left, *kind)
        };
        Ok(if is_not { not(condition) } else { condition })
    }

    /// The name of the function that comes next, in small letters; `None` when none does.
    fn function(&self) -> Option<String> {
        match self.token(self.at) {
            Some(Token::Word(name)) if self.is_sign(self.at + 1, "(") => {
                Some(name.to_ascii_lowercase())
            }
            _ => None,
        }
    }

    /// Passes a function, and gives what it is given.
    fn arguments(&mut self) -> Parsed<Vec<Operand>> {
        self.at += 2;
        if self.sign(")") {
            return Ok(Vec::new());
        }
        let all = self.nested(|parser| parser.listed(Self::operand))?;
        self.expect_sign(")")?;
        Ok(all)
    }

    fn operand(&mut self) -> Parsed<Operand> {
        match self.function() {
            Some(name) if name == "size" => return Ok(size(self.arguments()?)?),
            Some(name) => return Err(self.misused(self.at, Misuse::Function(name))),
            None => {}
        }
        let is_literal = ["true", "false", "null"].iter().any(|word| self.is_word(self.at, word));
        match self.token(self.at) {
            Some(Token::Word(_) | Token::Name(_)) if !is_literal => self.path().map(Operand::Path),
            _ => self.value().map(Operand::Value),
        }
    }

    /// The name of a table, an index or an attribute.
    fn name(&mut self) -> Parsed<String> {
        match self.token(self.at) {
            Some(Token::Word(word)) if is_keyword(word) => Err(Malformed::Keyword.into()),
            Some(Token::Word(name) | Token::Name(name)) => {
                let name = name.clone();
                self.at += 1;
                Ok(name)
            }
            _ => Err(self.unexpected()),
        }
    }

    fn path(&mut self) -> Parsed<Path> {
        let mut path = Path { attribute: self.name()?, steps: Vec::new() };
        loop {
            if self.sign(".") {
                let name = self.name().map_err(|_| Malformed::Step)?;
                path.steps.push(Step::Name(name));
            } else if self.sign("[") {
                let step = match self.token(self.at) {
                    Some(Token::Number(digits)) => digits.parse().ok().map(Step::Index),
                    Some(Token::Text(name)) => Some(Step::Name(name.clone())),
                    _ => None,
                };
                path.steps.push(step.ok_or_else(|| self.unexpected())?);
                self.at += 1;
                self.expect_sign("]")?;
            } else {
                return Ok(path);
            }
        }
    }

    fn value(&mut self) -> Parsed<Value> {
        let token = self.token(self.at).cloned().ok_or_else(|| self.unexpected())?;
        self.at += 1;
        match token {
            Token::Text(text) => Ok(Value::String(text)),
            Token::Number(text) => number(&text).map(Value::Number),
            Token::Sign("-") => match self.token(self.at) {
                Some(Token::Number(text)) => {
                    let number = number(&format!("-{text}"))?;
                    self.at += 1;
                    Ok(Value::Number(number))
                }
                _ => Err(self.unexpected()),
            },
            Token::Sign("?") => self.parameters.next().ok_or(StatementError::Parameters),
            Token::Sign("{") => self.nested(|parser| parser.map(Self::inner)).map(Value::Map),
            Token::Sign("[") => self.nested(|parser| parser.members("]")).map(Value::List),
            Token::Sign("<<") => set(self.nested(|parser| parser.members(">>"))?),
            Token::Word(word) if word.eq_ignore_ascii_case("true") => Ok(Value::Bool(true)),
            Token::Word(word) if word.eq_ignore_ascii_case("false") => Ok(Value::Bool(false)),
            Token::Word(word) if word.eq_ignore_ascii_case("null") => Ok(Value::Null),
            Token::Word(name) if !is_keyword(&name) => {
                Err(self.misused(self.at - 1, Misuse::NoValue { name, key: String::new() }))
            }
            _ => {
                self.at -= 1;
                Err(self.unexpected())
            }
        }
    }

    /// Values up to the sign that ends them.
    fn members(&mut self, end: &str) -> Parsed<Vec<Value>> {
        let mut members = Vec::new();
        if self.sign(end) {
            return Ok(members);
        }
        loop {
            let member =
                self.value().map_err(|error| error.of_member(&format!("[{}]", members.len())));
            members.push(member?);
            if !self.sign(",") {
                self.expect_sign(end)?;
                return Ok(members);
            }
        }
    }

    /// The rest of a map, behind its bracket.
    fn map(&mut self, member: fn(&mut Self) -> Parsed<(String, Value)>) -> Parsed<Item> {
        if self.sign("}") {
            return Ok(Item::new());
        }
        let members = self.listed(member)?;
        self.expect_sign("}")?;
        Ok(members.into_iter().collect())
    }

    fn member(&mut self) -> Parsed<(String, Value)> {
        let name = self.member_name()?;
        Ok((name, self.value()?))
    }

    /// The same in a value: what is wrong with it is told with the way to it.
    fn inner(&mut self) -> Parsed<(String, Value)> {
        let name = self.member_name()?;
        let value = self.value().map_err(|error| error.of_member(&format!(".{name}")))?;
        Ok((name, value))
    }

    fn member_name(&mut self) -> Parsed<String> {
        let name = match self.token(self.at) {
            Some(Token::Text(name) | Token::Name(name)) => name.clone(),
            _ => return Err(self.unexpected()),
        };
        self.at += 1;
        self.expect_sign(":")?;
        Ok(name)
    }
}

fn not(condition: Condition) -> Condition {
    Condition::Not(Box::new(condition))
}

fn number(text: &str) -> Parsed<Number> {
    Number::check_power(text).and_then(|()| text.parse()).map_err(|error| match error {
        NumberError::Malformed(_) | NumberError::Empty => Malformed::Unreadable.into(),
        error => StatementError::Number { error, key: String::new() },
    })
}

/// The set of these members, which are all texts or all numbers.
fn set(members: Vec<Value>) -> Parsed<Value> {
    let (mut texts, mut numbers) = (Vec::new(), Vec::new());
    for member in members {
        match member {
            Value::String(text) => texts.push(text),
            Value::Number(number) => numbers.push(number),
            _ => return Err(StatementError::MixedSet),
        }
    }
    match (texts.is_empty(), numbers.is_empty()) {
        (true, true) => Err(StatementError::EmptySet),
        (false, true) => Ok(Value::string_set(texts)?),
        (true, false) => Ok(Value::number_set(numbers)?),
        (false, false) => Err(StatementError::MixedSet),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::expression::Placeholders;

    fn text(text: &str) -> Value {
        Value::String(text.to_owned())
    }

    fn parsed(source: &str) -> Statement {
        parse(source, Vec::new()).expect(source)
    }

    /// The condition of a statement, and the same as an expression with these values.
    fn same(source: &str, expression: &str, values: &[Value]) {
        let Statement::Select(select) = parsed(&format!("SELECT * FROM t WHERE {source}")) else {
            panic!("{source} is no selection");
        };
        let name = |(at, value): (usize, &Value)| (format!(":{at}"), value.clone());
        let named = (!values.is_empty()).then(|| values.iter().enumerate().map(name).collect());
        let mut placeholders = Placeholders::new(None, named).expect("fine");
        let expected = Condition::parse(expression, &mut placeholders).expect(expression);
        assert_eq!(select.condition, Some(expected), "{source}");
    }

    #[test]
    fn conditions_say_what_expressions_do() {
        let one = [Value::Number(Number::from(1))];
        same("pk = 'a'", "pk = :0", &[text("a")]);
        same(
            "pk = 'a' AND age > -1",
            "pk = :0 AND age > :1",
            &[text("a"), Value::Number("-1".parse().expect("-1"))],
        );
        same("begins_with(\"sk\", 'p-')", "begins_with(sk, :0)", &[text("p-")]);
        same(
            "a.b[0] != 1 OR NOT a IS MISSING",
            "a.b[0] <> :0 OR NOT attribute_not_exists(a)",
            &one,
        );
        same("a IN [1, 'x']", "a IN (:0, :1)", &[one[0].clone(), text("x")]);
        same("a BETWEEN 1 AND 1", "a BETWEEN :0 AND :0", &one);
        same("size(a) <= 1", "size(a) <= :0", &one);
        same("attribute_type(a, 'SS')", "attribute_type(a, :0)", &[text("SS")]);
    }

    #[test]
    fn statements_are_read() {
        let Statement::Select(select) =
            parsed(r#"SELECT pk, m.x FROM "my-table"."by-age" WHERE pk = 'a' ORDER BY age DESC;"#)
        else {
            panic!("no selection");
        };
        assert_eq!((&*select.table, select.index.as_deref()), ("my-table", Some("by-age")));
        assert_eq!(select.columns.map(|columns| columns.len()), Some(2));
        assert_eq!(select.order, [("age".to_owned(), true)]);

        let insert = parse(
            "INSERT INTO t VALUE {'pk': ?, 'l': [1, <<'a', 'b'>>, true, null]}",
            vec![text("k")],
        );
        let Ok(Statement::Insert { item, .. }) = insert else { panic!("{insert:?}") };
        assert_eq!(item.get("pk"), Some(&text("k")));
        assert!(matches!(item.get("l"), Some(Value::List(members)) if members.len() == 4));

        let source = "UPDATE t SET n = n + 1 SET s = set_add(s, <<'a'>>) REMOVE x, y WHERE pk = 'a' RETURNING ALL OLD *";
        let Statement::Update { update, returning, .. } = parsed(source) else {
            panic!("no update")
        };
        assert_eq!(update.actions.len(), 4);
        assert_eq!(returning, Some(Returning { is_modified: false, is_new: false }));
        assert!(matches!(parsed("DELETE FROM t WHERE pk = 'a'"), Statement::Delete { .. }));
        assert!(matches!(parsed("EXISTS(SELECT * FROM t WHERE pk = 'a')"), Statement::Exists(_)));
    }

    #[test]
    fn functions_and_kinds_are_conditions() {
        same("ATTRIBUTE_EXISTS(a.b)", "attribute_exists(a.b)", &[]);
        same("attribute_not_exists(a) = true", "attribute_not_exists(a)", &[]);
        same("attribute_exists(a) = false", "NOT attribute_exists(a)", &[]);
        same("a IS NOT STRING", "NOT attribute_type(a, :0)", &[text("S")]);
        same("a = .5 -- half", "a = :0", &[Value::Number("0.5".parse().expect("a number"))]);
    }

    #[test]
    fn an_update_may_begin_with_its_table() {
        let usual = "UPDATE t SET a = 1 REMOVE b WHERE pk = 'a' RETURNING ALL NEW *";
        let other = "FROM t WHERE pk = 'a' SET a = 1 REMOVE b RETURNING ALL NEW *";
        assert_eq!(parsed(usual), parsed(other));
    }

    fn refused(source: &str) -> String {
        parse(source, Vec::new()).expect_err(source).to_string()
    }

    #[test]
    fn what_is_malformed_is_told_as_aws_does() {
        for (source, expected) in [
            ("SELECTT * FROMM t", "Expected data manipulation"),
            ("", "Expected data manipulation"),
            ("FROM t WHERE a = 1", "Expected data manipulation"),
            ("SELECT * FROM t WHERE", "Unexpected term"),
            ("SELECT * FROM t WHERE date = 1", "Unexpected keyword"),
            ("SELECT * FROM t WHERE a.date = 1", "Invalid path dot component"),
            ("SELECT * FROM t WHERE a = 1 b", "Unexpected token after expression"),
            ("SELECT * FROM t WHERE a = 1)", "Unexpected token after expression"),
            ("DELETE FROM t WHERE a = 1 ORDER BY a", "Unexpected token after expression"),
            ("INSERT INTO t u VALUE {'a': 1}", "Unexpected token after expression"),
            ("INSERT INTO t VALUE {'a': 1", "Expected RIGHT_CURLY"),
            ("SELECT * FROM t WHERE a = 1 # b", ""),
            ("SELECT * FROM t WHERE a = 1e2147483648", ""),
            ("SELECT * FROM t WHERE a = 1.5e-2147483647", ""),
        ] {
            let expected = format!("Statement wasn't well formed, can't be processed: {expected}");
            assert_eq!(refused(source), expected, "{source}");
        }
    }

    #[test]
    fn what_makes_no_sense_is_told_with_its_place() {
        for (source, expected) in [
            ("SELECT a,\n size(b) FROM t", "Unexpected path component at 2:2:4"),
            ("SELECT * FROM t WHERE EXISTS(a)", "Unrecognized function: exists at 1:23:6"),
            (
                "INSERT INTO t VALUE {'a': {'b': [1, f(2)]}}",
                "Unsupported data type: f under key root.b[1] at 1:37:1",
            ),
            (
                "UPDATE t SET a = set_add(b, <<1>>) WHERE pk = 1",
                "The first argument to SET_ADD must equal the assignment value at 1:18:7",
            ),
            (
                "UPDATE t SET a = set_delete(a, 1) WHERE pk = 1",
                "The second argument to SET_DELETE must be a value with type SET at 1:29:1",
            ),
            (
                "UPDATE t SET a = set_add(a) WHERE pk = 1",
                "SET_ADD must have exactly two arguments at 1:18:7",
            ),
        ] {
            assert_eq!(refused(source), expected, "{source}");
        }
    }

    #[test]
    fn what_cannot_be_done_is_refused() {
        let refused = |source: &str| parse(source, Vec::new()).expect_err(source);
        let returning = Returning { is_modified: false, is_new: true };
        let number = |key: &str| StatementError::Number {
            error: NumberError::Overflow,
            key: key.to_owned(),
        };
        for (source, expected) in [
            ("SELECT * FROM t u", StatementError::Alias),
            ("DELETE FROM t AS u WHERE a = 1", StatementError::Alias),
            ("SELECT * FROM t.i.x", StatementError::LongPath),
            ("SELECT * FROM t.\"\"", StatementError::EmptyName),
            ("INSERT INTO t.i VALUE {}", StatementError::InsertIntoIndex),
            ("UPDATE t.i SET a = 1 WHERE a = 1", StatementError::WriteToIndex),
            (
                "DELETE FROM t WHERE a = 1 RETURNING ALL NEW *",
                StatementError::DeleteReturning(returning),
            ),
            ("INSERT INTO t VALUE {'a': <<1, 'b'>>}", StatementError::MixedSet),
            ("INSERT INTO t VALUE {'a': <<>>}", StatementError::EmptySet),
            ("INSERT INTO t VALUE {'a': 1e126}", number("")),
            ("INSERT INTO t VALUE {'a': {'b': [1, 1e126]}}", number(".b[1]")),
            ("SELECT * FROM t WHERE a = ?", StatementError::Parameters),
        ] {
            assert_eq!(refused(source), expected, "{source}");
        }
        let many = format!("SELECT * FROM t WHERE a IN [{}]", ["1"; 101].join(", "));
        for once in ["SELECT a, a FROM t", "UPDATE t SET a = 1 REMOVE a.b WHERE k = 1", &many] {
            assert!(matches!(refused(once), StatementError::Condition(_)), "{once}");
        }
        assert_eq!(parse("SELECT * FROM t", vec![text("a")]), Err(StatementError::Parameters));
        for deep in ["(", "NOT ", "[", "{'a':", "size("] {
            let source = format!("SELECT * FROM t WHERE a = 1 AND {}", deep.repeat(1000));
            assert!(parse(&source, Vec::new()).is_err(), "{deep}");
        }
    }
}
