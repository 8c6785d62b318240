/**
 * Goal: nodes that keep the guarantees of leaderless buckets pass a run, and nodes that occasionally break one are
 * caught. Method: whole runs on fake nodes that share one in-memory state, on a virtual clock.
 */
import test from '#ava';
import { seededRandom } from '../../../../src/base/index.js';
import { isReadKind, type Operation, OperationKind } from '../../../../src/protocol/wire/index.js';
import { ShardKeys } from '../../../../src/tools/checker/index.js';
import { startFixture } from '../../../support/fakes/client-fixture.js';
import { refusal, type ScriptVerdict } from '../../../support/fakes/fake-cluster.js';
import { FakeLeaderless } from '../../../support/fakes/fake-leaderless.js';
import { hangGuardLimits, hangGuardMs } from '../../chaos/index.js';
import {
  type LeaderlessBucketName,
  LeaderlessRun,
  leaderlessBucketNames,
  mergeKindByBucket,
} from '../../chaos/leaderless/index.js';

type Ways = {
  /** Applies the operation correctly. */
  readonly carryOut: () => ScriptVerdict;
  /** Returns a plausible response, but applies the operation only to a shadow cluster. */
  readonly pretend: () => ScriptVerdict;
};
type Node = (operation: Operation, nth: number, ways: Ways) => ScriptVerdict;

const honest: Node = (_, __, { carryOut }) => carryOut();

/** The fake nodes' contexts cover more than was seen. That matters only for siblings, so that bucket is omitted. */
const names = leaderlessBucketNames.filter((name) => name !== 'carts');

async function startOn(node: Node) {
  const { client, cluster, clock } = await startFixture({ nodes: 3, timeoutMs: 1000 });
  new FakeLeaderless(cluster);
  const shadow = new FakeLeaderless((await startFixture()).cluster);
  const { map, script } = cluster;
  const nameOf = new Map<string | undefined, LeaderlessBucketName>(
    leaderlessBucketNames.map((name) => [mergeKindByBucket[name], name]),
  );
  const buckets = map.buckets.map((bucket) => ({ ...bucket, name: nameOf.get(bucket.merging?.kind) ?? bucket.name }));
  cluster.map = { ...map, epoch: map.epoch + 1, buckets };
  let writes = 0;
  let isBegun = false;
  cluster.script = (operation, id) => {
    const carryOut = (): ScriptVerdict => script(operation, id);
    if (!isBegun || isReadKind(operation.kind)) return carryOut();
    return node(operation, ++writes, { carryOut, pretend: () => shadow.respond(operation) });
  };
  await clock.until(client.map());
  const random = seededRandom(1);
  const run = new LeaderlessRun({
    clock,
    limits: hangGuardLimits,
    newRandom: () => seededRandom(random.nextU32()),
    names,
    hosts: cluster.nodes,
    shards: new ShardKeys(cluster.map, 'test'),
    perSecond: 8,
    connect: async () => client,
    record: () => {},
    onViolation: () => {},
  });
  await clock.until(run.start());
  isBegun = true;
  return { run, clock, cluster };
}

async function runOn(node: Node) {
  const { run, clock } = await startOn(node);
  await clock.advance(25_000);
  await clock.until(run.stop());
  return clock.until(run.finish(), 600_000);
}

test('correct nodes pass', async (t) => {
  const { found, workloads, answered, incrementsAnswered, isAnsweredEnough } = await runOn(honest);
  t.deepEqual(found, []);
  t.true(workloads.every(({ ok, keysJudged }) => ok > 100 && keysJudged >= 6));
  t.true(answered.asked > 500 && incrementsAnswered.asked > 100);
  t.is(answered.answered, answered.asked);
  t.true(isAnsweredEnough);
});

// In a last-write-wins bucket only the loss of a key's last write is detectable, and these runs have too few keys to
// rely on that.
const workloadsIn = (found: readonly { readonly workload: string }[]): readonly string[] =>
  [...new Set(found.map(({ workload }) => workload))].filter((name) => name !== 'profiles').sort();

test('writes that are acknowledged but not applied are detected', async (t) => {
  const { found } = await runOn((_, nth, { carryOut, pretend }) => (nth % 20 === 0 ? pretend() : carryOut()));
  t.deepEqual(workloadsIn(found), ['likes', 'tags']);
});

test('an increment that is applied twice is detected', async (t) => {
  const { found } = await runOn(({ kind }, nth, { carryOut }) => {
    if (nth % 20 === 0 && kind === OperationKind.Increment) carryOut();
    return carryOut();
  });
  t.true(found.length > 0 && found.every(({ workload }) => workload === 'likes'));
});

test('a write that is applied although it was reported as failed is detected', async (t) => {
  const { found } = await runOn(({ requestId }, nth, { carryOut }) => {
    const verdict = carryOut();
    return nth % 20 === 0 ? refusal(requestId, 'TOO_LARGE') : verdict;
  });
  t.deepEqual(workloadsIn(found), ['likes', 'tags']);
});

for (const [what, isRefused] of [
  ['writes', (kind: Operation['kind']) => !isReadKind(kind)],
  ['reads', isReadKind],
] as const) {
  test(`a fault waits for ${what} that complete a minute late, and reports those that never do`, async (t) => {
    const { run, clock, cluster } = await startOn(honest);
    await clock.until(run.stop());
    const { script } = cluster;
    let servedFromMs = clock.nowMs() + 60_000;
    cluster.script = (operation, id) =>
      isRefused(operation.kind) && clock.nowMs() < servedFromMs ? 'lost' : script(operation, id);
    t.is(await clock.until(run.waitUntilServed(), 2 * hangGuardMs), undefined);
    t.true(clock.nowMs() >= servedFromMs);
    servedFromMs = Number.POSITIVE_INFINITY;
    const unserved = await clock.until(run.waitUntilServed(), 2 * hangGuardMs);
    t.regex(unserved ?? '', /^n1 gets no answer from shard \d+ of the leaderless bucket profiles \(\w+: /);
    // A host without its nats-server reaches no node, so nothing is expected of it.
    for (const host of cluster.nodes) run.onHostDisconnected(host);
    t.is(await clock.until(run.waitUntilServed()), undefined);
  });
}

test('one failed write in a hundred misses the availability target', async (t) => {
  const { found, isAnsweredEnough } = await runOn(({ requestId }, nth, { carryOut }) =>
    nth % 100 === 0 ? refusal(requestId, 'TOO_LARGE') : carryOut(),
  );
  t.deepEqual(found, []);
  t.false(isAnsweredEnough);
});
