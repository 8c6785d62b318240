/** Runs a test of transactions on a simulated node with four shards, once through each transport. */
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { isRingraftError, pause } from '../../src/base/index.js';
import { connectRequests, type Watcher } from '../../src/client/api/index.js';
import type { KeyClient } from '../../src/client/core/index.js';
import { Bucket } from '../../src/client/sdk/bucket.js';
import { json, type Transacting, type TransactionCallOptions, text } from '../../src/client/sdk/index.js';
import { transact } from '../../src/client/sdk/transact.js';
import { type ClusterScenario, clusterScenario } from './cluster-scenario.js';
import { serve } from './scenario-service.js';

export const name = 'default';
const timeoutMs = 20_000;

export function doorOf(s: ClusterScenario, keys: KeyClient) {
  const { clock } = s.client.life;
  const parts = { keys, watcher: {} as Watcher, timeoutMs, keyCodec: text };
  const bucket = new Bucket(name, { ...parts, valueCodec: json<unknown>() });
  const random = s.world.fork();
  return {
    s,
    keys,
    bucket,
    clock,
    transact: <T>(work: (tx: Transacting) => Promise<T>, options: TransactionCallOptions = {}) =>
      transact({ clock, random, keys, timeoutMs }, work, options),
    values: async (...wanted: string[]) => (await bucket.getMany(wanted)).map((entry) => entry?.value),
  };
}

export type Door = ReturnType<typeof doorOf>;

export async function applicationOf(s: ClusterScenario): Promise<KeyClient> {
  const { life } = s.client;
  const { clock } = life;
  for (const node of s.cluster.founders) await serve(s, node);
  return connectRequests(s.cluster.network.connect('application', life), {
    prefix: 'kv',
    clock,
    random: s.world.fork(),
  });
}

export function story(title: string, body: (t: ExecutionContext, door: Door) => Promise<void>): void {
  for (const user of ['administrator', 'application']) {
    test(
      `${user}: ${title}`,
      clusterScenario({ founders: 1, replication: 1, shards: 4, seeds: [1] }, async (t, s) => {
        await s.begin();
        await s.wait(body(t, doorOf(s, user === 'application' ? await applicationOf(s) : s.client.raw)));
      }),
    );
  }
}

/** The result, or the error as plain data. */
export const ending = (call: () => unknown): Promise<unknown> =>
  (async () => call())().catch((error: unknown) => {
    if (!isRingraftError(error)) return String(error);
    const { code, happened, message, fields } = error;
    return { code, happened, message, fields };
  });

export async function createUniqueIndex({ s, clock }: Door): Promise<void> {
  const index = { name, index: 'email' };
  await s.client.raw.manage({ op: 'createIndex', ...index, on: '$.email', unique: true }, timeoutMs);
  for (const unique of ['checking', 'kept'] as const) {
    await pause(clock, 2000);
    await s.client.raw.manage({ op: 'setUnique', ...index, unique }, timeoutMs);
  }
  await pause(clock, 2000);
}
