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
import { leafPortAt } from '../../src/tools/local-cluster/broker-cluster.js';
import { freePorts } from '../../src/tools/local-cluster/index.js';
import { shardIn } from '../../src/tools/test-supervisor/inspector.js';
import { checkSettled } from '../support/settled.js';
import { releasedBuild, releases } from '../upgrade/releases.js';
import { inMs, summaryOf } from './figures.js';
import { tagsOf } from './keys.js';
import { NotYet } from './measured-cluster.js';
import { meshConfigs, withMesh } from './nats-mesh.js';
import type { OptionValues } from './options.js';
import { bucket, type Measurement, main, operationTimeoutMs, type Stage } from './program.js';
import { hasSucceeded, orderedBucket, RequestProbe, requestKinds } from './request-probe.js';

const specs = {
  kills: { default: 20, least: 0, describe: 'number of SIGKILLs' },
  stops: { default: 2, least: 0, describe: 'number of planned stops' },
  drains: { default: 0, least: 0, describe: 'number of drains, each onto a node that has just joined' },
  modes: {
    default: 2,
    least: 0,
    describe: 'number of changes to spread leaders and back, and to receivers=all and back',
  },
  shards: { default: 16, least: 1, describe: 'number of shards' },
  'interval-ms': { default: 5, least: 1, describe: 'interval between two requests of one kind' },
  old: { default: 1, least: 0, describe: '0: skip release 0.3' },
};
type Options = OptionValues<typeof specs>;

type BuildName = 'this build' | '0.3';
type Event = { readonly name: string; readonly sinceMs: number; readonly atMs: number; readonly untilMs: number };

const pollMs = 100;
const maxWaitMs = 120_000;
/** The steady load before an event. It counts as part of the event, which may hit requests that are in flight. */
const leadInMs = 300;

/** The events on one cluster. */
class Course {
  readonly events: Event[] = [];
  private expected: { readonly isPacked: boolean; readonly hasOneReceiver: boolean };

  constructor(
    private readonly stage: Stage<Options>,
    private readonly build: BuildName,
    private readonly client: RingraftClient,
    private readonly flags: readonly string[],
  ) {
    this.expected = { isPacked: build !== '0.3', hasOneReceiver: build !== '0.3' };
  }

  untilSettled(): Promise<void> {
    const { measured } = this.stage;
    const check = async (): Promise<void> => {
      const { map, statuses } = await measured.survey(this.client);
      if ((leadingNodeOf(map) !== undefined) !== this.expected.isPacked) throw new NotYet('the mode has not changed');
      const standbys = statuses.filter(({ reception }) => reception?.role === 'standby').length;
      if (standbys !== (this.expected.hasOneReceiver ? statuses.length - 1 : 0))
        throw new NotYet(JSON.stringify(statuses.map(({ reception }) => reception)));
      await checkSettled(this.client, measured.nodeIds).catch((error: unknown) => {
        throw new NotYet(messageOf(error));
      });
    };
    return measured.until('the cluster has settled', check, pollMs);
  }

  async run(probe: RequestProbe): Promise<void> {
    const { measured, options } = this.stage;
    const restart = async (node: string): Promise<void> => {
      await measured.untilEnded(node);
      await Promise.race([measured.start(node, this.flags).servingMs, measured.untilEnded(node)]);
    };
    const set = (setting: string, isPacked: boolean, hasOneReceiver: boolean): Promise<void> => {
      this.expected = { isPacked, hasOneReceiver };
      return this.event(probe, setting, () => measured.cluster.output('cluster', 'set', setting));
    };
    for (let at = 0; at < options.kills; at++) await this.event(probe, 'kill', (node) => measured.kill(node), restart);
    for (let at = 0; at < options.stops; at++)
      await this.event(probe, 'stop', (node) => measured.stopCleanly(node), restart);
    for (let at = 0; at < options.modes && this.build !== '0.3'; at++) {
      await set('leaders=spread', false, false);
      await set('leaders=packed', true, true);
      await set('receivers=all', true, false);
      await set('receivers=auto', true, true);
    }
    for (let at = 0; at < options.drains; at++)
      await this.event(probe, 'drain', (node) => this.drain(node, `spare${at}`));
  }

  /** With three nodes and three replicas, a drain needs a further node. */
  private async drain(node: string, spare: string): Promise<void> {
    const { measured } = this.stage;
    const { map } = await this.client.map();
    const zone = map.nodes.find(({ id }) => id === node)?.zone as string;
    await Promise.race([measured.join(spare, zone, this.flags).servingMs, measured.untilEnded(spare)]);
    await measured.cluster.output('node', 'drain', node, '--wait');
    await measured.stopCleanly(node);
    measured.forget(node);
  }

