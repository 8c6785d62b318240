/**
 * The header block of a NATS message: `NATS/1.0`, an optional status, one `Name: value` line per header, and an empty
 * line.
 */
import { assert } from '../../../base/index.js';
import type { BusHeaders, MessageStatus } from '../bus.js';

const headerVersion = 'NATS/1.0';
/** A name consists of printable ASCII characters other than the colon. */
const invalidNameCharPattern = /[^!-9;-~]/;
const lineBreakPattern = /[\r\n]/;

/** Under overload, most messages have the headers of one refusal. */
let lastFrozen: { headers: BusHeaders; status: MessageStatus | undefined; block: string } | undefined;

/** Returns an empty string if there is neither a status nor a header. Values are trimmed, as every reader trims them. */
export function formatHeaders(headers: BusHeaders | undefined, status: MessageStatus | undefined): string {
  if (lastFrozen !== undefined && lastFrozen.headers === headers && lastFrozen.status === status)
    return lastFrozen.block;
  const block = blockOf(headers, status);
  if (headers !== undefined && Object.isFrozen(headers)) lastFrozen = { headers, status, block };
  return block;
}

function blockOf(headers: BusHeaders | undefined, status: MessageStatus | undefined): string {
  let lines = '';
  for (const name in headers) {
    const value = headers[name] as string;
    assert(
      !invalidNameCharPattern.test(name) && !lineBreakPattern.test(value),
      'a header must have a valid name and a single-line value',
    );
    lines += `${name}: ${value.trim()}\r\n`;
  }
  if (status === undefined) return lines === '' ? '' : `${headerVersion}\r\n${lines}\r\n`;
  assert(!lineBreakPattern.test(status.description), 'a status must be a single line');
  return `${headerVersion} ${status.code} ${status.description}\r\n${lines}\r\n`;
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
    const colonIndex = line.indexOf(':');
    if (colonIndex < 0) continue;
    const name = line.slice(0, colonIndex);
    const value = line.slice(colonIndex + 1).trim();
    if (invalidNameCharPattern.test(name) || lineBreakPattern.test(value)) return undefined;
    if (!Object.hasOwn(headers, name)) headers[name] = value;
  }
  return headers;
}

/** Whether the block has the status 503, with which the server reports that a request's subject has no subscriber. */
export const reportsNoResponders = (block: string): boolean => /^NATS\/1\.0 *503\b/.test(block);
