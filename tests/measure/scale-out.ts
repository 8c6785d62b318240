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
import { inPieces, numberedKey } from '../../src/tools/load-generator/index.js';
import { allocatorSettings } from '../../src/tools/local-cluster/processes.js';
import { rounded } from './figures.js';
import { type MeshServer, meshConfigs, messagesOf, withMesh } from './nats-mesh.js';
import type { OptionValues } from './options.js';
import { checkProcessorTime, threadSeconds } from './processor-time.js';
import { bucket, type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';

const specs = {
  direct: {
    default: 0,
    least: 0,
    describe: '1: use the direct client, which sends to leaders, instead of plain NATS requests',
  },
  nodes: { defaults: [3, 6, 12], least: 3, describe: 'cluster sizes, one after another' },
  shards: { default: 48, least: 1, describe: 'number of shards, the same for every size' },
  rate: { default: 600, least: 1, describe: 'requests per second; the largest cluster must keep up' },
  seconds: { default: 6, least: 1, describe: 'duration of each load' },
  'warm-up': { default: 3000, least: 0, describe: 'puts and gets for each node, until V8 has compiled the hot code' },
};
type Options = OptionValues<typeof specs>;

const keys = 5000;
const value = Buffer.alloc(256, 'v');
const computedNodes = 100;
const tickMs = 2;
const kinds = ['get', 'put'] as const;
type Kind = (typeof kinds)[number];

const costNames = ['nodeMicros', 'nodeMessages', 'serverMicros', 'serverMessages'] as const;
/** A node's messages are those of its NATS connections. A server's include those of routes and applications. */
type Cost = Readonly<Record<(typeof costNames)[number], number>>;
/** `whole` divides all that a process does by the operations. `marginal` is what one more operation adds. */
type Costs = { readonly whole: Cost; readonly marginal: Cost };
type Size = { readonly nodes: number } & Readonly<Record<Kind, Costs>>;

const costBy = (figure: (name: keyof Cost) => number): Cost =>
  Object.fromEntries(costNames.map((name) => [name, figure(name)])) as Cost;

type Door = { get(key: string): Promise<Uint8Array>; put(key: string): Promise<unknown>; close(): Promise<void> };

async function plainDoor(url: string): Promise<Door> {
  const connection = await connect({ servers: url, name: 'application' });
  const ask = async (kind: Kind, key: string, payload?: Buffer): Promise<Uint8Array> => {
    const { headers, data } = await connection.request(`kv.${kind}.${bucket}.${key}`, payload, {
      timeout: operationTimeoutMs,
    });
    if (headers?.has('Nats-Service-Error')) throw new Error(headers.get('Nats-Service-Error'));
    return data;
  };
  return { get: (key) => ask('get', key), put: (key) => ask('put', key, value), close: () => connection.close() };
}

async function directDoor(url: string): Promise<Door> {
  const bus = await connectNats({ servers: [url], name: 'application' }, ['client']);
  const client = await connectClient(bus, { cluster: 'test', timeoutMs: operationTimeoutMs, ownsBus: true });
  return {
    get: async (key) => (await client.get(bucket, key))?.value ?? new Uint8Array(),
    put: (key) => client.put(bucket, key, value),
    close: () => client.close(),
  };
}

/** Starts operations at a fixed rate, whether or not earlier ones have ended. */
async function atRate(rate: number, seconds: number, operation: (at: number) => Promise<void>): Promise<void> {
  const started: Promise<void>[] = [];
  const beganMs = performance.now();
  while (started.length < rate * seconds) {
    const due = Math.min(rate * seconds, (rate * (performance.now() - beganMs)) / 1000);
    while (started.length < due) started.push(operation(started.length));
    await sleep(tickMs);
  }
  await Promise.all(started);
}

async function measureSize(stage: Stage<Options>, servers: readonly MeshServer[]): Promise<Size> {
  const { options, measured, violations, say } = stage;
  const { nodeIds } = measured;
  for (const [at, id] of nodeIds.entries()) measured.start(id, ['--nats', servers[at]?.url ?? '']);
  const admin = await measured.until('a node answers', () => measured.cluster.client(operationTimeoutMs), 50);
  await measured.untilSettled(admin);
  await admin.close();
  const applications = await Promise.all(servers.map(({ url }) => (options.direct ? directDoor(url) : plainDoor(url))));
  const request = async (kind: Kind, at: number): Promise<void> => {
    const application = applications[Math.floor(Math.random() * applications.length)] as Door;
    const key = numberedKey('data', at % keys);
    try {
      if (kind === 'put') await application.put(key);
      else if (!value.equals(await application.get(key))) violations.add(`${key} has another value`);
    } catch (error) {
      violations.add(`${kind} ${key}: ${error}`);
    }
  };
  const totals = (): Promise<Cost[]> =>
    Promise.all(
      servers.map(async (server, at) => ({
        nodeMicros: 1e6 * threadSeconds(measured.pidOf(nodeIds[at] as string)),
        serverMicros: 1e6 * threadSeconds(server.pid),
        ...(await messagesOf(server, 'application')),
      })),
    );
  /** The cost per second on each machine. */
  const during = async (work: () => Promise<unknown>): Promise<Cost[]> => {
    const [before, beganMs] = [await totals(), performance.now()];
    await work();
    const [after, seconds] = [await totals(), (performance.now() - beganMs) / 1000];
    if (seconds > 1.1 * options.seconds) violations.add(`${nodeIds.length} nodes did not keep up with the load`);
    return after.map((cost, at) => costBy((name) => (cost[name] - (before[at] as Cost)[name]) / seconds));
  };
  try {
    const count = Math.max(keys, options['warm-up'] * nodeIds.length);
    for (const kind of ['put', 'get'] as const)
      await inPieces({ count, perPiece: 1, atOnce: 256 }, (at) => request(kind, at));
    const load = (kind: Kind, rate: number) => during(() => atRate(rate, options.seconds, (at) => request(kind, at)));
    const costsOf = async (kind: Kind): Promise<Costs> => {
      const lightRate = options.rate / 4;
      const [light, full] = [await load(kind, lightRate), await load(kind, options.rate)];
      const added = (name: keyof Cost) => full.map((cost, at) => cost[name] - (light[at] as Cost)[name]);
      return {
        whole: costBy((name) => Math.max(...full.map((cost) => cost[name])) / options.rate),
        marginal: costBy((name) => Math.max(...added(name)) / (options.rate - lightRate)),
      };
    };
    const size = { nodes: nodeIds.length, get: await costsOf('get'), put: await costsOf('put') };
    say(JSON.stringify(size, (_, each) => (typeof each === 'number' ? rounded(each, 2) : each)));
    return size;
  } finally {
    await Promise.all(applications.map((application) => application.close()));
  }
}

/**
 * Extrapolates the marginal cost from the two largest sizes. An operation costs the whole cluster more as it grows, because the node that
 * receives it is less often the one that serves it: that chance is proportional to 1/n, and so is the saving.
 */
function computed(smaller: Size, larger: Size, kind: Kind): Cost {
  return costBy((name) => {
    const [few, many] = [smaller, larger].map((size) => size.nodes * size[kind].marginal[name]) as [number, number];
    const saving = Math.max(0, (many - few) / (1 / smaller.nodes - 1 / larger.nodes));
    return (many + saving * (1 / larger.nodes - 1 / computedNodes)) / computedNodes;
  });
}

function resultOf(sizes: readonly Size[], { rate }: Options): Measurement {
  const columns = ['NODES', 'NODE µs', 'NODE MESSAGES', 'SERVER µs', 'SERVER MESSAGES'];
  const row = (label: string | number, cost: Cost) => [label, ...costNames.map((name) => rounded(cost[name], 2))];
  const [smaller, larger] = sizes.slice(-2);
  const estimate = (kind: Kind) => smaller && larger && smaller.nodes < larger.nodes && computed(smaller, larger, kind);
  const sections = kinds.flatMap((kind) => {
    const far = estimate(kind);
    const rows = (which: keyof Costs) => sizes.map((size) => row(size.nodes, size[kind][which]));
    return [
      { title: `One ${kind} of ${rate} a second, on the busiest node and nats-server`, columns, rows: rows('whole') },
      {
        title: `One more ${kind}`,
        columns,
        rows: [...rows('marginal'), ...(far ? [row(`${computedNodes}, computed`, far)] : [])],
      },
    ];
  });
  return { sections, facts: { sizes, computed: { nodes: computedNodes, get: estimate('get'), put: estimate('put') } } };
}

async function measure(stage: Stage<Options>): Promise<Measurement> {
  const { options } = stage;
  checkProcessorTime();
  const sizes: Size[] = [];
  for (const nodes of [...options.nodes].sort((one, other) => one - other)) {
    const configs = await meshConfigs(nodes);
    const cluster = {
      nodes,
      shards: options.shards,
      environment: allocatorSettings,
      natsConfig: configs[0]?.text ?? '',
    };
    const measured = await stage.next(cluster);
    sizes.push(await withMesh(measured, configs, (servers) => measureSize({ ...stage, measured }, servers)));
  }
  return resultOf(sizes, options);
}

const program: Program<typeof specs> = {
  name: 'scale-out',
  summary: 'processor time and messages of a get and a put on the busiest node and nats-server, as nodes are added',
  specs,
  clusterOf: () => ({}),
  measure,
};
main(program);
