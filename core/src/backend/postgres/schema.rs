//! Creates and upgrades the schema of `postgresql.sql`.

use super::connection::{Connection, count};
use crate::backend::database::nodes::Database;
use crate::backend::database::session::Answer;
use crate::error::backend::BackendError;
use crate::runtime::events;

/// The version that `postgresql.sql` installs. This client works with every version.
const CURRENT: u64 = 2;
/// Reads only the catalogs, which needs no permission. The second column says whether this user may upgrade.
const VERSION: &str = "SELECT coalesce(substring(obj_description(c.oid, 'pg_class') FROM '^quorlock schema version ([0-9]{1,9})')::int8, 1), \
    pg_has_role(c.relowner, 'USAGE')::int4::int8 FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace \
    WHERE n.nspname = 'quorlock' AND c.relname = 'places'";
const INSUFFICIENT_PRIVILEGE: &str = "42501";

pub(super) struct Installed {
    version: u64,
    may_upgrade: bool,
}

pub(super) async fn version(connection: &Connection) -> Answer<Option<Installed>> {
    let rows = connection.query(VERSION, &[]).await?;
    let Some(row) = rows.first() else { return Ok(None) };
    Ok(Some(Installed { version: count(Some(row), 0)?, may_upgrade: count(Some(row), 1)? == 1 }))
}

pub(super) async fn prepare(connection: &Connection, installed: Option<Installed>, site: &Database) -> Answer<()> {
    if installed.as_ref().is_some_and(|installed| installed.version >= CURRENT || !installed.may_upgrade) {
        return Ok(());
    }
    let Err(failure) = connection.execute_during_login(site, include_str!("schema.sql")).await else {
        return Ok(());
    };
    if failure.code.is_empty() {
        return Err(failure);
    }
    connection.execute("ROLLBACK").await?;
    // Another client was quicker, or the older version stays for now.
    if version(connection).await?.is_some() {
        events::debug!(cause = %failure.cause, "the schema quorlock was not changed");
        return Ok(());
    }
    if !failure.permanent {
        return Err(failure);
    }
    let advice = "run `quorlock ping` once as a user who owns the schema quorlock or may create it, and then";
    Err(BackendError { cause: format!("{}: {advice} {}", failure.cause, grants(site)), ..failure })
}

/// Adds the missing GRANTs to a permission error.
pub(super) fn with_advice(failure: BackendError, site: &Database) -> BackendError {
    if failure.code != INSUFFICIENT_PRIVILEGE {
        return failure;
    }
    BackendError { cause: format!("{}: as the schema's owner, run {}", failure.cause, grants(site)), ..failure }
}

fn grants(site: &Database) -> String {
    let user = site.username().unwrap_or_default().replace('"', "\"\"");
    format!(
        "GRANT USAGE ON SCHEMA quorlock TO \"{user}\"; GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA quorlock TO \"{user}\""
    )
}
