/** Reads JSON request bodies and writes JSON responses. */
import { isUtf8 } from 'node:buffer';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { isRingraftError, messageOf, RingraftError, repeatedField } from '../../base/index.js';
import { givenTwice } from './fields.js';

/** Fits a value of the maximum size even if JSON escapes every byte with six characters. */
const maxBodyBytes = 6 * 1024 * 1024;

type Fields = Readonly<Record<string, unknown>>;

export async function readFields(request: IncomingMessage): Promise<Fields> {
  // A cross-site HTML form cannot send this content type, which prevents CSRF.
  if (!/^application\/json\b/.test(request.headers['content-type'] ?? '')) {
    throw new RingraftError('BAD_REQUEST', 'the request must have the content type application/json');
  }
  const parts: Buffer[] = [];
  let bytes = 0;
  for await (const part of request as AsyncIterable<Buffer>) {
    bytes += part.length;
    if (bytes > maxBodyBytes)
      throw new RingraftError('TOO_LARGE', `the request body must not exceed ${maxBodyBytes} bytes`);
    parts.push(part);
  }
  const body = Buffer.concat(parts);
  if (!isUtf8(body)) throw new RingraftError('BAD_REQUEST', 'the request body must be valid UTF-8');
  const text = body.toString();
  const fields = objectIn(text);
  const repeated = repeatedField(text);
  if (repeated !== undefined) throw givenTwice(repeated);
  return fields;
}

function objectIn(text: string): Fields {
  try {
    const read: unknown = JSON.parse(text);
    if (typeof read === 'object' && read !== null && !Array.isArray(read)) return read as Fields;
  } catch {
    // The error is thrown below.
  }
  throw new RingraftError('BAD_REQUEST', 'the request body must be a JSON object');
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
