/**
 * Which trace a request is part of (https://www.w3.org/TR/trace-context): what somebody does who wants to see all steps of one call, over
 * several programs.
 */

/** What called us, in hexadecimal digits. */
export type TraceParent = { readonly traceId: string; readonly spanId: string };

const pattern = /^[0-9a-f]{2}-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(?:-|$)/;
const sampledFlag = 1;
const nothing = /^0+$/;
const traceIdBytes = 16;
const traceBytes = 24;

/** From a `traceparent`. undefined: there is no trace, or one that nobody keeps. */
export function traceParentIn(text: string | undefined): TraceParent | undefined {
  if (text === undefined) return undefined;
  const [, traceId = '', spanId = '', flags = '0'] = pattern.exec(text) ?? [];
  const isSampled = (Number.parseInt(flags, 16) & sampledFlag) !== 0;
  return isSampled && !nothing.test(traceId) && !nothing.test(spanId) ? { traceId, spanId } : undefined;
}

export const encodeTrace = ({ traceId, spanId }: TraceParent): Buffer => Buffer.from(traceId + spanId, 'hex');

/** undefined: it is none that we know. */
export function decodeTrace(bytes: Buffer): TraceParent | undefined {
  if (bytes.length !== traceBytes) return undefined;
  return { traceId: bytes.toString('hex', 0, traceIdBytes), spanId: bytes.toString('hex', traceIdBytes) };
}

/** An empty field says what an absent one says. */
export function noteTrace(operation: { trace?: Buffer }, trace: Buffer): void {
  if (trace.length > 0) operation.trace = trace;
  else delete operation.trace;
}
