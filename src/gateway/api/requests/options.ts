/** Parses the options of reads and writes from a request in any form. */

import { type Consistency, consistencies, type ReadOptions, type WriteOptions } from '../../../protocol/calls/index.js';
import type { RequestOption } from '../../../protocol/operations/index.js';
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

function consistencyOf(fields: RequestFieldReader, field: string): Consistency | undefined {
  const text = fields.string(field);
  if (text === undefined) return undefined;
  const level = consistencies.find((consistency) => consistency === text);
  if (level === undefined)
    throw badRequest(`unknown consistency ${quoted(text)}; it must be one of ${consistencies.join(', ')}`);
  return level;
}

function parseOption(fields: RequestFieldReader, { name, type, field }: RequestOption): unknown {
  if (field === undefined) return undefined;
  switch (type) {
    case 'flag':
    case 'writeFlag':
      return fields.boolean(field) || undefined;
    case 'boolean':
      return fields.boolean(field);
    case 'count':
      return fields.integer(field, 1);
    case 'revision':
      return fields.integer(field, 0);
    case 'duration':
      return name === 'timeoutMs' ? timeoutOf(fields) : fields.integer(field, 1);
    case 'text':
      return fields.string(field);
    case 'name':
    case 'bytes':
      return fields.bytes(field);
    case 'consistency':
      return consistencyOf(fields, field);
  }
}

/**
 * Adds those of the options that the request has to `parsed`, and returns it. The router checks how they combine,
 * such as that there is at most one condition.
 */
export function parseOptions(
  fields: RequestFieldReader,
  options: readonly RequestOption[],
  parsed: Record<string, unknown> = {},
): ReadOptions & WriteOptions {
  for (const option of options) {
    const value = parseOption(fields, option);
    if (value !== undefined) parsed[option.name] = value;
  }
  return parsed;
}

export const isConditional = ({ ifRevision, ifAbsent, ifValue }: WriteOptions): boolean =>
  ifRevision !== undefined || ifAbsent === true || ifValue !== undefined;
