/**
 * Checks on every node that secondary indexes match the data. After each applied entry it checks memory and engine
 * together. After each engine batch it checks the engine alone, since that is what survives a crash.
 */
import { type BucketId, newestFeatureLevel, type ShardId } from '../../src/base/index.js';
import { LocalMap } from '../../src/node/multiraft/index.js';
import { keyOfPlace, parseSource } from '../../src/protocol/indexes/index.js';
import { ringHash } from '../../src/protocol/ring/index.js';
import type { BucketIndex, ClusterMap, MapBucket } from '../../src/protocol/wire/index.js';
import type { Engine, EnginePair } from '../../src/storage/engine/index.js';
import type { StateMachine } from '../../src/storage/state-machine/index.js';
import { allFieldKeys, indexOfFieldKey, placeAt } from '../../src/storage/state-machine/indexes/field-keys.js';
import { KnownIndexes } from '../../src/storage/state-machine/indexes/known-indexes.js';
import type { ShardIndexes } from '../../src/storage/state-machine/indexes/shard-indexes.js';
import {
  type Arc,
  bucketOfDataKey,
  dataKey,
  isDataKey,
  ringOfDataKey,
  ringPlaceAt,
  SystemKind,
  userKeyOfDataKey,
} from '../../src/storage/state-machine/records/keys.js';
import type { ShardState } from '../../src/storage/state-machine/shards/shard-state.js';
import type { Reader } from '../../src/storage/state-machine/values/reader.js';
import { Violation } from './checks.js';
import type { NodeParts, SimNode } from './sim-node.js';
import type { World } from './world.js';

const systemTag = 0x73;
const keptMark = 0x2b;
const isFieldKey = (key: Buffer): boolean => key[0] === allFieldKeys.gte[0] && key.length > placeAt;

/** The backfill position of each index of a shard. Undefined means fully built. */
type Built = ReadonlyMap<number, Buffer | undefined>;
type Pairs = ReadonlyMap<string, Buffer>;

export class IndexJudge {
  readonly counts = { entries: 0, batches: 0 };
  private readonly known: KnownIndexes;

  constructor(
    /** All buckets with indexes in the run. */
    indexed: readonly MapBucket[],
    private readonly arcOf: (shardId: ShardId) => Arc,
  ) {
    this.known = new KnownIndexes();
    for (const { id: bucketId, indexes = [] } of indexed) {
      for (const { id, on } of indexes) this.known.add({ bucketId, id, on, source: parseSource(on) });
    }
  }

  /** Wraps a node's engine to check the state after every batch. */
  watchEngine(node: SimNode, engine: Engine): Engine {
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
    const kept = new Set(
      pairs.flatMap(([key, value]) =>
        key[0] === allFieldKeys.gte[0] && key.length === placeAt && value[0] === keptMark
          ? [indexOfFieldKey(key).id]
          : [],
      ),
    );
    for (const [key, record] of pairs) {
      if (key[0] !== systemTag || key[3] !== SystemKind.FieldIndexes) continue;
      const shardId = key.readUInt16BE(1) as ShardId;
      const recorded = JSON.parse(record.toString()) as readonly (readonly [BucketId, number, string | null])[];
      const built = new Map(
        recorded
          .filter(([, index]) => kept.has(index))
          .map(([, index, upTo]) => [index, upTo === null ? undefined : Buffer.from(upTo, 'base64')]),
      );
      this.compare(`${id}: the engine`, shardId, built, pairs);
    }
  }

