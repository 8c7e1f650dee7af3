//! Small values with a TTL, such as a job's result. An expired value is ignored until a sweep deletes it.

use super::layout::holder_node;
use super::protocol::{ANY_VERSION, NO_NODE};
use super::record::Record;
use super::session::{Session, nodes_deleted};
use crate::backend::database::{Contender, DbResult};
use std::time::Duration;

impl Session {
    pub(super) async fn read_value(&self, key: &str) -> DbResult<Option<Vec<u8>>> {
        self.sync();
        let stored = self.get_record(&self.layout.value(key), false).await?;
        Ok(stored.filter(|stored| !self.remaining(stored).is_zero()).map(|stored| stored.record.payload))
    }

    /// Stores a value, or deletes it if `ttl` is zero. Returns false if `if_held` does not hold its lock.
    pub(super) async fn write_value(
        &self,
        key: &str,
        value: &[u8],
        ttl: Duration,
        if_held: Option<Contender<'_>>,
    ) -> DbResult<bool> {
        let path = self.layout.value(key);
        let holder = if_held.map(|holder| holder_node(&self.layout.lock(holder.key), holder.token));
        let data = Record { ttl, payload: value.to_vec(), ..Record::default() }.encode();
        loop {
            self.sync();
            let old = self.get_record(&path, false).await?;
            let txn = holder.iter().fold(self.txn(), |txn, holder| txn.check(holder, ANY_VERSION));
            let txn = match &old {
                _ if !ttl.is_zero() => txn.put(&path, &data, old.as_ref().map(|old| old.stat.version)),
                // An expired value is left to the sweep. That may be about to delete it, and must not find a new node with the same version.
                Some(old) if !self.remaining(old).is_zero() => txn.delete(&path, old.stat.version),
                _ if holder.is_none() => return Ok(true),
                _ => txn,
            };
            match self.commit(txn).await? {
                Ok(_) => return Ok(true),
                Err(conflict) if conflict.path != path => return Ok(false),
                Err(conflict) if conflict.code == NO_NODE && old.is_none() => return Err(nodes_deleted()),
                Err(_) => {}
            }
        }
    }
}
