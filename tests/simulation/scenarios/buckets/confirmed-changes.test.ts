/**
 * Goal: whatever says that a bucket or an index exists, is missing or differs has seen every confirmed change.
 * Method: only one node serves the APIs and answers requests for the map, and no change of the map reaches it.
 */
import test from '#ava';
import { connectClient, type RoutedClient } from '../../../../src/client/direct/index.js';
import { Kvm } from '../../../../src/client/nats-kv/index.js';
import type { BusMessage } from '../../../../src/protocol/transport/index.js';
import type { ManagerRequest, RequestedBucketSettings } from '../../../../src/protocol/wire/index.js';
import { describeBucket } from '../../../../src/tools/console/buckets.js';
import { kvClientOn } from '../../../support/fakes/kv-client.js';
import type { SimEndpoint } from '../../world/network.js';
import { SimLeaf } from '../../world/sim-leaf.js';
import type { SimNode } from '../../world/sim-node.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const small = { shards: 1, seeds: [1], management: { downAfterMs: 600_000 } };
const streamConfig = (history: number) => ({ max_msgs_per_subject: history });
/** Nodes use the forms of these subjects that have the cluster's id. */
const isForAnyMap = (subject: string): boolean => /^_kv\.sim\.(?:map$|node\.@)/.test(subject);
const isForManager = (subject: string): boolean => /^_kv\.sim\.(?:manager$|admin\.@)/.test(subject);
const codeOf = ({ code }: { readonly code: string }): string => code;

async function request(s: ClusterScenario, subject: string, body: object) {
  const bus = s.cluster.network.connect('c1', s.client.process);
  const replyTo = bus.newInbox();
  const { payload } = await new Promise<BusMessage>((resolve) => {
    bus.subscribe('client', replyTo, resolve);
    bus.publish('client', subject, Buffer.from(JSON.stringify(body)), { replyTo });
  });
  return JSON.parse(payload.toString());
}

async function start(s: ClusterScenario) {
  await s.start();
  await s.runFor(1000);
  const { network, founders, manager } = s.cluster;
  const leaders = s.map.shards.map(({ id }) => s.cluster.leaderOf(id));
  const node = founders.find((one) => one !== manager && !leaders.includes(one)) as SimNode;
  const connectLeaf = () => new SimLeaf(network, node.endpoint as SimEndpoint);
  await s.wait(
    Promise.resolve(node.services?.start({ jetstreamDefault: true, jetstreamManagesBuckets: true, connectLeaf })),
  );
  await s.runFor(500);
  const { process } = s.client;
  const connectBus = () => network.connect('c2', process);
  const json = (subject: string, body: object = {}) => s.wait(request(s, subject, body));
  return {
    node,
    json,
    jetstream: (subject: string, body?: object) => json(`$JS.API.${subject}`, body),
    connect: (): Promise<RoutedClient> =>
      s.wait(connectClient(connectBus(), { cluster: 'sim', clock: process.clock, random: s.world.fork() })),
    /** From now on the node keeps its map, and every request for any node's map gets that one. */
    freezeMap(): void {
      const mapInboxes = new Set<string | undefined>();
      network.intercept = ({ from, to, message: { subject, replyTo, payload } }) => {
        if (isForAnyMap(subject) && to !== node.id) return false;
        if (from === node.id && !isForManager(subject) && payload.includes('"map"')) mapInboxes.add(replyTo);
        return to !== node.id || !(subject.includes('mapchange') || mapInboxes.has(subject));
      };
    },
  };
}

const create = (name: string, settings: RequestedBucketSettings = {}): ManagerRequest => ({
  op: 'createBucket',
  name,
  ordered: true,
  ...settings,
});

