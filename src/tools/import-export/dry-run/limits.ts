/** The refusals of a write that follow from its size, its TTL and the bucket's settings. They mirror the nodes' checks. */
import { isOrderedKey, RingraftError } from '../../../base/index.js';
import { formatCount, pluralize } from '../../../base/text/index.js';
import {
  defaultMaxValueBytes,
  largePayloadBytes,
  leaderlessEntryBytes,
  type MapBucket,
  maxFieldBytes,
  maxLargeValueBytes,
  maxOrdinaryValueBytes,
  maxPayloadForLeaderlessKey,
  maxPayloadNeededForValue,
  maxSiblings,
  maxTtlMs,
  needsPayloadMessage,
} from '../../../protocol/wire/index.js';

/** A value or, in a leaderless bucket of sets or maps, a member or the value of a field. */
export type WrittenValue = {
  readonly value: Buffer;
  readonly fieldBytes: number;
  readonly isMember: boolean;
  readonly ttlMs: number | undefined;
};

/** What a record writes to one key. */
export type DryRunWrite = {
  readonly key: Buffer;
  readonly parts: readonly WrittenValue[];
  readonly ifAbsent: boolean;
};

/** An undefined limit is unknown. */
export type DryRunLimits = {
  readonly bucket?: MapBucket | undefined;
  /** The `max_payload` of the NATS server. */
  readonly maxPayloadBytes?: number | undefined;
  /** The `limits` in the nodes' configuration. */
  readonly configured?: { readonly maxValueBytes?: number | undefined } | undefined;
};

/** No configuration allows a longer key. */
const maxKeyBytes = 65_535;

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

const tooLarge = (subject: string, bytes: number, limit: string): RingraftError =>
  new RingraftError('TOO_LARGE', `the ${subject} has ${pluralize(bytes, 'byte')}, ${limit}`);

const limitText = (limitBytes: number, source: string): string => `but ${source} is ${pluralize(limitBytes, 'byte')}`;

function checkValueSize(
  bytes: number,
  { bucket, maxPayloadBytes, configured }: DryRunLimits,
): RingraftError | undefined {
  const limits = [
    [bucket?.maxValueBytes || undefined, `the maximum of bucket ${bucket?.name} (--max-value)`],
    [configured?.maxValueBytes, "the nodes' maximum (limits.maxValueBytes)"],
    [maxLargeValueBytes, 'the maximum'],
  ] as const;
  for (const [limit, source] of limits) {
    if (limit !== undefined && bytes > limit) return tooLarge('value', bytes, limitText(limit, source));
  }
  if (maxPayloadBytes === undefined || maxPayloadBytes >= largePayloadBytes) return undefined;
  const hasDefaultLimit = configured !== undefined && configured.maxValueBytes === undefined;
  if (bytes <= (hasDefaultLimit ? defaultMaxValueBytes : maxOrdinaryValueBytes) && bytes < maxPayloadBytes)
    return undefined;
  const neededBytes = Math.max(maxPayloadNeededForValue(bytes, bucket?.merging !== undefined), 2 * bytes);
  return tooLarge('value', bytes, `which ${needsPayloadMessage(neededBytes)}`);
}

function checkLeaderlessWrite({ parts, ifAbsent }: DryRunWrite, limits: DryRunLimits): RingraftError | undefined {
  const { bucket, maxPayloadBytes = Number.POSITIVE_INFINITY } = limits;
  if (bucket?.merging === undefined) return undefined;
  if (ifAbsent) return badRequest(`--if-absent cannot be used with bucket ${bucket.name}, because it is leaderless`);
  const oversizedField = parts.find(({ fieldBytes }) => fieldBytes > maxFieldBytes);
  if (oversizedField !== undefined)
    return badRequest(
      `the name of a field has ${oversizedField.fieldBytes} bytes, ${limitText(maxFieldBytes, 'the maximum')}`,
    );
  if (bucket.merging.kind === 'siblings' && parts.length > maxSiblings) {
    return new RingraftError(
      'CONFLICT',
      `the key has ${formatCount(parts.length)} siblings, but the maximum is ${maxSiblings}`,
    );
  }
  const bytes = parts.reduce(
    (sum, { value, fieldBytes, isMember, ttlMs }) =>
      sum + leaderlessEntryBytes(value.length + fieldBytes, isMember, (ttlMs || bucket.ttlMs) > 0),
    0,
  );
  const neededBytes = maxPayloadForLeaderlessKey(bytes);
  return neededBytes > maxPayloadBytes
    ? tooLarge('leaderless key', bytes, `which ${needsPayloadMessage(neededBytes)}`)
    : undefined;
}

export function checkLimits(write: DryRunWrite, limits: DryRunLimits): RingraftError | undefined {
  const { key, parts } = write;
  const { bucket } = limits;
  if (bucket?.mirror !== undefined && bucket.merging === undefined) {
    return badRequest(`bucket ${bucket.name} is a mirror, and accepts no writes before \`kvctl mirror promote\``);
  }
  if (key.length > maxKeyBytes)
    return tooLarge('key', key.length, limitText(maxKeyBytes, 'the highest possible limit'));
  if (bucket?.ringTag === undefined && isOrderedKey(key)) {
    return badRequest('the key begins with the bytes 7b ff fe fd fc, which are reserved');
  }
  if (parts.some(({ ttlMs = 0 }) => ttlMs > maxTtlMs)) return badRequest('the TTL must be at most ten years');
  const longestValueBytes = parts.reduce((bytes, { value }) => Math.max(bytes, value.length), 0);
  return checkValueSize(longestValueBytes, limits) ?? checkLeaderlessWrite(write, limits);
}
