/** Parses the options of reads and writes from a request in any form. */
import { type Consistency, consistencies, type ReadOptions, type WriteOptions } from '../../../client/core/index.js';
import { badRequest, quoted, type RequestFieldReader } from './fields.js';

/**
 * Longer timeouts are capped at this, and not refused: they mean "as long as it takes", and a longer wait would only
 * block other requests.
 */
export const maxTimeoutMs = 600_000;

/** Drops the options that are undefined. */
export function omitUndefined<T extends object>(options: { readonly [K in keyof T]: T[K] | undefined }): T {
  const result: Partial<T> = {};
  for (const name in options) if (options[name] !== undefined) result[name] = options[name];
  return result as T;
}

export function timeoutOf(fields: RequestFieldReader): number | undefined {
  const timeoutMs = fields.integer('timeoutMs', 1);
  return timeoutMs === undefined ? undefined : Math.min(timeoutMs, maxTimeoutMs);
}

function consistencyOf(fields: RequestFieldReader): Consistency | undefined {
  const text = fields.string('consistency');
  if (text === undefined) return undefined;
  const level = consistencies.find((consistency) => consistency === text);
  if (level === undefined)
    throw badRequest(`unknown consistency ${quoted(text)}; it must be one of ${consistencies.join(', ')}`);
  return level;
}

/** These options are rare, so they are read last, and only if unread fields remain. */
const leaderlessOptions = (fields: RequestFieldReader): ReadOptions =>
  omitUndefined<ReadOptions>({ field: fields.bytes('field'), strict: fields.boolean('strict') });

const leaderlessWriteOptions = (fields: RequestFieldReader): WriteOptions => ({
  ...leaderlessOptions(fields),
  ...omitUndefined<WriteOptions>({ context: fields.string('context'), writeQuorum: fields.integer('writeQuorum', 1) }),
});

export function readOptions(fields: RequestFieldReader): ReadOptions {
  const options = omitUndefined<ReadOptions>({
    consistency: consistencyOf(fields),
    readQuorum: fields.integer('readQuorum', 1),
    maxStalenessMs: fields.integer('maxStalenessMs', 1),
    available: fields.boolean('available'),
    timeoutMs: timeoutOf(fields),
  });
  return fields.hasUnreadFields() ? { ...options, ...leaderlessOptions(fields) } : options;
}

/** The options of a write other than its conditions, which must be read first. */
export function writeOptions(fields: RequestFieldReader): WriteOptions {
  const options = omitUndefined<WriteOptions>({
    ttlMs: fields.integer('ttlMs', 1),
    requestId: fields.string('requestId'),
    timeoutMs: timeoutOf(fields),
  });
  return fields.hasUnreadFields() ? { ...options, ...leaderlessWriteOptions(fields) } : options;
}

/** These options are rare, so they are read last, and only if unread fields remain. */
export const leaseOptions = (fields: RequestFieldReader): WriteOptions =>
  omitUndefined<WriteOptions>({ lease: fields.bytes('lease'), leaseRevision: fields.integer('leaseRevision', 1) });

/** At most one condition is allowed, which the direct client checks. */
export function parseConditions(fields: RequestFieldReader): WriteOptions {
  return omitUndefined<WriteOptions>({
    ifRevision: fields.integer('expectedRevision', 0),
    ifAbsent: fields.boolean('ifAbsent'),
    ifValue: fields.bytes('expectedValue'),
  });
}

export const isConditional = ({ ifRevision, ifAbsent, ifValue }: WriteOptions): boolean =>
  ifRevision !== undefined || ifAbsent === true || ifValue !== undefined;
