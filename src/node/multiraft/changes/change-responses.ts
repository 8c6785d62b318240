/** Fits the changes of shards into a response of the change feed. Pure. */
import { emptyBytes } from '../../../base/index.js';
import {
  type ChangeFeedRequest,
  KeyChange,
  type ShardChange,
  type ShardChanges,
} from '../../../protocol/wire/index.js';
import type { ChangeRingEntry, Removal } from '../../../storage/state-machine/index.js';

/** The encoded size of a change without its key and value. */
const changeOverheadBytes = 40;

/**
 * Whether the requester understands `hasMore`. A node of release 0.2, which sends neither of these fields, treats every
 * response as complete and tells its watchers that they have caught up.
 */
export const supportsHasMore = ({ maxBytes = 0, failoverNumbers = [] }: ChangeFeedRequest): boolean =>
  maxBytes > 0 || failoverNumbers.length > 0;

/**
 * The position of the shard that comes first in a response. It is a hash of the requester's revisions, so it varies with
 * every response, and a shard that fills each message cannot starve those after it.
 */
export function firstShardPositionOf({ shards, since }: ChangeFeedRequest): number {
  const hash = since.reduce((sum, revision) => Math.imul((sum ^ (sum >>> 15)) + revision, 0x9e3779b1), 0);
  return Math.floor(((hash >>> 0) / 2 ** 32) * shards.length);
}

export const bytesOf = (changes: readonly ShardChange[]): number => {
  let bytes = 0;
  for (const { key, value } of changes) bytes += changeOverheadBytes + key.length + value.length;
  return bytes;
};

/**
 * Takes as many changes as fit into `bytesLeft` bytes, and at least one. The values of the remaining changes are not read.
 */
export function takeChangesThatFit<SourceChange>(
  header: Omit<ShardChanges, 'changes'>,
  sourceChanges: Iterable<SourceChange>,
  toWireChange: (change: SourceChange) => ShardChange,
  bytesLeft: number,
  maxCount = Number.POSITIVE_INFINITY,
): ShardChanges {
  const changes: ShardChange[] = [];
  let bytes = 0;
  for (const sourceChange of sourceChanges) {
    const change = toWireChange(sourceChange);
    const lastChange = changes.at(-1);
    bytes += bytesOf([change]);
    const isFull = bytes > bytesLeft || changes.length === maxCount;
    if (isFull && lastChange !== undefined) return { ...header, changes, revision: lastChange.revision, hasMore: true };
    changes.push(change);
  }
  return { ...header, changes };
}

export const wireChange = ({
  revision,
  kind,
  bucketId,
  key,
  value,
  expiresAtMs,
  isLeased,
}: ChangeRingEntry): ShardChange => ({
  revision,
  kind,
  bucketId,
  key,
  value: value ?? emptyBytes,
  lacksValue: value === undefined && kind === KeyChange.Put,
  expiresAtMs,
  ...(isLeased && { isLeased }),
});

/** Leaves out a value that no message could carry. The requester then reads it separately. */
export const omitOversizedValue = (maxBytes: number, change: ShardChange): ShardChange =>
  change.value.length > Math.max(0, maxBytes - change.key.length)
    ? { ...change, value: emptyBytes, lacksValue: true }
    : change;

export const wireRemoval = (removal: Removal): ShardChange =>
  wireChange({ ...removal, value: undefined, expiresAtMs: 0 });
