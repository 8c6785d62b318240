/** The JSON that a page sends, and what it gets back. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { isRingraftError, messageOf, RingraftError } from '../base/index.js';

/** A value of the greatest size, all of it characters that JSON writes with six. */
const maxBodyBytes = 6 * 1024 * 1024;

export type Fields = Readonly<Record<string, unknown>>;

export async function readFields(request: IncomingMessage): Promise<Fields> {
  // A form of another page cannot send this type.
  if (!/^application\/json\b/.test(request.headers['content-type'] ?? '')) {
    throw new RingraftError('BAD_REQUEST', 'an order comes as application/json');
  }
  const parts: Buffer[] = [];
  let bytes = 0;
  for await (const part of request as AsyncIterable<Buffer>) {
    bytes += part.length;
    if (bytes > maxBodyBytes) throw new RingraftError('TOO_LARGE', `an order has at most ${maxBodyBytes} bytes`);
    parts.push(part);
  }
  try {
    const read: unknown = JSON.parse(Buffer.concat(parts).toString());
    if (typeof read === 'object' && read !== null && !Array.isArray(read)) return read as Fields;
  } catch {
    // Said below.
  }
  throw new RingraftError('BAD_REQUEST', 'an order is a JSON object');
}

export function textIn(fields: Fields, name: string): string {
  const value = fields[name];
  if (typeof value === 'string') return value;
  throw new RingraftError('BAD_REQUEST', `${name} is missing, or no text`);
}

export function optionalText(fields: Fields, name: string): string | undefined {
  return fields[name] === undefined || fields[name] === null ? undefined : textIn(fields, name);
}

export function optionalNumber(fields: Fields, name: string): number | undefined {
  const value = fields[name];
  if (value === undefined || value === null) return undefined;
  if (typeof value === 'number' && Number.isSafeInteger(value)) return value;
  throw new RingraftError('BAD_REQUEST', `${name} is a whole number`);
}

/** What cannot be undone wants the name typed, here as on the page. */
export function checkTyped(fields: Fields, name: string): void {
  if (textIn(fields, 'typed') === name) return;
  throw new RingraftError('BAD_REQUEST', `type ${JSON.stringify(name)} to say that you mean it`);
}

export function sendJson(response: ServerResponse, status: number, answer: object): void {
  response.writeHead(status, { 'content-type': 'application/json' });
  response.end(JSON.stringify(answer));
}

const statuses: Readonly<Record<string, number>> = { NOT_FOUND: 404, CONFLICT: 409, BAD_REQUEST: 400, TOO_LARGE: 413 };

export function sendError(response: ServerResponse, error: unknown): void {
  if (response.headersSent) {
    response.destroy();
    return;
  }
  const known = isRingraftError(error) ? error : undefined;
  const { code = 'UNEXPECTED', happened = 'unknown', fields = {} } = known ?? {};
  const message = messageOf(error);
  sendJson(response, statuses[code] ?? (known === undefined ? 500 : 503), {
    error: { code, message, happened, fields },
  });
}
