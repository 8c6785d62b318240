/**
 * The size limit of a value on this node. It follows the `max_payload` of the node's nats-servers, which can
 * change while the node runs.
 *
 * Invariant: only the node that accepts a write applies the limit. Replication and snapshots carry values of any size.
 */
import { isRingraftError } from '../../../../base/index.js';
import type { Bus } from '../../../../protocol/transport/index.js';
import {
  decodeRestoredKey,
  defaultMaxValueBytes,
  largePayloadBytes,
  type MapBucket,
  maxLargeValueBytes,
  maxOrdinaryValueBytes,
  maxPayloadNeededForValue,
  needsPayloadMessage,
} from '../../../../protocol/wire/index.js';
import type { HostLimits } from '../../groups/options.js';

export type ValueLimitDeps = {
  readonly options: { readonly limits: Pick<HostLimits, 'maxValueBytes'> };
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
};

const carriesLargeValues = ({ bus }: ValueLimitDeps): boolean => bus.maxPayloadBytes >= largePayloadBytes;

function valueLimitOf(deps: ValueLimitDeps): number {
  const configuredBytes = deps.options.limits.maxValueBytes;
  if (configuredBytes !== undefined && configuredBytes <= maxOrdinaryValueBytes) return configuredBytes;
  if (carriesLargeValues(deps)) return configuredBytes ?? maxLargeValueBytes;
  return configuredBytes === undefined ? defaultMaxValueBytes : maxOrdinaryValueBytes;
}

/** What a put takes of a message besides its key and value. */
const putOverheadBytes = 128;

/** The size to which appends may grow a value: that of the largest put of the key. */
export const appendLimitOf = (deps: ValueLimitDeps, bucket: MapBucket | undefined, storedKey: Buffer): number =>
  Math.min(
    bucket?.maxValueBytes || maxLargeValueBytes,
    valueLimitOf(deps),
    Math.max(1, deps.bus.maxPayloadBytes - putOverheadBytes - storedKey.length),
  );

/** What the cluster lacks for a large value. */
const missingRequirementMessage = ({ bus }: ValueLimitDeps, payloadBytes: number): string =>
  `${needsPayloadMessage(payloadBytes)} (the server of this node has ${bus.maxPayloadBytes})`;

/** Returns why the node refuses a value of this size, if it does. */
export function validateValueSize(deps: ValueLimitDeps, bytes: number, bucket: MapBucket): string | undefined {
  const limitBytes = valueLimitOf(deps);
  if (bytes <= limitBytes) return undefined;
  const limitMessage = `a value can have at most ${limitBytes} bytes`;
  if (bytes > (deps.options.limits.maxValueBytes ?? maxLargeValueBytes)) return limitMessage;
  return `${limitMessage}; a value of ${bytes} bytes ${missingRequirementMessage(deps, maxPayloadNeededForValue(bytes, bucket.merging !== undefined))}`;
}

/** The end of the error message for an append beyond the limit. It is empty unless a higher `max_payload` could raise that. */
export function appendAdviceOf(deps: ValueLimitDeps, bucket: MapBucket | undefined, storedKey: Buffer): string {
  const limitBytes = appendLimitOf(deps, bucket, storedKey);
  const maxPossibleBytes = Math.min(
    bucket?.maxValueBytes || maxLargeValueBytes,
    deps.options.limits.maxValueBytes ?? maxLargeValueBytes,
  );
  if (limitBytes >= maxPossibleBytes) return '';
  const requirement =
    limitBytes < valueLimitOf(deps)
      ? `needs a higher max_payload than the ${deps.bus.maxPayloadBytes} of this node's server or account`
      : missingRequirementMessage(deps, largePayloadBytes);
  return `; a value of more than ${limitBytes} bytes ${requirement}`;
}

/**
 * Restored versions were accepted when they were first written, so no setting limits them. A large value
 * still needs a cluster that can serve it.
 */
export function validateRestoredSize(deps: ValueLimitDeps, restoredRecord: Buffer): string | undefined {
  if (restoredRecord.length <= maxOrdinaryValueBytes || carriesLargeValues(deps)) return undefined;
  try {
    const largeVersion = decodeRestoredKey(restoredRecord).versions.find(
      ({ value }) => value.length > maxOrdinaryValueBytes,
    );
    return (
      largeVersion &&
      `a value of ${largeVersion.value.length} bytes ${missingRequirementMessage(deps, largePayloadBytes)}`
    );
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return error.message;
  }
}
