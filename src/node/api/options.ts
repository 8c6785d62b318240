/** Parses the options of reads and writes from a request in any form. */
import { type Consistency, consistencies, type ReadOptions, type WriteOptions } from '../../client/core/index.js';
import { badRequest, type Fields, quoted } from './fields.js';

/**
 * Longer timeouts are capped at this, and not refused: they mean "as long as it takes", and a longer wait would only
 * block other requests.
 */
export const maxTimeoutMs = 600_000;

/** Drops the options that are undefined. */
export function defined<T extends object>(options: { readonly [K in keyof T]: T[K] | undefined }): T {
  const given: Partial<T> = {};
  for (const name in options) if (options[name] !== undefined) given[name] = options[name];
  return given as T;
}

export function timeoutOf(fields: Fields): number | undefined {
  const timeoutMs = fields.integer('timeoutMs', 1);
  return timeoutMs === undefined ? undefined : Math.min(timeoutMs, maxTimeoutMs);
}

function consistencyOf(fields: Fields): Consistency | undefined {
  const text = fields.string('consistency');
  if (text === undefined) return undefined;
  const found = consistencies.find((consistency) => consistency === text);
  if (found === undefined)
    throw badRequest(`unknown consistency ${quoted(text)}; it must be one of ${consistencies.join(', ')}`);
  return found;
}

/** These options are rare, so they are read last, and only if unread fields remain. */
const ofLeaderless = (fields: Fields): ReadOptions =>
  defined<ReadOptions>({ field: fields.bytes('field'), strict: fields.boolean('strict') });

const ofLeaderlessWrites = (fields: Fields): WriteOptions => ({
  ...ofLeaderless(fields),
  ...defined<WriteOptions>({ context: fields.string('context'), writeQuorum: fields.integer('writeQuorum', 1) }),
});

export function readOptions(fields: Fields): ReadOptions {
  const options = defined<ReadOptions>({
    consistency: consistencyOf(fields),
    readQuorum: fields.integer('readQuorum', 1),
    maxStalenessMs: fields.integer('maxStalenessMs', 1),
    available: fields.boolean('available'),
    timeoutMs: timeoutOf(fields),
  });
  return fields.hasMore() ? { ...options, ...ofLeaderless(fields) } : options;
}

/** The options of a write other than its conditions, which must be read first. */
export function writeOptions(fields: Fields): WriteOptions {
  const options = defined<WriteOptions>({
    ttlMs: fields.integer('ttlMs', 1),
    requestId: fields.string('requestId'),
    timeoutMs: timeoutOf(fields),
  });
  return fields.hasMore() ? { ...options, ...ofLeaderlessWrites(fields) } : options;
}

/** These options are rare, so they are read last, and only if unread fields remain. */
export const leaseOptions = (fields: Fields): WriteOptions =>
  defined<WriteOptions>({ lease: fields.bytes('lease'), leaseRevision: fields.integer('leaseRevision', 1) });

/** At most one condition is allowed, which the direct client checks. */
export function conditions(fields: Fields): WriteOptions {
  return defined<WriteOptions>({
    ifRevision: fields.integer('expectedRevision', 0),
    ifAbsent: fields.boolean('ifAbsent'),
    ifValue: fields.bytes('expectedValue'),
  });
}

export const isConditional = ({ ifRevision, ifAbsent, ifValue }: WriteOptions): boolean =>
  ifRevision !== undefined || ifAbsent === true || ifValue !== undefined;
