/**
 * Goal: in leaderless buckets a strict delete is effective, and deleted fields take no space in a map. Method:
 * simulated scenarios.
 */
import test from '#ava';
import { errorCodeOf, OperationKind } from '../../../../src/protocol/wire/index.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';
import { type LeaderlessRequestSpec, sendTo, untilReplicasConverge } from './leaderless-scenario.js';

const K = OperationKind;
const three = (s: Scenario) => s.nodes as readonly [SimNode, SimNode, SimNode];

const removals: readonly (readonly [string, OperationKind, OperationKind, string])[] = [
  ['siblings', K.Put, K.Delete, ''],
  ['counter', K.Increment, K.Delete, ''],
  ['set', K.Add, K.Remove, ''],
  ['flag', K.Enable, K.Disable, ''],
  ['map', K.Put, K.Delete, 'field'],
];

const removesUnseenValues = scenario({ isLeaderless: true }, async (t, s) => {
  const [first, second, third] = three(s);
  await untilReplicasConverge(s);
  // The third node gets only the second node's responses: no write and no anti-entropy message.
  s.network.intercept = ({ from, to, message: { subject } }) =>
    to !== third.id || (from === second.id && !subject.includes('.copies.'));
  for (const [bucket, write, removal, field] of removals) {
    const asked = { bucket, key: 'k', field, isStrict: true };
    const value = write === K.Enable ? '' : '1';
    await sendTo(s, first, { ...asked, kind: write, value });
    const { result, metadata } = await sendTo(s, third, {
      ...asked,
      kind: removal,
      value: removal === K.Remove ? value : '',
    });
    t.deepEqual([result.found, metadata?.isQuorumMissed], [true, false], `the removal in ${bucket}`);
    t.false((await sendTo(s, second, { ...asked, kind: K.Exists })).result.found, bucket);
  }
});

test('a strict removal also removes values that its node had not received', removesUnseenValues);

test.serial(
  'with the mutant strict-delete-reads-nothing, the removal finds nothing',
  findsMutant('strict-delete-reads-nothing', /^the removal in siblings/, removesUnseenValues),
);

test(
  'a strict delete that cannot read its quorum reports that nothing happened',
  scenario({ isLeaderless: true }, async (t, s) => {
    const [first, , third] = three(s);
    await sendTo(s, first, { bucket: 'strict', key: 'k', kind: K.Put, value: 'v' });
    await untilReplicasConverge(s);
    s.isolate([third.id]);
    const { result } = await sendTo(s, third, { bucket: 'strict', key: 'k', kind: K.Delete });
    t.deepEqual([errorCodeOf(result.code), result.maybeHappened], ['NO_QUORUM', false]);
    s.healPartitions();
    await untilReplicasConverge(s);
    t.true((await sendTo(s, first, { bucket: 'strict', key: 'k', kind: K.Get })).result.found);
  }),
);

const evictsTombstones = scenario({ isLeaderless: true, segmentBytes: 4 * 1024 * 1024 }, async (t, s) => {
  const [first, second, third] = three(s);
  const sendRequest = async (
    node: SimNode,
    kind: OperationKind,
    more: Partial<LeaderlessRequestSpec> = {},
  ): Promise<string> => {
    const { result } = await sendTo(s, node, { bucket: 'map', key: 'k', kind, ...more });
    if (result.code !== 0) throw new Error(result.message);
    return String(result.value);
  };
  await sendRequest(first, K.Put, { field: 'deleted', value: 'v' });
  await untilReplicasConverge(s);
  // An older write reaches the second node alone, and loses there to a write whose tombstone is going to be evicted.
  s.isolate([third.id]);
  await sendRequest(first, K.Put, { field: 'unseen', value: 'newer' });
  s.healPartitions();
  s.isolate([first.id]);
  third.clockFault.wallOffsetMs -= 200;
  await sendRequest(third, K.Put, { field: 'unseen', value: 'older' });
  s.isolate([second.id]);
  await sendRequest(first, K.Delete);
  // More than a key holds in the simulated network.
  for (let at = 0; at < 40; at++) {
    const field = String(at).padEnd(1000, '.');
    await sendRequest(first, K.Put, { field, value: 'v' });
    await sendRequest(first, K.Delete, { field });
  }
  await sendRequest(first, K.Put, { field: 'last', value: 'v' });
  s.healPartitions();
  s.isolate([second.id]);
  await s.runFor(2000);
  s.healPartitions();
  await untilReplicasConverge(s);
  for (const node of s.nodes) s.isolate([node.id]);
  const fields = new Set<string>();
  for (const node of s.nodes) fields.add(Object.keys(JSON.parse(await sendRequest(node, K.Get))).join());
  t.deepEqual([...fields], ['last'], 'the fields of the replicas');
});

test(
  'a map accepts new fields however many were deleted while a node was away, and the replicas converge',
  evictsTombstones,
);

test.serial(
  'with the mutant difference-not-announced, the replicas stay different',
  findsMutant('difference-not-announced', /^the fields of the replicas .*unseen/, evictsTombstones),
);
