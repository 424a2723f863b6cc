//! Tests of the model checker.

mod mutations;
mod reminder;
mod scopes;
