/** Propagates the caller's W3C trace context, so that nodes report their spans as part of the caller's trace. */
import { encodeTrace, type Operation, parseTraceParent } from '../wire/index.js';

/** Returns the `traceparent` of the current caller, or undefined outside a trace. */
export type TraceSource = () => string | undefined;

function currentTrace(source: TraceSource | undefined): Buffer | undefined {
  const traceParent = source && parseTraceParent(source());
  return traceParent && encodeTrace(traceParent);
}

/** Attaches the current trace. An operation that has one keeps it, so that later attempts stay in the same trace. */
export function attachTrace(operation: Operation, source: TraceSource | undefined): void {
  if (source === undefined || operation.trace !== undefined) return;
  const trace = currentTrace(source);
  if (trace !== undefined) operation.trace = trace;
}
