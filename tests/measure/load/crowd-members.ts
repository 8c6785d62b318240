/**
 * The scanners, counters and finders of `crowd.ts`, on a thread of their own, so that their responses are no work for the thread that
 * measures. They begin on a message, report on the next one, and go on until the thread is terminated.
 */
import { once } from 'node:events';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { isRingraftError } from '../../../src/base/index.js';
import { connectRequests } from '../../../src/client/api/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';

/** All keys of the bucket begin with `k`, and the index `n` has every one of them. */
export type CrowdBucket = { readonly name: string; readonly keys: number };
export type CrowdConfig = { readonly url: string; readonly members: number; readonly buckets: readonly CrowdBucket[] };
export type CrowdOutcome = {
  /** Calls that ended with the right result. */
  readonly completed: number;
  /** Items that scans and finds gave. */
  readonly items: number;
  /** Calls that failed, by code. */
  readonly failed: Readonly<Record<string, number>>;
  readonly wrong: readonly string[];
};

const connectionCount = 8;
const timeoutMs = 30_000;
const outcome = { completed: 0, items: 0, failed: {} as Record<string, number>, wrong: [] as string[] };

async function countItems(items: AsyncIterable<unknown>): Promise<number> {
  let length = 0;
  for await (const _ of items) {
    length++;
    outcome.items++;
  }
  return length;
}

type Job = (client: KeyClient, bucket: CrowdBucket) => Promise<readonly [found: number, expected: number]>;

const matchAll = { n: { gte: 0 } };
const jobs: Readonly<Record<string, Job>> = {
  scan: async (client, { name, keys }) => [await countItems(client.scan(name)), keys],
  keys: async (client, { name, keys }) => [await countItems(client.scan(name, { keysOnly: true })), keys],
  count: async (client, { name, keys }) => [await client.count(name), keys],
  find: async (client, { name, keys }) => [await countItems(client.find(name, matchAll)), keys],
  findCount: async (client, { name, keys }) => [await client.findCount(name, matchAll), keys],
  findNothing: async (client, { name }) => [
    await countItems(client.find(name, matchAll, { prefix: Buffer.from('x') })),
    0,
  ],
};

async function repeatJob(name: string, job: Job, client: KeyClient, bucket: CrowdBucket): Promise<never> {
  for (;;) {
    try {
      const [actual, expected] = await job(client, bucket);
      if (actual === expected) outcome.completed++;
      else outcome.wrong.push(`${name} of ${bucket.name} gave ${actual}, not ${expected}`);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      outcome.failed[error.code] = (outcome.failed[error.code] ?? 0) + 1;
    }
  }
}

/** Every second client uses the NATS API, and the rest are direct clients. */
async function clientOf(url: string, number: number): Promise<KeyClient> {
  const bus = await connectNats({ servers: [url], name: `crowd-${number}` }, ['client']);
  const options = { ownsBus: true, timeoutMs };
  if (number % 2 === 0) return connectClient(bus, { ...options, cluster: 'test' });
  return connectRequests(bus, { ...options, prefix: 'kv', maxInFlight: 100_000 });
}

const port = parentPort as MessagePort;
const { url, members, buckets } = workerData as CrowdConfig;
const clients = await Promise.all(Array.from({ length: connectionCount }, (_, number) => clientOf(url, number)));
const roles = Object.entries(jobs).flatMap(([name, job]) => buckets.map((bucket) => ({ name, job, bucket })));
port.postMessage('ready');
await once(port, 'message');
port.once('message', () => port.postMessage(outcome));
await Promise.all(
  Array.from({ length: members }, (_, index) => {
    const { name, job, bucket } = roles[index % roles.length] as (typeof roles)[number];
    return repeatJob(name, job, clients[Math.floor(index / roles.length) % connectionCount] as KeyClient, bucket);
  }),
);
