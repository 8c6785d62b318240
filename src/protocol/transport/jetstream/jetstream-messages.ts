/** What the headers of a message in a bucket of real JetStream mean. Pure. */
import { parseMessageTtl } from '../../../base/index.js';
import type { BusHeaders } from '../bus.js';

/** `ttlMs` is the stream's `max_age`. Without `allowsTtl`, the server has ignored the header `Nats-TTL`. */
export type StreamTtl = { readonly ttlMs: number; readonly allowsTtl: boolean };

/** The TTL that the message has of its own: 0 means never, and undefined none. The server drops fractions of a second. */
export function ownTtlMsOf({ 'Nats-TTL': text }: BusHeaders, { allowsTtl }: StreamTtl): number | undefined {
  if (text === undefined || !allowsTtl) return undefined;
  return text.toLowerCase() === 'never' ? 0 : Math.floor((parseMessageTtl(text) ?? 0) / 1000) * 1000 || undefined;
}

/** How long the server keeps the message; 0: for ever. Only `never` exempts a message from the stream's TTL. */
export function lifetimeMsOf(headers: BusHeaders, stream: StreamTtl): number {
  const ownTtlMs = ownTtlMsOf(headers, stream) ?? stream.ttlMs;
  return Math.min(ownTtlMs, stream.ttlMs || ownTtlMs);
}

/** Clients take a message with any other `KV-Operation` for a value. */
export const isMarkerMessage = ({ 'KV-Operation': operation, 'Nats-Marker-Reason': reason }: BusHeaders): boolean =>
  operation === 'DEL' || operation === 'PURGE' || reason !== undefined;