test(
  'the APIs of a node whose map lags see each confirmed change',
  clusterScenario(small, async (t, s) => {
    const { node, json, jetstream, freezeMap } = await start(s);
    for (const name of ['old1', 'old2', 'old3', 'old4', 'changed']) await s.manage(create(name));
    await s.manage({ op: 'createBucket', name: 'again', mode: 'leaderless' });
    await s.runFor(500);
    freezeMap();
    const { epoch } = s.map;
    const answers: Record<string, unknown> = {};
    const errorOf = async (response: Promise<{ error?: { err_code?: number; code: unknown } }>) => {
      const { error } = await response;
      return error?.err_code ?? error?.code;
    };

    await s.manage(create('a'));
    answers.create = await errorOf(jetstream('STREAM.CREATE.KV_a', streamConfig(1)));
    await s.manage(create('b'));
    answers.createOther = await errorOf(jetstream('STREAM.CREATE.KV_b', streamConfig(2)));
    await s.manage(create('c'));
    answers.update = await errorOf(jetstream('STREAM.UPDATE.KV_c', streamConfig(2)));
    await s.manage(create('d'));
    answers.delete = await errorOf(jetstream('STREAM.DELETE.KV_d'));
    await s.manage(create('e'));
    answers.names = (await jetstream('STREAM.NAMES')).streams.includes('KV_e');
    await s.manage(create('f'));
    answers.write = await errorOf(json('$KV.f.key'));
    await s.manage(create('g'));
    answers.put = await errorOf(json('kv.put.g', { key: 'key', value: 'value' }));
    await s.manage(create('h'));
    answers.describe = (await json('kv.watch.h', { describe: true })).description.bucket?.name;
    await s.manage(create('i'));
    answers.info = await errorOf(jetstream('STREAM.INFO.KV_i'));

    await s.manage({ op: 'configureBucket', name: 'changed', history: 3 });
    answers.changed = await errorOf(jetstream('STREAM.CREATE.KV_changed', streamConfig(3)));
    await s.manage({ op: 'configureBucket', name: 'changed', history: 4 });
    answers.history = (await jetstream('STREAM.INFO.KV_changed')).config?.max_msgs_per_subject;

    await s.manage({ op: 'removeBucket', name: 'old1' });
    answers.removed = (await json('kv.watch.old1', { describe: true })).description.bucket?.name;
    await s.manage({ op: 'removeBucket', name: 'old2' });
    answers.recreate = await errorOf(jetstream('STREAM.CREATE.KV_old2', streamConfig(5)));
    await s.manage({ op: 'removeBucket', name: 'old3' });
    await s.manage(create('old3'));
    answers.successor = await errorOf(json('kv.put.old3', { key: 'key', value: 'value' }));
    await s.manage({ op: 'removeBucket', name: 'old4' });
    answers.consumers = await errorOf(jetstream('CONSUMER.NAMES.KV_old4'));
    await s.manage({ op: 'removeBucket', name: 'again' });
    await s.manage(create('again'));
    answers.otherKind = await errorOf(jetstream('STREAM.MSG.GET.KV_again', { last_by_subj: '$KV.again.key' }));

    t.is(node.host?.localMap.current.epoch, epoch, 'the node has learned nothing');
    t.deepEqual(answers, {
      create: undefined,
      createOther: 10058,
      update: undefined,
      delete: undefined,
      names: true,
      write: undefined,
      put: undefined,
      describe: 'h',
      info: undefined,
      changed: undefined,
      history: 4,
      removed: undefined,
      recreate: undefined,
      successor: undefined,
      consumers: 10059,
      otherKind: 10037,
    });
  }),
);

test(
  'a direct client that gets only old maps from nodes sees each confirmed change',
  clusterScenario(small, async (t, s) => {
    const { connect, freezeMap } = await start(s);
    await s.manage({ op: 'createBucket', name: 'again', mode: 'leaderless' });
    await s.runFor(500);
    const client = await connect();
    freezeMap();
    const answers: Record<string, unknown> = {};
    const outcomeOf = (call: Promise<unknown>) => s.wait(call.then(() => 'done', codeOf));

    await s.manage({ op: 'createBucket', name: 'a' });
    answers.put = await outcomeOf(client.put('a', 'key', '{"price":1}'));
    await s.manage({ op: 'createIndex', name: 'a', index: 'price', on: '$.price' });
    await s.runFor(1000);
    answers.find = await outcomeOf(client.findCount('a', { price: 1 }));
    await s.manage({ op: 'removeBucket', name: 'again' });
    await s.manage({ op: 'createBucket', name: 'again' });
    answers.transact = await outcomeOf(client.transact('again', { do: [{ op: 'put', key: 'key', value: 'v' }] }));
    await s.manage({ op: 'createBucket', name: 'b' });
    answers.console = await outcomeOf(describeBucket({ client, timeoutMs: 5000 } as never, { bucket: 'b' }));
    answers.missing = await outcomeOf(client.get('missing', 'key'));
    t.deepEqual(answers, { put: 'done', find: 'done', transact: 'done', console: 'done', missing: 'NOT_FOUND' });
  }),
);

