//! Flags: named values for applications, which the arms of experiments can change.

use alloc::string::String;

/// A `[[flag]]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flag {
    /// The name.
    pub name: String,
    /// The value for all users outside experiments.
    pub value: FlagValue,
}

/// The value of a flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlagValue {
    /// The type.
    pub kind: FlagKind,
    /// The value as JSON.
    pub json: String,
    /// The value in a header: printable ASCII. It is empty for a table.
    pub in_header: String,
}

/// The type of a flag. The SDKs of OpenFeature have a method for each, which refuses the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagKind {
    /// A string.
    Text,
    /// `true` or `false`.
    Boolean,
    /// A number without a decimal point.
    Integer,
    /// A number with one.
    Float,
    /// A table, which becomes an object.
    Table,
}

impl FlagKind {
    /// Describes the type in a message.
    #[must_use]
    pub const fn described(self) -> &'static str {
        match self {
            Self::Text => "text in quotation marks",
            Self::Boolean => "true or false",
            Self::Integer => "a whole number",
            Self::Float => "a number with a decimal point",
            Self::Table => "a table",
        }
    }
}
