/** Hot key analysis: the share of traffic that each key, tag and shard receives, and advice for hot spots. Pure. */
import { placementBytes } from '../../../protocol/ring/index.js';
import type { ClusterMap, KeyTraffic, NodeTraffic } from '../../../protocol/wire/index.js';

export type Rates = { readonly readsPerSecond: number; readonly writesPerSecond: number };
type BusyKey = Rates & { readonly bucketId: number; readonly key: Buffer; readonly shardId?: number };
type BusyShard = Rates & { readonly shardId: number };
export type TrafficSummary = Rates & {
  readonly keys: readonly BusyKey[];
  /** In these entries, `key` holds the tag. */
  readonly tags: readonly BusyKey[];
  readonly shards: readonly BusyShard[];
};

/** The minimum share of all traffic for a key or tag to count as hot. */
const minHotShare = 0.2;
/** The minimum number of operations per second for anything to count as hot. */
const minHotOpsPerSecond = 100;
/** A shard with fewer operations a second is not worth a split. */
const minOpsPerSecondToSplit = 500;
/**
 * A shard is too hot if its load exceeds this multiple of the average load per node. No placement of leaders can
 * balance it.
 */
const maxNodeLoadRatio = 1.2;

const totalRate = ({ readsPerSecond, writesPerSecond }: Rates): number => readsPerSecond + writesPerSecond;

/** Merges items with the same name by summing their rates, and sorts them busiest first. */
function mergeByName<Item extends Rates>(items: readonly Item[], nameOf: (item: Item) => string): readonly Item[] {
  const byName = new Map<string, Item>();
  for (const item of items) {
    const existing = byName.get(nameOf(item));
    byName.set(nameOf(item), {
      ...item,
      readsPerSecond: item.readsPerSecond + (existing?.readsPerSecond ?? 0),
      writesPerSecond: item.writesPerSecond + (existing?.writesPerSecond ?? 0),
    });
  }
  return [...byName.values()].sort((a, b) => totalRate(b) - totalRate(a));
}

const decodeKeyTraffic = (entry: KeyTraffic): BusyKey => ({ ...entry, key: Buffer.from(entry.key, 'base64') });

/** Sums the traffic of all nodes. Several nodes may serve reads of the same key. */
export function summarizeTraffic(nodes: readonly NodeTraffic[]): TrafficSummary {
  const keys = nodes.flatMap((node) => node.keys.map(decodeKeyTraffic));
  const shards = mergeByName(
    nodes.flatMap((node) => node.shards),
    ({ shardId }) => String(shardId),
  );
  return {
    keys: mergeByName(keys, ({ bucketId, key }) => `${bucketId} ${key.toString('latin1')}`),
    tags: mergeByName(
      nodes.flatMap((node) => node.tags.map(decodeKeyTraffic)),
      ({ key }) => key.toString('latin1'),
    ),
    shards,
    readsPerSecond: shards.reduce((sum, shard) => sum + shard.readsPerSecond, 0),
    writesPerSecond: shards.reduce((sum, shard) => sum + shard.writesPerSecond, 0),
  };
}

const formatPercent = (fraction: number): string => `${Math.round(100 * fraction)} %`;

const isHot = (rate: number, overallRate: number): boolean =>
  rate >= minHotOpsPerSecond && rate >= minHotShare * overallRate;

type KeyFormatter = (key: Buffer) => string;

function keyAdvice(traffic: TrafficSummary, formatKey: KeyFormatter): readonly string[] {
  return traffic.keys.flatMap(({ key, readsPerSecond: reads, writesPerSecond: writes }) => {
    const writesText = `${formatKey(key)} has ${formatPercent(writes / traffic.writesPerSecond)} of all writes, which all go to one shard`;
    const readsText = `${formatKey(key)} has ${formatPercent(reads / traffic.readsPerSecond)} of all reads`;
    return [
      ...(isHot(writes, traffic.writesPerSecond)
        ? [`${writesText}. Spread them over several keys; splitting the shard does not help`]
        : []),
      ...(isHot(reads, traffic.readsPerSecond)
        ? [
            `${readsText}. Read it at consistency level one, which every replica serves; splitting the shard does not help`,
          ]
        : []),
    ];
  });
}

function tagAdvice(traffic: TrafficSummary, formatKey: KeyFormatter): readonly string[] {
  return traffic.tags.flatMap((tag) => {
    const busiestKey = traffic.keys.find(
      ({ key }) => placementBytes(key) !== key && placementBytes(key).equals(tag.key),
    );
    const isOneKey = busiestKey !== undefined && totalRate(busiestKey) >= (1 - minHotShare) * totalRate(tag);
    if (isOneKey || !isHot(totalRate(tag), totalRate(traffic))) return [];
    const summary = `keys with {${formatKey(tag.key)}} have ${formatPercent(totalRate(tag) / totalRate(traffic))} of all operations`;
    return [
      `${summary}, which all go to one shard. Spread the keys over more hash tags; splitting the shard does not help`,
    ];
  });
}

/** Suggests splitting the hot shards whose load does not come mostly from one key or tag. */
function shardAdvice(traffic: TrafficSummary, map: ClusterMap): readonly string[] {
  const overallRate = totalRate(traffic);
  const upNodeCount = map.nodes.filter(({ condition }) => condition === 'up').length;
  const splittableShards = traffic.shards.filter((shard) => {
    const rate = totalRate(shard);
    const isOutlier =
      rate > (maxNodeLoadRatio * overallRate) / upNodeCount ||
      (isHot(rate, overallRate) && rate > (2 * overallRate) / map.shards.length);
    const isDominatedByOneKey = [...traffic.keys, ...traffic.tags].some(
      (entry) => entry.shardId === shard.shardId && totalRate(entry) > rate / 2,
    );
    return rate >= minOpsPerSecondToSplit && isOutlier && !isDominatedByOneKey;
  });
  return splittableShards.map(
    (shard) =>
      `shard ${shard.shardId} has ${formatPercent(totalRate(shard) / overallRate)} of all operations, spread over many keys. ` +
      `Split it with \`kvctl shard split ${shard.shardId}\`, or split hot shards automatically with \`kvctl cluster set autoSplit=on\``,
  );
}

/** Returns the advice as sentences, or none if nothing is hot. `formatKey` formats a key for display. */
export const hotSpotAdvice = (traffic: TrafficSummary, map: ClusterMap, formatKey: KeyFormatter): readonly string[] => [
  ...keyAdvice(traffic, formatKey),
  ...tagAdvice(traffic, formatKey),
  ...shardAdvice(traffic, map),
];
