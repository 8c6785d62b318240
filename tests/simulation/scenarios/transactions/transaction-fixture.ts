/** Runs a test of transactions on a simulated node with four shards, once through each transport. */
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { isRingraftError, pause } from '../../../../src/base/index.js';
import { connectRequests, type WatchClient } from '../../../../src/client/api/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import { Bucket } from '../../../../src/client/sdk/bucket.js';
import { json, type Transacting, type TransactionCallOptions, text } from '../../../../src/client/sdk/index.js';
import { transact } from '../../../../src/client/sdk/transact.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startNodeServices } from '../scenario-service.js';

export const bucketName = 'default';
const timeoutMs = 20_000;

export function transactionFixtureOf(s: ClusterScenario, keyClient: KeyClient) {
  const { clock } = s.client.process;
  const deps = { keyClient, watcher: {} as WatchClient, timeoutMs, keyCodec: text };
  const bucket = new Bucket(bucketName, { ...deps, valueCodec: json<unknown>() });
  const random = s.world.fork();
  return {
    s,
    keys: keyClient,
    bucket,
    clock,
    transact: <T>(work: (tx: Transacting) => Promise<T>, options: TransactionCallOptions = {}) =>
      transact({ clock, random, keyClient, timeoutMs }, work, options),
    values: async (...requestedKeys: string[]) => (await bucket.getMany(requestedKeys)).map((entry) => entry?.value),
  };
}

export type TransactionFixture = ReturnType<typeof transactionFixtureOf>;

export async function connectApplication(s: ClusterScenario): Promise<KeyClient> {
  const { process } = s.client;
  const { clock } = process;
  for (const node of s.cluster.founders) await startNodeServices(s, node);
  return connectRequests(s.cluster.network.connect('application', process), {
    prefix: 'kv',
    clock,
    random: s.world.fork(),
  });
}

export function testBothTransports(
  title: string,
  body: (t: ExecutionContext, fixture: TransactionFixture) => Promise<void>,
): void {
  for (const user of ['administrator', 'application']) {
    test(
      `${user}: ${title}`,
      clusterScenario({ founders: 1, replication: 1, shards: 4, seeds: [1] }, async (t, s) => {
        await s.start();
        await s.wait(
          body(t, transactionFixtureOf(s, user === 'application' ? await connectApplication(s) : s.client.raw)),
        );
      }),
    );
  }
}

/** The result, or the error as plain data. */
export const outcomeOf = (call: () => unknown): Promise<unknown> =>
  (async () => call())().catch((error: unknown) => {
    if (!isRingraftError(error)) return String(error);
    const { code, happened, message, fields } = error;
    return { code, happened, message, fields };
  });

export async function createUniqueIndex({ s, clock }: TransactionFixture, name = bucketName): Promise<void> {
  const index = { name, index: 'email' };
  await s.client.raw.admin.manage(
    { op: 'createIndex', ...index, on: '$.email', unique: true, onDuplicates: 'withdraw' },
    timeoutMs,
  );
  await pause(clock, 6000);
}
