/** Reads the outcome of a plain request or a JetStream put. */
import type { BusMessage } from '../../../../src/protocol/transport/index.js';
import { PeerError } from '../../benchmarks/peer.js';

export const orderedBucket = 'ordered';
export type RequestKind = 'plain put' | 'plain get' | 'JetStream put';

export function errorIn(kind: RequestKind, { headers, payload }: BusMessage): string | undefined {
  if (kind !== 'JetStream put') return headers?.['Nats-Service-Error']?.split(':', 1)[0];
  const { error } = JSON.parse(payload.toString()) as { error?: { code: number; description: string } };
  return error && (/\b[A-Z_]{4,}\b/.exec(error.description)?.[0] ?? `status ${error.code}`);
}

export function failureOf(error: unknown): string {
  if (!(error instanceof PeerError)) throw error;
  return error.code === 'TIMEOUT' ? 'NO_RESPONSE' : error.code;
}
