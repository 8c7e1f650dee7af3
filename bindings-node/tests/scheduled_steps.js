'use strict'
// The scenario steps for scheduled jobs. See ../../tests/conformance/README.md.

/** @import { Client, JobRun } from '../index.js' */

const failure = new Error('the scenario fails this run')
/** @param {Date | null | undefined} tick */
const seconds = (tick) => (tick ? `${Math.floor(tick.getTime() / 1000)}` : 'none')

class ScheduledSteps {
  /** @type {Map<string, { run: JobRun, succeed: Function, fail: Function, ended: Promise<unknown> }>} by actor and name */
  #runs = new Map()

  /** @param {string} verb */
  has(verb) {
    return ['tick', 'ticks', 'succeed', 'fail', 'record', 'metrics', 'forget-ticks'].includes(verb)
  }

  /**
   * Returns a lease, or the step's result as the scenario spells it.
   * @param {string} actor @param {Client} client @param {string} verb @param {string} name @param {object} options
   */
  async call(actor, client, verb, name, options) {
    const key = `${actor} ${name}`
    const started = this.#runs.get(key)
    switch (verb) {
      case 'tick':
        return await this.#tick(key, client, name, options)
      case 'ticks':
        return `${seconds(started.run.tick)},${seconds(started.run.lastTick)},${started.run.attempt}`
      case 'succeed':
        started.succeed()
        return await started.ended.then(() => 'ok')
      case 'fail':
        started.fail(failure)
        return await started.ended.catch((error) => (error === failure ? 'ok' : Promise.reject(error)))
      case 'record': {
        const { lastSuccess, lastAttempt: last } = await client.jobRecord(name)
        return `${seconds(lastSuccess?.tick)},${last ? `${seconds(last.tick)}/${last.attempt}/${last.outcome}` : 'none'}`
      }
      case 'metrics':
        return /outcome="(\w+)"} 1$/m.exec(await client.jobMetrics(name))?.[1] ?? 'none'
      default:
        return (await client.scheduled(name).forget()) ?? 'ok'
    }
  }

  /**
   * Starts a run whose body lasts until a later step ends it. Without such a step, it hangs.
   * @param {string} key @param {Client} client @param {string} name @param {any} options
   */
  #tick(key, client, name, { again, at, within, ...options }) {
    return new Promise((resolve, reject) => {
      const body = (/** @type {JobRun} */ run) =>
        new Promise((succeed, fail) => {
          this.#runs.set(key, { run, succeed, fail, ended })
          resolve(run.lease)
        })
      const ended = client.scheduled(name, options).attempt(body, { again, at, within })
      ended.then(({ skipped }) => resolve(`skipped,${skipped}`), reject)
    })
  }
}

module.exports = { ScheduledSteps }
