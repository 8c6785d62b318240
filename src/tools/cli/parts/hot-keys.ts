/** Hot key analysis: the share of traffic that each key, tag and shard receives, and advice for hot spots. Pure. */
import { supports } from '../../../base/index.js';
import { placementBytes } from '../../../protocol/ring/index.js';
import { type ClusterMap, type KeyTraffic, levelOf, type NodeTraffic } from '../../../protocol/wire/index.js';

export type Rates = { readonly readsPerSecond: number; readonly writesPerSecond: number };
export type BusyKey = Rates & { readonly bucketId: number; readonly key: Buffer; readonly shardId?: number };
export type BusyShard = Rates & { readonly shardId: number };
export type Traffic = Rates & {
  readonly keys: readonly BusyKey[];
  /** In these entries, `key` holds the tag. */
  readonly tags: readonly BusyKey[];
  readonly shards: readonly BusyShard[];
};

/** The minimum share of all traffic for a key or tag to count as hot. */
const minHotShare = 0.2;
/** The minimum number of operations per second for anything to count as hot. */
const minPerSecond = 100;
/** A shard with fewer operations a second is not worth a split. */
const minSplitPerSecond = 500;
/**
 * A shard is too hot if its load exceeds this multiple of the average load per node. No placement of leaders can
 * balance it.
 */
const maxNodeLoadRatio = 1.2;

const sumOf = ({ readsPerSecond, writesPerSecond }: Rates): number => readsPerSecond + writesPerSecond;

/** Merges items with the same name by summing their rates, and sorts them busiest first. */
function together<Item extends Rates>(items: readonly Item[], nameOf: (item: Item) => string): readonly Item[] {
  const byName = new Map<string, Item>();
  for (const item of items) {
    const known = byName.get(nameOf(item));
    byName.set(nameOf(item), {
      ...item,
      readsPerSecond: item.readsPerSecond + (known?.readsPerSecond ?? 0),
      writesPerSecond: item.writesPerSecond + (known?.writesPerSecond ?? 0),
    });
  }
  return [...byName.values()].sort((a, b) => sumOf(b) - sumOf(a));
}

const decoded = (one: KeyTraffic): BusyKey => ({ ...one, key: Buffer.from(one.key, 'base64') });

/** A node of an older release reports no tags, so they are derived from its busiest keys. */
const tagsOf = ({ keys, tags }: NodeTraffic): readonly BusyKey[] =>
  tags?.map(decoded) ??
  keys
    .map(decoded)
    .flatMap((one) => (placementBytes(one.key) === one.key ? [] : [{ ...one, key: placementBytes(one.key) }]));

/** Sums the traffic of all nodes. Several nodes may serve reads of the same key. */
export function trafficOf(nodes: readonly NodeTraffic[]): Traffic {
  const keys = nodes.flatMap((node) => node.keys.map(decoded));
  const shards = together(
    nodes.flatMap((node) => node.shards),
    ({ shardId }) => String(shardId),
  );
  return {
    keys: together(keys, ({ bucketId, key }) => `${bucketId} ${key.toString('latin1')}`),
    tags: together(nodes.flatMap(tagsOf), ({ key }) => key.toString('latin1')),
    shards,
    readsPerSecond: shards.reduce((sum, shard) => sum + shard.readsPerSecond, 0),
    writesPerSecond: shards.reduce((sum, shard) => sum + shard.writesPerSecond, 0),
  };
}

const share = (part: number): string => `${Math.round(100 * part)} %`;

const isHot = (part: number, all: number): boolean => part >= minPerSecond && part >= minHotShare * all;

type Shown = (key: Buffer) => string;

function keyAdvice(traffic: Traffic, shown: Shown): readonly string[] {
  return traffic.keys.flatMap(({ key, readsPerSecond: reads, writesPerSecond: writes }) => {
    const ofWrites = `${shown(key)} has ${share(writes / traffic.writesPerSecond)} of all writes, which all go to one shard`;
    const ofReads = `${shown(key)} has ${share(reads / traffic.readsPerSecond)} of all reads`;
    return [
      ...(isHot(writes, traffic.writesPerSecond)
        ? [`${ofWrites}. Spread them over several keys; splitting the shard does not help`]
        : []),
      ...(isHot(reads, traffic.readsPerSecond)
        ? [
            `${ofReads}. Read it at consistency level one, which every replica serves; splitting the shard does not help`,
          ]
        : []),
    ];
  });
}

function tagAdvice(traffic: Traffic, shown: Shown): readonly string[] {
  return traffic.tags.flatMap((tag) => {
    const busiest = traffic.keys.find(({ key }) => placementBytes(key) !== key && placementBytes(key).equals(tag.key));
    const isOneKey = busiest !== undefined && sumOf(busiest) >= (1 - minHotShare) * sumOf(tag);
    if (isOneKey || !isHot(sumOf(tag), sumOf(traffic))) return [];
    const what = `keys with {${shown(tag.key)}} have ${share(sumOf(tag) / sumOf(traffic))} of all operations`;
    return [
      `${what}, which all go to one shard. Spread the keys over more hash tags; splitting the shard does not help`,
    ];
  });
}

/** Suggests splitting the hot shards whose load does not come mostly from one key or tag. */
function shardAdvice(traffic: Traffic, map: ClusterMap): readonly string[] {
  if (!supports(levelOf(map), 'loadReports')) return [];
  const all = sumOf(traffic);
  const nodes = map.nodes.filter(({ condition }) => condition === 'up').length;
  const splittable = traffic.shards.filter((shard) => {
    const rate = sumOf(shard);
    const standsOut =
      rate > (maxNodeLoadRatio * all) / nodes || (isHot(rate, all) && rate > (2 * all) / map.shards.length);
    const isOfOne = [...traffic.keys, ...traffic.tags].some(
      (one) => one.shardId === shard.shardId && sumOf(one) > rate / 2,
    );
    return rate >= minSplitPerSecond && standsOut && !isOfOne;
  });
  return splittable.map(
    (shard) =>
      `shard ${shard.shardId} has ${share(sumOf(shard) / all)} of all operations, spread over many keys. ` +
      `Split it with \`kvctl shard split ${shard.shardId}\`, or split hot shards automatically with \`kvctl cluster set autoSplit=on\``,
  );
}

/** Returns the advice as sentences, or none if nothing is hot. `shown` formats a key for display. */
export const adviceOn = (traffic: Traffic, map: ClusterMap, shown: Shown): readonly string[] => [
  ...keyAdvice(traffic, shown),
  ...tagAdvice(traffic, shown),
  ...shardAdvice(traffic, map),
];
