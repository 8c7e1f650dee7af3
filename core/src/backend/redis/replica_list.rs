//! Parses what a server reports about its replicas in `INFO replication`.

use std::collections::BTreeMap;

/// A replica reports once a second, and its lag is in whole seconds. With a larger lag, it has missed a report.
pub(super) const MAX_LAG_S: u64 = 2;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct ReplicaList {
    /// The replicas that have a copy of the data, without tools that follow the server and cannot be promoted.
    pub online: Vec<Replica>,
    /// The server's position in its stream of writes.
    pub offset: u64,
    /// How many are connected, in any state.
    pub connected: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Replica {
    pub address: String,
    /// The position that it has acknowledged. It is 0 while the replica loads its copy.
    pub offset: u64,
    /// The seconds since its last report.
    pub lag_s: u64,
}

impl ReplicaList {
    pub(super) fn parse(info: &str) -> ReplicaList {
        let offset = info.lines().find_map(|line| line.strip_prefix("master_repl_offset:")?.parse().ok());
        // A server that ignores the section repeats its lines in each reply.
        let lines: BTreeMap<_, _> =
            info.lines().filter_map(|line| line.strip_prefix("slave")?.split_once(':')).collect();
        ReplicaList {
            connected: lines.values().filter(|fields| fields.contains("state=")).count(),
            online: lines.into_values().filter_map(Replica::parse).collect(),
            offset: offset.unwrap_or_default(),
        }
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
}

impl Replica {
    /// Parses fields such as `ip=10.0.0.2,port=6379,state=online,offset=14,lag=0`.
    fn parse(fields: &str) -> Option<Replica> {
        let field = |name| fields.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
        let port = field("port").filter(|port| *port != "0" && field("state") == Some("online"))?;
        let address = format!("{}:{port}", field("ip")?);
        Some(Replica { address, offset: field("offset")?.parse().ok()?, lag_s: field("lag")?.parse().ok()? })
    }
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
}
