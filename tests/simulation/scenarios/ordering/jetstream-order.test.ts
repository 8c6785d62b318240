/**
 * Goal: the receiver's JetStream writes take effect in arrival order or not at all, and their errors are true.
 * Method: scripted scenarios that hand un-awaited writes to the write path, under tenures that the test controls.
 */
import test, { type ExecutionContext } from '#ava';
import { emptyBytes, isRingraftError, type ShardId, toStoredKey } from '../../../../src/base/index.js';
import { fenceOperation } from '../../../../src/gateway/jetstream-api/ordering/fences.js';
import { WriteSequencer } from '../../../../src/gateway/jetstream-api/ordering/write-sequencer.js';
import type { Fence } from '../../../../src/gateway/jetstream-api/receiver/tenure.js';
import { handleWrite } from '../../../../src/gateway/jetstream-api/writes.js';
import type { Services } from '../../../../src/kvd/services.js';
import { writeOperation } from '../../../../src/protocol/calls/index.js';
import type { BusHeaders, BusMessage } from '../../../../src/protocol/transport/index.js';
import { decodeOperationBatch, encodeStamp, OperationKind, StepKind } from '../../../../src/protocol/wire/index.js';
import { alwaysFalseComparison, stepOperation } from '../../../../src/router/transactions/steps.js';
import type { SimNode } from '../../world/sim-node.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const small = { shards: 1, seeds: [1] };
const shard = 1 as ShardId;
const purge = { 'KV-Operation': 'PURGE' };

/** A revision, or an error's code and whether the write has happened. */
type Result = number | string;

const numbers = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);
const leaderOf = (s: ClusterScenario): SimNode => s.cluster.leaderOf(shard) as SimNode;

async function begin(s: ClusterScenario) {
  await s.start();
  await s.manage({ op: 'createBucket', name: 'ordered', ordered: true });
  for (const node of s.cluster.founders) await s.wait(Promise.resolve(node.services?.start()));
  const services = await leaderOf(s).services?.start();
  const { router: local, watches } = services as Services;
  const receiver = (epoch: number, router = s.client.raw.transport, admitsFromMs = 0) => {
    const fences = new Set<Fence>();
    const fencedBy: number[] = [];
    const admits = (arrivedMs: number, fence: Fence): boolean => {
      fences.add(fence);
      return arrivedMs >= admitsFromMs;
    };
    const tenure = { epoch, admits, onFenced: (other: number) => void fencedBy.push(other) };
    const writeSequencer = new WriteSequencer(router);
    const deps = { router, writeSequencer, orderedReads: watches.ordered, managesBuckets: false, domain: undefined };
    const put = async (subject: string, value: unknown, headers: BusHeaders = {}): Promise<Result> => {
      const arrival = { tenure, arrivedMs: s.world.nowMs };
      const message = {
        subject,
        payload: Buffer.from(String(value)),
        headers,
        replyTo: undefined,
        noResponders: false,
      };
      try {
        const response = await handleWrite(deps, subject, { ...message, arrival });
        return 'error' in response ? response.error.description : response.seq;
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        return `${error.code} ${error.happened}`;
      }
    };
    return { put, fences, fencedBy };
  };
  const all = (results: readonly Promise<Result>[]) => s.wait(Promise.all(results));
  const read = async (bucket: string, key: string) => (await s.wait(s.client.raw.get(bucket, key)))?.value.toString();
  return { receiver, local, all, read };
}

/** Records the batches of the scenario's client that have a stamped operation, and drops those that `passes` rejects. */
function watchStamped(s: ClusterScenario, passes: (count: number) => boolean = () => true) {
  const seen: BusMessage[] = [];
  s.cluster.network.intercept = ({ from, message }) => {
    if (from !== 'c1' || !/\.node\.n\d$/.test(message.subject)) return true;
    const isStamped = decodeOperationBatch(message.payload).operations.some(({ stamp }) => stamp !== undefined);
    return !isStamped || passes(seen.push(message));
  };
  return seen;
}

