//! The supported databases, and what their errors mean for a claim.

use crate::error::{Error, Result};
use std::str::FromStr;

/// A database's SQL dialect. It parses from `postgresql`, `mysql`, `mariadb` or `sqlite`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// PostgreSQL 12 or later.
    PostgreSql,
    /// MySQL 8 or MariaDB 10.6, or later.
    MySql,
    /// SQLite 3.35 or later.
    Sqlite,
}

impl FromStr for Dialect {
    type Err = Error;

    fn from_str(name: &str) -> Result<Dialect> {
        match name.trim().to_ascii_lowercase().as_str() {
            "postgresql" | "postgres" => Ok(Dialect::PostgreSql),
            "mysql" | "mariadb" => Ok(Dialect::MySql),
            "sqlite" => Ok(Dialect::Sqlite),
            _ => {
                Err(Error::invalid("dialect", format_args!("{name:?}"), "must be postgresql, mysql, mariadb or sqlite"))
            }
        }
    }
}

/// A database error that a claim expects.
#[derive(Debug, Clone, Copy)]
pub(super) enum Failure {
    MissingTable,
    LockTimeout,
    Conflict,
    NoTransaction,
    InTransaction,
    Overflow,
}

impl Dialect {
    pub(super) fn classify(self, code: &str, message: &str) -> Option<Failure> {
        use Dialect::{MySql, PostgreSql, Sqlite};
        Some(match (self, code) {
            (PostgreSql, "42P01") | (MySql, "1146") => Failure::MissingTable,
            (PostgreSql, "55P03") | (MySql, "1205") => Failure::LockTimeout,
            (PostgreSql, "40001" | "40P01") | (MySql, "1020" | "1213") | (Sqlite, "517" | "SQLITE_BUSY_SNAPSHOT") => {
                Failure::Conflict
            }
            (PostgreSql, "25P01") | (MySql, "1305") => Failure::NoTransaction,
            (MySql, "1690") => Failure::Overflow,
            // SQLite has one code for most errors, and does not translate its messages.
            (Sqlite, _) if message.contains("no such table") => Failure::MissingTable,
            (Sqlite, _) if message.contains("database is locked") => Failure::LockTimeout,
            (Sqlite, _) if message.contains("transaction within a transaction") => Failure::InTransaction,
            _ => return None,
        })
    }
}