  /** Called right after an entry is applied, before the next one. */
  onApplied({ id, machine }: SimNode, store: StateMachine, shardId: ShardId): void {
    const shard = (Reflect.get(store, 'shards') as ReadonlyMap<ShardId, ShardState>).get(shardId);
    if (shard?.indexes === undefined || machine.engine.isDamaged) return;
    this.counts.entries++;
    const reader = Reflect.get(store, 'reader') as Reader;
    const pairs = new Map(machine.engine.dump().map(([key, value]) => [key.toString('latin1'), value]));
    const gathered = [...shard.writing, ...(shard.pending === undefined ? [] : [shard.pending])];
    for (const { indexed } of gathered) {
      for (const [name, record] of indexed?.within('', '\xff') ?? []) {
        if (record === null) pairs.delete(name);
        else pairs.set(name, record);
      }
    }
    for (const [bucketId, key] of this.keysOf(pairs, store)) {
      const known = reader.peek(bucketId, key);
      const name = dataKey(bucketId, ringHash(key), key).toString('latin1');
      if (known === null) pairs.delete(name);
      else if (known !== undefined) pairs.set(name, known.encoded);
    }
    const built = new Map([...(shard.indexes as ShardIndexes).all()].map(({ index, upTo }) => [index.id, upTo]));
    const all = [...pairs].map(([name, value]): EnginePair => [Buffer.from(name, 'latin1'), value]);
    this.compare(`${id}: memory, after entry ${shard.appliedIndex}`, shardId, built, all);
  }

  /** The keys in the engine, and those not yet written to it. */
  private *keysOf(pairs: Pairs, store: StateMachine): Generator<readonly [BucketId, Buffer]> {
    for (const name of pairs.keys()) {
      const key = Buffer.from(name, 'latin1');
      if (isDataKey(key)) yield [bucketOfDataKey(key), userKeyOfDataKey(key)];
    }
    const { addedKeys } = Reflect.get(store, 'pipeline') as {
      readonly addedKeys: readonly { sorted(bucketId: BucketId): readonly string[] }[];
    };
    for (const { bucketId } of this.known.all()) {
      for (const added of addedKeys) {
        for (const name of added.sorted(bucketId)) yield [bucketId, Buffer.from(name, 'latin1')];
      }
    }
  }

  private compare(where: string, shardId: ShardId, built: Built, pairs: readonly EnginePair[]): void {
    const { start, end } = this.arcOf(shardId);
    const isOnArc = (ring: number): boolean => ring >= start && ring < end;
    const expected = new Map<string, string>();
    const found = new Map<string, string>();
    for (const [key, value] of pairs) {
      if (isDataKey(key) && isOnArc(ringOfDataKey(key))) {
        for (const [name, record] of this.known.entriesOf(key, value)) {
          const { id } = indexOfFieldKey(Buffer.from(name, 'latin1'));
          const upTo = built.get(id);
          const isBuilt = built.has(id) && (upTo === undefined || key.subarray(ringPlaceAt).compare(upTo) <= 0);
          if (isBuilt) expected.set(name, record.toString('hex'));
        }
      } else if (isFieldKey(key) && built.has(indexOfFieldKey(key).id)) {
        const ring = ringHash(keyOfPlace(key.subarray(placeAt)));
        if (isOnArc(ring)) found.set(key.toString('latin1'), value.toString('hex'));
      }
    }
    for (const name of new Set([...expected.keys(), ...found.keys()])) {
      if (expected.get(name) === found.get(name)) continue;
      const what = `shard ${shardId}, entry ${JSON.stringify(name)}: ${found.get(name)} instead of ${expected.get(name)}`;
      throw new Violation('index', `${where} has another index than its data say; ${what}`);
    }
  }
}

/** The node parts for a run in which one index stays, one is dropped and one is created. */
export function indexedParts(
  world: World,
  begun: ClusterMap,
  bucketName: string,
): Required<Pick<NodeParts, 'map' | 'laterMaps' | 'indexes'>> {
  const stays = { name: 'value', on: '$', id: 1 };
  const goes = { name: 'key', on: 'key:1', id: 2 };
  const comes = { name: 'late', on: '$', id: 4 };
  const mapWith = (epoch: number, indexes: readonly BucketIndex[]): ClusterMap => ({
    ...begun,
    epoch,
    level: newestFeatureLevel,
    buckets: begun.buckets.map((each) => (each.name === bucketName ? { ...each, indexes } : each)),
  });
  const [first, second, third] = [
    mapWith(3, [stays, goes]),
    mapWith(4, [stays, goes, comes]),
    mapWith(5, [stays, comes]),
  ];
  const arcs = new LocalMap(first);
  return {
    map: first,
    laterMaps: [
      { map: second, fromMs: world.between(500, 2000) },
      { map: third, fromMs: world.between(2000, 4000) },
    ],
    indexes: new IndexJudge(second.buckets, (shardId) => arcs.arcOf(shardId)),
  };
}
