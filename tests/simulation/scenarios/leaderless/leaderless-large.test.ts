/**
 * Goal: requests for large leaderless keys take turns, keep their order, and respect their deadline. Method: simulated
 * scenarios.
 */
import test from '#ava';
import { LargeObjectAdmission, largeObjectLimits } from '../../../../src/node/leaderless/coordinator/large-objects.js';
import {
  decodeMergeMetadata,
  defaultMergeRequest,
  encodeEdit,
  encodeMergeRequest,
  errorCodeOf,
  OperationKind,
  type OperationResult,
} from '../../../../src/protocol/wire/index.js';
import { putOperation } from '../../../support/builders/put-operation.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';
import { untilReplicasConverge } from './leaderless-scenario.js';

const K = OperationKind;
const options = { isLeaderless: true, segmentBytes: 4 * 1024 * 1024 };

type Request = readonly [kind: OperationKind, bucket: string, key: string, value?: string | Buffer];

/** Sends the requests in one batch. Returns their results in the order of arrival; `requestId` is the position of the request. */
async function askAll(
  s: Scenario,
  node: SimNode,
  requests: readonly Request[],
  leftMs = 0,
): Promise<OperationResult[]> {
  const operations = requests.map(([kind, bucket, key, value = ''], requestId) => {
    const bucketId = s.map.buckets.find(({ name }) => name === bucket)?.id;
    if (bucketId === undefined) throw new Error(`there is no bucket ${bucket}`);
    // A strict read fails without its quorum. A strict delete would read first, and later writes would pass it.
    const merging = encodeMergeRequest({ ...defaultMergeRequest, isStrict: kind === K.Exists });
    return putOperation({
      requestId,
      kind,
      bucketId,
      key: Buffer.from(key),
      value: Buffer.from(value),
      sequence: 0,
      merging,
    });
  });
  const answered: OperationResult[] = [];
  const { process, host } = node;
  process?.run(() => {
    const notAfterMs = leftMs === 0 ? 0 : process.clock.wallMs() + leftMs;
    const batch = { clientId: 'scenario', ackedBelow: 0, mapEpoch: s.map.epoch, notAfterMs, operations };
    host?.localChannel.take(batch, ({ results }) => answered.push(...results));
  });
  await s.until(() => answered.length === requests.length, 5000, `${node.id} answers`);
  return answered;
}

const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at));
const outcomeOf = ({ code }: OperationResult): string => errorCodeOf(code) ?? 'done';
const countOf = (results: readonly OperationResult[], outcome: string): number =>
  results.filter((result) => outcomeOf(result) === outcome).length;

const members = encodeEdit([{ kind: K.Add, field: Buffer.alloc(0), values: times(70, (at) => Buffer.from(`m${at}`)) }]);

test(
  'a flood of requests for a large set is refused beyond the queue, and a small key does not wait for it',
  scenario(options, async (t, s) => {
    const [node] = s.nodes as [SimNode];
    await askAll(s, node, [
      [K.Edit, 'set', '{k}large', members],
      [K.Add, 'set', '{k}small', 'm'],
    ]);
    const admitted = largeObjectLimits.maxRunning + largeObjectLimits.maxWaiting;
    const flood = times(admitted + 10, (): Request => [K.Contains, 'set', '{k}large', 'm1']);
    const results = await askAll(s, node, [...flood, [K.Contains, 'set', '{k}small', 'm']]);
    t.true(countOf(results, 'BUSY') >= 10);
    t.is(countOf(results, 'BUSY') + countOf(results, 'done'), results.length);
    const done = results.filter((result) => outcomeOf(result) === 'done');
    t.true(done.length > 100 && done.every(({ found }) => found));
    t.true(done.findIndex(({ requestId }) => requestId === flood.length) <= largeObjectLimits.maxRunning);
  }),
);

test(
  'writes that wait past their deadline are not applied, and report that',
  scenario(options, async (t, s) => {
    const [node] = s.nodes as [SimNode];
    await askAll(s, node, [[K.Edit, 'set', 'large', members]]);
    const results = await askAll(
      s,
      node,
      times(1000, (at) => [K.Add, 'set', 'large', `new${at}`]),
      10,
    );
    const done = countOf(results, 'done');
    t.true(done > 0 && done < 500, `${done} were done`);
    t.is(countOf(results, 'BUSY'), 1000 - done);
    t.false(results.some(({ maybeHappened }) => maybeHappened));
    const [read] = await askAll(s, node, [[K.Get, 'set', 'large']]);
    t.is(read && decodeMergeMetadata(read.merged)?.values.length, 70 + done);
  }),
);

test(
  'a write does not overtake an earlier one that waits for the same key',
  scenario(options, async (t, s) => {
    const [node] = s.nodes as [SimNode];
    // With the simulated max_payload no single value is large.
    const isLarge = LargeObjectAdmission.prototype['isLarge'];
    LargeObjectAdmission.prototype['isLarge'] = (bytes) => bytes > 1000;
    try {
      for (const key of ['busy', 'k']) await askAll(s, node, [[K.Put, 'siblings', key, Buffer.alloc(2000)]]);
      const ahead = times(40, (): Request => [K.Touch, 'siblings', 'busy']);
      const results = await askAll(s, node, [...ahead, [K.Delete, 'siblings', 'k'], [K.Put, 'siblings', 'k', 'last']]);
      t.is(countOf(results, 'done'), 42);
    } finally {
      LargeObjectAdmission.prototype['isLarge'] = isLarge;
    }
    const [read] = await askAll(s, node, [[K.Get, 'siblings', 'k']]);
    t.is(read?.value.toString(), 'last');
  }),
);

test(
  'values that are read together all meet their quorum, though one response between nodes holds only a few',
  scenario(options, async (t, s) => {
    const [node] = s.nodes as [SimNode];
    const keys = times(24, (at) => `k${at}`);
    for (const key of keys) await askAll(s, node, [[K.Put, 'newest', key, Buffer.alloc(15_000)]]);
    await untilReplicasConverge(s);
    const results = await askAll(
      s,
      node,
      keys.map((key) => [K.Exists, 'newest', key]),
    );
    t.deepEqual(new Set(results.map((result) => `${outcomeOf(result)} ${result.found}`)), new Set(['done true']));
  }),
);

test(
  'a turn for a barely large set is followed by a pause as short as its work',
  scenario(options, async (t, s) => {
    const [node] = s.nodes as [SimNode];
    await askAll(s, node, [[K.Edit, 'set', 'large', members]]);
    const burst = times(300, (): Request => [K.Contains, 'set', 'large', 'm1']);
    t.is(countOf(await askAll(s, node, [[K.Add, 'set', 'small', 'm'], ...burst]), 'done'), 301);
  }),
);

test(
  'a busy large key does not make the new keys of its bucket wait',
  scenario(options, async (t, s) => {
    const [node] = s.nodes as [SimNode];
    await askAll(s, node, [[K.Edit, 'set', 'large', members]]);
    await askAll(
      s,
      node,
      times(20, () => [K.Contains, 'set', 'large', 'm1']),
    );
    const results = await askAll(
      s,
      node,
      times(900, (at) => [K.Add, 'set', `new${at}`, 'm']),
    );
    t.is(countOf(results, 'done'), 900);
  }),
);
