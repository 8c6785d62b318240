/**
 * Goal: measure what clients that do not retry see when the leading node dies or hands over, on this build and on release
 * 0.3. Method: three nodes with leaf links on three nats-servers, under the load of `request-probe.ts`. Each event hits the
 * node that leads the ordered bucket: in this build it leads all shards, and in 0.3 a third. An event lasts until the
 * node is back and the cluster has settled.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { highest, messageOf } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { leadingNodeOf } from '../../src/protocol/wire/index.js';
import { leafPortConfig } from '../../src/tools/local-cluster/broker-cluster.js';
import { freePorts } from '../../src/tools/local-cluster/index.js';
import { resolveShardChoice } from '../../src/tools/test-supervisor/inspector.js';
import { checkSettled } from '../support/real-cluster/settled.js';
import { releasedBuild, releases } from '../upgrade/releases.js';
import { NotYet } from './cluster/measured-cluster.js';
import { meshConfigs, withMesh } from './cluster/nats-mesh.js';
import { shardTagsOf } from './load/keys.js';
import { hasSucceeded, orderedBucket, RequestProbe, requestKinds } from './load/request-probe.js';
import type { OptionValues } from './runner/options.js';
import {
  bucket,
  type MeasurementContext,
  type MeasurementResult,
  operationTimeoutMs,
  runProgram,
} from './runner/program.js';
import { formatErrors, formatMs, summaryOf } from './runner/statistics.js';

const optionSpecs = {
  kills: { default: 20, min: 0, description: 'number of SIGKILLs' },
  stops: { default: 2, min: 0, description: 'number of planned stops' },
  drains: { default: 0, min: 0, description: 'number of drains, each onto a node that has just joined' },
  modes: {
    default: 2,
    min: 0,
    description: 'number of changes to spread leaders and back, and to receivers=all and back',
  },
  shards: { default: 16, min: 1, description: 'number of shards' },
  'interval-ms': { default: 5, min: 1, description: 'interval between two requests of one kind' },
  old: { default: 1, min: 0, description: '0: skip release 0.3' },
};
type Options = OptionValues<typeof optionSpecs>;

type BuildName = 'this build' | '0.3';
type ClusterEvent = {
  readonly name: string;
  readonly sinceMs: number;
  readonly atMs: number;
  readonly endedMs: number;
};

const pollMs = 100;
const maxWaitMs = 120_000;
/** The steady load before an event. It counts as part of the event, which may hit requests that are in flight. */
const leadInMs = 300;

/** The events on one cluster. */
class EventRunner {
  readonly events: ClusterEvent[] = [];
  private expected: { readonly isPacked: boolean; readonly hasOneReceiver: boolean };

  constructor(
    private readonly context: MeasurementContext<Options>,
    private readonly build: BuildName,
    private readonly client: RingraftClient,
    private readonly flags: readonly string[],
  ) {
    this.expected = { isPacked: build !== '0.3', hasOneReceiver: build !== '0.3' };
  }

  waitUntilSettled(): Promise<void> {
    const { measuredCluster } = this.context;
    const check = async (): Promise<void> => {
      const { map, statuses } = await measuredCluster.survey(this.client);
      if ((leadingNodeOf(map) !== undefined) !== this.expected.isPacked) throw new NotYet('the mode has not changed');
      const standbys = statuses.filter(({ reception }) => reception?.role === 'standby').length;
      if (standbys !== (this.expected.hasOneReceiver ? statuses.length - 1 : 0))
        throw new NotYet(JSON.stringify(statuses.map(({ reception }) => reception)));
      await checkSettled(this.client, measuredCluster.nodeIds).catch((error: unknown) => {
        throw new NotYet(messageOf(error));
      });
    };
    return measuredCluster.waitUntil('the cluster has settled', check, pollMs);
  }

  async run(probe: RequestProbe): Promise<void> {
    const { measuredCluster, options } = this.context;
    const restart = async (node: string): Promise<void> => {
      await measuredCluster.waitForExit(node);
      await Promise.race([measuredCluster.start(node, this.flags).servingMs, measuredCluster.waitForExit(node)]);
    };
    const changeSetting = (setting: string, isPacked: boolean, hasOneReceiver: boolean): Promise<void> => {
      this.expected = { isPacked, hasOneReceiver };
      return this.runEvent(probe, setting, () => measuredCluster.cluster.output('cluster', 'set', setting));
    };
    for (let index = 0; index < options.kills; index++)
      await this.runEvent(probe, 'kill', (node) => measuredCluster.kill(node), restart);
    for (let index = 0; index < options.stops; index++)
      await this.runEvent(probe, 'stop', (node) => measuredCluster.stopCleanly(node), restart);
    for (let index = 0; index < options.modes && this.build !== '0.3'; index++) {
      await changeSetting('leaders=spread', false, false);
      await changeSetting('leaders=packed', true, true);
      await changeSetting('receivers=all', true, false);
      await changeSetting('receivers=auto', true, true);
    }
    for (let index = 0; index < options.drains; index++)
      await this.runEvent(probe, 'drain', (node) => this.drain(node, `spare${index}`));
  }

  /** With three nodes and three replicas, a drain needs a further node. */
  private async drain(node: string, spare: string): Promise<void> {
    const { measuredCluster } = this.context;
    const { map } = await this.client.map();
    const zone = map.nodes.find(({ id }) => id === node)?.zone as string;
    await Promise.race([measuredCluster.join(spare, zone, this.flags).servingMs, measuredCluster.waitForExit(spare)]);
    await measuredCluster.cluster.output('node', 'drain', node, '--wait');
    await measuredCluster.stopCleanly(node);
    measuredCluster.forget(node);
  }

