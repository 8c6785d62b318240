/** Loads a shard's state other than its data. */

import { systemShardId } from '../../../base/index.js';
import { FailoverLog } from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import { RememberedCuts } from '../changes/remembered-cuts.js';
import { decodeRemovalsFrom, removalKey } from '../changes/removals.js';
import { followsRule } from '../formats/entry-rules.js';
import type { KnownIndexes } from '../indexes/known-indexes.js';
import { ShardIndexes } from '../indexes/shard-indexes.js';
import { UniqueFields } from '../indexes/unique-fields.js';
import { readAllOrThrow } from '../records/isolated-reads.js';
import { SystemKind, systemKey, systemRange } from '../records/keys.js';
import { readRange } from '../records/ranges.js';
import { decodeTransactionKey, transactionRange } from '../records/transaction-records.js';
import { decodeFence, type Fence } from '../sessions/key-fences.js';
import { replayOutcomes } from '../sessions/outcome-record.js';
import { lostSessionsError } from '../splits/inherited-sessions.js';
import { BucketHeads } from './bucket-heads.js';
import { ReceiverState } from './receiver-state.js';
import { decodeDroppedBuckets, decodeStoredArc } from './shard-records.js';
import type { ShardState } from './shard-state.js';

/** The tables that a split has in memory for its child, so that they need not be decoded while the shard waits. */
export type InheritedTables = Partial<Pick<ShardState, 'leases' | 'sessions'> & { readonly fences: readonly Fence[] }>;

/**
 * Fills the new `shard`. Resolves to false, and leaves it empty, if the engine has no state of it. Rejects with CORRUPT
 * on damage.
 */
export async function loadShard(
  engine: Engine,
  shard: ShardState,
  knownIndexes: KnownIndexes,
  { leases, sessions, fences }: InheritedTables = {},
): Promise<boolean> {
  const { shardId } = shard;
  const kinds = [
    SystemKind.Position,
    SystemKind.SessionTable,
    SystemKind.DroppedBuckets,
    SystemKind.FailoverLog,
    SystemKind.BucketHeads,
    SystemKind.Receiver,
    SystemKind.SessionsIncomplete,
  ] as const;
  const moreKinds = [SystemKind.FieldIndexes, SystemKind.UniqueFields, SystemKind.Cuts, SystemKind.Arc] as const;
  const keys = [...[...kinds, ...moreKinds].map((kind) => systemKey(shardId, kind)), removalKey(shardId, 0)];
  const [
    position,
    sessionTable,
    droppedRecord,
    failoverRecord,
    heads,
    receiver,
    sessionsIncomplete,
    indexes,
    uniqueFieldsRecord,
    cuts,
    arc,
    removalsFrom,
  ] = await readAllOrThrow(engine, keys);
  if (position === undefined) return false;
  if (sessionsIncomplete !== undefined && shard.sessionCopy === undefined) throw lostSessionsError();
  shard.decodePosition(position);
  if (arc !== undefined) shard.storedArc = decodeStoredArc(arc);
  if (droppedRecord !== undefined) shard.droppedBuckets = decodeDroppedBuckets(droppedRecord);
  if (failoverRecord !== undefined) shard.failoverLog = FailoverLog.decode(failoverRecord);
  if (heads !== undefined) shard.bucketHeads = BucketHeads.decode(heads);
  if (receiver !== undefined) shard.receiverState = ReceiverState.decode(receiver);
  if (indexes !== undefined)
    shard.indexes = ShardIndexes.decode(indexes, (bucketId) => knownIndexes.forBucket(bucketId));
  if (uniqueFieldsRecord !== undefined) shard.uniqueFields = UniqueFields.decode(uniqueFieldsRecord);
  if (cuts !== undefined) shard.backupCuts = RememberedCuts.decode(cuts);
  if (removalsFrom !== undefined) shard.removalsFrom = decodeRemovalsFrom(removalsFrom);
  shard.sessionTableIndex = 0;
  if (sessionTable !== undefined) {
    shard.sessionTableIndex = sessionTable.readUIntBE(0, 6);
    shard.sessionTableBytes = sessionTable.length;
    if (sessions === undefined) shard.sessions.decode(sessionTable.subarray(6));
    else shard.sessions = sessions;
  }
  if (leases === undefined) await loadLeases(engine, shard);
  else shard.leases = leases;
  for (const [key, record] of await readRange(engine, systemRange(shardId, SystemKind.Outcomes))) {
    const index = key.readUIntBE(4, 6);
    if (index > shard.sessionTableIndex)
      replayOutcomes(shard.sessions, record, followsRule(shard.featureLevel, 'durableOutcomes'));
    shard.trackOutcomeRecord(index, record.length);
  }
  if (followsRule(shard.featureLevel, 'callOrder'))
    shard.keyFences.load(
      fences ?? (await readRange(engine, systemRange(shardId, SystemKind.KeyFences))).map(decodeFence),
    );
  if (shardId !== systemShardId) await loadTransactions(engine, shard);
  return true;
}

async function loadLeases(engine: Engine, shard: ShardState): Promise<void> {
  const leases = await readRange(engine, systemRange(shard.shardId, SystemKind.Leases));
  const leasedKeys = await readRange(engine, systemRange(shard.shardId, SystemKind.LeasedKeys));
  shard.leases.load(leases, leasedKeys, (bucketId) => shard.hasDropped(bucketId));
}

async function loadTransactions(engine: Engine, { arc, transactions }: ShardState): Promise<void> {
  // Copied, because an iterator returns views of a larger buffer.
  for (const [key, value] of await readRange(engine, transactionRange(arc))) {
    const record = Buffer.from(value);
    const parsedKey = decodeTransactionKey(Buffer.from(key));
    if ('lock' in parsedKey) transactions.loadLock(parsedKey.lock, record);
    else if (parsedKey.isAborted)
      transactions.markAborted(parsedKey.attempt, { key: Buffer.from(key), abortedAtMs: record.readUIntBE(0, 6) });
    else transactions.loadDecision(parsedKey.attempt, record);
  }
}
