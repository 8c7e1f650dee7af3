// @ts-check
'use strict'
// OpenTelemetry spans and metrics of all clients of this thread. Documented in ../telemetry.d.ts.
const diagnostics = require('node:diagnostics_channel')
const { SpanStatusCode, metrics, trace } = require('@opentelemetry/api')
const native = require('./native.js')
const { observer } = require('./calls.js')
const { checkOptions } = require('./options.js')
const { emitWarning } = require('./warnings.js')

/** @import { Attributes, BatchObservableCallback, Meter, Span, Tracer } from '@opentelemetry/api' */

/** @type {Record<string, (value: any) => true | string>} */
const optionTypes = {
  names: (value) => ['boolean', 'function'].includes(typeof value) || 'must be true, false or a function',
  meterProvider: (value) => typeof value?.getMeter === 'function' || 'must be a MeterProvider',
  tracerProvider: (value) => typeof value?.getTracer === 'function' || 'must be a TracerProvider',
}

/**
 * The span of a lease. The call that ends the lease or the core's event ends it, whichever comes first.
 * @typedef {{ span: Span, name: string, began: number, isRecorded: boolean }} Hold
 */

/** Returns the outcome of an acquire that has not failed. A skipped tick counts like the same case of a run-once job. @param {any} answer */
function outcomeOf(answer) {
  if (answer instanceof native.Lease) return 'acquired'
  const reason = answer ? (answer.skipped ?? 'done') : 'busy'
  if (reason === 'max_attempts') return 'refused'
  return reason === 'done' ? 'done' : 'busy'
}

class Telemetry {
  /** @type {Map<string, Hold>} by the core's lease ID; an entry stays until the core's event for it has arrived */
  #open = new Map()
  /** @type {WeakMap<object, Hold>} by native lease */
  #holds = new WeakMap()

  /** @param {Meter} meter @param {Tracer} tracer @param {(name: string) => Attributes} labels */
  constructor(meter, tracer, labels) {
    const advice = { explicitBucketBoundaries: native.bounds().map((/** @type {number} */ ms) => ms / 1000) }
    this.tracer = tracer
    this.labels = labels
    this.wait = meter.createHistogram('quorlock.wait', { unit: 's', description: 'How long acquires took.', advice })
    this.hold = meter.createHistogram('quorlock.hold', { unit: 's', description: 'How long leases were held.', advice })
    this.acquires = meter.createCounter('quorlock.acquires', { description: 'Acquires that have ended.' })
    this.lost = meter.createCounter('quorlock.lost', { description: 'Leases lost.' })
  }

  /** @param {string} name @param {() => Promise<any>} begin */
  around = async (name, begin) => {
    const [labels, began] = [this.labels(name), performance.now()]
    const span = this.tracer.startSpan('quorlock.acquire', { attributes: { 'quorlock.name': name } })
    let outcome = 'cancelled'
    try {
      const answer = await begin()
      outcome = outcomeOf(answer)
      if (outcome === 'acquired' && answer.held && !answer.nested) this.#holds.set(answer, this.#holding(name, answer.accept(), answer.id))
      return answer
    } catch (/** @type {any} */ error) {
      if (['busy', 'unavailable', 'refused'].includes(error.kind)) outcome = error.kind
      if (error.kind && error.kind !== 'busy') span.setStatus({ code: SpanStatusCode.ERROR, message: error.message })
      throw error
    } finally {
      span.setAttribute('quorlock.outcome', outcome).end()
      this.wait.record((performance.now() - began) / 1000, labels)
      this.acquires.add(1, { ...labels, outcome })
    }
  }

