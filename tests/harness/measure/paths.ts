/**
 * Goal: measure how long writes pause when one nats-server, one route or the receiver fails, and how many succeed while
 * the fault lasts. Method: three nodes with leaf links on the servers of `proxied-mesh.ts`, under the load of
 * `door-load.ts`. Each fault hits the leading node, the server of its subscriptions, or a route of that server. With
 * spread leaders, the leader of the ordered bucket takes that role. Repetitions alternate routes and directions.
 */
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { highest, lowest, messageOf } from '../../../src/base/index.js';
import { connectClient, type DirectClient } from '../../../src/client/direct/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { leadingNodeOf } from '../../../src/protocol/wire/index.js';
import { resolveShardChoice } from '../../../src/tools/test-supervisor/inspector.js';
import { ProxiedMesh, type ServerName, serverNames } from '../../support/nats/proxied-mesh.js';
import { checkSettled } from '../../support/real-cluster/settled.js';
import { type OptionValues, usageError } from '../benchmarks/shared/options.js';
import { formatErrors, formatSeconds, summaryOf } from '../benchmarks/shared/statistics.js';
import { buildRootOf, kvdIn } from './cluster/builds.js';
import { NotYet } from './cluster/measured-cluster.js';
import { type Door, DoorLoad, doors, listedDoors, writeTimeoutMs } from './load/door-load.js';
import { shardTagsOf } from './load/keys.js';
import { outcomeOf, sentIn, successShareOf, type TimeWindow } from './load/pauses.js';
import { orderedBucket } from './load/request-outcomes.js';
import { bucket, type MeasurementContext, type MeasurementResult, runProgram } from './runner/program.js';
import { describeTarget, type PathFault, pathFaults, withFault } from './scenarios/path-faults.js';

const faultNames = Object.keys(pathFaults);
const allDoors = [...doors, ...listedDoors];

const optionSpecs = {
  build: { text: 'this', description: 'this, 0.6, or the directory of a built checkout' },
  leaders: { text: 'packed', choices: ['packed', 'spread'], description: 'the placement of leaders' },
  servers: { text: 'all', choices: ['all', 'pinned'], description: 'pinned: each node lists only its own server' },
  faults: { text: 'server,route,node', description: `names, or their first word: ${faultNames.join(', ')}` },
  times: { default: 10, min: 1, description: 'repetitions of each fault' },
  hold: { default: 0, min: 0, description: 'seconds before the final window; 0: until all doors have recovered' },
  shards: { default: 4, min: 1, description: 'number of shards' },
  rate: { default: 20, min: 5, description: 'writes per second at each door of each server' },
};
type Options = OptionValues<typeof optionSpecs>;
type Outcome = ReturnType<typeof outcomeOf> & { readonly door: Door; readonly server: ServerName };
type Repetition = { readonly fault: string; readonly target: string; readonly outcomes: readonly Outcome[] };

const pollMs = 250;
const maxWaitMs = 90_000;
/** A working door has responded to a write of this age. */
const responseMs = 500;
const heldWindowMs = 5000;
const shortWindowMs = 2000;
/** A fault that does no harm at first may do so when the nodes react to it. */
const minFaultMs = 4000;
const maxFaultMs = 8500;
/** Long enough for one round trip over a slow path. */
const shortGraceMs = 2500;
/** Outvoted subscriptions still get a few percent of the requests. */
const minRecoveredShare = 0.85;

function faultsOf({ faults }: Options): readonly string[] {
  return faults.split(',').flatMap((word) => {
    const names = faultNames.filter((name) => name === word || pathFaults[name]?.part === word);
    if (names.length === 0) throw usageError(`--faults ${word}: must be one of ${faultNames.join(', ')}`);
    return names;
  });
}

function recentWindow(lengthMs: number, ageMs = responseMs): TimeWindow {
  const toMs = performance.now() - ageMs;
  return { fromMs: toMs - lengthMs, toMs };
}

const formatPause = (ms: number): string => (ms === Infinity ? 'never' : formatSeconds(ms));
const formatShare = (share: number): string => `${Math.floor(100 * share + 1e-9)} %`;

