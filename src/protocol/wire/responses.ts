/** JSON responses of nodes: errors have one common shape, and no message exceeds the maximum payload. */
import type { RingraftError } from '../../base/index.js';
import type { ErrorBody } from './admin.js';
import { maxMultipartBytes, splitIntoParts } from './codecs/json-parts.js';

export const errorResponse = ({
  code,
  message,
  happened,
  fields: { missing },
}: RingraftError): { readonly error: ErrorBody } => ({
  error: { code, message, happened, ...(typeof missing === 'string' && { missing }) },
});

/**
 * Returns a response as one message, or in parts if it exceeds the maximum payload (with thousands of shards, say). An
 * oversized response must neither stop the node nor leave the request unanswered. `remedy` is advice for the operator,
 * if it is too large even for parts.
 */
export function splitResponse(bytes: Buffer, maxPayloadBytes: number, remedy: string): readonly Buffer[] {
  const tooLargeResponse = (advice: string): { readonly error: ErrorBody } => {
    const message = `the response has ${bytes.length} bytes, but a NATS message can have at most ${maxPayloadBytes} (max_payload): ${advice}`;
    return { error: { code: 'TOO_LARGE', message, happened: 'no' } };
  };
  if (bytes.length <= maxPayloadBytes) return [bytes];
  if (bytes.length > maxMultipartBytes) return [Buffer.from(JSON.stringify(tooLargeResponse(remedy)))];
  return splitIntoParts(
    bytes,
    maxPayloadBytes,
    tooLargeResponse('raise max_payload, or use kvctl or a Ringraft client, which read it in parts'),
  );
}

export const encodeJsonResponse = (response: object, maxPayloadBytes: number, remedy: string): readonly Buffer[] =>
  splitResponse(Buffer.from(JSON.stringify(response)), maxPayloadBytes, remedy);
