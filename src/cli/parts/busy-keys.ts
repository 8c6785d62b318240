/** What single keys, tags and shards take of all traffic, and what helps where that is much. Pure. */
import { placementBytes } from '../../ring/index.js';
import type { NodeTraffic } from '../../wire/index.js';

export type Rates = { readonly readsPerSecond: number; readonly writesPerSecond: number };
export type BusyKey = Rates & { readonly bucketId: number; readonly key: Buffer };
export type BusyShard = Rates & { readonly shardId: number };
export type Traffic = Rates & { readonly keys: readonly BusyKey[]; readonly shards: readonly BusyShard[] };

/** A key, or keys of one tag, with less of all traffic are as others. */
const muchPart = 0.2;
/** Below so many operations a second nothing is busy. */
const minPerSecond = 100;

const sumOf = ({ readsPerSecond, writesPerSecond }: Rates): number => readsPerSecond + writesPerSecond;

/** One for each name, with the rates of all that have it; the busiest first. */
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

/** Of all nodes: several may answer reads of the same key. */
export function trafficOf(nodes: readonly NodeTraffic[]): Traffic {
  const keys = nodes.flatMap((node) => node.keys.map((one) => ({ ...one, key: Buffer.from(one.key, 'base64') })));
  const shards = together(
    nodes.flatMap((node) => node.shards),
    ({ shardId }) => String(shardId),
  );
  return {
    keys: together(keys, ({ bucketId, key }) => `${bucketId} ${key.toString('latin1')}`),
    shards,
    readsPerSecond: shards.reduce((sum, shard) => sum + shard.readsPerSecond, 0),
    writesPerSecond: shards.reduce((sum, shard) => sum + shard.writesPerSecond, 0),
  };
}

const share = (part: number): string => `${Math.round(100 * part)} %`;

/** Sentences; none where nothing stands out. `shown`: a key as people read it. */
export function adviceOn(traffic: Traffic, shown: (key: Buffer) => string): readonly string[] {
  const advice: string[] = [];
  const isMuch = (part: number, all: number): boolean => part >= minPerSecond && part >= muchPart * all;
  for (const { key, readsPerSecond, writesPerSecond } of traffic.keys) {
    if (isMuch(writesPerSecond, traffic.writesPerSecond)) {
      advice.push(
        `${shown(key)} has ${share(writesPerSecond / traffic.writesPerSecond)} of all writes, and one shard takes them all: spread it over several keys`,
      );
    }
    if (isMuch(readsPerSecond, traffic.readsPerSecond)) {
      advice.push(
        `${shown(key)} has ${share(readsPerSecond / traffic.readsPerSecond)} of all reads: with --consistency one every replica answers them`,
      );
    }
  }
  const tagged = traffic.keys.filter(({ key }) => !placementBytes(key).equals(key));
  const tags = together(
    tagged.map(({ key, ...rates }) => ({ ...rates, tag: placementBytes(key), key })),
    ({ tag }) => tag.toString('latin1'),
  );
  for (const { tag, ...rates } of tags) {
    const members = tagged.filter(({ key }) => placementBytes(key).equals(tag)).length;
    if (members < 2 || !isMuch(sumOf(rates), sumOf(traffic))) continue;
    advice.push(
      `keys with {${shown(tag)}} have ${share(sumOf(rates) / sumOf(traffic))} of all operations, and one shard takes them all: use smaller tags`,
    );
  }
  return advice;
}
