/**
 * PutPage and RestorePage: write all records of a page (`key-pages.ts`), each as a `Put` or a `Restore` would.
 *
 * Invariant: a page that cannot be written as a whole changes nothing, and has the outcome CONFLICT. The client then
 * writes its records one by one, and each gets its own outcome.
 */
import { ringHash } from '../../../protocol/ring/index.js';
import {
  type Command,
  CommandKind,
  codeNumber,
  KeyChange,
  KeyPageCursor,
  keysOfPage,
} from '../../../protocol/wire/index.js';
import { isOnArc } from '../records/keys.js';
import type { StoredValue } from '../records/stored-values.js';
import type { Outcome } from '../sessions/outcome.js';
import type { ShardState } from '../shards/shard-state.js';
import type { KeyWriter } from './key-writer.js';

const notAsPage: Outcome = { code: codeNumber('CONFLICT'), revision: 0, found: false };

export const isPage = (kind: CommandKind): boolean => kind === CommandKind.PutPage || kind === CommandKind.RestorePage;

export const keysOfPageIn = ({ kind, value }: Command): readonly Buffer[] =>
  keysOfPage(value, kind === CommandKind.RestorePage);

function canWrite(shard: ShardState, { kind, bucketId }: Command, keys: readonly Buffer[]): boolean {
  if (kind === CommandKind.PutPage && shard.uniqueFields.has(bucketId)) return false;
  const { arc, transactions } = shard;
  if (transactions.hasLocks && keys.some((key) => transactions.lockOf({ bucketId, key }) !== undefined)) return false;
  return keys.every((key) => isOnArc(ringHash(key), arc));
}

/** `before` returns a key's old value. It is needed only if the bucket has got an index since the page was proposed. */
export function writePage(
  writer: KeyWriter,
  shard: ShardState,
  command: Command,
  before: (key: Buffer) => StoredValue | undefined,
): Outcome {
  const keys = keysOfPageIn(command);
  if (!canWrite(shard, command, keys)) return notAsPage;
  const { bucketId, expectedRevision: floor } = command;
  const isRestore = command.kind === CommandKind.RestorePage;
  const cursor = new KeyPageCursor(command.value, isRestore);
  const needsBefore = shard.needsBefore(bucketId);
  const expiresAtMs = shard.expiryOf(command.expiresAtMs);
  if (isRestore && floor > shard.revision) shard.revision = floor;
  for (const key of keys) {
    cursor.next();
    const of = { bucketId, key };
    const { value } = cursor;
    if (isRestore) {
      const version = { revision: cursor.revision, writtenAtMs: 0, kind: KeyChange.Put, value };
      writer.store(shard, of, undefined, [version], cursor.expiresAtMs);
    } else writer.put(shard, of, expiresAtMs, value, needsBefore ? before(key) : undefined);
  }
  return { code: 0, revision: shard.revision, found: true };
}
