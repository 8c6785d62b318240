/** Goal: while a node may be there that knows no versions, none is asked for them, and what is purged is removed. */
import test from '#ava';
import { bucketId, isRingraftError, levelFor } from '../../../../src/base/index.js';
import { decodeStep, OperationKind, StepKind } from '../../../../src/protocol/wire/index.js';
import { rejection, startFixture } from '../../../support/client-fixture.js';

/** What nodes were asked for, in a cluster whose newest map has this level; the client has not heard of that map. */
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

test('an old map is renewed before versions are asked for', async (t) => {
  const { client, clock, kinds } = await kindsAt(levelFor('history'));
  await clock.until(client.delete('default', 'k', { purge: true }));
  t.deepEqual(kinds, [OperationKind.Purge]);
});

test('of several keys as well', async (t) => {
  const { client, clock, kinds } = await kindsAt(levelFor('history'));
  await clock.until(client.deleteMany('default', ['k'], { purge: true }));
  t.deepEqual(kinds, [OperationKind.Purge]);
});

test('without the level a purge is a deletion, and there is no history to read', async (t) => {
  const { client, clock, kinds } = await kindsAt(levelFor('history') - 1);
  for (const ask of [() => client.history('default', 'k'), () => client.get('default', 'k', { revision: 1 })]) {
    const error = await rejection(clock, ask());
    t.true(isRingraftError(error, 'CONFIG') && /feature level 6 is needed/.test(error.message));
  }
  t.true((await clock.until(client.delete('default', 'k', { purge: true }))).found);
  t.deepEqual(kinds, [OperationKind.Delete]);
});

test('in a new cluster, which has its level a moment after it can be written to, versions and leases wait for it', async (t) => {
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

test('a node whose map is from before transactions asks home for the decision all the same', async (t) => {
  const { cluster, client, clock } = await startFixture();
  await clock.until(client.put('default', 'k', 'value'));
  cluster.map = { ...cluster.map, epoch: cluster.map.epoch + 1, level: levelFor('transactions') };
  const steps: number[] = [];
  cluster.script = ({ kind, value }) => {
    steps.push(kind === OperationKind.Transaction ? decodeStep(value).kind : 0);
    return undefined;
  };
  const home = { bucketId: bucketId(1), key: Buffer.from('k') };
  const lock = { attempt: Buffer.alloc(8, 1), home, sinceMs: 0, thenPlan: null, elsePlan: null };
  await clock.until(client.homeDoor.settle(lock).catch(() => {}));
  t.deepEqual(steps.slice(0, 1), [StepKind.Abort]);
});
