//! Parses what a server reports about its replicas in `INFO replication`.

use std::collections::{BTreeMap, BTreeSet};

/// A replica reports once a second, and its lag is in whole seconds. With a larger lag, it has missed a report.
pub(super) const MAX_LAG_S: u64 = 2;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct ReplicaList {
    /// The replicas that have a copy of the data or whose snapshot has begun, without tools that follow the server and cannot be promoted.
    pub online: Vec<Replica>,
    /// The server's position in its stream of writes.
    pub offset: u64,
    /// How many followers are connected, in any state. WAIT counts the tools among them too.
    pub connected: usize,
    /// Whether a replica waits for a snapshot that is not known to have begun.
    pub awaits_snapshot: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Replica {
    pub address: String,
    /// The position that it has acknowledged. It is 0 while the replica receives or loads its copy.
    pub offset: u64,
    /// The seconds since its last report.
    pub lag_s: u64,
}

impl ReplicaList {
    /// Only `INFO persistence` shows that a snapshot has begun, so `info` may have that section too.
    pub(super) fn parse(info: &str) -> ReplicaList {
        let offset = info.lines().find_map(|line| line.strip_prefix("master_repl_offset:")?.parse().ok());
        // A server that ignores the section repeats its lines in each reply.
        let lines: BTreeMap<_, _> =
            info.lines().filter_map(|line| line.strip_prefix("slave")?.split_once(':')).collect();
        let is_saving = info.lines().any(|line| line == "rdb_bgsave_in_progress:1");
        let mut list = ReplicaList { offset: offset.unwrap_or_default(), ..ReplicaList::default() };
        for fields in lines.into_values() {
            let Some(state) = field(fields, "state") else { continue };
            list.connected += 1;
            let Some(replica) = Replica::parse(fields) else { continue };
            match state {
                "online" => list.online.push(replica),
                "wait_bgsave" if !is_saving => list.awaits_snapshot = true,
                // A replica can get its snapshot on a second connection, which Valkey lists too.
                _ if list.online.iter().any(|other| other.address == replica.address) => {}
                _ => list.online.push(Replica { offset: 0, ..replica }),
            }
        }
        list
    }

    /// Whether a replica is about to get its copy, or is getting it.
    pub(super) fn is_syncing(&self) -> bool {
        self.awaits_snapshot || self.online.iter().any(|replica| replica.offset == 0)
    }

    /// The replicas that keep reporting.
    pub(super) fn reporting(&self) -> impl Iterator<Item = &Replica> {
        self.online.iter().filter(|replica| replica.lag_s <= MAX_LAG_S)
    }

    /// The replicas that keep reporting, and have loaded their copy.
    pub(super) fn ready(&self) -> impl Iterator<Item = &Replica> {
        self.reporting().filter(|replica| replica.offset > 0 || self.offset == 0)
    }

    /// The replicas that have acknowledged this position.
    pub(super) fn reached(&self, offset: u64) -> impl Iterator<Item = &Replica> {
        self.online.iter().filter(move |replica| replica.offset >= offset.max(1))
    }

    /// How many replicas have acknowledged this position, except those at the `ignored` addresses.
    pub(super) fn count_reached(&self, offset: u64, ignored: &BTreeSet<String>) -> usize {
        self.reached(offset).filter(|replica| !ignored.contains(&replica.address)).count()
    }
}

impl Replica {
    /// Parses fields such as `ip=10.0.0.2,port=6379,state=online,offset=14,lag=0`.
    fn parse(fields: &str) -> Option<Replica> {
        let port = field(fields, "port").filter(|port| *port != "0")?;
        let number = |name| field(fields, name)?.parse().ok();
        Some(Replica {
            address: format!("{}:{port}", field(fields, "ip")?),
            offset: number("offset")?,
            lag_s: number("lag")?,
        })
    }
}

fn field<'a>(fields: &'a str, name: &str) -> Option<&'a str> {
    fields.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_only_the_replicas_that_could_be_promoted() {
        let list = ReplicaList::parse(
            "connected_slaves:4\r\nslave0:ip=::1,port=7,state=online,offset=14,lag=0\r\n\
             slave1:ip=b,port=0,state=online,offset=14,lag=0\r\nslave2:ip=c,port=7,state=wait_bgsave,offset=0,lag=0\r\n\
             slave3:ip=d,port=7,state=online,offset=9,lag=3,type=replica\r\nslave_priority:100\r\nmaster_repl_offset:14\r\n",
        );
        let addresses: Vec<_> = list.online.iter().map(|replica| &*replica.address).collect();
        assert_eq!(addresses, ["::1:7", "d:7"]);
        assert_eq!((list.offset, list.connected, list.reporting().count(), list.reached(10).count()), (14, 4, 1, 1));
    }

    #[test]
    fn a_replica_counts_from_the_start_of_its_snapshot() {
        for (states, saving, listed, awaits_snapshot) in [
            (&["wait_bgsave"][..], 0, 0, true),
            (&["wait_bgsave"], 1, 1, false),
            (&["send_bulk"], 0, 1, false),
            (&["wait_bgsave", "bg_transfer"], 1, 1, false),
        ] {
            let line = |(n, state)| format!("slave{n}:ip=a,port=7,state={state},offset=0,lag=0\r\n");
            let lines: String = states.iter().enumerate().map(line).collect();
            let list =
                ReplicaList::parse(&format!("rdb_bgsave_in_progress:{saving}\r\n{lines}master_repl_offset:9\r\n"));
            assert_eq!((list.online.len(), list.awaits_snapshot), (listed, awaits_snapshot), "{states:?} {saving}");
            assert!(list.is_syncing() && list.ready().count() == 0);
        }
    }
}
