//! The supported databases, and what their errors mean for a claim.

use super::mysql;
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

/// A database error that a claim or a block's check expects.
#[derive(Debug, Clone, Copy)]
pub(super) enum Failure {
    MissingTable,
    LockTimeout,
    Conflict,
    NoTransaction,
    NoSavepoint,
    InTransaction,
    Aborted,
    NotPreparable,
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
            (PostgreSql, "25P01") => Failure::NoTransaction,
            (PostgreSql, "3B001") | (MySql, "1305") => Failure::NoSavepoint,
            (PostgreSql, "25P02") => Failure::Aborted,
            (MySql, mysql::TRANSACTION_STARTED) => Failure::InTransaction,
            (MySql, "1295") => Failure::NotPreparable,
            (MySql, "1690") => Failure::Overflow,
            // SQLite has one code for most errors, and does not translate its messages.
            (Sqlite, _) if message.contains("no such table") => Failure::MissingTable,
            (Sqlite, _) if message.contains("no such savepoint") => Failure::NoSavepoint,
            (Sqlite, _) if message.contains("database is locked") => Failure::LockTimeout,
            (Sqlite, _) if message.contains("transaction within a transaction") => Failure::InTransaction,
            _ => return None,
        })
    }

    /// Whether this error proves that the database has refused to commit. Any other, such as a shutdown, may follow a commit.
    pub(super) fn rejects_transaction(self, code: &str) -> bool {
        match self {
            // Invalid data, a constraint, an aborted transaction, a trigger's exception, a serialization failure or a deadlock.
            Dialect::PostgreSql => {
                code.len() == 5 && ["22", "23", "25", "P0", "40001", "40P01"].iter().any(|it| code.starts_with(it))
            }
            // A changed record, a lock timeout, a deadlock, or a conflict in group replication.
            Dialect::MySql => ["1020", "1205", "1213", "3101"].contains(&code),
            // The lowest byte of an extended code is the primary one.
            Dialect::Sqlite => match code.parse::<u32>() {
                Ok(number) => matches!(number & 0xff, 5 | 19),
                Err(_) => code.starts_with("SQLITE_BUSY") || code.starts_with("SQLITE_CONSTRAINT"),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Dialect::{MySql, PostgreSql, Sqlite};

    #[test]
    fn only_a_refusal_by_the_database_proves_a_rollback() {
        for (dialect, refusals, others) in [
            (
                PostgreSql,
                &["23505", "40001", "40P01", "P0001"][..],
                &["40003", "57P01", "08006", "ECONNRESET", "23"][..],
            ),
            (MySql, &["1213", "3101"], &["2006", "2013", "1053", "1180", "-104"]),
            (Sqlite, &["5", "787", "SQLITE_CONSTRAINT_FOREIGNKEY"], &["10", "SQLITE_IOERR_FSYNC"]),
        ] {
            assert!(refusals.iter().all(|code| dialect.rejects_transaction(code)), "{dialect:?}");
            assert!(!others.iter().chain(&[""]).any(|code| dialect.rejects_transaction(code)), "{dialect:?}");
        }
    }
}
