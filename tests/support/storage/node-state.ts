/** The state of a node with a few shards in a real engine, and its content by shard. */
import { createHash } from 'node:crypto';
import { type NodeId, type ShardId, shardId, systemClock, systemShardId } from '../../../src/base/index.js';
import { encodeSavedMap } from '../../../src/node/cluster/map/map-subscriber.js';
import { LocalMap } from '../../../src/node/multiraft/index.js';
import { arcIndexAt, equalArcs, initHash, ringHash } from '../../../src/protocol/ring/index.js';
import type { ClusterMap } from '../../../src/protocol/wire/index.js';
import { type Engine, type EngineType, openEngine } from '../../../src/storage/engine/index.js';
import { NodeMetadata, StateMachine } from '../../../src/storage/state-machine/index.js';
import { aClusterMap, aMapShard } from '../builders/maps.js';
import { drainIterator, fullKeyRange, withEngine } from './engine-calls.js';
import { configuration, entryAt, MemoryFiles } from './store-fixture.js';

const nodes = ['n1', 'n2', 'n3'] as NodeId[];
const shardCount = 4;
const keyCount = 300;

/** An incompressible value, long enough for a few dozen blocks per shard. */
const incompressibleValue = (key: string): string =>
  createHash('shake256', { outputLength: 500 }).update(key).digest().toString('latin1');

async function aNodeMap(): Promise<ClusterMap> {
  await initHash();
  const arcs = equalArcs(shardCount);
  const mapShards = arcs.map(({ shardId: id, start, end }) => aMapShard({ id, arcStart: start, arcEnd: end }, nodes));
  return aClusterMap(nodes, mapShards);
}

async function openStore(engine: Engine): Promise<StateMachine> {
  const onFailure = (error: Error): void => {
    throw error;
  };
  return StateMachine.open(engine, { clock: systemClock, cacheBytes: 100_000, files: new MemoryFiles(), onFailure });
}

/** Creates and fills the engine at `path`, and closes it with all data in table files. */
export async function fillState(type: EngineType, path: string): Promise<void> {
  const map = await aNodeMap();
  const engine = openEngine(type, path);
  await engine.open();
  const store = await openStore(engine);
  const maps = new LocalMap(map);
  store.setArcResolver((id) => maps.arcOf(id));
  const nodeMetadata = new NodeMetadata(engine, systemClock);
  await nodeMetadata.saveFirstStartStage('done');
  await nodeMetadata.allocateIncarnation();
  await nodeMetadata.saveMap(encodeSavedMap(map));
  const allKeys = Array.from({ length: keyCount }, (_, at) => `key ${at}`);
  for (const shard of [map.system, ...map.shards]) {
    await store.openShard(shard.id);
    store.createShard(shard.id, configuration);
    const isSystem = shard.id === systemShardId;
    const shardKeys = isSystem ? ['record'] : allKeys.filter((key) => shardOfKey(Buffer.from(key)) === shard.id);
    const entries = shardKeys.map((key, at) =>
      entryAt(at + 1, {
        client: 'a client',
        commands: [
          {
            key,
            bucketId: isSystem ? 0 : 1 + (at % 2),
            value: incompressibleValue(key),
            sequence: at + 1,
            expiresAtMs: at % 3 === 0 ? 9e12 : 0,
          },
        ],
      }),
    );
    await new Promise<void>((resolve) => store.apply(shard.id, entries, () => resolve()));
  }
  await store.close();
  await engine.close();
  await withEngine(type, path, async () => {});
}

const arcStarts = equalArcs(shardCount).map(({ start }) => start);
const shardOfKey = (key: Buffer): ShardId => shardId(1 + arcIndexAt(arcStarts, ringHash(key)));

/** The shard of an engine key, or undefined for the node's own keys. */
function shardOf(key: Buffer): ShardId | undefined {
  const [tag, kind] = [String.fromCharCode(key[0] as number), key[3] as number];
  if (tag === 's') return kind > 4 && kind < 9 ? undefined : shardId(key.readUInt16BE(1));
  if (tag === 'q') return shardId(1 + arcIndexAt(arcStarts, key.readUInt32BE(1)));
  const data = tag === 'x' ? key.subarray(7) : key;
  if (data.readUInt16BE(1) === 0) return systemShardId;
  return shardOfKey(data.subarray(tag === 'i' ? 3 : 7));
}

/** Every pair as text, by shard; the node's own under undefined, without the marker. */
export async function pairsByShard(engine: Engine): Promise<ReadonlyMap<ShardId | undefined, readonly string[]>> {
  const linesByShard = new Map<ShardId | undefined, string[]>();
  for (const [key, value] of await drainIterator(engine.iterate(fullKeyRange))) {
    const bytes = Buffer.from(key, 'latin1');
    // A synced batch ends with a marker, in both parts of the engine.
    const unprefixedKey = key.startsWith('L') ? key.slice(1) : key;
    if (unprefixedKey[0] === 's' && unprefixedKey.charCodeAt(3) === 5) continue;
    const shard = shardOf(bytes);
    linesByShard.set(shard, [...(linesByShard.get(shard) ?? []), `${key}=${value}`]);
  }
  return linesByShard;
}