  /** @param {string} name @param {number} fence @param {string} id */
  #holding(name, fence, id) {
    const span = this.tracer.startSpan('quorlock.hold', { attributes: { 'quorlock.name': name, 'quorlock.fence': fence } })
    const hold = { span, name, began: performance.now(), isRecorded: false }
    this.#open.set(id, hold)
    return hold
  }

  /** @param {any} lease a native lease @param {() => Promise<any>} begin */
  ending = async (lease, begin) => {
    const [hold, now] = [this.#holds.get(lease), performance.now()]
    try {
      return await begin()
    } finally {
      if (hold && !lease.held) this.#record(hold.name, hold, lease.lostReason ?? 'released', now - hold.began)
    }
  }

  /** @param {any} event a log event from the core */
  hear = ({ message, name, lease_id: id, end, held_us: us }) => {
    if (message !== 'ended') return
    const hold = this.#open.get(id)
    this.#open.delete(id)
    this.#record(name, hold, end, us / 1000)
  }

  /** @param {string} name @param {Hold | undefined} hold @param {string} end @param {number} ms */
  #record(name, hold, end, ms) {
    if (hold?.isRecorded) return
    if (hold) hold.isRecorded = true
    if (end !== 'released') hold?.span.setStatus({ code: SpanStatusCode.ERROR, message: end })
    hold?.span.setAttribute('quorlock.end', end).end()
    this.hold.record(ms / 1000, this.labels(name))
    if (end !== 'released' && end !== 'abandoned') this.lost.add(1, { ...this.labels(name), reason: end })
  }
}

/** Exports the clients' counters through the meter. Returns a function that stops this. @param {Meter} meter */
function observeStats(meter) {
  const waiting = meter.createObservableUpDownCounter('quorlock.waiting')
  const holding = meter.createObservableUpDownCounter('quorlock.holding')
  const calls = meter.createObservableCounter('quorlock.server.calls')
  const failures = meter.createObservableCounter('quorlock.server.failures')
  /** @type {<Key extends string>(all: Record<NoInfer<Key>, number>[], key: Key) => number} */
  const sum = (all, key) => all.reduce((total, each) => total + each[key], 0)
  /** @type {BatchObservableCallback} */
  const read = (result) => {
    /** @type {import('../index.js').Stats[]} */
    const clients = native.allStats()
    result.observe(waiting, sum(clients, 'waiting'))
    result.observe(holding, sum(clients, 'holding'))
    const links = clients.flatMap(({ servers }) => servers)
    for (const server of new Set(links.map(({ address }) => address))) {
      const to = links.filter(({ address }) => address === server)
      result.observe(calls, sum(to, 'calls'), { server })
      result.observe(failures, sum(to, 'failures'), { server })
    }
  }
  meter.addBatchObservableCallback(read, [waiting, holding, calls, failures])
  return () => meter.removeBatchObservableCallback(read, [waiting, holding, calls, failures])
}

/** Like `observeStats`, for rate limits. @param {Meter} meter */
function observeRateLimits(meter) {
  const calls = meter.createObservableCounter('quorlock.rate_limit.calls')
  const waiting = meter.createObservableUpDownCounter('quorlock.rate_limit.waiting')
  const waited = meter.createObservableCounter('quorlock.rate_limit.waited', { unit: 's' })
  /** @type {BatchObservableCallback} */
  const read = (result) => {
    const stats = native.allRateLimitStats()
    for (const outcome of ['allowed', 'denied', 'unavailable', 'refused', 'cancelled']) result.observe(calls, stats[outcome], { outcome })
    result.observe(waiting, stats.waiting)
    result.observe(waited, stats.waited / 1000)
  }
  meter.addBatchObservableCallback(read, [calls, waiting, waited])
  return () => meter.removeBatchObservableCallback(read, [calls, waiting, waited])
}

/** @param {boolean | ((name: string) => string) | undefined} names @param {string} name @returns {Attributes} */
function labelsOf(names, name) {
  try {
    return names ? { lock: names === true ? name : names(name) } : {}
  } catch (error) {
    emitWarning('the names function of telemetry failed', { name, cause: String(error) })
    return {}
  }
}

/** @type {(() => unknown)[]} */
const undo = []

/** @param {import('../telemetry.js').InstrumentOptions} [options] */
function instrument(options) {
  const { names, meterProvider = metrics, tracerProvider = trace } = checkOptions(options, optionTypes)
  uninstrument()
  const meter = meterProvider.getMeter('quorlock', native.VERSION)
  const tracer = tracerProvider.getTracer('quorlock', native.VERSION)
  const { around, ending, hear } = new Telemetry(meter, tracer, (name) => labelsOf(names, name))
  Object.assign(observer, { around, ending })
  diagnostics.subscribe('quorlock:debug', hear)
  undo.push(observeStats(meter), observeRateLimits(meter), () => diagnostics.unsubscribe('quorlock:debug', hear))
}

function uninstrument() {
  Object.assign(observer, { around: undefined, ending: undefined })
  for (const step of undo.splice(0)) step()
}

module.exports = { instrument, uninstrument }
