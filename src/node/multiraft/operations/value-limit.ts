/**
 * The size limit of a value on this node. It follows the cluster's feature level and the `max_payload` of the node's
 * nats-servers, both of which can change while the node runs.
 *
 * Invariant: only the node that accepts a write applies the limit. Replication and snapshots carry values of any size.
 */
import { isRingraftError, levelFor, supports } from '../../../base/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import {
  decodeRestored,
  largePayloadBytes,
  type MapBucket,
  maxLargeValueBytes,
  maxOrdinaryValueBytes,
  needsPayloadWords,
  payloadForValue,
  usualValueBytes,
} from '../../../protocol/wire/index.js';
import type { HostLimits } from '../groups/options.js';

export type ValueLimitParts = {
  readonly options: { readonly limits: Pick<HostLimits, 'maxValueBytes'> };
  readonly maps: { readonly featureLevel: number };
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
};

const takesLargeValues = ({ maps, bus }: ValueLimitParts): boolean =>
  supports(maps.featureLevel, 'largeValues') && bus.maxPayloadBytes >= largePayloadBytes;

function valueLimitOf(parts: ValueLimitParts): number {
  const configured = parts.options.limits.maxValueBytes;
  if (configured !== undefined && configured <= maxOrdinaryValueBytes) return configured;
  if (takesLargeValues(parts)) return configured ?? maxLargeValueBytes;
  return configured === undefined ? usualValueBytes : maxOrdinaryValueBytes;
}

/** The size to which appends may grow a value. */
export const appendLimitOf = (parts: ValueLimitParts, bucket: MapBucket | undefined): number =>
  Math.min(bucket?.maxValueBytes || maxLargeValueBytes, valueLimitOf(parts));

/** What the cluster lacks for a large value. */
function lackWords({ maps, bus }: ValueLimitParts, payloadBytes: number): string {
  const level = `requires feature level ${levelFor('largeValues')} (the cluster has ${maps.featureLevel})`;
  const payload = `${needsPayloadWords(payloadBytes)} (the server of this node has ${bus.maxPayloadBytes})`;
  if (supports(maps.featureLevel, 'largeValues')) return payload;
  return bus.maxPayloadBytes >= payloadBytes ? level : `${level}, and ${payload}`;
}

/** Returns why the node refuses a value of this size, if it does. */
export function faultOfValueSize(parts: ValueLimitParts, bytes: number, bucket: MapBucket): string | undefined {
  const limit = valueLimitOf(parts);
  if (bytes <= limit) return undefined;
  const fault = `a value can have at most ${limit} bytes`;
  if (bytes > (parts.options.limits.maxValueBytes ?? maxLargeValueBytes)) return fault;
  return `${fault}; a value of ${bytes} bytes ${lackWords(parts, payloadForValue(bytes, bucket.merging !== undefined))}`;
}

/** The end of the error message for an append beyond the limit. It is empty unless large values would raise that. */
export function appendRemedyOf(parts: ValueLimitParts, bucket: MapBucket | undefined): string {
  const limit = appendLimitOf(parts, bucket);
  const possible = Math.min(
    bucket?.maxValueBytes || maxLargeValueBytes,
    parts.options.limits.maxValueBytes ?? maxLargeValueBytes,
  );
  return limit < possible ? `; a value of more than ${limit} bytes ${lackWords(parts, largePayloadBytes)}` : '';
}

/**
 * Restored versions were accepted when they were first written, so no setting limits them. A large value
 * still needs a cluster that can serve it.
 */
export function faultOfRestoredSize(parts: ValueLimitParts, restored: Buffer): string | undefined {
  if (restored.length <= maxOrdinaryValueBytes || takesLargeValues(parts)) return undefined;
  try {
    const large = decodeRestored(restored).versions.find(({ value }) => value.length > maxOrdinaryValueBytes);
    return large && `a value of ${large.value.length} bytes ${lackWords(parts, largePayloadBytes)}`;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return error.message;
  }
}