  private async event(
    probe: RequestProbe,
    name: string,
    begin: (node: string) => unknown,
    end?: (node: string) => Promise<void>,
  ): Promise<void> {
    const { measured, say } = this.stage;
    const sinceMs = this.events.at(-1)?.untilMs ?? 0;
    const { map } = await this.client.map();
    const node = shardIn(map, { bucket: orderedBucket, key: 'k' }).replicas[0]?.nodeId as string;
    await sleep(leadInMs);
    const atMs = performance.now();
    await begin(node);
    const recovery = async (): Promise<readonly number[]> => {
      const times = requestKinds.map((kind) => probe.recoveryMs(kind, atMs));
      if (!times.every(Number.isFinite)) throw new NotYet('a shard serves no requests');
      return times;
    };
    const times = await measured.until('every shard serves', recovery, pollMs);
    await end?.(node);
    await this.untilSettled();
    this.events.push({ name, sinceMs, atMs, untilMs: performance.now() });
    say(`${this.build}: ${name} (${node}), served after ${times.map(inMs).join(', ')}`);
  }
}

/** One row for each kind of event and of request. */
const rowsOf = (build: BuildName, all: readonly Event[], probe: RequestProbe) =>
  [...new Set(all.map(({ name }) => name))].flatMap((event) =>
    requestKinds.map((kind) => {
      const events = all.filter(({ name }) => name === event);
      const requests = probe.requests.filter(
        (one) =>
          one.kind === kind && events.some(({ sinceMs, untilMs }) => one.sentMs >= sinceMs && one.sentMs < untilMs),
      );
      const errors: Record<string, number> = {};
      for (const { error } of requests) if (error !== undefined) errors[error] = (errors[error] ?? 0) + 1;
      const failoverMs = summaryOf(event === 'kill' ? events.map(({ atMs }) => probe.recoveryMs(kind, atMs)) : []);
      const slowestMs = highest(requests.filter(hasSucceeded).map(({ sentMs, endedMs }) => endedMs - sentMs));
      return { build, event, count: events.length, kind, requests: requests.length, failoverMs, slowestMs, errors };
    }),
  );

async function measureBuild(stage: Stage<Options>, build: BuildName) {
  const { options, violations } = stage;
  const kvd = build === '0.3' ? { kvd: (await releasedBuild(releases[2])).kvd } : {};
  const leaves = (await freePorts(3)).map((port) => leafPortAt(port));
  const configs = (await meshConfigs(3)).map((config, at) => ({
    ...config,
    text: `${config.text}\n${leaves[at]?.text}`,
  }));
  const buckets = [
    { name: bucket, id: 1 },
    { name: orderedBucket, id: 2, ordered: true },
  ];
  const measured = await stage.next({
    ...kvd,
    shards: options.shards,
    natsConfig: configs[0]?.text ?? '',
    settings: { buckets },
  });
  measured.maxWaitMs = maxWaitMs;
  return withMesh(measured, configs, async (servers) => {
    const urls = servers.map(({ url }) => url);
    const leafServers = `jetstreamLeafServers=${JSON.stringify(leaves.map(({ url }) => url))}`;
    const flags = ['--nats', urls.join(), '--set', 'jetstreamDefault=true', '--set', leafServers];
    const client = await measured.startAll(operationTimeoutMs, flags);
    const course = new Course({ ...stage, measured }, build, client, flags);
    await course.untilSettled();
    const tags = await tagsOf((await client.map()).map);
    await Promise.all(tags.map((tag) => client.put(bucket, tag, tag)));
    const probe = await RequestProbe.start(urls, tags, options['interval-ms']);
    await course.run(probe).finally(() => probe.stop());
    for (const key of await probe.lostKeys(client))
      violations.add(`${build}: the acknowledged write of ${key} is lost`);
    return rowsOf(build, course.events, probe);
  });
}

const errorsText = (errors: Readonly<Record<string, number>>): string =>
  Object.entries(errors)
    .map(([code, count]) => `${code} ${count}`)
    .join(', ') || 'none';

async function measure(stage: Stage<Options>): Promise<Measurement> {
  const rows = await measureBuild(stage, 'this build');
  for (const { event, kind, errors } of rows) {
    const isViolation = event === 'kill' ? 'NO_RESPONDERS' in errors : Object.keys(errors).length > 0;
    if (isViolation) stage.violations.add(`${event}, ${kind}: ${errorsText(errors)}`);
  }
  if (stage.options.old !== 0) rows.push(...(await measureBuild(stage, '0.3')));
  const section = {
    title: 'A failover lasts from the SIGKILL until every shard has served a request that was sent after it',
    columns: ['BUILD', 'EVENT', 'COUNT', 'REQUEST', 'SENT', 'FAILOVER P50', 'MAX', 'SLOWEST SUCCESS', 'ERRORS'],
    rows: rows.map(({ build, event, count, kind, requests, failoverMs, slowestMs, errors }) => [
      build,
      event,
      count,
      kind,
      requests,
      ...[failoverMs.p50, failoverMs.max, slowestMs].map(inMs),
      errorsText(errors),
    ]),
  };
  return { sections: [section], facts: { rows } };
}

main({
  name: 'receiver',
  summary: 'kills, stops and drains the leading node under plain requests and JetStream puts; beside release 0.3',
  specs,
  clusterOf: () => ({}),
  measure,
});
