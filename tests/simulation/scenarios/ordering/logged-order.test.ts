/**
 * Goal: a leader keeps a key's batch in order and obeys key fences, whatever holds back or refuses single operations.
 * Method: a bare connection sends operations to the leader of a simulated cluster, and never retries.
 */
import test from '#ava';
import { emptyBytes, type ShardId, toStoredKey } from '../../../../src/base/index.js';
import {
  Branch,
  codeNumber,
  decodeResultBatch,
  encodeOperationBatch,
  type MapBucket,
  maxSessionReadBytes,
  maxSessionValueBytes,
  nodeOperationsSubject,
  type Operation,
  OperationKind,
  type OperationResult,
  OrderRefusal,
  okCode,
  StepKind,
  type TransactionStep,
} from '../../../../src/protocol/wire/index.js';
import { stepOperation } from '../../../../src/router/transactions/steps.js';
import { putOperation } from '../../../support/builders/put-operation.js';
import type { SimNode } from '../../world/sim-node.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

type Fields = Partial<Operation>;

const small = { shards: 1, seeds: [1] };
const { Fenced, OutOfOrder, ReadTooLarge } = OrderRefusal;
const name = { bucketId: putOperation().bucketId, key: putOperation().key };
const other = { ...name, key: Buffer.from('other') };
const attempt = Buffer.from('attempt1');
const ownId = { clientId: Buffer.from('request1'), sequence: 1 };

const put = (value: string): Fields => ({ value: Buffer.from(value) });
const append = (value: string): Fields => ({ kind: OperationKind.Append, value: Buffer.from(value) });
const get: Fields = { kind: OperationKind.LoggedGet, value: emptyBytes };
const fence: Fields = { kind: OperationKind.FenceKey, value: emptyBytes };
const write = { ...putOperation(put('t')), place: 0, maxValueBytes: 0, maxVersions: 0 };

function step(kind: StepKind, fields: Partial<TransactionStep> = {}): Fields {
  const whole = { kind, attempt, home: other, thenDo: [write], othersHold: true, notAfterMs: 2 ** 47, ...fields };
  const { value, maxOldValueBytes } = stepOperation(other, whole);
  return { kind: OperationKind.Transaction, key: other.key, value, maxOldValueBytes };
}

const finish = step(StepKind.Finish, { thenDo: [], keys: [name], branch: Branch.Then });
const codesOf = (results: readonly OperationResult[]): number[] => results.map(({ code }) => code);

async function begin(s: ClusterScenario) {
  await s.start();
  const bus = s.cluster.network.connect('bare', s.client.process);
  const replyTo = bus.newInbox();
  const waiting = new Map<number, (result: OperationResult) => void>();
  bus.subscribe('client', replyTo, ({ payload }) => {
    for (const result of decodeResultBatch(payload).results) waiting.get(result.requestId)?.(result);
  });
  let last = 1;
  let ackedBelow = 1;
  /** Sends the operations as one key's batch. Call sequence 1 is left for late writes. */
  function send(...batch: Fields[]): Promise<OperationResult[]> {
    const operations = batch.map((fields, at) => {
      const predecessor = at === 0 ? 0 : last;
      return putOperation({ requestId: ++last, sequence: last, callSequence: last, predecessor, ...fields });
    });
    const { id } = s.cluster.leaderOf(1 as ShardId) as SimNode;
    const payload = encodeOperationBatch({ clientId: '12345678', ackedBelow, mapEpoch: s.map.epoch, operations });
    bus.publish('client', nodeOperationsSubject(s.map.cluster, id), payload, { replyTo });
    return Promise.all(
      operations.map(({ requestId }) => new Promise<OperationResult>((resolve) => waiting.set(requestId, resolve))),
    );
  }
  const run = (...batch: Fields[]) => s.wait(send(...batch));
  const codes = async (...batch: Fields[]) => codesOf(await run(...batch));
  const late = async (fields: Fields) => (await codes({ ...fields, callSequence: 1 }))[0];
  const value = async () => String((await run(get))[0]?.value);
  const acknowledge = (): void => {
    ackedBelow = last + 1;
  };
  return { send, run, codes, late, value, acknowledge };
}

test(
  'a batch lands in one entry, and its reads answer like plain ones, also in an ordered bucket',
  clusterScenario(small, async (t, s) => {
    const { run, codes } = await begin(s);
    await s.manage({ op: 'createBucket', name: 'ordered', ordered: true, history: 3 });
    await s.untilSettled('the bucket is known');
    const bucket = s.map.buckets.find(({ ordered }) => ordered) as MapBucket;
    const shown = ({ code, value, revision, found, expiresAtMs, servedLevel, number }: OperationResult) => [
      code,
      String(value),
      revision,
      found,
      expiresAtMs,
      servedLevel,
      number,
    ];
    for (const where of [name, { bucketId: bucket.id, key: toStoredKey(bucket, name.key) }]) {
      for (const change of [{ ttlMs: 60_000 }, { kind: OperationKind.Delete, value: emptyBytes }]) {
        const batch = [
          ...Array.from({ length: 40 }, () => append('a')),
          change,
          get,
          { ...get, kind: OperationKind.LoggedExists },
        ];
        const results = await run(...batch.map((fields) => ({ ...fields, ...where })));
        t.is(new Set(results.map(({ appliedIndex }) => appliedIndex)).size, 1);
        const plain = await run(
          ...[OperationKind.Get, OperationKind.Exists].map((kind) => ({ ...where, kind, predecessor: 0 })),
        );
        t.deepEqual(results.slice(-2).map(shown), plain.map(shown));
      }
      await run({ ...fence, ...where });
      t.deepEqual(await codes({ ...where, callSequence: 1 }), [Fenced]);
    }
  }),
);