async function deliverLate(s: ClusterScenario, messages: readonly BusMessage[]): Promise<void> {
  const bus = s.cluster.network.connect('late', s.client.process);
  for (const { subject, payload } of messages) bus.publish('client', subject, payload, { replyTo: '_INBOX.late' });
  await s.runFor(500);
}

function isAscending(t: ExecutionContext, results: readonly Result[]): void {
  const revisions = results.filter((result) => typeof result === 'number');
  t.deepEqual(
    results,
    [...new Set(revisions)].sort((one, other) => one - other),
  );
}

async function split(s: ClusterScenario): Promise<void> {
  await s.manage({ op: 'split', shard, at: 2 ** 31 });
  await s.untilSettled('the shard is split');
}

for (const place of ['local', 'remote']) {
  test(
    `bursts to a ${place} leader keep their order through BUSY, lost messages, a new leader and a split`,
    clusterScenario({ ...small, limits: { maxInflightOperations: 60 } }, async (t, s) => {
      const { receiver, local, all, read } = await begin(s);
      const { put } = receiver(1, place === 'local' ? local : s.client.raw.transport);
      const { faults: weather } = s.cluster.network;
      const faults = [
        () => {},
        () => Object.assign(weather, { loss: 0.03, duplication: 0.2, reorder: 0.5, jitterMs: 2 }),
        () => {
          s.isolate([leaderOf(s).name]);
          s.world.schedule(2200, () => s.healPartitions());
        },
        () => s.sendCommand({ op: 'split', shard, at: 2 ** 31 }),
      ];
      const streams: Promise<Result>[][] = [[], [], []];
      for (const fault of faults) {
        for (const at of numbers(60)) {
          if (at === 20) fault();
          if (at % 10 === 0) await s.runFor(1);
          const headers = at % 3 === 0 ? { 'Nats-Msg-Id': `id-${streams[0]?.length}` } : {};
          for (const [n, subject] of [`ordered.k${at % 7}`, 'default.a', 'default.b'].entries())
            streams[n]?.push(put(subject, at % 25 === 0 ? 'x'.repeat(30_000) : at, headers));
        }
        await all(streams.flat());
        Object.assign(weather, { loss: 0, duplication: 0, reorder: 0, jitterMs: 0 });
      }
      for (const stream of streams) isAscending(t, await all(stream));
      t.deepEqual(await all(streams[0] ?? []), numbers(240));
      t.is(await read('default', 'a'), '60');
    }),
  );
}

test(
  'after the fence, a lone put and a burst each take one message',
  clusterScenario(small, async (t, s) => {
    const { receiver, all } = await begin(s);
    const { put } = receiver(1);
    t.deepEqual(await all([put('ordered.a', 1)]), [1]);
    const sent = watchStamped(s);
    await all([put('default.a', 1)]);
    t.is(sent.length, 1);
    isAscending(t, await all(numbers(300).map((at) => put('ordered.a', at))));
    t.is(sent.length, 2);
  }),
);

test(
  'conditions and message ids see the earlier writes, and a refused write does not stop later ones',
  clusterScenario(small, async (t, s) => {
    const { receiver, all } = await begin(s);
    const { put } = receiver(1);
    await all([put('ordered.a', 1)]);
    watchStamped(s, (count) => count > 1);
    const lost = put('ordered.a', 2);
    await s.runFor(5);
    const results = await all([
      lost,
      put('ordered.a', 3, { 'Nats-Expected-Last-Subject-Sequence': '2', 'Nats-Msg-Id': 'x' }),
      put('ordered.a', 'x'.repeat(40_000)),
      put('ordered.a', 'x'.repeat(70_000)),
      put('ordered.a', 4, { 'Nats-Expected-Last-Subject-Sequence': '2' }),
      put('ordered.a', 3, { 'Nats-Msg-Id': 'x' }),
      put('ordered.b', 5),
    ]);
    t.deepEqual(results, [2, 3, 'TOO_LARGE no', 'TOO_LARGE no', 'CONFLICT no', 3, 4]);
  }),
);

