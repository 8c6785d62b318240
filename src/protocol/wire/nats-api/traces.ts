/**
 * W3C Trace Context (https://www.w3.org/TR/trace-context): identifies the distributed trace that a request belongs to,
 * so that one call can be followed across programs.
 */

/** The caller's trace id and span id, in hexadecimal. */
export type TraceParent = { readonly traceId: string; readonly spanId: string };

const traceParentPattern = /^[0-9a-f]{2}-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(?:-|$)/;
const sampledFlag = 1;
const allZerosPattern = /^0+$/;
const traceIdBytes = 16;
const traceBytes = 24;

/** Parses a `traceparent` header. Returns undefined if there is no valid trace, or if it is not sampled. */
export function parseTraceParent(text: string | undefined): TraceParent | undefined {
  if (text === undefined) return undefined;
  const [, traceId = '', spanId = '', flags = '0'] = traceParentPattern.exec(text) ?? [];
  const isSampled = (Number.parseInt(flags, 16) & sampledFlag) !== 0;
  return isSampled && !allZerosPattern.test(traceId) && !allZerosPattern.test(spanId) ? { traceId, spanId } : undefined;
}

export const encodeTrace = ({ traceId, spanId }: TraceParent): Buffer => Buffer.from(traceId + spanId, 'hex');

/** Returns undefined for an unknown format. */
export function decodeTrace(bytes: Buffer): TraceParent | undefined {
  if (bytes.length !== traceBytes) return undefined;
  return { traceId: bytes.toString('hex', 0, traceIdBytes), spanId: bytes.toString('hex', traceIdBytes) };
}
