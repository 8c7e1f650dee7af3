//! The names by which Java calls the operations.

use crate::args::{Args, mismatch};
use crate::calls::{self, Work};
use crate::value::{Value, list};
use crate::{atomic, client, credentials, election, events, fence_gate, flight, handles, inspect, lease, lock};
use crate::{rate_limit, run_once, scheduled, sql, stats};
use quorlock::{Result, bridge};

/// Runs an operation that needs no server, or starts one that does.
pub fn invoke(mut args: Args) -> Result<Value> {
    let args = &mut args;
    Ok(match args.get::<String>("operation")?.as_str() {
        "start" => start(args)?.into(),
        "cancel" => args.get("call").map(calls::cancel)?.into(),
        "ignore" => args.get("call").map(calls::ignore)?.into(),
        "free" => args.get("handle").map(handles::free)?.into(),
        "discard" => args.get("handle").map(lease::discard)?.into(),
        "version" => quorlock::VERSION.into(),
        "limits" => list![quorlock::MAX_NAME_BYTES as u64, quorlock::limits::MAX_NAMES as u64],
        "events.read" => events::read(args.get("next")?, args.get("wait")?),
        "events.wake" => {
            events::push(list!["wake"]);
            Value::Null
        }
        "events.forwardLogs" => args.get("debug").map(events::forward_logs)?.into(),
        "events.oneLine" => bridge::one_line(&args.get::<String>("text")?).into(),
        "exit" => args.get::<Vec<u64>>("threads").map(bridge::end_host_threads)?.into(),
        "client.create" => client::create(args)?,
        "client.closed" => args.object::<quorlock::Client>()?.closed().into(),
        "client.stats" => stats::snapshot(args)?,
        "client.rateLimitStats" => stats::rate_limits(args)?,
        "client.prometheus" => stats::prometheus(args)?,
        "credentials.resolve" => credentials::resolve(args)?.into(),
        "credentials.reject" => credentials::reject(args)?.into(),
        "lease.state" => lease::state(args)?,
        "lease.ensureHeld" => lease::get(args)?.ensure_held()?.into(),
        "lease.enterBlock" => lease::enter_block(args)?.into(),
        "flight.validate" => flight::validate(args)?.into(),
        "flight.create" => flight::create(args)?,
        "flight.fail" => flight::fail(args)?,
        "election.watch" => election::watch(args)?,
        "scheduled.validate" => scheduled::validate(args)?.into(),
        "rateLimit.create" => rate_limit::create(args)?,
        "rateLimit.plus" => rate_limit::plus(args)?,
        "rateLimit.takeLocal" => rate_limit::take_local(args)?,
        "fenceGate.create" => fence_gate::create(args)?,
        "fenceGate.admit" => fence_gate::admit(args)?.into(),
        "transaction.create" => atomic::create_transaction(args)?,
        "transaction.queue" => atomic::queue(args)?.into(),
        "replacement.create" => atomic::create_replacement(args)?,
        "sql.createTable" => sql::create_table(args)?,
        "sql.prune" => sql::prune(args)?,
        "sql.recordOutcome" => sql::record_outcome(args)?.into(),
        "claim.create" => sql::create_claim(args)?,
        "claim.statement" => sql::claim_statement(args)?,
        "claim.succeeded" => sql::claim_succeeded(args)?.into(),
        "claim.failed" => sql::claim_failed(args)?.into(),
        "claim.finish" => sql::finish_claim(args)?.into(),
        "claim.checkRelease" => sql::check_release_after_claim(args)?.into(),
        "claim.finishAndRelease" => sql::release_after_claim(args)?,
        "block.describe" => sql::describe_block(args)?,
        "block.failed" => sql::block_failed(args)?,
        _ => return Err(mismatch("operation")),
    })
}

fn start(args: &mut Args) -> Result<()> {
    let id = args.get("call")?;
    (args.thread, args.blocks) = (args.get("thread")?, args.get("blocks")?);
    match prepare(args) {
        Ok(work) => calls::start(id, args.thread, work),
        Err(error) => calls::report(id, Err(error)),
    }
    Ok(())
}

fn prepare(args: &mut Args) -> Result<Work> {
    let operation = match args.get::<String>("operation")?.as_str() {
        "client.ping" => client::ping,
        "client.waitForDrain" => client::wait_for_drain,
        "client.close" => client::close,
        "client.adopt" => client::adopt,
        "client.breakLock" => inspect::break_lock,
        "client.inspect" => inspect::inspect,
        "client.status" => inspect::status,
        "client.names" => inspect::names,
        "client.jobRecord" => scheduled::record,
        "client.jobMetrics" => scheduled::metrics,
        "lock.acquire" => lock::acquire,
        "lock.tryAcquire" => lock::try_acquire,
        "lock.reenter" => lock::reenter,
        "flight.next" => flight::next,
        "semaphore.available" => lock::available_permits,
        "semaphore.holders" => lock::permit_holders,
        "lease.release" => lease::release,
        "lease.confirm" => lease::confirm,
        "lease.extend" => lease::extend,
        "lease.export" => lease::export,
        "lease.downgrade" => lease::downgrade,
        "lease.awaitLost" => lease::await_lost,
        "lease.awaitWanted" => lease::await_wanted,
        "lease.watchWanted" => lease::watch_wanted,
        "lease.end" => lease::end,
        "election.campaign" => election::campaign,
        "election.nextTerm" => election::next_term,
        "election.leader" => election::leader,
        "leaderWatch.next" => election::next_leader,
        "runOnce.begin" => run_once::begin,
        "runOnce.finish" => run_once::finish,
        "runOnce.result" => run_once::result,
        "runOnce.forget" => run_once::forget,
        "scheduled.begin" => scheduled::begin,
        "scheduled.end" => scheduled::end,
        "scheduled.forget" => scheduled::forget,
        "rateLimit.take" => rate_limit::take,
        "rateLimit.acquire" => rate_limit::acquire,
        "rateLimit.giveBack" => rate_limit::give_back,
        "rateLimit.peek" => rate_limit::peek,
        "rateLimit.reset" => rate_limit::reset,
        "atomic.compareAndSet" => atomic::compare_and_set,
        "atomic.decrement" => atomic::decrement,
        "atomic.increment" => atomic::increment,
        "atomic.transfer" => atomic::transfer,
        "atomic.eval" => atomic::eval,
        "atomic.fencedGet" => atomic::fenced_get,
        "atomic.fencedSet" => atomic::fenced_set,
        "atomic.fencedUpdate" => atomic::fenced_update,
        "transaction.attempt" => atomic::attempt,
        "transaction.read" => atomic::read,
        "transaction.commit" => atomic::commit,
        "transaction.abort" => atomic::abort,
        "replacement.add" => atomic::add,
        "replacement.commit" => atomic::commit_replacement,
        "replacement.discard" => atomic::discard_replacement,
        _ => return Err(mismatch("operation")),
    };
    operation(args)
}