test(
  'a write that was given up does not take effect after a later one',
  clusterScenario(small, async (t, s) => {
    const { receiver, all, read } = await begin(s);
    const { put } = receiver(1);
    await all([put('default.a', 'first')]);
    const delayed = watchStamped(s, () => false);
    const results = await all([put('default.a', 'given up', { 'Nats-Msg-Id': 'x' }), receiver(2).put('default.b', 1)]);
    t.deepEqual(results, ['TIMEOUT unknown', 'TIMEOUT no']);
    watchStamped(s);
    await all([put('default.a', 'last')]);
    await deliverLate(s, delayed);
    t.is(await read('default', 'a'), 'last');
    t.is(await read('default', 'b'), undefined);
  }),
);

test(
  'a locked key delays the later writes of its ordered bucket, and no others',
  clusterScenario(small, async (t, s) => {
    const { receiver, all } = await begin(s);
    const { put } = receiver(1);
    await all([put('ordered.a', 1)]);
    const bucket = await s.client.raw.bucketNamed('ordered');
    const home = { bucketId: bucket.id, key: toStoredKey(bucket, Buffer.from('a')) };
    const step = {
      kind: StepKind.Prepare,
      attempt: Buffer.alloc(8, 1),
      home,
      comparisons: [alwaysFalseComparison(home)],
    };
    await s.wait(s.client.raw.transport.stamped.submit(stepOperation(home, step), 1000));
    const blocked = [put('ordered.a', 2), put('ordered.b', 3), put('ordered.a', 4)];
    t.deepEqual(await all([put('default.a', 1)]), [2]);
    t.deepEqual(await all(blocked), [2, 3, 4]);
  }),
);

for (const shards of [1, 4]) {
  test(
    `writes that need a uniqueness check keep their place in ${shards} shards, and are fenced`,
    clusterScenario({ ...small, shards }, async (t, s) => {
      const { receiver, local, all, read } = await begin(s);
      const index = { name: 'ordered', index: 'email' };
      await s.manage({ op: 'createIndex', ...index, on: '$.email', unique: true, onDuplicates: 'withdraw' });
      await s.runFor(4000);
      const { put } = receiver(1);
      const results = await all([
        put('ordered.a', '{"email":1}'),
        put('ordered.b', '{"email":1}'),
        put('ordered.a', '', { 'KV-Operation': 'DEL' }),
        put('ordered.b', '{"email":1}', { 'Nats-Msg-Id': 'x' }),
        put('ordered.b', '{"email":1}', { 'Nats-Msg-Id': 'x' }),
        put('ordered.c', '{}'),
      ]);
      t.deepEqual(results, [1, 'NOT_UNIQUE no', 2, 3, 3, 4]);
      const sent = watchStamped(s, (count) => count !== 2);
      const overtaken = put('ordered.c', '{"email":2}');
      await s.until(() => sent.length === 2, 1000, 'the committing step is lost');
      t.deepEqual(await all([overtaken, receiver(2, local).put('ordered.d', '{}')]), ['BUSY no', 5]);
      t.is(await read('ordered', 'c'), '{}');
    }),
  );
}

test(
  'a wildcard purge removes the earlier writes and no later one, and that of a former receiver removes nothing',
  clusterScenario(small, async (t, s) => {
    const { receiver, local, all, read } = await begin(s);
    const { put } = receiver(1);
    const results = [
      put('ordered.k.1', 1),
      put('ordered.k.2', 2),
      put('ordered.k.*', '', purge),
      put('ordered.k.2', 4),
    ];
    t.deepEqual(await all(results), [1, 2, 3, 4]);
    t.deepEqual([await read('ordered', 'k.1'), await read('ordered', 'k.2')], [undefined, '4']);
    const sent = watchStamped(s, (count) => count !== 2);
    const overtaken = put('ordered.*.2', '', purge);
    await s.until(() => sent.length === 2, 1000, 'the trim is lost');
    t.deepEqual(await all([overtaken, receiver(2, local).put('ordered.other', 5)]), ['BUSY no', 5]);
    t.is(await read('ordered', 'k.2'), '4');
  }),
);

