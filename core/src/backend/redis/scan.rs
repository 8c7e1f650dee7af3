//! Lists keys with SCAN, in batches small enough not to block other clients.

use super::reply::Reply;
use super::script::Call;
use crate::backend::reply::Scanned;
use crate::error::backend::BackendError;

/// The approximate number of keys that one SCAN command examines.
const BATCH_SIZE: usize = 500;

/// Returns the glob pattern for names that begin with `prefix`.
pub(super) fn pattern(prefix: &str) -> String {
    prefix.chars().flat_map(|c| ['\\', c]).chain(['*']).collect()
}

/// Lists the keys that begin with `prefix`. `run` sends a call to the server.
pub(super) async fn scan<F>(prefix: &str, run: impl Fn(Call) -> F) -> Result<Scanned, BackendError>
where
    F: Future<Output = Result<Reply, BackendError>>,
{
    let pattern = pattern(prefix);
    let (mut scanned, mut cursor) = (Scanned::default(), 0);
    loop {
        let call = Call::command("SCAN", &[]).with((cursor, "MATCH", &pattern, "COUNT", BATCH_SIZE));
        let reply = run(call.in_background()).await?;
        let (next, keys): (u64, Vec<Vec<u8>>) =
            redis::from_redis_value_ref(&reply.value).map_err(|_| BackendError::unexpected(&reply))?;
        scanned.keys.extend(keys.into_iter().flat_map(String::from_utf8));
        scanned.commands += 1;
        if next == 0 {
            return Ok(scanned);
        }
        cursor = next;
    }
}
