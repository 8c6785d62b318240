/** A shard's tables in memory must be what a restart would load from the engine. */

import { isDeepStrictEqual } from 'node:util';
import type { ShardId } from '../../../../src/base/index.js';
import { dataRange, userKeyOfDataKey } from '../../../../src/storage/state-machine/records/keys.js';
import { decodeValue, encodedHistoryIn, valueIn } from '../../../../src/storage/state-machine/records/stored-values.js';
import { loadShard } from '../../../../src/storage/state-machine/shards/shard-loader.js';
import { ShardState } from '../../../../src/storage/state-machine/shards/shard-state.js';
import type { StateMachine } from '../../../../src/storage/state-machine/state-machine.js';
import { memoryEngine } from '../../../support/storage/memory-engine.js';
import { Violation } from '../../checkers/raft-checks.js';
import type { SimNode } from '../../world/sim-node.js';
import { checkRevisionIndexes, liveHeadsOf } from './revision-indexes.js';

const shardsOf = ({ store }: SimNode): readonly ShardState[] =>
  store === undefined ? [] : [...store['shards'].values()];

const isFlushed = (shard: ShardState): boolean =>
  shard.pendingWrites === undefined &&
  shard.inFlightWrites.length === 0 &&
  !shard.isApplying &&
  !shard.isInTransition &&
  !shard.needsSnapshot;

function tablesOf(shard: ShardState): Readonly<Record<string, unknown>> {
  const leases = [...shard.leases].map(({ bucketId, name, revision, ttlMs, isEnded, keys }) => {
    const leasedKeys = [...keys].map((key) => `${key.bucketId} ${key.key} ${key.revision}`).sort();
    return `${bucketId} ${name} ${revision} ${ttlMs} ${isEnded} [${leasedKeys}]`;
  });
  return {
    revision: shard.revision,
    leases: leases.sort(),
    locks: [...shard.transactions.locks].map(({ bucketId, key }) => `${bucketId} ${key}`).sort(),
    uniqueFields: shard.uniqueFields.encode().toString('hex'),
    cuts: shard.backupCuts.encode().toString('hex'),
    droppedBuckets: shard.droppedBuckets.ranges,
    heads: liveHeadsOf(shard),
    sessions: shard.sessions.encode().toString('hex'),
  };
}

/** Checks the shards that have no pending engine writes. Resolves within the same event, with their number. */
export async function checkTables(node: SimNode): Promise<number> {
  const shards = shardsOf(node).filter((shard) => isFlushed(shard) && shard.appliedIndex > 0);
  if (shards.length === 0 || node.machine.engine.isDamaged) return 0;
  checkRevisionIndexes(node, shards);
  const engineCopy = memoryEngine(queueMicrotask);
  const batch = engineCopy.batch();
  for (const [key, value] of node.machine.engine.dump())
    if (!'dixfo'.includes(String.fromCharCode(key[0] as number))) batch.put(key, value);
  batch.write(false, () => {});
  const knownIndexes = (node.store as StateMachine)['knownIndexes'];
  for (const [shard, inMemory] of shards.map((shardState) => [shardState, tablesOf(shardState)] as const)) {
    const loaded = new ShardState(shard.shardId, () => shard.arc, shard['limits']);
    loaded.sessionCopy = shard.sessionCopy;
    await loadShard(engineCopy, loaded, knownIndexes);
    const inEngine = tablesOf(loaded);
    const table = Object.keys(inMemory).find((name) => !isDeepStrictEqual(inMemory[name], inEngine[name]));
    if (table === undefined) continue;
    const [memory, engine] = [inMemory, inEngine].map((tables) => JSON.stringify(tables[table]));
    throw new Violation(
      'tables',
      `${node.id} shard ${shard.shardId}: ${table} is ${memory} in memory, ${engine} in the engine`,
    );
  }
  return shards.length;
}

/** Checks that, at rest, all replicas of a shard have the same heads of ordered buckets. */
export function checkHeads(nodes: readonly SimNode[]): void {
  const headsByShard = new Map<ShardId, ReturnType<typeof liveHeadsOf>>();
  for (const shard of nodes.flatMap(shardsOf).filter(isFlushed)) {
    const heads = liveHeadsOf(shard);
    const otherHeads = headsByShard.get(shard.shardId) ?? heads;
    if (!isDeepStrictEqual(heads, otherHeads))
      throw new Violation('replicas', `shard ${shard.shardId} has the heads ${JSON.stringify([heads, otherHeads])}`);
    headsByShard.set(shard.shardId, heads);
  }
}

/** Checks that, at rest, a node's quota usage matches its engine. */
export function checkTallies(node: SimNode): void {
  const { engine, valueDisk } = node.machine;
  for (const shard of shardsOf(node).filter(isFlushed)) {
    for (const [bucketId, tally] of shard.quotaTallies ?? []) {
      if (tally.state !== 'counted') continue;
      const { gte, lt } = dataRange(bucketId, shard.arc.start, shard.arc.end);
      let bytes = 0;
      for (const [key, record] of engine.dump()) {
        if (key.compare(gte) < 0 || key.compare(lt) >= 0) continue;
        const stored = decodeValue(valueDisk.resolve(record));
        bytes += userKeyOfDataKey(key).length + valueIn(stored).length + encodedHistoryIn(stored).length;
      }
      if (bytes !== tally.bytes)
        throw new Violation(
          'tables',
          `${node.id} counts ${tally.bytes} bytes of bucket ${bucketId}, and holds ${bytes}`,
        );
    }
  }
}
