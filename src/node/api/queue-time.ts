/** Counts the time that a request was queued against the timeouts that it states. */
import { expiredInQueue } from './admission.js';
import type { Fields } from './fields.js';

/** The same fields with `waitedMs` less in every timeout. Reading one that has passed throws TIMEOUT. */
export function afterWaiting(fields: Fields, waitedMs: number): Fields {
  if (waitedMs === 0) return fields;
  const { byteStrings, part } = fields;
  return {
    integer(name, min) {
      const value = fields.integer(name, min);
      if (name !== 'timeoutMs' || value === undefined) return value;
      if (value <= waitedMs) throw expiredInQueue;
      return Math.ceil(value - waitedMs);
    },
    list: (name) => fields.list(name)?.map((open) => () => afterWaiting(open(), waitedMs)),
    string: (name) => fields.string(name),
    boolean: (name) => fields.boolean(name),
    bytes: (name) => fields.bytes(name),
    json: (name) => fields.json(name),
    hasMore: () => fields.hasMore(),
    hasOnlyTimeout: () => fields.hasOnlyTimeout?.() ?? false,
    nameOf: (name, isBytes) => fields.nameOf(name, isBytes),
    finish: () => fields.finish(),
    ...(byteStrings && { byteStrings: byteStrings.bind(fields) }),
    ...(part && { part: part.bind(fields) }),
  };
}
