//! Puts values into a statement: as literals, or as parameters, so that its text is the same for every lease and drivers can cache it.

use super::dialect::Dialect;
use crate::error::{Error, Result};
use std::str::FromStr;

/// How a driver marks a parameter. It parses from the first parameter's marker: `?`, `$1`, `%s` or `:p1`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Placeholders {
    /// `?`, as in JDBC, MySQL and SQLite.
    QuestionMark,
    /// `$1`, `$2` and so on, as in PostgreSQL.
    Dollar,
    /// `%s`, as in most of Python's drivers.
    Format,
    /// `:p1`, `:p2` and so on.
    Named,
}

impl FromStr for Placeholders {
    type Err = Error;

    fn from_str(marker: &str) -> Result<Placeholders> {
        match marker {
            "?" => Ok(Placeholders::QuestionMark),
            "$1" => Ok(Placeholders::Dollar),
            "%s" => Ok(Placeholders::Format),
            ":p1" => Ok(Placeholders::Named),
            _ => Err(Error::invalid("placeholders", format_args!("{marker:?}"), "must be ?, $1, %s or :p1")),
        }
    }
}

/// A statement, and the values of its placeholders in order. All values are strings, which the statement casts.
#[derive(Debug, Default)]
pub(super) struct Statement {
    pub sql: String,
    pub parameters: Vec<String>,
}

impl From<&str> for Statement {
    fn from(sql: &str) -> Statement {
        sql.to_owned().into()
    }
}

impl From<String> for Statement {
    fn from(sql: String) -> Statement {
        Statement { sql, parameters: Vec::new() }
    }
}

/// Collects the values of one statement. Placeholders may be positional, so add the values in the order in which they appear.
#[derive(Debug, Clone)]
pub(super) struct Values {
    pub dialect: Dialect,
    placeholders: Option<Placeholders>,
    parameters: Vec<String>,
}

impl Values {
    pub fn new(dialect: Dialect, placeholders: Option<Placeholders>) -> Values {
        Values { dialect, placeholders, parameters: Vec::new() }
    }

    /// Returns the SQL for a string that needs no escaping.
    pub fn text(&mut self, value: &str) -> String {
        self.placeholder(value).unwrap_or_else(|| format!("'{value}'"))
    }

    /// Returns the SQL for an integer.
    pub fn integer(&mut self, value: u64) -> String {
        let kind = if self.dialect == Dialect::MySql { "SIGNED" } else { "BIGINT" };
        let literal = value.to_string();
        self.placeholder(&literal).map_or(literal, |marker| format!("CAST({marker} AS {kind})"))
    }

    fn placeholder(&mut self, value: &str) -> Option<String> {
        let number = self.parameters.len() + 1;
        let marker = match self.placeholders? {
            Placeholders::QuestionMark => "?".to_owned(),
            Placeholders::Dollar => format!("${number}"),
            Placeholders::Format => "%s".to_owned(),
            Placeholders::Named => format!(":p{number}"),
        };
        self.parameters.push(value.to_owned());
        // PostgreSQL infers a parameter's type from its use, and some drivers then refuse a string.
        Some(if self.dialect == Dialect::PostgreSql { format!("CAST({marker} AS TEXT)") } else { marker })
    }

    pub fn finish(self, sql: String) -> Statement {
        Statement { sql, parameters: self.parameters }
    }
}
