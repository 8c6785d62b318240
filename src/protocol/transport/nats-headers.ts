/**
 * The header block of a NATS message: `NATS/1.0`, an optional status, one `Name: value` line per header, and an empty
 * line.
 */
import { assert } from '../../base/index.js';
import type { BusHeaders, MessageStatus } from './bus.js';

const version = 'NATS/1.0';
/** A name consists of printable ASCII characters other than the colon. */
const notInName = /[^!-9;-~]/;
const lineBreak = /[\r\n]/;

/** Returns an empty string if there is neither a status nor a header. Values are trimmed, as every reader trims them. */
export function formatHeaders(headers: BusHeaders | undefined, status: MessageStatus | undefined): string {
  let lines = '';
  for (const name in headers) {
    const value = headers[name] as string;
    assert(!notInName.test(name) && !lineBreak.test(value), 'a header must have a valid name and a single-line value');
    lines += `${name}: ${value.trim()}\r\n`;
  }
  if (status === undefined) return lines === '' ? '' : `${version}\r\n${lines}\r\n`;
  assert(!lineBreak.test(status.description), 'a status must be a single line');
  return `${version} ${status.code} ${status.description}\r\n${lines}\r\n`;
}

/**
 * Parses an untrusted block. Returns undefined if a name or a value is malformed. Of a repeated name, the first value
 * counts. A line without a colon is skipped.
 */
export function parseHeaders(block: string): BusHeaders | undefined {
  const headers: Record<string, string> = {};
  let end = block.indexOf('\r\n');
  while (end >= 0) {
    const start = end + 2;
    end = block.indexOf('\r\n', start);
    const line = end < 0 ? block.slice(start) : block.slice(start, end);
    const colon = line.indexOf(':');
    if (colon < 0) continue;
    const name = line.slice(0, colon);
    const value = line.slice(colon + 1).trim();
    if (notInName.test(name) || lineBreak.test(value)) return undefined;
    if (!Object.hasOwn(headers, name)) headers[name] = value;
  }
  return headers;
}

/** Whether the block has the status 503, with which the server reports that a request's subject has no subscriber. */
export const reportsNoResponders = (block: string): boolean => /^NATS\/1\.0 *503\b/.test(block);
