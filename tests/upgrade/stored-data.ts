/**
 * The kinds of data that every release can store, and what a client reads of them. A later client must read the same, whichever
 * build it and the nodes are of. `features/` adds the kinds that came with later releases.
 */
import { createHash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { DirectClient } from '../../src/client/direct/index.js';
import type { IncrementResult, Settled } from '../../src/protocol/calls/index.js';
import type { ManagerRequest } from '../../src/protocol/wire/index.js';
import { until } from '../support/until.js';
import { differencesOf } from './comparison.js';

/** The buckets with which the upgrade tests bootstrap a cluster. More are created while it runs. */
export const bootstrapBuckets = [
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

const largestValueBytes = 512 * 1024;
/** Enough for a node to trim its log. */
const overwriteRounds = 6;
const overwrittenKeys = 400;

/** Long enough to be read before the upgrade, short enough to end during it. */
const shortTtlMs = 10_000;

const maxCommandAttempts = 100;
const commandRetryPauseMs = 100;
const retryRefusalCodes: Readonly<Record<string, string>> = { createBucket: 'CONFLICT', removeBucket: 'NOT_FOUND' };

type StoredItem = { readonly digest: string; readonly revision: number; readonly expiresAtMs: number | undefined };
/** By bucket and key; values as their digests. */
type StoredContents = ReadonlyMap<string, StoredItem>;

type IdempotentIncrement = {
  readonly key: string;
  readonly by: number;
  readonly requestId: string;
  readonly answer: IncrementResult;
};

export type StoredData = {
  readonly contents: StoredContents;
  /** Writes with a request id, and their responses. */
  readonly idempotentWrites: readonly IdempotentIncrement[];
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
export async function sendAdminCommand(client: DirectClient, request: ManagerRequest): Promise<void> {
  for (let triesLeft = maxCommandAttempts; ; triesLeft--) {
    try {
      await client.admin.manage(request);
      return;
    } catch (error) {
      const { code } = error as { code?: string };
      // The client retries a command whose response is late, and the retry finds the work done.
      if (code !== undefined && code === retryRefusalCodes[request.op]) return;
      if (code !== 'BUSY' || triesLeft === 0) throw error;
      await sleep(commandRetryPauseMs);
    }
  }
}

async function storeKeys(client: DirectClient): Promise<void> {
  const bytes = Buffer.from(Array.from({ length: 256 }, (_, at) => at));
  await client.put('default', bytes, bytes);
  await client.put('default', Buffer.from([0]), 'the least key');
  await client.put('default', 'empty', '');
  await client.put('default', '{together}/a', 'beside b');
  await client.put('default', '{together}/b', 'beside a');
  for (let round = 0; round < overwriteRounds; round++) {
    for (let at = 0; at < 4; at++) await client.put('default', `large/${at}`, randomBytes(largestValueBytes));
    const pairs = Array.from({ length: overwrittenKeys }, (_, at) => [`turned/${at}`, randomBytes(1000)] as const);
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

async function storeTtlKeys(client: DirectClient): Promise<void> {
  await client.put('default', 'ttl/long', 'stays', { ttlMs: 86_400_000 });
  await client.put('default', 'ttl/touched', 'stays', { ttlMs: shortTtlMs });
  await client.touch('default', 'ttl/touched', undefined);
  await client.put('brief', 'ttl/own', 'stays', { ttlMs: 86_400_000 });
  for (let at = 0; at < 20; at++) await client.put('default', `ttl/short/${at}`, 'goes', { ttlMs: shortTtlMs });
}

async function storeIdempotentWrites(client: DirectClient): Promise<readonly IdempotentIncrement[]> {
  const idempotentWrites: IdempotentIncrement[] = [];
  for (let at = 0; at < 40; at++) {
    const [key, by, requestId] = [`once/${at % 10}`, at + 1, `stored ${at}`];
    idempotentWrites.push({ key, by, requestId, answer: await client.incr('default', key, by, { requestId }) });
  }
  return idempotentWrites;
}

/** Fills a cluster that has the bootstrap buckets. */
export async function storeData(client: DirectClient): Promise<StoredData> {
  for (const request of createdBuckets) await sendAdminCommand(client, request);
  await sendAdminCommand(client, { op: 'configureBucket', name: 'small', maxValueBytes: 2048 });
  const idOfReused = async () =>
    (await client.map()).map.buckets.find(({ name, isRemoved }) => name === 'reused' && !isRemoved)?.id;
  const removedId = await until('the client knows the bucket', idOfReused);
  for (const bucket of ['removed', 'reused']) {
    for (let at = 0; at < 20; at++) await client.put(bucket, `old/${at}`, 'of a bucket that is removed');
    await sendAdminCommand(client, { op: 'removeBucket', name: bucket });
  }
  await sendAdminCommand(client, { op: 'createBucket', name: 'reused' });
  // A put to the removed bucket moves on to its successor only if it was not resent, which depends on the machine's speed.
  await until('the client knows the new bucket', async () => ((await idOfReused()) ?? 0) > removedId);
  await client.put('reused', 'new', 'of the new bucket');
  await sendAdminCommand(client, { op: 'settings', set: { maxMoves: 3, snapshotBytesPerSecond: 50_000_000 } });
  await storeKeys(client);
  const idempotentWrites = await storeIdempotentWrites(client);
  await storeTtlKeys(client);
  return { idempotentWrites, ...(await readStoredData(client)) };
}

async function readStoredData(client: DirectClient): Promise<Omit<StoredData, 'idempotentWrites'>> {
  const answer = await client.admin.manage({ op: 'view' });
  const { map } = await client.map();
  return {
    contents: await contentsOf(client),
    settings: 'view' in answer ? answer.view.settings : answer,
    // Up to feature level 2 the map shows removed ones, too.
    buckets: map.buckets.filter(({ isRemoved }) => !isRemoved),
  };
}

async function contentsOf(client: DirectClient): Promise<StoredContents> {
  const contents = new Map<string, StoredItem>();
  for (const bucket of readBuckets) {
    const keys: Buffer[] = [];
    for await (const { key } of client.scan(bucket, { keysOnly: true, consistency: 'linearizable' })) keys.push(key);
    const outcomes = await client.getMany(bucket, keys, { consistency: 'linearizable' });
    for (const [at, key] of keys.entries()) {
      // A key whose TTL expired between the scan and the get is gone.
      const item = resultOf(outcomes[at]);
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
export async function storedDataDifferences(client: DirectClient, stored: StoredData): Promise<readonly string[]> {
  const lastExpiryMs = Math.max(
    ...[...stored.contents].map(([key, item]) => (hasShortTtl(key) ? (item.expiresAtMs ?? 0) : 0)),
  );
  await sleep(Math.max(0, lastExpiryMs + 1000 - Date.now()));
  const problems: string[] = [];
  const current = await readStoredData(client);
  for (const [key, item] of stored.contents) {
    const currentItem = current.contents.get(key);
    if (hasShortTtl(key)) {
      if (currentItem !== undefined) problems.push(`${key} outlives its time`);
    } else if (currentItem === undefined) problems.push(`${key} is lost`);
    else if (!isDeepStrictEqual(currentItem, item)) {
      problems.push(`${key} was ${JSON.stringify(item)}, and is ${JSON.stringify(currentItem)}`);
    }
  }
  for (const key of current.contents.keys()) if (!stored.contents.has(key)) problems.push(`${key} was not there`);
  for (const field of ['settings', 'buckets'] as const) {
    problems.push(...differencesOf(stored[field], current[field], field));
  }
  for (const { key, by, requestId, answer } of stored.idempotentWrites) {
    const retriedResult = await client.incr('default', key, by, { requestId });
    if (!isDeepStrictEqual(retriedResult, answer)) {
      problems.push(
        `request id "${requestId}": ${JSON.stringify(answer)} at first, ${JSON.stringify(retriedResult)} now`,
      );
    }
  }
  const removedBucketOutcome = await client.get('removed', 'old/1').then(
    () => 'is served',
    (error: unknown) => (error as { code?: string }).code,
  );
  if (removedBucketOutcome !== 'NOT_FOUND') problems.push(`the removed bucket: ${removedBucketOutcome}`);
  return problems;
}

const hasShortTtl = (key: string): boolean => key.startsWith('default/ttl/short/');
