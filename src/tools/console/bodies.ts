/** Reads JSON request bodies and writes JSON responses. */
import { isUtf8 } from 'node:buffer';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { findDuplicateField, isRingraftError, messageOf, RingraftError } from '../../base/index.js';
import { duplicateFieldError } from './fields.js';

/** Fits a value of the maximum size even if JSON escapes every byte with six characters. */
const maxBodyBytes = 6 * 1024 * 1024;

type BodyFields = Readonly<Record<string, unknown>>;

export async function readFields(request: IncomingMessage): Promise<BodyFields> {
  // A cross-site HTML form cannot send this content type, which prevents CSRF.
  if (!/^application\/json\b/.test(request.headers['content-type'] ?? '')) {
    throw new RingraftError('BAD_REQUEST', 'the request must have the content type application/json');
  }
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > maxBodyBytes)
      throw new RingraftError('TOO_LARGE', `the request body must not exceed ${maxBodyBytes} bytes`);
    chunks.push(chunk);
  }
  const body = Buffer.concat(chunks);
  if (!isUtf8(body)) throw new RingraftError('BAD_REQUEST', 'the request body must be valid UTF-8');
  const text = body.toString();
  const fields = parseJsonObject(text);
  const duplicateField = findDuplicateField(text);
  if (duplicateField !== undefined) throw duplicateFieldError(duplicateField);
  return fields;
}

function parseJsonObject(text: string): BodyFields {
  try {
    const parsed: unknown = JSON.parse(text);
    if (typeof parsed === 'object' && parsed !== null && !Array.isArray(parsed)) return parsed as BodyFields;
  } catch {
    // The error is thrown below.
  }
  throw new RingraftError('BAD_REQUEST', 'the request body must be a JSON object');
}

export function sendJson(response: ServerResponse, status: number, body: object): void {
  response.writeHead(status, { 'content-type': 'application/json' });
  response.end(JSON.stringify(body));
}

const httpStatusByCode: Readonly<Record<string, number>> = {
  NOT_FOUND: 404,
  CONFLICT: 409,
  BAD_REQUEST: 400,
  TOO_LARGE: 413,
};

export function sendError(response: ServerResponse, error: unknown): void {
  if (response.headersSent) {
    response.destroy();
    return;
  }
  const ringraftError = isRingraftError(error) ? error : undefined;
  const { code = 'UNEXPECTED', happened = 'unknown', fields = {} } = ringraftError ?? {};
  const message = messageOf(error);
  sendJson(response, httpStatusByCode[code] ?? (ringraftError === undefined ? 500 : 503), {
    error: { code, message, happened, fields },
  });
}
