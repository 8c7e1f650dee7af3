//! Elections and their watches. The loop of `run` is in Java, because its body is.

use crate::args::Args;
use crate::calls::{Work, work};
use crate::value::Value;
use crate::{handles, lease};
use quorlock::{Client, Election, ElectionOptions, LeaderWatch, Result};

fn election(args: &mut Args) -> Result<Election> {
    let (client, lock, name) = (args.object::<Client>()?, args.lock_options()?, args.get::<String>("name")?);
    let election = client.election(name, ElectionOptions { lock, lock_delay: args.get("lockDelay")? })?;
    lease::nest(args, election.inside(args.blocks.clone()), Election::within)
}

pub fn campaign(args: &mut Args) -> Result<Work> {
    let election = election(args)?;
    work(async move { election.campaign().await.map(lease::register) })
}

pub fn next_term(args: &mut Args) -> Result<Work> {
    let election = election(args)?;
    work(async move { election.next_term().await.map(lease::register) })
}

pub fn leader(args: &mut Args) -> Result<Work> {
    let election = election(args)?;
    work(async move { election.leader().await })
}

pub fn watch(args: &mut Args) -> Result<Value> {
    Ok(handles::insert(election(args)?.watch()))
}

pub fn next_leader(args: &mut Args) -> Result<Work> {
    let watch = args.object::<LeaderWatch>()?;
    work(async move { watch.next().await })
}
