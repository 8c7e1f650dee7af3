// The types of scheduled jobs. This file is only compiled.
import { Client, type JobRecord, type JobRun, type RunRecord, ScheduledJob, type ScheduledJobOptions, type SkipReason } from 'quorlock'

export async function scheduledJobs(client: Client, signal: AbortSignal): Promise<unknown[]> {
  const options: ScheduledJobOptions = { cron: '0 3 * * *', tz: undefined, overlap: 'wait', maxAttempts: 3, retryAfter: 1_000, maxHold: 9_000 }
  const job: ScheduledJob = client.scheduled('report', options)
  const since: Date | null | undefined = await job.run(async ({ lastTick }: JobRun) => lastTick, { at: new Date(), again: true, signal })
  await client.scheduled('nested').run(({ lease }) => job.run(() => lease.signal, { at: Date.now(), within: lease }), { at: 1 })

  const outcome = await job.attempt(({ fence }) => fence)
  const result: number | SkipReason = outcome.ran ? outcome.value : outcome.skipped
  const record: JobRecord = outcome.ran ? await job.record() : outcome.record
  const last: RunRecord | null = (await client.jobRecord(job.name)).lastAttempt
  const pages: string[] = [await client.jobMetrics('report'), await client.jobMetrics(['a', 'b'] as const)]
  await job.forget()

  // @ts-expect-error A skipped tick has no value.
  const always: number = await job.run(() => 1)
  // @ts-expect-error Only a call that ran has a value.
  const unchecked: number = outcome.value
  // @ts-expect-error There is no such policy.
  client.scheduled('report', { overlap: 'queue' })
  // @ts-expect-error A time is a Date or a number.
  await job.run(() => {}, { at: '03:00' })
  // @ts-expect-error Only a client creates jobs.
  const made = new ScheduledJob()
  return [since, result, record, last, pages, always, unchecked, made]
}
