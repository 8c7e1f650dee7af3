//! Finds the scheduled jobs that have a record.

use super::record::JobRecord;
use super::storage::{RECORD_SUFFIX, read_record};
use crate::backend::keys;
use crate::error::{ErrorKind, Result};
use crate::lease::client_handle::ClientHandle;
use crate::primitives::admin::status::scan_servers;
use crate::runtime;
use futures_util::future::join_all;
use std::collections::BTreeSet;

/// How many records are read concurrently.
const BATCH_SIZE: usize = 32;

/// Implements [`bridge::list_jobs`](crate::bridge::list_jobs).
pub(crate) async fn list(handle: &ClientHandle, prefix: &str) -> Result<Vec<(String, Result<JobRecord>)>> {
    let (client, settings, suffix) = (handle.state()?.clone(), handle.settings(), &format!(":{RECORD_SUFFIX}"));
    let (key_prefix, key_suffix) = (settings.prefix.clone(), suffix.clone());
    let scans = runtime::run(Box::pin(async move {
        scan_servers(&client, "jobs", |backend| backend.scan_values(key_prefix.clone(), key_suffix.clone())).await
    }))
    .await?;
    let found = scans.iter().flat_map(|scan| &scan.keys);
    let names = found.filter_map(|key| keys::name_from_key(key.strip_suffix(suffix)?, settings));
    let names = Vec::from_iter(names.filter(|name| name.starts_with(prefix)).collect::<BTreeSet<_>>());
    let mut jobs = Vec::new();
    for batch in names.chunks(BATCH_SIZE) {
        for (name, record) in batch.iter().zip(join_all(batch.iter().map(|name| read_record(handle, name))).await) {
            match record {
                Err(error) if error.kind() != ErrorKind::Refused => return Err(error),
                // `forget` leaves an empty record.
                Ok(record) if record.last_attempt.is_none() => {}
                record => jobs.push(((*name).to_owned(), record)),
            }
        }
    }
    Ok(jobs)
}