function formatOutcome({ server, pauseMs, successShare, errors }: Outcome): string {
  const errorText = Object.keys(errors).length === 0 ? '' : ` (${formatErrors(errors)})`;
  return `${server} ${formatPause(pauseMs)} ${formatShare(successShare)}${errorText}`;
}

class FaultRunner {
  constructor(
    private readonly context: MeasurementContext<Options>,
    private readonly mesh: ProxiedMesh,
    private readonly client: DirectClient,
    private readonly load: DoorLoad,
    private readonly buildRoot: string,
  ) {}

  private async checkNodes(): Promise<void> {
    const { measuredCluster, options } = this.context;
    if (!(await this.mesh.areRoutesUp())) throw new NotYet('a route is down');
    const receptions = (await measuredCluster.survey(this.client)).statuses.map(({ reception }) => reception);
    // On an old nats-server, a pinned node cannot stand by.
    const mustStandBy = options.leaders === 'packed' && options.servers === 'all';
    const isDisturbed = receptions.some(
      (reception) =>
        reception?.outvoted !== undefined ||
        reception?.role === 'withdrawn' ||
        reception?.obstacle === 'receiverUnheard' ||
        reception?.obstacle === 'routeCut',
    );
    if (isDisturbed || (mustStandBy && receptions.filter((reception) => reception?.role !== 'standby').length !== 1))
      throw new NotYet(JSON.stringify(receptions));
    // A node keeps its extra subscriptions for a while after its status has stopped naming an outvoted node.
    for (const id of measuredCluster.nodeIds) {
      const [connection] = await this.mesh.connectionsOf(id);
      const subjects = connection?.subscriptions.flatMap(({ subject, qgroup }) =>
        qgroup ? `${subject} ${qgroup}` : [],
      );
      const repeatedSubject = subjects?.sort().find((subject, index) => subject === subjects[index + 1]);
      if (repeatedSubject !== undefined) throw new NotYet(`${id} still outvotes on ${repeatedSubject}`);
    }
    await checkSettled(this.client, measuredCluster.nodeIds);
  }

  private shareAt(door: Door, server: ServerName, window: TimeWindow): number {
    return successShareOf(sentIn(this.load.writesAt(door, server), window));
  }

  /** A stalled watcher is replaced, because its client would notice only after several missed heartbeats. */
  private async checkDoors(): Promise<void> {
    await sleep(responseMs);
    const window = recentWindow(responseMs, 0);
    for (const door of doors) {
      const failingServers = () => serverNames.filter((server) => this.shareAt(door, server, window) < 1);
      while (failingServers().length > 0 && performance.now() < window.toMs + shortGraceMs) await sleep(pollMs);
      const servers = failingServers();
      if (servers.length === 0) continue;
      const stalledServers = servers.filter((server) => this.shareAt(door, server, recentWindow(shortWindowMs)) === 0);
      if (door === 'watcher' && stalledServers.length > 0) {
        this.context.log(`replacing the stalled watcher at ${stalledServers.join(', ')}`);
        await Promise.all(stalledServers.map((server) => this.load.startWatcher(server)));
      }
      const writes = servers.flatMap((server) => this.load.writesAt(door, server));
      const { errors } = outcomeOf(writes, window.fromMs - writeTimeoutMs, window, window.toMs);
      throw new NotYet(
        `${door} fails or takes over ${shortGraceMs} ms at ${servers.join(', ')}: ${formatErrors(errors)}`,
      );
    }
  }

  /** Returns false, and records a violation, if the cluster does not settle. */
  async settle(): Promise<boolean> {
    const { measuredCluster, violations } = this.context;
    let lastReason = '';
    const check = async (): Promise<boolean> => {
      try {
        await this.checkNodes();
        await this.load.start();
        await this.checkDoors();
        return true;
      } catch (error) {
        if (messageOf(error) !== lastReason) this.note(`waiting: ${messageOf(error)}`);
        lastReason = messageOf(error);
        throw new NotYet(lastReason);
      }
    };
    return measuredCluster.waitUntil('the cluster has settled', check, pollMs).catch((error: unknown) => {
      if (measuredCluster.isAborted) throw error;
      violations.add(messageOf(error));
      return false;
    });
  }

