/**
 * The kinds of data that every release can store, and what a client reads of them. A later client must read the same, whichever
 * build it and the nodes are of. `features/` adds the kinds that came with later releases.
 */
import { createHash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { IncrementResult, RingraftClient, Settled } from '../../src/client/core/index.js';
import type { ManagerRequest } from '../../src/protocol/wire/index.js';
import { until } from '../support/until.js';
import { differencesOf } from './comparison.js';

/** The buckets with which the upgrade tests bootstrap a cluster. More are created while it runs. */
export const foundingBuckets = [
  { name: 'default', id: 1 },
  { name: 'load', id: 2 },
  { name: 'brief', id: 3, ttlMs: 3_600_000, mode: 'available', defaultLevel: 'quorum' },
] as const;
const createdBuckets: readonly ManagerRequest[] = [
  { op: 'createBucket', name: 'small', maxValueBytes: 1024, defaultLevel: 'lease', cacheShare: 0.1 },
  { op: 'createBucket', name: 'open', mode: 'available', defaultLevel: 'one', ttlMs: 7_200_000 },
  { op: 'createBucket', name: 'removed' },
  { op: 'createBucket', name: 'reused' },
];
const readBuckets = ['default', 'brief', 'small', 'open', 'reused'];

export const largestValueBytes = 512 * 1024;
/** Enough for a node to trim its log. */
const turnovers = 6;
const keysTurnedOver = 400;

/** Long enough to be read before the upgrade, short enough to end during it. */
export const shortTtlMs = 10_000;

const maxOrderTries = 100;
const orderPauseMs = 100;
const refusalOfRepetition: Readonly<Record<string, string>> = { createBucket: 'CONFLICT', removeBucket: 'NOT_FOUND' };

type Item = { readonly digest: string; readonly revision: number; readonly expiresAtMs: number | undefined };
/** By bucket and key; values as their digests. */
export type Contents = ReadonlyMap<string, Item>;

type Once = { readonly key: string; readonly by: number; readonly requestId: string; readonly answer: IncrementResult };

export type Stored = {
  readonly contents: Contents;
  /** Writes with a request id, and their responses. */
  readonly once: readonly Once[];
  readonly settings: unknown;
  readonly buckets: unknown;
};

function resultOf<T>(settled: Settled<T> | undefined): T {
  if (settled === undefined) throw new Error('a key of a batch has no outcome');
  if (!settled.ok) throw settled.error;
  return settled.result;
}

/**
 * Sends an admin command to the manager, and throws if it is refused. While the system shard changes its leader, as it
 * does soon after bootstrap, the response is BUSY: nothing has happened, and the command is retried.
 */
export async function order(client: RingraftClient, request: ManagerRequest): Promise<void> {
  for (let triesLeft = maxOrderTries; ; triesLeft--) {
    try {
      await client.manage(request);
      return;
    } catch (error) {
      const { code } = error as { code?: string };
      // The client retries a command whose response is late, and the retry finds the work done.
      if (code !== undefined && code === refusalOfRepetition[request.op]) return;
      if (code !== 'BUSY' || triesLeft === 0) throw error;
      await sleep(orderPauseMs);
    }
  }
}

async function storeKeys(client: RingraftClient): Promise<void> {
  const bytes = Buffer.from(Array.from({ length: 256 }, (_, at) => at));
  await client.put('default', bytes, bytes);
  await client.put('default', Buffer.from([0]), 'the least key');
  await client.put('default', 'empty', '');
  await client.put('default', '{together}/a', 'beside b');
  await client.put('default', '{together}/b', 'beside a');
  for (let round = 0; round < turnovers; round++) {
    for (let at = 0; at < 4; at++) await client.put('default', `large/${at}`, randomBytes(largestValueBytes));
    const pairs = Array.from({ length: keysTurnedOver }, (_, at) => [`turned/${at}`, randomBytes(1000)] as const);
    for (const settled of await client.putMany('default', pairs)) resultOf(settled);
  }
  for (const settled of await client.deleteMany('default', ['turned/1', 'turned/2'])) resultOf(settled);
  for (const bucket of ['brief', 'small', 'open']) {
    for (let at = 0; at < 20; at++) await client.put(bucket, `${bucket}/${at}`, `${at} in ${bucket}`);
  }
  for (let at = 0; at < 30; at++) {
    await client.incr('default', 'counter', at);
    await client.append('default', 'appended', `${at},`);
  }
}

async function storeLifetimes(client: RingraftClient): Promise<void> {
  await client.put('default', 'ttl/long', 'stays', { ttlMs: 86_400_000 });
  await client.put('default', 'ttl/touched', 'stays', { ttlMs: shortTtlMs });
  await client.touch('default', 'ttl/touched', undefined);
  await client.put('brief', 'ttl/own', 'stays', { ttlMs: 86_400_000 });
  for (let at = 0; at < 20; at++) await client.put('default', `ttl/short/${at}`, 'goes', { ttlMs: shortTtlMs });
}

async function storeOnce(client: RingraftClient): Promise<readonly Once[]> {
  const once: Once[] = [];
  for (let at = 0; at < 40; at++) {
    const [key, by, requestId] = [`once/${at % 10}`, at + 1, `stored ${at}`];
    once.push({ key, by, requestId, answer: await client.incr('default', key, by, { requestId }) });
  }
  return once;
}

/** Fills a cluster that has the bootstrap buckets. */
export async function store(client: RingraftClient): Promise<Stored> {
  for (const request of createdBuckets) await order(client, request);
  await order(client, { op: 'configureBucket', name: 'small', maxValueBytes: 2048 });
  const idOfReused = async () =>
    (await client.map()).map.buckets.find(({ name, isRemoved }) => name === 'reused' && !isRemoved)?.id;
  const removedId = await until('the client knows the bucket', idOfReused);
  for (const bucket of ['removed', 'reused']) {
    for (let at = 0; at < 20; at++) await client.put(bucket, `old/${at}`, 'of a bucket that is removed');
    await order(client, { op: 'removeBucket', name: bucket });
  }
  await order(client, { op: 'createBucket', name: 'reused' });
  // A put to the removed bucket moves on to its successor only if it was not resent, which depends on the machine's speed.
  await until('the client knows the new bucket', async () => ((await idOfReused()) ?? 0) > removedId);
  await client.put('reused', 'new', 'of the new bucket');
  await order(client, { op: 'settings', set: { maxMoves: 3, snapshotBytesPerSecond: 50_000_000 } });
  await storeKeys(client);
  const once = await storeOnce(client);
  await storeLifetimes(client);
  return { once, ...(await seen(client)) };
}

async function seen(client: RingraftClient): Promise<Omit<Stored, 'once'>> {
  const answer = await client.manage({ op: 'view' });
  const { map } = await client.map();
  return {
    contents: await contentsOf(client),
    settings: 'view' in answer ? answer.view.settings : answer,
    // Up to feature level 2 the map shows removed ones, too.
    buckets: map.buckets.filter(({ isRemoved }) => !isRemoved),
  };
}

async function contentsOf(client: RingraftClient): Promise<Contents> {
  const contents = new Map<string, Item>();
  for (const bucket of readBuckets) {
    const keys: Buffer[] = [];
    for await (const { key } of client.scan(bucket, { keysOnly: true, consistency: 'linearizable' })) keys.push(key);
    const found = await client.getMany(bucket, keys, { consistency: 'linearizable' });
    for (const [at, key] of keys.entries()) {
      // A key whose TTL expired between the scan and the get is gone.
      const item = resultOf(found[at]);
      if (item === undefined) continue;
      const digest = createHash('sha256').update(item.value).digest('hex');
      contents.set(`${bucket}/${key.toString('latin1')}`, {
        digest,
        revision: item.revision,
        expiresAtMs: item.expiresAtMs,
      });
    }
  }
  return contents;
}

/** The differences from what was stored. Empty if there are none. */
export async function differences(client: RingraftClient, stored: Stored): Promise<readonly string[]> {
  const lastEndMs = Math.max(
    ...[...stored.contents].map(([key, item]) => (isShort(key) ? (item.expiresAtMs ?? 0) : 0)),
  );
  await sleep(Math.max(0, lastEndMs + 1000 - Date.now()));
  const wrong: string[] = [];
  const now = await seen(client);
  for (const [key, item] of stored.contents) {
    const found = now.contents.get(key);
    if (isShort(key)) {
      if (found !== undefined) wrong.push(`${key} outlives its time`);
    } else if (found === undefined) wrong.push(`${key} is lost`);
    else if (!isDeepStrictEqual(found, item)) {
      wrong.push(`${key} was ${JSON.stringify(item)}, and is ${JSON.stringify(found)}`);
    }
  }
  for (const key of now.contents.keys()) if (!stored.contents.has(key)) wrong.push(`${key} was not there`);
  for (const what of ['settings', 'buckets'] as const) {
    wrong.push(...differencesOf(stored[what], now[what], what));
  }
  for (const { key, by, requestId, answer } of stored.once) {
    const again = await client.incr('default', key, by, { requestId });
    if (!isDeepStrictEqual(again, answer)) {
      wrong.push(`request id "${requestId}": ${JSON.stringify(answer)} at first, ${JSON.stringify(again)} now`);
    }
  }
  const removed = await client.get('removed', 'old/1').then(
    () => 'is served',
    (error: unknown) => (error as { code?: string }).code,
  );
  if (removed !== 'NOT_FOUND') wrong.push(`the removed bucket: ${removed}`);
  return wrong;
}

const isShort = (key: string): boolean => key.startsWith('default/ttl/short/');
