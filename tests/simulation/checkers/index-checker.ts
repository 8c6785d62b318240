/**
 * Checks on every node that secondary indexes match the data. After each applied entry it checks memory and engine
 * together. After each engine batch it checks the engine alone, since that is what survives a crash.
 */
import type { BucketId, ShardId } from '../../../src/base/index.js';
import { LocalMap } from '../../../src/node/multiraft/index.js';
import { parseIndexSource, userKeyOfIndexKey } from '../../../src/protocol/indexes/index.js';
import { ringHash } from '../../../src/protocol/ring/index.js';
import type { BucketIndex, ClusterMap, MapBucket } from '../../../src/protocol/wire/index.js';
import type { Engine, EnginePair } from '../../../src/storage/engine/index.js';
import type { StateMachine } from '../../../src/storage/state-machine/index.js';
import {
  allSecondaryIndexKeys,
  entryPositionOffset,
  indexOfSecondaryKey,
} from '../../../src/storage/state-machine/indexes/field-keys.js';
import { KnownIndexes } from '../../../src/storage/state-machine/indexes/known-indexes.js';
import type { ShardIndexes } from '../../../src/storage/state-machine/indexes/shard-indexes.js';
import {
  type Arc,
  bucketOfDataKey,
  dataKey,
  isDataKey,
  ringPositionOfDataKey,
  ringPositionOffset,
  SystemKind,
  userKeyOfDataKey,
} from '../../../src/storage/state-machine/records/keys.js';
import type { SimNode, SimNodeDeps } from '../world/sim-node.js';
import type { SimWorld } from '../world/world.js';
import { Violation } from './raft-checks.js';

const systemTag = 0x73;
const liveIndexMark = 0x2b;
const isFieldKey = (key: Buffer): boolean =>
  key[0] === allSecondaryIndexKeys.gte[0] && key.length > entryPositionOffset;

/** The backfill position of each index of a shard. Undefined means fully built. */
type BackfillPositions = ReadonlyMap<number, Buffer | undefined>;
type EngineRecords = ReadonlyMap<string, Buffer>;

export class IndexChecker {
  readonly counts = { entries: 0, batches: 0 };
  private readonly knownIndexes: KnownIndexes;

  constructor(
    /** All buckets with indexes in the run. */
    indexedBuckets: readonly MapBucket[],
    private readonly arcOf: (shardId: ShardId) => Arc,
  ) {
    this.knownIndexes = new KnownIndexes();
    for (const { id: bucketId, indexes = [] } of indexedBuckets) {
      for (const { id, on } of indexes) this.knownIndexes.add({ bucketId, id, on, source: parseIndexSource(on) });
    }
  }

  /** Wraps a node's engine to check the state after every batch. */
  observeEngine(node: SimNode, engine: Engine): Engine {
    return {
      ...engine,
      batch: () => {
        const batch = engine.batch();
        return {
          put: batch.put.bind(batch),
          delete: batch.delete.bind(batch),
          get size() {
            return batch.size;
          },
          write: (sync, callback) =>
            batch.write(sync, (error) => {
              if (error === undefined) this.checkEngine(node);
              callback(error);
            }),
        };
      },
    };
  }

  private checkEngine({ id, machine }: SimNode): void {
    if (machine.engine.isDamaged) return;
    this.counts.batches++;
    const pairs = machine.engine.dump();
    // The entries of a dropped index are removed gradually, so they are not checked.
    const liveIndexIds = new Set(
      pairs.flatMap(([key, value]) =>
        key[0] === allSecondaryIndexKeys.gte[0] && key.length === entryPositionOffset && value[0] === liveIndexMark
          ? [indexOfSecondaryKey(key).id]
          : [],
      ),
    );
    for (const [key, record] of pairs) {
      if (key[0] !== systemTag || key[3] !== SystemKind.FieldIndexes) continue;
      const shardId = key.readUInt16BE(1) as ShardId;
      const recordedIndexes = JSON.parse(record.toString()) as readonly (readonly [
        BucketId,
        number,
        string | null,
        string?,
      ])[];
      const backfills = new Map(
        recordedIndexes
          .filter(([, index]) => liveIndexIds.has(index))
          .map(([, index, upTo, lists]) => [
            index,
            upTo === null || lists === 'extending' ? undefined : Buffer.from(upTo, 'base64'),
          ]),
      );
      this.compare(`${id}: the engine`, shardId, backfills, pairs);
    }
  }

