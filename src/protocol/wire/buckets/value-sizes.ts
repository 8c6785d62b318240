/** The size limits of a value, and the `max_payload` of nats-server that they need. */

/** The limit of a node that has no `limits.maxValueBytes`, unless the cluster can hold large values. */
export const defaultMaxValueBytes = 512 * 1024;
/** A value above this size is a large value. */
export const maxOrdinaryValueBytes = 900_000;
export const maxLargeValueBytes = 1024 * 1024;

/** The `max_payload` for large values. It leaves space for the longest key, and for base64 in JSON responses. */
export const largePayloadBytes = 2 * 1024 * 1024;

/** The part of a message between leaderless replicas that is not available for objects. */
export const peerReserveBytes = 1024;
/**
 * A leaderless key may take this fraction of a message, so that the concurrent versions from this many sides of a partition
 * still fit into a response once merged.
 */
export const maxPartitionSides = 4;
/** The approximate encoded size of an entry of a leaderless key, apart from its field, member and value. */
const entryOverheadBytes = 32;
/** Less than `entryOverheadBytes`, because a set member has no timestamp, count or value. */
const memberOverheadBytes = 16;
const expiryBytes = 8;

/** What an entry counts towards the size of its leaderless key. `contentBytes` is its field, member and value. */
export const leaderlessEntryBytes = (contentBytes: number, isMember: boolean, hasExpiry: boolean): number =>
  contentBytes + (isMember ? memberOverheadBytes + (hasExpiry ? expiryBytes : 0) : entryOverheadBytes);

/** The maximum length of a field name in a leaderless map. */
export const maxFieldBytes = 1024;
/** The maximum number of siblings of a key. Beyond it, a client has to resolve them first. */
export const maxSiblings = 64;

export const maxPayloadForLeaderlessKey = (keyBytes: number): number => maxPartitionSides * keyBytes + peerReserveBytes;

/** The `max_payload` with which a node accepts a value above `defaultMaxValueBytes` by default. 0 for a smaller value. */
export function maxPayloadNeededForValue(valueBytes: number, isLeaderless = false): number {
  if (valueBytes <= defaultMaxValueBytes) return 0;
  return Math.max(largePayloadBytes, isLeaderless ? maxPayloadForLeaderlessKey(valueBytes + entryOverheadBytes) : 0);
}

export const needsPayloadMessage = (bytes: number): string => `needs a max_payload of ${bytes} on every nats-server`;

/** The remedy for a response that does not fit into a message. It names at least the figure that large values need. */
export const responseTooLargeAdvice = (messageBytes: number): string =>
  needsPayloadMessage(Math.max(messageBytes, maxPayloadNeededForValue(messageBytes)));
