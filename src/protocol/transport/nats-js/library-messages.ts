/** Converts between the messages of the `nats` package and those of a bus. Hot path: a `Msg` decodes at each access. */

import { type BusHeaders, type BusMessage, maxHeaderBytes, type PublishOptions } from '../bus.js';
import { validReplySubject } from '../connections/connection.js';
import type { headers as createHeaders, Msg, MsgHdrs } from '../nats-package.js';

export type CreateHeaders = typeof createHeaders;

const noRespondersCode = 503;

/** Returns undefined if there is neither a status nor a header. */
export function libraryHeadersOf(
  { headers, status }: PublishOptions,
  createHeaders: CreateHeaders,
): MsgHdrs | undefined {
  let libraryHeaders = status && createHeaders(status.code, status.description);
  for (const name in headers) {
    libraryHeaders ??= createHeaders();
    libraryHeaders.append(name, headers[name] as string);
  }
  return libraryHeaders;
}

/** Of a repeated name, the first value counts. */
function busHeadersOf(decodedHeaders: MsgHdrs): BusHeaders {
  const headers: Record<string, string> = {};
  for (const [name, values] of decodedHeaders) headers[name] = values[0] as string;
  return headers;
}

/** Decoding takes quadratic time in the number of names. Both versions have `size`, but not in their types. */
function hasOversizedHeaders(message: Msg & { size?(): number }, payloadBytes: number): boolean {
  const excessBytes = (message.size?.() ?? 0) - payloadBytes - maxHeaderBytes;
  return excessBytes > 0 && excessBytes > Buffer.byteLength(message.subject + (message.reply ?? ''));
}

export function busMessageOf(message: Msg): BusMessage {
  const { subject, data, reply } = message;
  const payload = Buffer.isBuffer(data) ? data : Buffer.from(data.buffer, data.byteOffset, data.length);
  const replyTo = reply ? validReplySubject(reply) : undefined;
  try {
    if (hasOversizedHeaders(message, payload.length)) throw new RangeError('the headers are too large');
    // The getter throws if a name or a value is malformed.
    const decodedHeaders = message.headers;
    const noResponders = decodedHeaders?.code === noRespondersCode && payload.length === 0;
    return { subject, payload, replyTo, headers: decodedHeaders && busHeadersOf(decodedHeaders), noResponders };
  } catch {
    return { subject, payload, replyTo, headers: undefined, noResponders: false, hasBadHeaders: true };
  }
}