test(
  'ringraft/kv lists a bucket that was just created, and creates one that was just removed',
  clusterScenario(small, async (t, s) => {
    const { freezeMap } = await start(s);
    await s.manage(create('a'));
    await s.runFor(500);
    const { process } = s.client;
    const kvm = new Kvm(kvClientOn(s.cluster.network.connect('c2', process), process.clock), { cluster: 'sim' });
    await s.wait(kvm.create('a'));
    freezeMap();
    await s.manage({ op: 'removeBucket', name: 'a' });
    await s.wait(kvm.create('a'));
    await s.manage(create('b'));
    t.deepEqual((await s.wait(kvm.list().next())).map(({ bucket }) => bucket).sort(), ['a', 'b', 'default']);
  }),
);

test(
  'a call does not take "not found" from a lookup that began before the bucket was created',
  clusterScenario(small, async (t, s) => {
    const { connect } = await start(s);
    const client = await connect();
    // The manager's response takes 10 ms, and the bucket is created while it is on its way.
    const { network } = s.cluster;
    let isAsked = false;
    network.distanceMs = (_, to) => (to === 'c2' ? 10 : 0);
    network.intercept = ({ from, message: { subject } }) => {
      isAsked ||= from === 'c2' && isForManager(subject);
      return true;
    };
    const early = client.get('a', 'early').catch(codeOf);
    await s.until(() => isAsked, 5000, 'the client asks the manager');
    await s.runFor(2);
    await s.manage(create('a'));
    const late = client.get('a', 'late').catch(codeOf);
    t.deepEqual(await s.wait(Promise.all([early, late])), ['NOT_FOUND', undefined]);
  }),
);

test(
  'without a manager, known buckets are served and described, and no bucket is called missing or different',
  clusterScenario(small, async (t, s) => {
    const { json, jetstream, connect } = await start(s);
    const client = await connect();
    await s.manage(create('a'));
    await s.runFor(500);
    s.cluster.network.intercept = ({ message }) => !isForManager(message.subject);
    t.is(await s.wait(client.put('a', 'key', 'value').then(() => 'done', codeOf)), 'done');
    t.like(await jetstream('STREAM.INFO.KV_a'), { state: { messages: 1 } });
    t.like(await jetstream('STREAM.CREATE.KV_a', streamConfig(1)), { did_create: true });
    t.true((await jetstream('STREAM.NAMES')).streams.includes('KV_a'));
    t.like(await json('kv.watch.a', { describe: true }), { description: { bucket: { name: 'a' } } });

    t.like(await jetstream('STREAM.CREATE.KV_a', streamConfig(2)), { error: { err_code: 10008 } });
    t.like(await jetstream('STREAM.INFO.KV_missing'), { error: { err_code: 10008 } });
    t.like(await json('kv.get.missing', { key: 'key' }), { error: { code: 'NO_LEADER', happened: 'no' } });
    t.is(await s.wait(client.get('missing', 'key', { timeoutMs: 600 }).catch(codeOf)), 'NO_LEADER');

    // The TypeScript client states no timeout for a description, and waits 4 s.
    const { clock } = s.client.process;
    for (const [timeout, maxMs] of [
      [{}, 3100],
      [{ timeoutMs: 600 }, 700],
    ] as const) {
      const startedMs = clock.nowMs();
      t.like(await json('kv.watch.missing', { describe: true, ...timeout }), { error: { code: 'NO_LEADER' } });
      t.true(clock.nowMs() - startedMs < maxMs);
    }
  }),
);

test(
  'a manager that has been replaced refuses no command by its old map',
  clusterScenario(small, async (t, s) => {
    await s.start();
    await s.manage({ op: 'createBucket', name: 'a' });
    const { manager } = s.cluster;
    // The manager cannot tell whether the other nodes have elected another one.
    for (const { id } of s.cluster.founders.filter((node) => node !== manager)) {
      s.network.cutLink(manager.id, id, Infinity);
      s.network.cutLink(id, manager.id, Infinity);
    }
    const commands: ManagerRequest[] = [
      { op: 'createBucket', name: 'a' },
      { op: 'removeBucket', name: 'b' },
      { op: 'configureBucket', name: 'a', history: 1 },
      { op: 'dropIndex', name: 'a', index: 'price' },
    ];
    const responses = await s.wait(Promise.all(commands.map((command) => request(s, '_kv.sim.manager', command))));
    t.deepEqual(
      responses.map(({ error }) => error?.code),
      commands.map(() => 'NOT_LEADER'),
    );
  }),
);
