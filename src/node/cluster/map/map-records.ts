/**
 * Stores the cluster map as records of the system shard (docs/internals/data-format.md): one for the cluster, and one
 * per node, shard and change. Values are JSON, and readers ignore unknown fields.
 */
import { RingraftError, systemShardId } from '../../../base/index.js';
import {
  allShards,
  type ClusterMap,
  type MapChange,
  type MapNode,
  type MapShard,
  withNormalizedBuckets,
} from '../../../protocol/wire/index.js';
import type { SystemRecord } from '../../multiraft/index.js';

const formatVersion = 1;
const clusterKey = 'cluster';
const nodePrefix = 'node/';
const shardPrefix = 'shard/';
const historyPrefix = 'history/';

/** The number of changes that the history keeps. */
export const maxHistoryLength = 1000;

type ClusterRecord = Omit<ClusterMap, 'nodes' | 'shards' | 'system'> & { readonly formatVersion: number };

const numberedKey = (prefix: string, number: number): string => prefix + String(number).padStart(10, '0');
const jsonRecord = (key: string, value: unknown): SystemRecord => ({ key, value: JSON.stringify(value) });
const nodeRecord = (node: MapNode): SystemRecord => jsonRecord(nodePrefix + node.id, node);
const shardRecord = (shard: MapShard): SystemRecord => jsonRecord(numberedKey(shardPrefix, shard.id), shard);

function clusterRecord(map: ClusterMap): SystemRecord {
  const { nodes: _nodes, shards: _shards, system: _system, ...clusterFields } = map;
  return jsonRecord(clusterKey, { formatVersion, ...clusterFields } satisfies ClusterRecord);
}

/**
 * Splits a founding map into batches that each fit in one log entry. The cluster record that makes the map valid is in
 * the last batch. Until then the bootstrap can start over, even with another configuration, so leftover keys in
 * `leftoverKeys` are deleted.
 */
export function foundingRecords(
  map: ClusterMap,
  change: MapChange,
  recordsPerEntry: number,
  leftoverKeys: readonly string[] = [],
): readonly SystemRecord[][] {
  const mapRecords = [...map.nodes.map(nodeRecord), ...allShards(map).map(shardRecord)];
  const keys = new Set(mapRecords.map(({ key }) => key));
  const deletions = leftoverKeys
    .filter((key) => !keys.has(key))
    .map((key): SystemRecord => ({ key, value: undefined }));
  const allRecords = [...deletions, ...mapRecords];
  const batches: SystemRecord[][] = [];
  for (let offset = 0; offset < allRecords.length; offset += recordsPerEntry)
    batches.push(allRecords.slice(offset, offset + recordsPerEntry));
  const { shards: _shards, nodes: _nodes, ...briefChange } = change;
  batches.push([clusterRecord(map), jsonRecord(numberedKey(historyPrefix, change.epoch), briefChange)]);
  return batches;
}

/**
 * Like `foundingRecords`, for the map of a forced recovery. Stored changes that are not in `keptHistory` are deleted now,
 * because the recovery skips the epochs at which they would normally be deleted.
 */
export function recoveryRecords(
  map: ClusterMap,
  change: MapChange,
  recordsPerEntry: number,
  records: ReadonlyMap<string, string>,
  keptHistory: readonly MapChange[],
): readonly SystemRecord[][] {
  const keptKeys = new Set(keptHistory.map(({ epoch }) => numberedKey(historyPrefix, epoch)));
  const isMapKey = (key: string): boolean =>
    [nodePrefix, shardPrefix, historyPrefix].some((prefix) => key.startsWith(prefix));
  return foundingRecords(
    map,
    change,
    recordsPerEntry,
    [...records.keys()].filter((key) => isMapKey(key) && !keptKeys.has(key)),
  );
}

/** The records that a change writes. `map` is the map after it. */
export function recordsOfChange(map: ClusterMap, change: MapChange): readonly SystemRecord[] {
  const expiredEpoch = change.epoch - maxHistoryLength;
  return [
    ...(change.removedNodes ?? []).map((id): SystemRecord => ({ key: nodePrefix + id, value: undefined })),
    ...(change.nodes ?? []).map(nodeRecord),
    ...(change.shards ?? []).map(shardRecord),
    clusterRecord(map),
    jsonRecord(numberedKey(historyPrefix, change.epoch), change),
    ...(expiredEpoch > 0 ? [{ key: numberedKey(historyPrefix, expiredEpoch), value: undefined }] : []),
  ];
}

const parse = <T>(key: string, text: string): T => {
  try {
    return JSON.parse(text) as T;
  } catch (cause) {
    throw new RingraftError(
      'CORRUPT',
      `the cluster map is damaged: record ${key} of the system shard is not valid JSON`,
      { cause },
    );
  }
};

const parseAll = <T>(records: ReadonlyMap<string, string>, prefix: string): T[] =>
  [...records].flatMap(([key, text]) => (key.startsWith(prefix) ? [parse<T>(key, text)] : []));

/** Reads the map from the records. Returns undefined if the cluster is not bootstrapped yet. Throws CORRUPT. */
export function mapOfRecords(records: ReadonlyMap<string, string>): ClusterMap | undefined {
  const text = records.get(clusterKey);
  if (text === undefined) return undefined;
  const { formatVersion: version, ...cluster } = parse<ClusterRecord>(clusterKey, text);
  if (version !== formatVersion) {
    throw new RingraftError(
      'CORRUPT',
      `the system shard has format ${version}, but this kvd supports only ${formatVersion}: upgrade kvd`,
      { fields: { hasAdvice: true } },
    );
  }
  const shards = parseAll<MapShard>(records, shardPrefix);
  const system = shards.find(({ id }) => id === systemShardId);
  if (system === undefined)
    throw new RingraftError('CORRUPT', 'the cluster map is damaged: the record of the system shard is missing');
  return {
    ...withNormalizedBuckets(cluster),
    system,
    nodes: parseAll<MapNode>(records, nodePrefix).sort((a, b) => (a.id < b.id ? -1 : 1)),
    shards: shards.filter(({ id }) => id !== systemShardId).sort((a, b) => a.arcStart - b.arcStart),
  };
}

/** The stored history of changes, oldest first. */
export const historyOfRecords = (records: ReadonlyMap<string, string>): readonly MapChange[] =>
  parseAll<MapChange>(records, historyPrefix).sort((a, b) => a.epoch - b.epoch);
