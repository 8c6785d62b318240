/**
 * Goal: show that adding nodes adds throughput, on a machine with too few cores to try it. Method: clusters of several
 * sizes, with a nats-server beside each node, receive the same fixed load from applications at every server. What an
 * operation costs the busiest node and the busiest server must fall as nodes are added. Heartbeats do not
 * depend on the load, so the marginal cost is the difference to a quarter of the load.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'nats';
import { connectClient } from '../../src/client/direct/index.js';
import { connectNats } from '../../src/protocol/transport/index.js';
import { forEachChunk, numberedKey } from '../../src/tools/load-generator/index.js';
import { allocatorEnv } from '../../src/tools/local-cluster/processes.js';
import { threadCpuSeconds } from '../support/real-cluster/process-stats.js';
import { type MeshServer, meshConfigs, messageCountsOf, withMesh } from './cluster/nats-mesh.js';
import type { OptionValues } from './runner/options.js';
import { requireCpuTime } from './runner/options.js';
import {
  bucket,
  type MeasurementContext,
  type MeasurementProgram,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { roundTo } from './runner/statistics.js';

const optionSpecs = {
  direct: {
    default: 0,
    min: 0,
    description: '1: use the direct client, which sends to leaders, instead of plain NATS requests',
  },
  nodes: { defaults: [3, 6, 12], min: 3, description: 'cluster sizes, one after another' },
  shards: { default: 48, min: 1, description: 'number of shards, the same for every size' },
  rate: { default: 600, min: 1, description: 'requests per second; the largest cluster must keep up' },
  seconds: { default: 6, min: 1, description: 'duration of each load' },
  'warm-up': { default: 3000, min: 0, description: 'puts and gets for each node, until V8 has compiled the hot code' },
};
type Options = OptionValues<typeof optionSpecs>;

const keyCount = 5000;
const value = Buffer.alloc(256, 'v');
const extrapolatedNodes = 100;
const tickMs = 2;
const kinds = ['get', 'put'] as const;
type Kind = (typeof kinds)[number];

const costNames = ['nodeMicros', 'nodeMessages', 'serverMicros', 'serverMessages'] as const;
/** A node's messages are those of its NATS connections. A server's include those of routes and applications. */
type Cost = Readonly<Record<(typeof costNames)[number], number>>;
/** `whole` divides all that a process does by the operations. `marginal` is what one more operation adds. */
type Costs = { readonly whole: Cost; readonly marginal: Cost };
type SizeResult = { readonly nodes: number } & Readonly<Record<Kind, Costs>>;

const buildCost = (metricOf: (name: keyof Cost) => number): Cost =>
  Object.fromEntries(costNames.map((name) => [name, metricOf(name)])) as Cost;

type ApplicationClient = {
  get(key: string): Promise<Uint8Array>;
  put(key: string): Promise<unknown>;
  close(): Promise<void>;
};

async function connectPlain(url: string): Promise<ApplicationClient> {
  const connection = await connect({ servers: url, name: 'application' });
  const request = async (kind: Kind, key: string, payload?: Buffer): Promise<Uint8Array> => {
    const { headers, data } = await connection.request(`kv.${kind}.${bucket}.${key}`, payload, {
      timeout: operationTimeoutMs,
    });
    if (headers?.has('Nats-Service-Error')) throw new Error(headers.get('Nats-Service-Error'));
    return data;
  };
  return {
    get: (key) => request('get', key),
    put: (key) => request('put', key, value),
    close: () => connection.close(),
  };
}

async function connectDirect(url: string): Promise<ApplicationClient> {
  const bus = await connectNats({ servers: [url], name: 'application' }, ['client']);
  const client = await connectClient(bus, { cluster: 'test', timeoutMs: operationTimeoutMs, ownsBus: true });
  return {
    get: async (key) => (await client.get(bucket, key))?.value ?? new Uint8Array(),
    put: (key) => client.put(bucket, key, value),
    close: () => client.close(),
  };
}

/** Starts operations at a fixed rate, whether or not earlier ones have ended. */
async function runAtRate(rate: number, seconds: number, operation: (index: number) => Promise<void>): Promise<void> {
  const started: Promise<void>[] = [];
  const startedMs = performance.now();
  while (started.length < rate * seconds) {
    const dueCount = Math.min(rate * seconds, (rate * (performance.now() - startedMs)) / 1000);
    while (started.length < dueCount) started.push(operation(started.length));
    await sleep(tickMs);
  }
  await Promise.all(started);
}

