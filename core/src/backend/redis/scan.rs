//! Going through all keys of a server, in steps so small that nobody else waits for them.

use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::Call;
use crate::backend::reply::Scanned;
use crate::error::backend::BackendError;

/// About so many keys are looked at by one command.
const STEP: usize = 500;

/// Returns the glob pattern for names that begin with `prefix`.
pub(crate) fn pattern(prefix: &str) -> String {
    prefix.chars().flat_map(|c| ['\\', c]).chain(['*']).collect()
}

/// The keys that begin with `prefix`, of the server that `run` asks.
pub(crate) async fn scan<F>(prefix: &str, run: impl Fn(Call) -> F) -> Result<Scanned, BackendError>
where
    F: Future<Output = Result<Reply, BackendError>>,
{
    let pattern = pattern(prefix);
    let (mut scanned, mut cursor) = (Scanned::default(), 0);
    loop {
        let step = Call::command("SCAN", &[], vec![]).with((cursor, "MATCH", &pattern, "COUNT", STEP));
        let reply = run(step.unhurried()).await?;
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
