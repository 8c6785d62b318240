/** Counts the time that a request was queued against the timeouts that it states. */

import type { RequestFieldReader } from '../requests/fields.js';
import { queueTimeoutError } from './admission.js';

/** The same fields with `waitedMs` less in every timeout. Reading one that has passed throws TIMEOUT. */
export function deductQueueTime(fields: RequestFieldReader, waitedMs: number): RequestFieldReader {
  if (waitedMs === 0) return fields;
  const { byteStrings, nested } = fields;
  return {
    integer(name, min) {
      const value = fields.integer(name, min);
      if (name !== 'timeoutMs' || value === undefined) return value;
      if (value <= waitedMs) throw queueTimeoutError;
      return Math.ceil(value - waitedMs);
    },
    list: (name) => fields.list(name)?.map((openFields) => () => deductQueueTime(openFields(), waitedMs)),
    string: (name) => fields.string(name),
    boolean: (name) => fields.boolean(name),
    bytes: (name) => fields.bytes(name),
    json: (name) => fields.json(name),
    hasUnreadFields: () => fields.hasUnreadFields(),
    hasOnlyTimeout: () => fields.hasOnlyTimeout?.() ?? false,
    nameOf: (name, isBytes) => fields.nameOf(name, isBytes),
    finish: () => fields.finish(),
    ...(byteStrings && { byteStrings: byteStrings.bind(fields) }),
    ...(nested && { nested: nested.bind(fields) }),
  };
}
