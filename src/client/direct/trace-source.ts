/** The trace that a caller is in, as his own program knows it. Nodes tell of what they do for him. */
import { encodeTrace, type Operation, traceParentIn } from '../../protocol/wire/index.js';

/** The `traceparent` of whoever calls now; undefined: he is in no trace. */
export type TraceSource = () => string | undefined;

export function traceNow(source: TraceSource | undefined): Buffer | undefined {
  const parent = source && traceParentIn(source());
  return parent && encodeTrace(parent);
}

/** What follows from a call later on is of the same trace. */
export function nameTrace(operation: Operation, source: TraceSource | undefined): void {
  if (source === undefined || operation.trace !== undefined) return;
  const trace = traceNow(source);
  if (trace !== undefined) operation.trace = trace;
}