  /** Writes to the timeline that `--keep` leaves beside the nodes' logs. */
  private note(text: string): void {
    const path = join(this.context.measuredCluster.cluster.directory, 'faults.log');
    appendFileSync(path, `${new Date().toISOString()} ${text}\n`);
  }

  private async waitForFinalWindow(
    serversOf: (door: Door) => readonly ServerName[],
    faultMs: number,
  ): Promise<TimeWindow> {
    const { options, measuredCluster } = this.context;
    const wait = (ms: number) => sleep(ms, undefined, { signal: measuredCluster.abortSignal });
    const isServed = (window: TimeWindow, minShare: number): boolean =>
      allDoors.every((door) => serversOf(door).every((server) => this.shareAt(door, server, window) >= minShare));
    if (options.hold > 0) {
      await wait(1000 * options.hold + heldWindowMs);
      const window = recentWindow(heldWindowMs, 0);
      while (!isServed(window, 1) && performance.now() < window.toMs + writeTimeoutMs) await wait(pollMs);
      return window;
    }
    let hadRecovered = false;
    for (await wait(minFaultMs - responseMs); ; await wait(responseMs)) {
      const window = recentWindow(shortWindowMs);
      const hasRecovered = isServed(window, minRecoveredShare);
      const isLate = performance.now() >= faultMs + maxFaultMs;
      // The first window that passes may still include the end of the pause.
      if (hasRecovered && (hadRecovered || isLate)) return window;
      if (isLate) return recentWindow(shortWindowMs, shortGraceMs);
      hadRecovered = hasRecovered;
    }
  }

  async run(name: string, index: number): Promise<Repetition> {
    const { mesh, load } = this;
    const { measuredCluster, log } = this.context;
    const fault = pathFaults[name] as PathFault;
    const { map } = await this.client.map();
    const orderedShard = resolveShardChoice(map, { bucket: orderedBucket, key: 'k' });
    const node = leadingNodeOf(map) ?? (orderedShard.replicas[0]?.nodeId as string);
    const serversOf = async (id: string) => (await mesh.connectionsOf(id)).map(({ server }) => server);
    const layout = await Promise.all(measuredCluster.nodeIds.map(async (id) => `${id} at ${(await serversOf(id))[0]}`));
    const [server] = await serversOf(node);
    if (server === undefined) throw new Error(`no connection has ${node} in its name`);
    const otherServers = serverNames.filter((other) => other !== server);
    const peer = otherServers[Math.ceil(index / 2) % 2] as ServerName;
    const target = { mesh, node, nodePid: measuredCluster.pidOf(node), server, peer, isOutbound: index % 2 === 0 };
    const servers = fault.part === 'server' ? otherServers : serverNames;
    const serversAt = (door: Door) => (listedDoors.some((listed) => listed === door) ? [server] : servers);
    const urls = serverNames.map((other) => mesh.server(other).url);
    await load.placeListedClients(server, this.buildRoot, urls, mesh.server(server).url);
    const title = `${name} #${index + 1}: ${describeTarget(fault, target)} (${node} leads; ${layout.join(', ')})`;
    const { leaderships } = measuredCluster.logs;
    const earlierLeaderships = leaderships.length;
    this.note(title);
    load.forgetWrites();
    // The proxies run in this process, so its stalls delay every path.
    const stalls = monitorEventLoopDelay({ resolution: 20 });
    stalls.enable();
    const faultMs = performance.now();
    return withFault(fault, target, async () => {
      const window = await this.waitForFinalWindow(serversAt, faultMs);
      const endedMs = performance.now();
      const outcomesAt = (door: Door): readonly Outcome[] =>
        serversAt(door).map((at) => ({
          door,
          server: at,
          ...outcomeOf(load.writesAt(door, at), faultMs, window, endedMs),
        }));
      const lines = allDoors.map(
        (door) => `\n    ${door.padEnd(19)}${outcomesAt(door).map(formatOutcome).join(' | ')}`,
      );
      const leaderChanges = leaderships.length - earlierLeaderships;
      stalls.disable();
      const times = `lasted ${formatSeconds(endedMs - faultMs)}, longest own stall ${formatSeconds(stalls.max / 1e6)}`;
      log(`${title}, ${leaderChanges} leader changes, ${times}${lines.join('')}`);
      this.note('healing');
      return { fault: name, target: describeTarget(fault, target), outcomes: allDoors.flatMap(outcomesAt) };
    });
  }
}

