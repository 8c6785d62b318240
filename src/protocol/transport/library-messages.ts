/** Converts between the messages of the `nats` package and those of a bus. Hot path: a `Msg` decodes at each access. */

import { type BusHeaders, type BusMessage, maxHeaderBytes, type PublishOptions } from './bus.js';
import { answerable } from './connection.js';
import type { headers as createHeaders, Msg, MsgHdrs } from './nats-package.js';

export type CreateHeaders = typeof createHeaders;

/** The colon, the space and the line end. */
const separatorBytes = 4;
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

/** Of a repeated name, the first value counts. Throws if the headers are too large. */
function busHeadersOf(decoded: MsgHdrs): BusHeaders {
  const headers: Record<string, string> = {};
  let bytes = 0;
  for (const [name, values] of decoded) {
    headers[name] = values[0] as string;
    for (const value of values) bytes += name.length + value.length + separatorBytes;
  }
  if (bytes > maxHeaderBytes) throw new RangeError('the headers are too large');
  return headers;
}

export function busMessageOf(message: Msg): BusMessage {
  const { subject, data, reply } = message;
  const payload = Buffer.isBuffer(data) ? data : Buffer.from(data.buffer, data.byteOffset, data.length);
  const replyTo = reply ? answerable(reply) : undefined;
  try {
    // The getter throws if a name or a value is malformed.
    const decoded = message.headers;
    const noResponders = decoded?.code === noRespondersCode && payload.length === 0;
    return { subject, payload, replyTo, headers: decoded && busHeadersOf(decoded), noResponders };
  } catch {
    return { subject, payload, replyTo, headers: undefined, noResponders: false, hasBadHeaders: true };
  }
}
