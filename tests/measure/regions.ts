/**
 * Goal: measure latencies in a cluster of three regions, for clients near the leaders and far from them. Method: three
 * nodes, each with its own nats-server; the fault proxy delays the traffic between the servers. One operation runs at a
 * time, on keys of all shards.
 */

import { runAdminCommand } from '../../src/client/admin/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { connectClient } from '../../src/client/direct/index.js';
import { connectNats } from '../../src/protocol/transport/index.js';
import { flaky } from '../../src/tools/faults/index.js';
import { BrokerCluster } from '../support/broker-cluster.js';
import { NotYet, preferredLeaderOf } from './cluster/measured-cluster.js';
import {
  bucket,
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { formatMs, type PercentileSummary, summaryOf } from './runner/statistics.js';

const optionSpecs = {
  'round-trip-ms': { default: 40, min: 1, description: 'round-trip time between any two regions' },
  operations: { default: 100, min: 1, description: 'operations of each kind, from each location' },
};
type Options = { readonly 'round-trip-ms': number; readonly operations: number };

const regions = { n1: 'eu', n2: 'us', n3: 'asia' };
const keyCount = 32;
const value = Buffer.alloc(256, 'v');
const leaderlessBucket = { name: 'loose', id: 2, mode: 'leaderless', merge: 'newest', writeQuorum: 3, readQuorum: 1 };

/** Resolves with undefined where a key is missing. */
type Operate = (client: RingraftClient, key: string) => Promise<unknown>;

const getAtOne: Operate = (client, key) => client.get(bucket, key, { consistency: 'one' });
const operations: Readonly<Record<string, Operate>> = {
  put: (client, key) => client.put(bucket, key, value),
  'get, linearizable': (client, key) => client.get(bucket, key),
  'get, lease': (client, key) => client.get(bucket, key, { consistency: 'lease' }),
  'get, quorum': (client, key) => client.get(bucket, key, { consistency: 'quorum' }),
  'get, one': getAtOne,
  'get, leaderless with R=1': (client, key) => client.get(leaderlessBucket.name, key),
};

type Row = { readonly operation: string; readonly near: PercentileSummary; readonly far: PercentileSummary };

async function measureLatencies(
  { options, violations }: MeasurementContext<Options>,
  client: RingraftClient,
  operate: Operate,
): Promise<PercentileSummary> {
  const latenciesMs: number[] = [];
  // The first round lets the client learn the leaders and the nearest nodes.
  for (let index = -keyCount; index < options.operations; index++) {
    const key = `key-${(index + keyCount) % keyCount}`;
    const startedMs = performance.now();
    if ((await operate(client, key)) === undefined) violations.add(`${key} is missing`);
    if (index >= 0) latenciesMs.push(performance.now() - startedMs);
  }
  return summaryOf(latenciesMs);
}

async function measureWith(
  context: MeasurementContext<Options>,
  near: RingraftClient,
  far: RingraftClient,
): Promise<readonly Row[]> {
  const { measuredCluster, log } = context;
  const rowOf = async (operation: string, operate: Operate): Promise<Row> => {
    log(operation);
    return {
      operation,
      near: await measureLatencies(context, near, operate),
      far: await measureLatencies(context, far, operate),
    };
  };
  const keys = Array.from({ length: keyCount }, (_, index) => `key-${index}`);
  await Promise.all(keys.flatMap((key) => [bucket, leaderlessBucket.name].map((name) => near.put(name, key, value))));
  await measuredCluster.waitUntilSettled(near);
  const withoutRegionsRow = await rowOf('get, one; regions not named', getAtOne);
  for (const [node, region] of Object.entries(regions))
    await runAdminCommand(near, { op: 'setNode', node, region }, operationTimeoutMs);
  await runAdminCommand(near, { op: 'settings', set: { leaderRegions: [regions.n1] } }, operationTimeoutMs);
  for (const client of [near, far]) {
    const poll = async (): Promise<void> => {
      const { map } = await client.map();
      if (map.shards.some((_, index) => preferredLeaderOf(map, index) !== 'n1'))
        throw new NotYet('some are to be led elsewhere');
    };
    await measuredCluster.waitUntil(`all shards are to be led in ${regions.n1}`, poll, 100);
  }
  await measuredCluster.waitUntilSettled(near);
  const rows: Row[] = [];
  for (const [operation, operate] of Object.entries(operations)) rows.push(await rowOf(operation, operate));
  return [...rows, withoutRegionsRow];
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { measuredCluster, options } = context;
  const brokers = await BrokerCluster.startProxied();
  measuredCluster.abortSignal.addEventListener('abort', () => void brokers.stop());
  const clients: RingraftClient[] = [];
  try {
    await brokers.untilFullyConnected();
    const urls = brokers.config.hosts.map(({ address, clientPort }) => `nats://${address}:${clientPort}`);
    for (const [nodeA, nodeB] of [
      ['n1', 'n2'],
      ['n1', 'n3'],
      ['n2', 'n3'],
    ] as const) {
      await brokers.control.inject({
        id: `${nodeA}-${nodeB}`,
        ...flaky(nodeA, nodeB, { delayMs: options['round-trip-ms'] / 2 }),
      });
    }
    for (const [index, id] of measuredCluster.nodeIds.entries())
      measuredCluster.start(id, ['--nats', urls[index] as string]);
    for (const url of urls.slice(0, 2)) {
      const connect = async (): Promise<RingraftClient> => {
        const bus = await connectNats({ servers: [url], name: 'measure' }, ['client']);
        return connectClient(bus, { cluster: 'test', timeoutMs: operationTimeoutMs, ownsBus: true });
      };
      clients.push(await measuredCluster.waitUntil('a node answers', connect, 100));
    }
    const [near, far] = clients as [RingraftClient, RingraftClient];
    await measuredCluster.waitUntilSettled(near);
    const rows = await measureWith(context, near, far);
    const section = {
      title: `${options['round-trip-ms']} ms there and back between regions; users in the region of the leaders, and in another`,
      columns: ['', 'BESIDE p50', 'p99', 'ELSEWHERE p50', 'p99'],
      rows: rows.map((row) => [
        row.operation,
        ...[row.near, row.far].flatMap(({ p50, p99 }) => [formatMs(p50), formatMs(p99)]),
      ]),
    };
    return { sections: [section], stats: { rows } };
  } finally {
    for (const client of clients) await client.close();
    // Stop the nodes before their servers, or they would log errors.
    if (!measuredCluster.isAborted)
      await Promise.all(
        measuredCluster.nodeIds
          .filter((id) => measuredCluster.cluster.pidOf(id) !== undefined)
          .map((id) => measuredCluster.stopCleanly(id)),
      );
    await brokers.stop();
  }
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'regions',
  summary: 'puts and gets in a cluster of three regions, near the leaders and far from them',
  optionSpecs,
  clusterOptionsOf: () => ({ settings: { buckets: [{ name: bucket, id: 1 }, leaderlessBucket] } }),
  measure,
};
runProgram(program);
