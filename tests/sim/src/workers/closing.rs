//! A rolling deploy: each process closes its client while its workers are busy, and a new process takes its place.

use super::{Held, Worker};
use crate::clock::{MS, SECOND, Us, duration, now, sleep};
use crate::history::End;
use crate::plan::{Plan, pick, seeded_rng};
use crate::reports::{Report, report};
use crate::world::with;
use quorlock::Client;

/// Closes the client at a random time, as a handler of SIGTERM does.
pub async fn close_later(plan: Plan, process: usize, client: Client) {
    let mut rng = seeded_rng(plan.seed, "closing", process);
    sleep(rng.i64(MS..5 * SECOND + 6 * plan.ttl)).await;
    if now() >= plan.end {
        return;
    }
    let drain = pick(&mut rng, &[0, plan.tolerance(), plan.ttl / 4, 2 * plan.ttl]);
    report(Report::Closing { process, drain });
    with(|world| {
        world.count("clients closed");
        world.replace_process(process);
    });
    client.close(duration(drain)).await.expect("close does not fail");
    report(Report::Closed { process });
}

impl Worker {
    /// Waits until the client has connected, as a readiness probe does. So the start of a process needs no excuse.
    pub(super) async fn wait_until_ready(&self) {
        while let Ok(servers) = self.client.ping(duration(SECOND)).await
            && servers.iter().all(|server| server.answer.is_err())
            && now() < self.plan.end
        {
            sleep(100 * MS).await;
        }
    }

    /// Keeps working under a lease that has outlasted the drain, at most until its last deadline. Nobody else may get the lock meanwhile.
    pub(super) async fn outlast_drain(&mut self, held: &Held) {
        report(Report::LostByClose { call: held.0 });
        let deadline: Us = with(|world| {
            world.count("leases that outlast a drain");
            world.machines[self.process].last_deadline(held.0)
        });
        sleep(self.rng.i64(0..self.plan.ttl / 2).min(deadline - MS - now())).await;
        self.end(held, End::Closed);
        if self.plan.delay > 0 || now() + self.plan.tolerance() > deadline {
            self.excuse_orphaned_lock(self.plan.ttl / 2);
        }
    }
}
