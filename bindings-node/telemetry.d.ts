import type { MeterProvider, TracerProvider } from '@opentelemetry/api'

/** Options of {@link instrument}. */
export interface InstrumentOptions {
  /**
   * Whether to add the lock's name to metrics as the attribute `lock`, or a function that derives the attribute from the name,
   * such as `orders` from `orders/42`. Each value creates a time series. Spans always include the name. Default: false.
   */
  names?: boolean | ((name: string) => string) | null | undefined
  /** Default: the global meter provider, which must already be set. */
  meterProvider?: MeterProvider | null | undefined
  /** Default: the global tracer provider. */
  tracerProvider?: TracerProvider | null | undefined
}

/**
 * Starts recording an OpenTelemetry span and metrics for each acquire and lease in this thread. A second call replaces the first.
 *
 * Counters keep the counts of closed clients. If the `names` function fails, that is logged and the metric has no `lock` attribute. Rate limit
 * metrics never have one. A drop-in's acquire counts as a hold of zero length, and a skipped tick as `done`, `busy` or `refused`.
 */
export function instrument(options?: InstrumentOptions): void

/** Stops recording spans and metrics. */
export function uninstrument(): void