  /** Called right after an entry is applied, before the next one. */
  onApplied({ id, machine }: SimNode, store: StateMachine, shardId: ShardId): void {
    const shard = store['shards'].get(shardId);
    if (shard?.indexes === undefined || machine.engine.isDamaged) return;
    this.counts.entries++;
    const reader = store['valueReader'];
    const pairs = new Map(machine.engine.dump().map(([key, value]) => [key.toString('latin1'), value]));
    const unwrittenBatches = [
      ...shard.inFlightWrites,
      ...(shard.pendingWrites === undefined ? [] : [shard.pendingWrites]),
    ];
    for (const { indexUpdates } of unwrittenBatches) {
      for (const [name, record] of indexUpdates?.changesInRange('', '\xff') ?? []) {
        if (record === null) pairs.delete(name);
        else pairs.set(name, record);
      }
    }
    for (const [bucketId, key] of this.keysOf(pairs, store)) {
      const cachedValue = reader.peek(bucketId, key);
      const name = dataKey(bucketId, ringHash(key), key).toString('latin1');
      if (cachedValue === null) pairs.delete(name);
      else if (cachedValue !== undefined) pairs.set(name, cachedValue.encoded);
    }
    const backfills = new Map(
      [...(shard.indexes as ShardIndexes).all()].map(({ index, builtUpTo, lists }) => [
        index.id,
        lists === 'extending' ? undefined : builtUpTo,
      ]),
    );
    const allPairs = [...pairs].map(([name, value]): EnginePair => [Buffer.from(name, 'latin1'), value]);
    this.compare(`${id}: memory, after entry ${shard.appliedIndex}`, shardId, backfills, allPairs);
  }

  /** The keys in the engine, and those not yet written to it. */
  private *keysOf(pairs: EngineRecords, store: StateMachine): Generator<readonly [BucketId, Buffer]> {
    for (const name of pairs.keys()) {
      const key = Buffer.from(name, 'latin1');
      if (isDataKey(key)) yield [bucketOfDataKey(key), userKeyOfDataKey(key)];
    }
    const { addedKeys } = store['writePipeline'];
    for (const { bucketId } of this.knownIndexes.all()) {
      for (const keySet of addedKeys) {
        for (const name of keySet.sortedKeys(bucketId)) yield [bucketId, Buffer.from(name, 'latin1')];
      }
    }
  }

  private compare(
    location: string,
    shardId: ShardId,
    backfills: BackfillPositions,
    pairs: readonly EnginePair[],
  ): void {
    const { start, end } = this.arcOf(shardId);
    const isOnArc = (position: number): boolean => position >= start && position < end;
    const expected = new Map<string, string>();
    const actual = new Map<string, string>();
    for (const [key, value] of pairs) {
      if (isDataKey(key) && isOnArc(ringPositionOfDataKey(key))) {
        for (const [name, record] of this.knownIndexes.entriesOf(key, value)) {
          const { id } = indexOfSecondaryKey(Buffer.from(name, 'latin1'));
          const upTo = backfills.get(id);
          const isBuilt =
            backfills.has(id) && (upTo === undefined || key.subarray(ringPositionOffset).compare(upTo) <= 0);
          if (isBuilt) expected.set(name, record.toString('hex'));
        }
      } else if (isFieldKey(key) && backfills.has(indexOfSecondaryKey(key).id)) {
        const position = ringHash(userKeyOfIndexKey(key.subarray(entryPositionOffset)));
        if (isOnArc(position)) actual.set(key.toString('latin1'), value.toString('hex'));
      }
    }
    for (const name of new Set([...expected.keys(), ...actual.keys()])) {
      if (expected.get(name) === actual.get(name)) continue;
      const detail = `shard ${shardId}, entry ${JSON.stringify(name)}: ${actual.get(name)} instead of ${expected.get(name)}`;
      throw new Violation('index', `${location} has another index than its data say; ${detail}`);
    }
  }
}

/** The node parts for a run in which one index stays, one is dropped and one is created. */
export function indexedNodeDeps(
  world: SimWorld,
  initialMap: ClusterMap,
  bucketName: string,
): Required<Pick<SimNodeDeps, 'map' | 'laterMaps' | 'indexChecker'>> {
  const keptIndex = { name: 'value', on: '$', id: 1 };
  const droppedIndex = { name: 'key', on: 'key:1', id: 2 };
  const addedIndex = { name: 'late', on: '$', id: 4 };
  const mapWith = (epoch: number, indexes: readonly BucketIndex[]): ClusterMap => ({
    ...initialMap,
    epoch,
    buckets: initialMap.buckets.map((bucket) => (bucket.name === bucketName ? { ...bucket, indexes } : bucket)),
  });
  const [firstMap, secondMap, thirdMap] = [
    mapWith(3, [keptIndex, droppedIndex]),
    mapWith(4, [keptIndex, droppedIndex, addedIndex]),
    mapWith(5, [keptIndex, addedIndex]),
  ];
  const arcs = new LocalMap(firstMap);
  return {
    map: firstMap,
    laterMaps: [
      { map: secondMap, fromMs: world.between(500, 2000) },
      { map: thirdMap, fromMs: world.between(2000, 4000) },
    ],
    indexChecker: new IndexChecker(secondMap.buckets, (shardId) => arcs.arcOf(shardId)),
  };
}
