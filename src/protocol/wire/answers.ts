/** JSON responses of nodes: errors have one common shape, and no response exceeds the maximum message size. */
import type { RingraftError } from '../../base/index.js';
import type { ErrorBody } from './admin.js';

export const errorAnswer = ({ code, message, happened }: RingraftError): { readonly error: ErrorBody } => ({
  error: { code, message, happened },
});

/**
 * Encodes a response, or TOO_LARGE if it exceeds the maximum payload (with thousands of shards, say). An oversized
 * response must neither stop the node nor leave the request unanswered. `remedy` is advice for the operator.
 */
export function encodeAnswer(answer: object, maxPayloadBytes: number, remedy: string): Buffer {
  const bytes = Buffer.from(JSON.stringify(answer));
  if (bytes.length <= maxPayloadBytes) return bytes;
  const message = `the answer takes ${bytes.length} bytes, a message of this NATS server at most ${maxPayloadBytes} (max_payload): ${remedy}`;
  const error: ErrorBody = { code: 'TOO_LARGE', message, happened: 'no' };
  return Buffer.from(JSON.stringify({ error }));
}