test(
  'writes keep their order while the name of a new or replaced bucket is resolved',
  clusterScenario(small, async (t, s) => {
    const { receiver, local, all } = await begin(s);
    const { put } = receiver(1);
    t.deepEqual(await all([put('new.a', 1)]), ['NOT_FOUND no']);
    for (const _round of ['new', 'replaced']) {
      await s.wait(local.admin.manage({ op: 'createBucket', name: 'new', ordered: true }));
      const results: Promise<Result>[] = [];
      for (const at of numbers(40)) {
        results.push(put('new.a', at));
        await s.runFor(at / 10);
      }
      t.deepEqual(await all(results), numbers(40));
      await s.wait(local.admin.manage({ op: 'removeBucket', name: 'new' }));
    }
    await s.untilSettled('the bucket is removed');
    t.deepEqual(await all([put('new.a', 1), put('new.b', 1)]), ['NOT_FOUND no', 'NOT_FOUND no']);
  }),
);

test(
  'a fence reports the former writer, and holds through a split, snapshots and restarts',
  clusterScenario(small, async (t, s) => {
    const { receiver, all } = await begin(s);
    const writeAll = ({ put }: Pick<typeof former, 'put'>) => all(numbers(8).map((at) => put(`default.k${at}`, at)));
    const refused = numbers(8).map(() => 'BUSY no');
    const former = receiver(5);
    t.deepEqual(await writeAll(former), numbers(8));
    t.like([...former.fences], [{ formerEpoch: 0, idleMs: Number.POSITIVE_INFINITY }]);
    await s.runFor(2000);
    t.deepEqual(await writeAll(receiver(6, s.client.raw.transport, Number.POSITIVE_INFINITY)), refused);
    const current = receiver(7);
    t.deepEqual(await all([current.put('default.a', 1)]), [9]);
    await split(s);
    for (const node of s.cluster.founders) {
      node.crash(false);
      node.wipe();
      node.start();
      await s.runFor(500);
      await s.untilSettled('the replicas are rebuilt');
    }
    for (const node of s.cluster.founders) node.crash(true);
    for (const node of s.cluster.founders) node.start();
    await s.untilSettled('the cluster has restarted');
    for (const other of [former, receiver(6), receiver(7)]) {
      t.deepEqual(await writeAll(other), refused);
      t.deepEqual([...new Set(other.fencedBy)], [7]);
    }
    t.true((await writeAll(current)).every((result) => typeof result === 'number'));
    t.deepEqual(
      [...current.fences].map(({ formerEpoch, idleMs }) => [formerEpoch, Math.round(idleMs / 1000)]),
      [[5, 2]],
    );
  }),
);

test(
  'a malformed stamp or fence never reaches the log',
  clusterScenario(small, async (t, s) => {
    await begin(s);
    const { id: bucketId } = await s.wait(s.client.raw.bucketNamed('default'));
    const stampOf = (epoch: number) => encodeStamp({ epoch, owner: 1, sequence: 1, after: 0 });
    const fence = fenceOperation(Buffer.from('a'));
    for (const operation of [
      fence,
      { ...fence, stamp: stampOf(Number.POSITIVE_INFINITY) },
      { ...fence, stamp: stampOf(1), bucketId },
      { ...fence, stamp: stampOf(1), clientId: Buffer.alloc(8) },
      { ...writeOperation(OperationKind.Put, bucketId, 'a', emptyBytes, {}), stamp: Buffer.alloc(3) },
    ])
      await t.throwsAsync(s.wait(s.client.raw.transport.stamped.submit(operation, 1000)), { code: 'BAD_REQUEST' });
  }),
);