  private async runEvent(
    probe: RequestProbe,
    name: string,
    trigger: (node: string) => unknown,
    recover?: (node: string) => Promise<void>,
  ): Promise<void> {
    const { measuredCluster, log } = this.context;
    const sinceMs = this.events.at(-1)?.endedMs ?? 0;
    const { map } = await this.client.map();
    const node = resolveShardChoice(map, { bucket: orderedBucket, key: 'k' }).replicas[0]?.nodeId as string;
    await sleep(leadInMs);
    const atMs = performance.now();
    await trigger(node);
    const pollRecovery = async (): Promise<readonly number[]> => {
      const recoveryTimesMs = requestKinds.map((kind) => probe.recoveryMs(kind, atMs));
      if (!recoveryTimesMs.every(Number.isFinite)) throw new NotYet('a shard serves no requests');
      return recoveryTimesMs;
    };
    const recoveryTimesMs = await measuredCluster.waitUntil('every shard serves', pollRecovery, pollMs);
    await recover?.(node);
    await this.waitUntilSettled();
    this.events.push({ name, sinceMs, atMs, endedMs: performance.now() });
    log(`${this.build}: ${name} (${node}), served after ${recoveryTimesMs.map(formatMs).join(', ')}`);
  }
}

/** One row for each kind of event and of request. */
const rowsOf = (build: BuildName, allEvents: readonly ClusterEvent[], probe: RequestProbe) =>
  [...new Set(allEvents.map(({ name }) => name))].flatMap((event) =>
    requestKinds.map((kind) => {
      const events = allEvents.filter(({ name }) => name === event);
      const requests = probe.requests.filter(
        (request) =>
          request.kind === kind &&
          events.some(({ sinceMs, endedMs }) => request.sentMs >= sinceMs && request.sentMs < endedMs),
      );
      const errors: Record<string, number> = {};
      for (const { error } of requests) if (error !== undefined) errors[error] = (errors[error] ?? 0) + 1;
      const failoverMs = summaryOf(event === 'kill' ? events.map(({ atMs }) => probe.recoveryMs(kind, atMs)) : []);
      const slowestMs = highest(requests.filter(hasSucceeded).map(({ sentMs, endedMs }) => endedMs - sentMs));
      return { build, event, count: events.length, kind, requests: requests.length, failoverMs, slowestMs, errors };
    }),
  );

async function measureBuild(context: MeasurementContext<Options>, build: BuildName) {
  const { options, violations } = context;
  const kvd = build === '0.3' ? { kvd: (await releasedBuild(releases[2])).kvd } : {};
  const leafPorts = (await freePorts(3)).map((port) => leafPortConfig(port));
  const configs = (await meshConfigs(3)).map((config, index) => ({
    ...config,
    text: `${config.text}\n${leafPorts[index]?.text}`,
  }));
  const buckets = [
    { name: bucket, id: 1 },
    { name: orderedBucket, id: 2, ordered: true },
  ];
  const measuredCluster = await context.nextCluster({
    ...kvd,
    shards: options.shards,
    natsConfig: configs[0]?.text ?? '',
    settings: { buckets },
  });
  measuredCluster.maxWaitMs = maxWaitMs;
  return withMesh(measuredCluster, configs, async (servers) => {
    const urls = servers.map(({ url }) => url);
    const leafServers = `jetstreamLeafServers=${JSON.stringify(leafPorts.map(({ url }) => url))}`;
    const flags = ['--nats', urls.join(), '--set', 'jetstreamDefault=true', '--set', leafServers];
    const client = await measuredCluster.startAll(operationTimeoutMs, flags);
    const eventRunner = new EventRunner({ ...context, measuredCluster }, build, client, flags);
    await eventRunner.waitUntilSettled();
    const tags = await shardTagsOf((await client.map()).map);
    await Promise.all(tags.map((tag) => client.put(bucket, tag, tag)));
    const probe = await RequestProbe.start(urls, tags, options['interval-ms']);
    await eventRunner.run(probe).finally(() => probe.stop());
    for (const key of await probe.lostKeys(client))
      violations.add(`${build}: the acknowledged write of ${key} is lost`);
    return rowsOf(build, eventRunner.events, probe);
  });
}

async function measure(context: MeasurementContext<Options>): Promise<MeasurementResult> {
  const rows = await measureBuild(context, 'this build');
  for (const { event, kind, errors } of rows) {
    const isViolation = event === 'kill' ? 'NO_RESPONDERS' in errors : Object.keys(errors).length > 0;
    if (isViolation) context.violations.add(`${event}, ${kind}: ${formatErrors(errors)}`);
  }
  if (context.options.old !== 0) rows.push(...(await measureBuild(context, '0.3')));
  const section = {
    title: 'A failover lasts from the SIGKILL until every shard has served a request that was sent after it',
    columns: ['BUILD', 'EVENT', 'COUNT', 'REQUEST', 'SENT', 'FAILOVER P50', 'MAX', 'SLOWEST SUCCESS', 'ERRORS'],
    rows: rows.map(({ build, event, count, kind, requests, failoverMs, slowestMs, errors }) => [
      build,
      event,
      count,
      kind,
      requests,
      ...[failoverMs.p50, failoverMs.max, slowestMs].map(formatMs),
      formatErrors(errors),
    ]),
  };
  return { sections: [section], stats: { rows } };
}

runProgram({
  name: 'receiver',
  summary: 'kills, stops and drains the leading node under plain requests and JetStream puts; beside release 0.3',
  optionSpecs,
  clusterOptionsOf: () => ({}),
  measure,
});