test(
  'a batch waits for a lock as a whole, and a fence passes the lock and stops a write that waits',
  clusterScenario(small, async (t, s) => {
    const { send, run, codes, late, value } = await begin(s);
    await run(step(StepKind.Prepare));
    const abandoned = send(put('late'));
    await s.runFor(20);
    t.deepEqual(await codes(fence), [okCode]);
    const batch = send(other, append('1'), { ...get, ...ownId }, append('2'));
    await s.runFor(20);
    t.is(await late(finish), okCode);
    t.deepEqual(codesOf(await s.wait(abandoned)), [Fenced]);
    t.is(String((await s.wait(batch))[2]?.value), 't1');
    t.is(await value(), 't12');
  }),
);

test(
  'a fence refuses request ids, lease operations and the transaction steps that write its key',
  clusterScenario(small, async (t, s) => {
    const { run, late } = await begin(s);
    const decide = step(StepKind.Decide, { requestClient: Buffer.from('request2'), requestSequence: 1 });
    await run(decide);
    await run({ ...fence, sequence: 0 });
    t.is(await late(decide), okCode, 'the request id has its outcome');
    t.is(await late(ownId), Fenced);
    for (const kind of [StepKind.Transact, StepKind.Prepare, StepKind.Decide]) t.is(await late(step(kind)), Fenced);
    t.is(await late(step(StepKind.Transact, { thenDo: [], elseDo: [write] })), Fenced);
    t.is(await late(step(StepKind.Transact, { thenDo: [{ ...write, kind: OperationKind.Get }] })), okCode);
    const lease = { key: Buffer.from('{a}lease'), value: emptyBytes, ttlMs: 60_000 };
    await run({ ...lease, ...fence }, { ...lease, kind: OperationKind.GrantLease });
    for (const kind of [OperationKind.GrantLease, OperationKind.EndLease]) t.is(await late({ ...lease, kind }), Fenced);
    t.true((await run({ ...lease, kind: OperationKind.EndLease }))[0]?.found);
  }),
);

test(
  'a batch stops behind an operation that is refused or must come again',
  clusterScenario(small, async (t, s) => {
    const { run, codes, value } = await begin(s);
    const invalid = { kind: OperationKind.Increment };
    t.deepEqual(await codes(put('1'), invalid, put('2'), put('3')), [
      okCode,
      codeNumber('BAD_REQUEST'),
      OutOfOrder,
      OutOfOrder,
    ]);
    t.deepEqual(await codes(step(StepKind.Decide, { notAfterMs: 1 }), put('4')), [okCode, OutOfOrder]);
    t.is(await value(), '1');
    t.deepEqual(await codes(step(StepKind.Transact), put('5')), [okCode, okCode]);
    await run(put('x'.repeat(maxSessionReadBytes + 1)));
    t.deepEqual(await codes(get, put('6')), [ReadTooLarge, OutOfOrder]);
    t.deepEqual(await codes({ ...get, ...ownId }, put('7')), [okCode, okCode]);
  }),
);

test(
  'a shard keeps a bounded number of bytes for the logged reads of its sessions',
  clusterScenario(small, async (t, s) => {
    const { run, codes, acknowledge } = await begin(s);
    const value = 'x'.repeat(maxSessionReadBytes);
    await run(put(value));
    const gets = Array.from({ length: 128 }, () => get);
    for (let bytes = 0; bytes < maxSessionValueBytes; bytes += gets.length * value.length) {
      t.deepEqual(new Set(await codes(...gets)), new Set([okCode]));
    }
    t.deepEqual(await codes(get, put('1')), [ReadTooLarge, OutOfOrder]);
    t.deepEqual(await codes({ ...get, ...ownId }, put('1'), get, put(value)), [okCode, okCode, okCode, okCode]);
    acknowledge();
    await run(fence);
    t.deepEqual(await codes(get, put('2')), [okCode, okCode]);
  }),
);

test(
  'a full bucket takes fences and logged reads, and its refusal does not stop a batch',
  clusterScenario(small, async (t, s) => {
    const { codes } = await begin(s);
    await s.manage({ op: 'createBucket', name: 'full', maxBytes: 65_536 });
    await s.runFor(1000);
    const bucketId = (s.map.buckets.find(({ maxBytes }) => maxBytes) as MapBucket).id;
    const large = { ...put('x'.repeat(3000)), bucketId };
    for (let at = 0; at < 30; at++) await codes({ ...large, key: Buffer.from(`k${at}`) });
    t.deepEqual(await codes({ ...fence, bucketId }, large, { ...get, bucketId }), [
      okCode,
      codeNumber('BUCKET_FULL'),
      okCode,
    ]);
  }),
);

test(
  'a transaction that recalls the outcome of another kind of write stops its batch, and not the shard',
  clusterScenario(small, async (t, s) => {
    const { run, codes, value } = await begin(s);
    await run(put('no answer'), { ...get, sequence: 100 });
    t.is((await codes({ ...step(StepKind.Transact), sequence: 100 }, put('next')))[1], OutOfOrder);
    t.is(await value(), 'no answer');
  }),
);
