import type { MeterProvider, TracerProvider } from '@opentelemetry/api'

/** Options of {@link instrument}. */
export interface InstrumentOptions {
  /**
   * Whether metrics have the lock's name as the attribute `lock` (false); or a function that makes it from the name, such as `orders` from
   * `orders/42`. Each value is a time series of its own. Spans always have the name.
   */
  names?: boolean | ((name: string) => string) | undefined
  /** The global one by default, which has to be set before. */
  meterProvider?: MeterProvider | undefined
  /** The global one by default. */
  tracerProvider?: TracerProvider | undefined
}

/** From now on each acquire and each lease of this thread is a span, and is counted. A second call replaces the first. */
export function instrument(options?: InstrumentOptions): void

/** Ends that. */
export function uninstrument(): void
