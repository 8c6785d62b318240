/**
 * PutPage and RestorePage: write all records of a page (`key-pages.ts`), each as a `Put` or a `Restore` would.
 *
 * Invariant: a page that cannot be written as a whole changes nothing, and has the outcome CONFLICT. The client then
 * writes its records one by one, and each gets its own outcome.
 */
import { ringHash } from '../../../../protocol/ring/index.js';
import {
  CommandKind,
  codeNumber,
  KeyChange,
  KeyPageCursor,
  keysOfPage,
  type LogCommand,
} from '../../../../protocol/wire/index.js';
import { isOnArc } from '../../records/keys.js';
import type { StoredValue } from '../../records/stored-values.js';
import type { Outcome } from '../../sessions/outcome.js';
import type { ShardState } from '../../shards/shard-state.js';
import { targetOf } from '../lifetime.js';
import type { KeyWriter } from '../writers/key-writer.js';

const pageRefusedOutcome: Outcome = { code: codeNumber('CONFLICT'), revision: 0, found: false };

export const pageKeysOf = ({ kind, value }: LogCommand): readonly Buffer[] =>
  keysOfPage(value, kind === CommandKind.RestorePage);

function canWritePage(shard: ShardState, { kind, bucketId }: LogCommand, keys: readonly Buffer[]): boolean {
  if (kind === CommandKind.PutPage && shard.uniqueFields.has(bucketId)) return false;
  const { arc, transactions } = shard;
  if (transactions.hasLocks && keys.some((key) => transactions.lockOf({ bucketId, key }) !== undefined)) return false;
  return keys.every((key) => isOnArc(ringHash(key), arc));
}

/** `previousValueOf` returns a key's old value. It is needed only if the bucket has got an index since the page was proposed. */
export function writePage(
  writer: KeyWriter,
  shard: ShardState,
  command: LogCommand,
  previousValueOf: (key: Buffer) => StoredValue | undefined,
): Outcome {
  const keys = pageKeysOf(command);
  if (!canWritePage(shard, command, keys)) return pageRefusedOutcome;
  const { bucketId, expectedRevision: minRevision } = command;
  const isRestore = command.kind === CommandKind.RestorePage;
  const cursor = new KeyPageCursor(command.value, isRestore);
  const needsPrevious = shard.needsOldValue(bucketId);
  const { expiresAtMs, hasOwnTtl = false } = targetOf(shard, command, 'entry', undefined);
  if (isRestore && minRevision > shard.revision) shard.revision = minRevision;
  for (const key of keys) {
    cursor.next();
    const keyName = { bucketId, key, hasOwnTtl };
    const { value } = cursor;
    if (isRestore) {
      const version = { revision: cursor.revision, writtenAtMs: 0, kind: KeyChange.Put, value };
      writer.records.storeRecord(shard, keyName, undefined, [version], cursor.expiresAtMs);
    } else
      writer.writerOf(key).put(shard, keyName, expiresAtMs, value, needsPrevious ? previousValueOf(key) : undefined);
  }
  return { code: 0, revision: shard.revision, found: true };
}
