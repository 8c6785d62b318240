/**
 * Goal: while the cluster may have a node without support for versions, no node is asked for them, and a purge becomes
 * a delete.
 */
import test from '#ava';
import { bucketId, isRingraftError, levelFor } from '../../../../../src/base/index.js';
import { decodeTransactionStep, OperationKind, StepKind } from '../../../../../src/protocol/wire/index.js';
import { rejectionOf, startFixture } from '../../../../support/fakes/client-fixture.js';

/**
 * The kinds of operation that nodes received, in a cluster whose newest map has this feature level. The client has not
 * seen that map.
 */
async function kindsAt(level: number) {
  const { cluster, client, clock } = await startFixture();
  await clock.until(client.put('default', 'k', 'value'));
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level };
  const kinds: number[] = [];
  cluster.script = ({ kind }) => {
    kinds.push(kind);
    return undefined;
  };
  return { client, clock, kinds };
}

test('a stale map is refreshed before versions are requested', async (t) => {
  const { client, clock, kinds } = await kindsAt(levelFor('history'));
  await clock.until(client.delete('default', 'k', { purge: true }));
  t.deepEqual(kinds, [OperationKind.Purge]);
});

test('a stale map is refreshed before versions of several keys are requested', async (t) => {
  const { client, clock, kinds } = await kindsAt(levelFor('history'));
  await clock.until(client.deleteMany('default', ['k'], { purge: true }));
  t.deepEqual(kinds, [OperationKind.Purge]);
});

test('without the feature level a purge is a delete, and there is no history to read', async (t) => {
  const { client, clock, kinds } = await kindsAt(levelFor('history') - 1);
  for (const sendRequest of [() => client.history('default', 'k'), () => client.get('default', 'k', { revision: 1 })]) {
    const error = await rejectionOf(clock, sendRequest());
    t.true(isRingraftError(error, 'CONFIG') && /feature level 6 is needed/.test(error.message));
  }
  t.true((await clock.until(client.delete('default', 'k', { purge: true }))).found);
  t.deepEqual(kinds, [OperationKind.Delete]);
});

test('in a new cluster, which gets its feature level just after it becomes writable, versions and leases wait for it', async (t) => {
  const { cluster, client, clock } = await startFixture();
  await clock.until(client.put('default', 'k', 'value'));
  const kinds: number[] = [];
  cluster.script = ({ kind }) => {
    kinds.push(kind);
    return undefined;
  };
  clock.after(1500, () => {
    cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level: levelFor('leases') };
  });
  const asked = [client.delete('default', 'k', { purge: true }), client.grant('default', '{k}', 1000)];
  await clock.until(Promise.allSettled(asked));
  t.deepEqual(kinds, [OperationKind.Purge, OperationKind.GrantLease]);
});

test('a node whose map predates transactions still asks the primary shard for the decision', async (t) => {
  const { cluster, client, clock } = await startFixture();
  await clock.until(client.put('default', 'k', 'value'));
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level: levelFor('transactions') };
  const steps: number[] = [];
  cluster.script = ({ kind, value }) => {
    steps.push(kind === OperationKind.Transaction ? decodeTransactionStep(value).kind : 0);
    return undefined;
  };
  const home = { bucketId: bucketId(1), key: Buffer.from('k') };
  const lock = { attempt: Buffer.alloc(8, 1), home, sinceMs: 0, thenPlan: null, elsePlan: null };
  await clock.until(client.homeDoor.settle(lock).catch(() => {}));
  t.deepEqual(steps.slice(0, 1), [StepKind.Abort]);
});
