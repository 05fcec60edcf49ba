//! Derives from a schema how the leaf columns nest in a record, and refuses unsupported types before the first row.

use std::ops::Range;

use parquet::basic::{ConvertedType, LogicalType, Repetition};
use parquet::schema::types::{SchemaDescriptor, Type};

use super::column::Levels;
use super::leaf::LeafType;
use super::unsupported_type;
use crate::error::SelectResult;

/// The part of a schema that a query reads.
pub(super) struct Projection {
    pub(super) root: Shape,
    /// The leaf columns of the file. Shapes refer to positions in this list.
    pub(super) leaves: Vec<usize>,
}

pub(super) enum Shape {
    Leaf(usize),
    Struct(Vec<(String, Shape)>),
    Optional(Box<Nesting>),
    List(Box<Nesting>),
    /// A list of keys, and the shape of each key's value.
    Map(Box<Nesting>, Box<Shape>),
}

/// An optional or a repeated field.
pub(super) struct Nesting {
    /// The levels of an entry in which the field is present, and repeats.
    pub(super) levels: Levels,
    /// The columns below the field; at least one.
    pub(super) columns: Range<usize>,
    pub(super) content: Shape,
}

impl Projection {
    /// `is_read` has a flag for each field of the root.
    pub(super) fn new(schema: &SchemaDescriptor, is_read: &[bool]) -> SelectResult<Self> {
        let mut builder = ShapeBuilder { columns: 0 };
        let mut members = Vec::new();
        for (field, is_read) in schema.root_schema().get_fields().iter().zip(is_read) {
            if *is_read {
                let shape = builder.field(field, Levels::default());
                members.push((
                    field.name().to_owned(),
                    shape.map_err(|it| it.in_column(field.name()))?,
                ));
            }
        }
        let all = 0..schema.num_columns();
        let leaves: Vec<_> =
            all.filter(|leaf| is_read[schema.get_column_root_idx(*leaf)]).collect();
        for column in leaves.iter().map(|leaf| schema.column(*leaf)) {
            LeafType::of(&column).map_err(|error| error.in_column(&column.path().string()))?;
        }
        Ok(Self { root: Shape::Struct(members), leaves })
    }
}

struct ShapeBuilder {
    /// The number of leaves so far.
    columns: usize,
}

impl ShapeBuilder {
    fn field(&mut self, field: &Type, outer: Levels) -> SelectResult<Shape> {
        let first = self.columns;
        let levels = levels_of(field, outer);
        let content = self.content(field, levels)?;
        Ok(match field.get_basic_info().repetition() {
            Repetition::REQUIRED => content,
            Repetition::OPTIONAL => Shape::Optional(self.nesting(first, levels, content)),
            Repetition::REPEATED => Shape::List(self.nesting(first, levels, content)),
        })
    }

    /// The shape of one occurrence of a field.
    fn content(&mut self, field: &Type, levels: Levels) -> SelectResult<Shape> {
        if field.is_primitive() {
            self.columns += 1;
            return Ok(Shape::Leaf(self.columns - 1));
        }
        let info = field.get_basic_info();
        if matches!(info.logical_type_ref(), Some(LogicalType::Variant(_))) {
            return Err(unsupported_type("VARIANT"));
        }
        match (info.converted_type(), field.get_fields()) {
            (_, []) => Err(unsupported_type("STRUCT without fields")),
            (ConvertedType::LIST, [only]) if is_repeated(only) => self.list(only, levels),
            (ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE, [only]) if is_repeated(only) => {
                self.map(only, levels)
            }
            (_, fields) => {
                let mut members = Vec::new();
                for member in fields {
                    members.push((member.name().to_owned(), self.field(member, levels)?));
                }
                Ok(Shape::Struct(members))
            }
        }
    }

    fn list(&mut self, repeated: &Type, outer: Levels) -> SelectResult<Shape> {
        // The format's rules for old files, in which the repeated field is itself the item.
        let is_item = repeated.is_primitive()
            || repeated.get_fields().len() != 1
            || is_repeated(&repeated.get_fields()[0])
            || repeated.name() == "array"
            || repeated.name().ends_with("_tuple");
        if is_item {
            return self.field(repeated, outer);
        }
        let first = self.columns;
        let levels = levels_of(repeated, outer);
        let item = self.field(&repeated.get_fields()[0], levels)?;
        Ok(Shape::List(self.nesting(first, levels, item)))
    }

    fn map(&mut self, repeated: &Type, outer: Levels) -> SelectResult<Shape> {
        let Some([key, value]) = repeated.is_group().then(|| repeated.get_fields()) else {
            // A map without values is the list of its keys.
            return self.list(repeated, outer);
        };
        let first = self.columns;
        let levels = levels_of(repeated, outer);
        let key = self.field(key, levels)?;
        let value = self.field(value, levels)?;
        Ok(Shape::Map(self.nesting(first, levels, key), Box::new(value)))
    }

    fn nesting(&self, first: usize, levels: Levels, content: Shape) -> Box<Nesting> {
        Box::new(Nesting { levels, columns: first..self.columns, content })
    }
}

fn is_repeated(field: &Type) -> bool {
    field.get_basic_info().repetition() == Repetition::REPEATED
}

fn levels_of(field: &Type, outer: Levels) -> Levels {
    let may_be_absent = field.get_basic_info().repetition() != Repetition::REQUIRED;
    Levels {
        definition: outer.definition + i16::from(may_be_absent),
        repetition: outer.repetition + i16::from(is_repeated(field)),
    }
}
