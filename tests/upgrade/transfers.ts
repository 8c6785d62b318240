/**
 * The direct clients and the applications' clients of two builds send bursts of transactions while nodes are replaced.
 * None may fail, and `TransferBursts` checks their effects and request ids. They also retry each other's payments, whose
 * first keys differ.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { systemClock } from '../../src/base/index.js';
import type * as api from '../../src/client/api/index.js';
import type { KeyClient } from '../../src/client/core/index.js';
import type * as transport from '../../src/protocol/transport/index.js';
import type { TestCluster } from '../support/cluster.js';
import { TransferBursts, transferBuckets, transfersPerCycle } from '../support/transfer-bursts.js';
import { connectTo, operationTimeoutMs } from './doors.js';
import { connectPrograms, createBucket } from './features/feature.js';
import { type Build, importModule } from './releases.js';
import { RetriedPayments } from './retried-payments.js';

const burstSize = 8;
const pauseMs = 1000;
/** Per client. It bounds the load however long the upgrade takes. */
const maxBursts = 500;

/** The client that the build's `connect` gives an application. */
async function connectApplication(url: string, build: Build): Promise<KeyClient> {
  const { connectNats }: typeof transport = await importModule(build, 'transport');
  const { connectRequests, findCluster }: typeof api = await importModule(build, 'api');
  const bus = await connectNats({ servers: [url], name: `${build.name} application` }, ['client']);
  const binding = await findCluster(bus, systemClock, operationTimeoutMs, 'test');
  return connectRequests(bus, { prefix: binding.prefix, timeoutMs: operationTimeoutMs, ownsBus: true }, binding);
}

/** Starts the transfers on a cluster of `released`. Returns the function that ends and checks them after the level has risen. */
export async function startTransfers(
  t: Test,
  cluster: TestCluster,
  released: Build,
  present: Build,
): Promise<() => Promise<void>> {
  const { url } = cluster.nats;
  const programs = await connectPrograms(t, cluster, released);
  for (const { name, ...settings } of transferBuckets) await createBucket(programs, name, settings);
  const clients = await Promise.all(
    [released, present].flatMap((build) => [connectTo(url, build), connectApplication(url, build)]),
  );
  const problems: string[] = [];
  const report = (description: string): void => void problems.push(description);
  const transfers = new TransferBursts('upgrade', report, report);
  const sendEveryCombination = async (): Promise<void> => {
    for (const client of clients) await transfers.burst(client, transfersPerCycle, operationTimeoutMs);
  };
  await transfers.prepare(programs.client);
  await sendEveryCombination();
  const countBeforeUpgrade = transfers.size;
  const [releasedDirect, , presentDirect] = clients as [KeyClient, KeyClient, KeyClient];
  // A coordinator of the release knows an id only by its first key. Until the upgrade ends, any node may be one.
  const payments = new RetriedPayments(clients, (client) => client === presentDirect, report);
  for (const client of clients) await payments.pay(client);

  let isRunning = true;
  const workers = clients.map(async (client) => {
    for (let burst = 0; isRunning && burst < maxBursts; burst++) {
      await transfers.burst(client, burstSize, operationTimeoutMs);
      await payments.pay(client);
      await sleep(pauseMs);
    }
  });
  const stop = async (): Promise<void> => {
    isRunning = false;
    await Promise.all(workers);
  };
  t.teardown(async () => {
    isRunning = false;
    await Promise.all(clients.map((client) => client.close()));
  });
  return async () => {
    await sendEveryCombination();
    await stop();
    payments.mayChangeFirstKey = (client) => client !== releasedDirect;
    for (const client of clients) await payments.pay(client);
    await payments.verify();
    await transfers.verify(clients, countBeforeUpgrade, operationTimeoutMs);
    t.comment(`${payments.size} payments, ${transfers.size} transfers; responses: ${JSON.stringify(transfers.counts)}`);
    t.strictSame(problems.slice(0, 20), [], 'every transfer took effect as its response said, for every client');
  };
}
