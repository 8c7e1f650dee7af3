//! Examines every ZooKeeper member in the URL with four-letter commands. By default, a server allows only `srvr`.

use super::login::open;
use crate::backend::checks::{self, Facts, Finding, Verdict, ok, step, unusable};
use crate::backend::database::{Database, Node};
use crate::net::risks::Check;
use crate::net::tcp::connect_error;
use std::collections::HashMap;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Enough for the list of 50,000 connections.
const MAX_REPLY_BYTES: u64 = 16 << 20;

pub(super) async fn examine_member(database: &Database, node: Node) -> Vec<Finding> {
    let ask = async |command: &str| {
        let (mut stream, mut reply) = (open(database, node).await?, Vec::new());
        stream.write_all(command.as_bytes()).await.map_err(|error| connect_error(&error))?;
        stream.flush().await.map_err(|error| connect_error(&error))?;
        // A server may end TLS without a goodbye.
        let _ = stream.take(MAX_REPLY_BYTES).read_to_end(&mut reply).await;
        Ok(String::from_utf8_lossy_owned(reply))
    };
    // One at a time, because each takes one of this host's connections.
    let reachable = step(ask("srvr")).await.map_or_else(|error| unusable(&error.cause), serving);
    let replies = step(async { Ok((ask("conf").await?, ask("cons").await?)) }).await.map_err(|error| error.cause);
    let connections = replies.and_then(|(conf, cons)| connections(&conf, &cons));
    Finding::all(database.node_name(node), [(Check::Reachable, reachable), (Check::Connections, connections)])
}

fn serving(srvr: String) -> Verdict {
    if srvr.contains("not currently serving") || srvr.contains("Mode: read-only") {
        return unusable("it is not part of a quorum");
    }
    ok(Facts(Ok(srvr)).text("Mode")?)
}

/// The limit applies to each host. A line of `cons` starts with ` /ADDRESS:PORT[`.
fn connections(conf: &str, cons: &str) -> Verdict {
    let mut by_host = HashMap::<_, i64>::new();
    for (host, _) in cons.lines().filter_map(|line| line.strip_prefix(" /")?.split_once('(')?.0.rsplit_once(':')) {
        *by_host.entry(host).or_default() += 1;
    }
    let limit = Facts(Ok(conf.replace('=', ":"))).get("maxClientCnxns").ok();
    let (limit, used) = limit.zip(by_host.into_values().max()).ok_or("add conf and cons to 4lw.commands.whitelist")?;
    checks::connections(&[("maxClientCnxns, by the busiest host", limit, used)], 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::checks::tests::status;

    #[test]
    fn the_host_with_the_most_connections_decides() {
        let cons = " /10.0.0.1:1[1](queued=0)\n /10.0.0.1:2[1](queued=0)\n /[0:0:0:0:0:0:0:1]:3[0](queued=0)\n";
        let denied = "cons is not executed because it is not in the whitelist.";
        for (conf, cons, expected) in [
            ("maxClientCnxns=4", cons, "ok"),
            ("maxClientCnxns=3", cons, "risk"),
            ("maxClientCnxns=0", cons, "ok"),
            ("maxClientCnxns=4", denied, "unknown"),
            (denied, cons, "unknown"),
        ] {
            assert_eq!(status(connections(conf, cons)), expected, "{conf} {cons}");
        }
    }

    #[test]
    fn a_member_without_a_quorum_is_unusable() {
        for (srvr, expected) in [
            ("Zxid: 0x1\nMode: follower\n", "ok"),
            ("Zxid: 0x1\nMode: read-only\n", "risk"),
            ("This ZooKeeper instance is not currently serving requests\n", "risk"),
            ("", "unknown"),
        ] {
            assert_eq!(status(serving(srvr.to_owned())), expected, "{srvr}");
        }
    }
}
