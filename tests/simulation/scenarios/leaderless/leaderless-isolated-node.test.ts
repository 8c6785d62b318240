/**
 * Goal: a partitioned node does not report a write as replicated because it was a no-op locally: other replicas may
 * hold what it should remove.
 * Method: simulated nodes, one of them isolated.
 */
import test from '#ava';
import {
  decodeMergeMetadata,
  defaultMergeRequest,
  encodeMergeRequest,
  errorCodeOf,
  type MergeKind,
  OperationKind,
  type OperationResult,
  okCode,
} from '../../../../src/protocol/wire/index.js';
import { sampled } from '../../../support/sampled.js';
import type { SimNode } from '../../world/sim-node.js';
import { LeaderlessBench } from './leaderless-bench.js';

test('removing a locally missing value reports that other replicas were not reached', async (t) => {
  const bench = await LeaderlessBench.start({ merge: 'set' });
  const [one, , alone] = bench.nodes as [SimNode, SimNode, SimNode];
  const remove = async (): Promise<{ readonly copies?: number; readonly isQuorumMissed?: boolean }> => {
    const key = Buffer.from('tags');
    const [result] = await bench.execute(alone, [{ kind: OperationKind.Remove, key, value: Buffer.from('red') }]);
    return (result && decodeMergeMetadata(result.merged)) ?? {};
  };
  t.like(await remove(), { isQuorumMissed: false });
  bench.isolate(alone);
  await bench.runFor(2000);
  await bench.execute(one, [{ kind: OperationKind.Add, key: Buffer.from('tags'), value: Buffer.from('red') }]);
  t.like(await remove(), { copies: 1, isQuorumMissed: true });
});

test('a removal whose read missed its quorum reports that, although the partition heals before it is replicated', async (t) => {
  const member = { key: Buffer.from('tags'), value: Buffer.from('red') };
  // The read goes to a replica that has just gone silent. The other replica is unreachable then, and returns while the
  // read waits.
  for (let phaseMs = 0; phaseMs < 1000; phaseMs += 1000 / sampled(20, 5)) {
    const bench = await LeaderlessBench.start({ merge: 'set' });
    const [silent, returning, alone] = bench.nodes as [SimNode, SimNode, SimNode];
    const directions = ({ id }: SimNode) => [[id, alone.id] as const, [alone.id, id] as const];
    for (const [from, to] of directions(returning)) bench.network.cutLink(from, to, 100);
    await bench.execute(alone, [{ kind: OperationKind.Add, ...member, key: Buffer.from('{k}other') }]);
    await bench.runFor(2000 + phaseMs);
    for (const [from, to] of directions(silent)) bench.network.cutLink(from, to, 60_000);
    const [added] = await bench.execute(silent, [{ kind: OperationKind.Add, ...member }]);
    const context = added && decodeMergeMetadata(added.merged)?.context;
    const merging = encodeMergeRequest({ ...defaultMergeRequest, context });
    for (const [from, to] of directions(returning)) bench.network.healLink(from, to);
    const [removed] = await bench.execute(alone, [{ kind: OperationKind.Remove, ...member, merging }]);
    const facts = removed && decodeMergeMetadata(removed.merged);
    t.true(removed?.found === true || facts?.isQuorumMissed === true, `at ${phaseMs} ms`);
  }
});

/** Writes on one side of a partition, then sends a strict write with that context to a node that can read no quorum. */
async function strictWriteApart(merge: MergeKind, first: OperationKind, second: OperationKind, hasValue = false) {
  const bench = await LeaderlessBench.start({ merge });
  const [writer, , alone] = bench.nodes as [SimNode, SimNode, SimNode];
  const key = Buffer.from('k');
  const operation = (kind: OperationKind) => ({
    kind,
    key,
    value: Buffer.from(kind === OperationKind.Delete || kind === OperationKind.Touch ? '' : '1'),
  });
  if (hasValue) await bench.execute(writer, [operation(first)]);
  await bench.runFor(500);
  bench.isolate(alone);
  await bench.execute(writer, [operation(first)]);
  const [read] = await bench.execute(writer, [{ kind: OperationKind.Get, key }]);
  const context = read && decodeMergeMetadata(read.merged)?.context;
  const merging = encodeMergeRequest({ ...defaultMergeRequest, context, isStrict: true, quorum: 1 });
  const [result] = (await bench.execute(alone, [{ ...operation(second), merging }])) as [OperationResult];
  for (const from of bench.nodes) for (const to of bench.nodes) bench.network.healLink(from.id, to.id);
  await bench.runFor(5000);
  const quorum = decodeMergeMetadata(result.merged)?.isQuorumMissed === true ? 'missed' : 'met';
  const outcome = result.code === okCode ? quorum : errorCodeOf(result.code);
  return { outcome, maybeHappened: result.maybeHappened, left: await bench.get(writer, 'k') };
}

test('a strict removal that cannot read what its context names is refused', async (t) => {
  t.deepEqual(await strictWriteApart('set', OperationKind.Add, OperationKind.Remove), {
    outcome: 'NO_QUORUM',
    maybeHappened: false,
    left: '["1"]',
  });
});

test('a strict write that takes effect without that read meets its quorum', async (t) => {
  const { Put, Delete, Increment, Add } = OperationKind;
  for (const [merge, first, second, left] of [
    ['siblings', Put, Delete, undefined],
    ['newest', Put, Delete, undefined],
    ['counter', Increment, Delete, undefined],
    ['set', Add, Add, '["1"]'],
  ] as const) {
    t.like(await strictWriteApart(merge, first, second), { outcome: 'met', left }, merge);
  }
});

test('a strict removal or touch is refused although its node has an older value', async (t) => {
  const { Add, Remove, Delete, Put, Touch } = OperationKind;
  for (const [merge, first, second] of [
    ['set', Add, Remove],
    ['set', Add, Delete],
    ['newest', Put, Touch],
  ] as const) {
    t.like(await strictWriteApart(merge, first, second, true), { outcome: 'NO_QUORUM' }, `${merge} ${second}`);
  }
});

test('a strict removal reads what its context names from other replicas, also with a read quorum of one', async (t) => {
  const bench = await LeaderlessBench.start({ merge: 'set', readQuorum: 1 });
  const [writer, , behind] = bench.nodes as [SimNode, SimNode, SimNode];
  const [key, value] = [Buffer.from('k'), Buffer.from('m')];
  bench.isolate(behind);
  await bench.execute(writer, [{ kind: OperationKind.Add, key, value }]);
  const [read] = await bench.execute(writer, [{ kind: OperationKind.Get, key }]);
  for (const from of bench.nodes) for (const to of bench.nodes) bench.network.healLink(from.id, to.id);
  const context = read && decodeMergeMetadata(read.merged)?.context;
  const merging = encodeMergeRequest({ ...defaultMergeRequest, context, isStrict: true });
  const [removed] = await bench.execute(behind, [{ kind: OperationKind.Remove, key, value, merging }]);
  await bench.runFor(5000);
  t.deepEqual([removed?.code, await bench.get(writer, 'k')], [okCode, undefined]);
});