async function measureSize(context: MeasurementContext<Options>, servers: readonly MeshServer[]): Promise<SizeResult> {
  const { options, measuredCluster, violations, log } = context;
  const { nodeIds } = measuredCluster;
  for (const [index, id] of nodeIds.entries()) measuredCluster.start(id, ['--nats', servers[index]?.url ?? '']);
  const admin = await measuredCluster.waitUntil(
    'a node answers',
    () => measuredCluster.cluster.client(operationTimeoutMs),
    50,
  );
  await measuredCluster.waitUntilSettled(admin);
  await admin.close();
  const applications = await Promise.all(
    servers.map(({ url }) => (options.direct ? connectDirect(url) : connectPlain(url))),
  );
  const request = async (kind: Kind, index: number): Promise<void> => {
    const application = applications[Math.floor(Math.random() * applications.length)] as ApplicationClient;
    const key = numberedKey('data', index % keyCount);
    try {
      if (kind === 'put') await application.put(key);
      else if (!value.equals(await application.get(key))) violations.add(`${key} has another value`);
    } catch (error) {
      violations.add(`${kind} ${key}: ${error}`);
    }
  };
  const readTotals = (): Promise<Cost[]> =>
    Promise.all(
      servers.map(async (server, index) => ({
        nodeMicros: 1e6 * threadCpuSeconds(measuredCluster.pidOf(nodeIds[index] as string)),
        serverMicros: 1e6 * threadCpuSeconds(server.pid),
        ...(await messageCountsOf(server, 'application')),
      })),
    );
  /** The cost per second on each machine. */
  const costDuring = async (task: () => Promise<unknown>): Promise<Cost[]> => {
    const [before, startedMs] = [await readTotals(), performance.now()];
    await task();
    const [after, seconds] = [await readTotals(), (performance.now() - startedMs) / 1000];
    if (seconds > 1.1 * options.seconds) violations.add(`${nodeIds.length} nodes did not keep up with the load`);
    return after.map((cost, index) => buildCost((name) => (cost[name] - (before[index] as Cost)[name]) / seconds));
  };
  try {
    const count = Math.max(keyCount, options['warm-up'] * nodeIds.length);
    for (const kind of ['put', 'get'] as const)
      await forEachChunk({ count, chunkSize: 1, concurrency: 256 }, (index) => request(kind, index));
    const load = (kind: Kind, rate: number) =>
      costDuring(() => runAtRate(rate, options.seconds, (index) => request(kind, index)));
    const costsOf = async (kind: Kind): Promise<Costs> => {
      const lightRate = options.rate / 4;
      const [lightCosts, fullCosts] = [await load(kind, lightRate), await load(kind, options.rate)];
      const addedCosts = (name: keyof Cost) =>
        fullCosts.map((cost, index) => cost[name] - (lightCosts[index] as Cost)[name]);
      return {
        whole: buildCost((name) => Math.max(...fullCosts.map((cost) => cost[name])) / options.rate),
        marginal: buildCost((name) => Math.max(...addedCosts(name)) / (options.rate - lightRate)),
      };
    };
    const size = { nodes: nodeIds.length, get: await costsOf('get'), put: await costsOf('put') };
    log(JSON.stringify(size, (_, value) => (typeof value === 'number' ? roundTo(value, 2) : value)));
    return size;
  } finally {
    await Promise.all(applications.map((application) => application.close()));
  }
}

/**
 * Extrapolates the marginal cost from the two largest sizes. An operation costs the whole cluster more as it grows, because the node that
 * receives it is less often the one that serves it: that chance is proportional to 1/n, and so is the saving.
 */
function extrapolate(smaller: SizeResult, larger: SizeResult, kind: Kind): Cost {
  return buildCost((name) => {
    const [smallerTotal, largerTotal] = [smaller, larger].map((size) => size.nodes * size[kind].marginal[name]) as [
      number,
      number,
    ];
    const saving = Math.max(0, (largerTotal - smallerTotal) / (1 / smaller.nodes - 1 / larger.nodes));
    return (largerTotal + saving * (1 / larger.nodes - 1 / extrapolatedNodes)) / extrapolatedNodes;
  });
}

function buildResult(sizes: readonly SizeResult[], { rate }: Options): MeasurementResult {
  const columns = ['NODES', 'NODE µs', 'NODE MESSAGES', 'SERVER µs', 'SERVER MESSAGES'];
  const row = (label: string | number, cost: Cost) => [label, ...costNames.map((name) => roundTo(cost[name], 2))];
  const [smaller, larger] = sizes.slice(-2);
  const estimate = (kind: Kind) =>
    smaller && larger && smaller.nodes < larger.nodes && extrapolate(smaller, larger, kind);
  const sections = kinds.flatMap((kind) => {
    const extrapolated = estimate(kind);
    const rows = (costKind: keyof Costs) => sizes.map((size) => row(size.nodes, size[kind][costKind]));
    return [
      { title: `One ${kind} of ${rate} a second, on the busiest node and nats-server`, columns, rows: rows('whole') },
      {
        title: `One more ${kind}`,
        columns,
        rows: [...rows('marginal'), ...(extrapolated ? [row(`${extrapolatedNodes}, computed`, extrapolated)] : [])],
      },
    ];
  });
  return {
    sections,
    stats: { sizes, computed: { nodes: extrapolatedNodes, get: estimate('get'), put: estimate('put') } },
  };
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { options } = context;
  requireCpuTime();
  const sizes: SizeResult[] = [];
  for (const nodes of [...options.nodes].sort((a, b) => a - b)) {
    const configs = await meshConfigs(nodes);
    const cluster = {
      nodes,
      shards: options.shards,
      environment: allocatorEnv,
      natsConfig: configs[0]?.text ?? '',
    };
    const measuredCluster = await context.nextCluster(cluster);
    sizes.push(
      await withMesh(measuredCluster, configs, (servers) => measureSize({ ...context, measuredCluster }, servers)),
    );
  }
  return buildResult(sizes, options);
}

const program: MeasurementProgram<typeof optionSpecs> = {
  name: 'scale-out',
  summary: 'processor time and messages of a get and a put on the busiest node and nats-server, as nodes are added',
  optionSpecs,
  clusterOptionsOf: () => ({}),
  measure,
};
runProgram(program);
