/** Converts between the messages of the `nats` package and those of a bus. Hot path: a `Msg` decodes at each access. */

import { type BusHeaders, type BusMessage, maxHeaderBytes, type PublishOptions } from './bus.js';
import { answerable } from './connection.js';
import type { headers as createHeaders, Msg, MsgHdrs } from './nats-package.js';

export type CreateHeaders = typeof createHeaders;

const noRespondersCode = 503;

/** Returns undefined if there is neither a status nor a header. */
export function libraryHeadersOf({ headers, status }: PublishOptions, create: CreateHeaders): MsgHdrs | undefined {
  let result = status && create(status.code, status.description);
  for (const name in headers) {
    result ??= create();
    result.append(name, headers[name] as string);
  }
  return result;
}

/** Of a repeated name, the first value counts. */
function busHeadersOf(decoded: MsgHdrs): BusHeaders {
  const headers: Record<string, string> = {};
  for (const [name, values] of decoded) headers[name] = values[0] as string;
  return headers;
}

/** Decoding takes quadratic time in the number of names. Both versions have `size`, but not in their types. */
function hasOversizedHeaders(message: Msg & { size?(): number }, payloadBytes: number): boolean {
  const excess = (message.size?.() ?? 0) - payloadBytes - maxHeaderBytes;
  return excess > 0 && excess > Buffer.byteLength(message.subject + (message.reply ?? ''));
}

export function busMessageOf(message: Msg): BusMessage {
  const { subject, data, reply } = message;
  const payload = Buffer.isBuffer(data) ? data : Buffer.from(data.buffer, data.byteOffset, data.length);
  const replyTo = reply ? answerable(reply) : undefined;
  try {
    if (hasOversizedHeaders(message, payload.length)) throw new RangeError('the headers are too large');
    // The getter throws if a name or a value is malformed.
    const decoded = message.headers;
    const noResponders = decoded?.code === noRespondersCode && payload.length === 0;
    return { subject, payload, replyTo, headers: decoded && busHeadersOf(decoded), noResponders };
  } catch {
    return { subject, payload, replyTo, headers: undefined, noResponders: false, hasBadHeaders: true };
  }
}
