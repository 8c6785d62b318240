/**
 * Goal: measure latencies in a cluster of three regions, for clients near the leaders and far from them. Method: three
 * nodes, each with its own nats-server; the fault proxy delays the traffic between the servers. One operation runs at a
 * time, on keys of all shards.
 */

import { order } from '../../src/client/admin/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { connectClient } from '../../src/client/direct/index.js';
import { connectNats } from '../../src/protocol/transport/index.js';
import { flaky } from '../../src/tools/faults/index.js';
import { BrokerCluster } from '../support/broker-cluster.js';
import { inMs, type Summary, summaryOf } from './figures.js';
import { homeOf, NotYet } from './measured-cluster.js';
import { bucket, type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';

const specs = {
  'round-trip-ms': { default: 40, least: 1, describe: 'round-trip time between any two regions' },
  operations: { default: 100, least: 1, describe: 'operations of each kind, from each location' },
};
type Options = { readonly 'round-trip-ms': number; readonly operations: number };

const regions = { n1: 'eu', n2: 'us', n3: 'asia' };
const keyCount = 32;
const value = Buffer.alloc(256, 'v');
const loose = { name: 'loose', id: 2, mode: 'leaderless', merge: 'newest', writeQuorum: 3, readQuorum: 1 };

/** Resolves with undefined where a key is missing. */
type Operate = (client: RingraftClient, key: string) => Promise<unknown>;

const getAtOne: Operate = (client, key) => client.get(bucket, key, { consistency: 'one' });
const operations: Readonly<Record<string, Operate>> = {
  put: (client, key) => client.put(bucket, key, value),
  'get, linearizable': (client, key) => client.get(bucket, key),
  'get, lease': (client, key) => client.get(bucket, key, { consistency: 'lease' }),
  'get, quorum': (client, key) => client.get(bucket, key, { consistency: 'quorum' }),
  'get, one': getAtOne,
  'get, leaderless with R=1': (client, key) => client.get(loose.name, key),
};

type Row = { readonly operation: string; readonly near: Summary; readonly far: Summary };

async function timesOf(
  { options, violations }: Stage<Options>,
  client: RingraftClient,
  operate: Operate,
): Promise<Summary> {
  const times: number[] = [];
  // The first round lets the client learn the leaders and the nearest nodes.
  for (let at = -keyCount; at < options.operations; at++) {
    const key = `key-${(at + keyCount) % keyCount}`;
    const beganMs = performance.now();
    if ((await operate(client, key)) === undefined) violations.add(`${key} is missing`);
    if (at >= 0) times.push(performance.now() - beganMs);
  }
  return summaryOf(times);
}

async function measureWith(stage: Stage<Options>, near: RingraftClient, far: RingraftClient): Promise<readonly Row[]> {
  const { measured, say } = stage;
  const rowOf = async (operation: string, operate: Operate): Promise<Row> => {
    say(operation);
    return { operation, near: await timesOf(stage, near, operate), far: await timesOf(stage, far, operate) };
  };
  const keys = Array.from({ length: keyCount }, (_, at) => `key-${at}`);
  await Promise.all(keys.flatMap((key) => [bucket, loose.name].map((name) => near.put(name, key, value))));
  await measured.untilSettled(near);
  const unnamed = await rowOf('get, one; regions not named', getAtOne);
  for (const [node, region] of Object.entries(regions))
    await order(near, { op: 'setNode', node, region }, operationTimeoutMs);
  await order(near, { op: 'settings', set: { leaderRegions: [regions.n1] } }, operationTimeoutMs);
  for (const client of [near, far]) {
    const look = async (): Promise<void> => {
      const { map } = await client.map();
      if (map.shards.some((_, at) => homeOf(map, at) !== 'n1')) throw new NotYet('some are to be led elsewhere');
    };
    await measured.until(`all shards are to be led in ${regions.n1}`, look, 100);
  }
  await measured.untilSettled(near);
  const rows: Row[] = [];
  for (const [operation, operate] of Object.entries(operations)) rows.push(await rowOf(operation, operate));
  return [...rows, unnamed];
}

async function measure(stage: Stage<Options>): Promise<Measurement> {
  const { measured, options } = stage;
  const brokers = await BrokerCluster.proxied();
  measured.givenUp.addEventListener('abort', () => void brokers.stop());
  const clients: RingraftClient[] = [];
  try {
    await brokers.untilWhole();
    const urls = brokers.config.hosts.map(({ address, clientPort }) => `nats://${address}:${clientPort}`);
    for (const [one, other] of [
      ['n1', 'n2'],
      ['n1', 'n3'],
      ['n2', 'n3'],
    ] as const) {
      await brokers.control.inject({
        id: `${one}-${other}`,
        ...flaky(one, other, { delayMs: options['round-trip-ms'] / 2 }),
      });
    }
    for (const [at, id] of measured.nodeIds.entries()) measured.start(id, ['--nats', urls[at] as string]);
    for (const url of urls.slice(0, 2)) {
      const connect = async (): Promise<RingraftClient> => {
        const bus = await connectNats({ servers: [url], name: 'measure' }, ['client']);
        return connectClient(bus, { cluster: 'test', timeoutMs: operationTimeoutMs, ownsBus: true });
      };
      clients.push(await measured.until('a node answers', connect, 100));
    }
    const [near, far] = clients as [RingraftClient, RingraftClient];
    await measured.untilSettled(near);
    const rows = await measureWith(stage, near, far);
    const section = {
      title: `${options['round-trip-ms']} ms there and back between regions; users in the region of the leaders, and in another`,
      columns: ['', 'BESIDE p50', 'p99', 'ELSEWHERE p50', 'p99'],
      rows: rows.map((row) => [
        row.operation,
        ...[row.near, row.far].flatMap(({ p50, p99 }) => [inMs(p50), inMs(p99)]),
      ]),
    };
    return { sections: [section], facts: { rows } };
  } finally {
    for (const client of clients) await client.close();
    // Stop the nodes before their servers, or they would log errors.
    if (!measured.isGivenUp)
      await Promise.all(
        measured.nodeIds.filter((id) => measured.cluster.pidOf(id) !== undefined).map((id) => measured.stopCleanly(id)),
      );
    await brokers.stop();
  }
}

const program: Program<typeof specs> = {
  name: 'regions',
  summary: 'puts and gets in a cluster of three regions, near the leaders and far from them',
  specs,
  clusterOf: () => ({ settings: { buckets: [{ name: bucket, id: 1 }, loose] } }),
  measure,
};
main(program);