function resultOf({ build, leaders, servers }: Options, repetitions: readonly Repetition[]): MeasurementResult {
  const rowOf = (fault: string, door: Door) => {
    const runs = repetitions
      .filter((repetition) => repetition.fault === fault)
      .map(({ outcomes }) => outcomes.filter((outcome) => outcome.door === door));
    const pauses = (['pauseMs', 'shardPauseMs'] as const).flatMap((field) => {
      const { p50, max } = summaryOf(runs.map((outcomes) => highest(outcomes.map((outcome) => outcome[field]))));
      return [p50, max].map(formatPause);
    });
    const shares = runs.map((outcomes) => lowest(outcomes.map(({ successShare }) => successShare)));
    return [fault, door, runs.length, ...pauses, formatShare(summaryOf(shares).p50), formatShare(lowest(shares))];
  };
  const faults = [...new Set(repetitions.map(({ fault }) => fault))];
  const section = {
    title: `At the worst server that is not broken; listed clients begin at the broken one (build: ${build}, leaders: ${leaders}, servers: ${servers})`,
    columns: ['FAULT', 'DOOR', 'COUNT', 'PAUSE P50', 'MAX', 'SHARD PAUSE P50', 'MAX', 'FINAL SUCCESS P50', 'MIN'],
    rows: faults.flatMap((fault) => allDoors.map((door) => rowOf(fault, door))),
  };
  return { sections: [section], stats: { repetitions } };
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const { measuredCluster, options } = context;
  const { cluster, nodeIds } = measuredCluster;
  const plan = faultsOf(options).flatMap((name) =>
    Array.from({ length: options.times }, (_, index) => ({ name, index })),
  );
  const root = await buildRootOf(options.build);
  if (options.build !== 'this') cluster.kvd = kvdIn(root);
  measuredCluster.maxWaitMs = maxWaitMs;
  const mesh = await ProxiedMesh.start(nodeIds);
  const saveLogs = (): void => {
    for (const id of nodeIds) writeFileSync(join(cluster.directory, `${id}.log`), cluster.logOf(id));
  };
  measuredCluster.abortSignal.addEventListener('abort', saveLogs);
  measuredCluster.abortSignal.addEventListener('abort', () => void mesh.stop());
  for (const [index, id] of nodeIds.entries()) {
    const servers = options.servers === 'pinned' ? serverNames.slice(index, index + 1) : serverNames;
    measuredCluster.start(id, mesh.nodeArgsOf(id, servers));
  }
  const bus = await connectNats({ servers: serverNames.map((name) => mesh.server(name).url), name: 'survey' }, [
    'client',
  ]);
  const retry = <T>(step: () => Promise<T>) => measuredCluster.waitUntil('a node responds', step, pollMs);
  const client = await retry(() => connectClient(bus, { cluster: 'test', timeoutMs: writeTimeoutMs }));
  const load = new DoorLoad(await shardTagsOf((await retry(() => client.map())).map), 1000 / options.rate);
  for (const name of serverNames) await retry(() => load.addServer(name, mesh.server(name).url, root));
  const runner = new FaultRunner(context, mesh, client, load, root);
  const repetitions: Repetition[] = [];
  while (await runner.settle()) {
    saveLogs();
    const next = plan.shift();
    if (next === undefined) break;
    repetitions.push(await runner.run(next.name, next.index));
  }
  await load.stop();
  await client.close();
  await bus.close();
  return resultOf(options, repetitions);
}

runProgram({
  name: 'paths',
  summary: "breaks a nats-server, a route or the receiver under writes at every door; --keep keeps the nodes' logs",
  optionSpecs,
  clusterOptionsOf: ({ shards, leaders }) => ({
    shards,
    settings: {
      jetstreamDefault: true,
      management: { leaders },
      buckets: [
        { name: bucket, id: 1 },
        { name: orderedBucket, id: 2, ordered: true },
      ],
    },
  }),
  measure,
});
