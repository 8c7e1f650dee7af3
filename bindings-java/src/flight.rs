//! Single-flight calls. The loop is in `Flight.java`, because `read` and `make` are Java's.

use crate::args::Args;
use crate::calls::{Work, work};
use crate::value::{Value, list};
use crate::{handles, lock};
use quorlock::Result;
use quorlock::bridge::{Flight, Step};

/// Fails for every argument that a later step would refuse.
pub fn validate(args: &mut Args) -> Result<()> {
    args.thread = args.get("thread")?;
    lock::lock(args)?.check_for_flight()?;
    lock::reentrant(args).map(drop)
}

/// Returns the flight's handle and its ID.
pub fn create(args: &mut Args) -> Result<Value> {
    let flight = lock::lock(args)?.flight();
    let id = flight.id();
    Ok(list![handles::insert(flight), id])
}

/// Returns a lease if it is the caller's turn, and an error if another caller's `make` has failed. Otherwise both are null.
pub fn next(args: &mut Args) -> Result<Work> {
    let (flight, reentrant) = (args.object::<Flight>()?, lock::reentrant(args)?);
    let step = flight.next(args.blocks.clone());
    work(async move {
        Ok(match step.await? {
            Step::Run(lease) => list![lock::register(lease, reentrant), ()],
            Step::Read => list![(), ()],
            Step::Failed(error) => list![(), error],
        })
    })
}

/// Returns the IDs of the flights that share the failure.
pub fn fail(args: &mut Args) -> Result<Value> {
    Ok(args.object::<Flight>()?.fail(&args.get::<String>("description")?).into())
}
