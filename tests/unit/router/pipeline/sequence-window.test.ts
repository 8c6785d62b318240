/**
 * Goal: every write takes effect at most once, and nodes may forget responses below `ackedBelow`.
 * Method: fast-check drives out-of-order responses, losses and refusals; the fake nodes keep sessions as real ones do.
 */
import test from '#ava';
import { isRingraftError, type ShardId, shardId } from '../../../../src/base/index.js';
import { maxSequenceWindowSize } from '../../../../src/protocol/calls/resending/open-sequences.js';
import { SequenceWindow } from '../../../../src/router/pipeline/sequence-window.js';
import { startFixture } from '../../../support/fakes/client-fixture.js';
import { refusal, type ScriptVerdict } from '../../../support/fakes/fake-cluster.js';
import { fc } from '../../../support/fast-check.js';

test('ackedBelow is the lowest unsettled sequence of the shard, whatever the order of responses', async (t) => {
  const step = fc.record({ shard: fc.integer({ min: 1, max: 3 }), settle: fc.boolean(), pick: fc.nat() });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 400 }), (steps) => {
      const window = new SequenceWindow();
      const open = new Map([1, 2, 3].map((shard) => [shard, [] as number[]]));
      const before = new Map<number, number>();
      let taken = 0;
      for (const { shard, settle, pick } of steps) {
        const mine = open.get(shard) as number[];
        if (settle && mine.length > 0) {
          const [sequence] = mine.splice(pick % mine.length, 1);
          window.settle(shardId(shard), sequence as number);
        } else {
          const sequence = window.allocate(shardId(shard));
          if (sequence !== ++taken) return false;
          mine.push(sequence);
        }
        for (const [other, unsettled] of open) {
          const acked = window.ackedBelow(shardId(other));
          if (acked !== Math.min(taken + 1, ...unsettled)) return false;
          if (acked < (before.get(other) ?? 0)) return false;
          before.set(other, acked);
        }
      }
      return true;
    }),
    { numRuns: 300 },
  );
  t.pass();
});

test('a shard’s window is full when its oldest write is too far back, another shard’s is not', (t) => {
  const window = new SequenceWindow();
  const first = window.allocate(shardId(1));
  for (let at = 1; at < maxSequenceWindowSize; at++) window.settle(shardId(1), window.allocate(shardId(1)));
  t.false(window.hasCapacity(shardId(1)));
  t.true(window.hasCapacity(shardId(2)));
  window.settle(shardId(1), first);
  t.true(window.hasCapacity(shardId(1)));
  t.is(window.ackedBelow(shardId(1)), maxSequenceWindowSize + 1);
});

test('after the arcs change, ackedBelow of every shard waits for all earlier unsettled writes', (t) => {
  const window = new SequenceWindow();
  const [a, b, c] = [1, 2, 3].map(shardId) as [ShardId, ShardId, ShardId];
  const [first, second, third] = [window.allocate(a), window.allocate(b), window.allocate(a)];
  window.settle(a, first);
  window.onArcsChanged();
  const fourth = window.allocate(c);
  t.deepEqual(
    [a, b, c].map((shard) => window.ackedBelow(shard)),
    [second, second, second],
  );
  window.settle(b, second);
  t.is(window.ackedBelow(c), third);
  window.settle(a, third);
  t.deepEqual(
    [a, b, c].map((shard) => window.ackedBelow(shard)),
    [fourth + 1, fourth + 1, fourth],
  );
});

test('unsettled writes that a new shard may inherit count towards its window', (t) => {
  const window = new SequenceWindow();
  const [old, next] = [shardId(1), shardId(2)];
  const first = window.allocate(old);
  for (let at = 1; at < maxSequenceWindowSize - 1; at++) window.settle(old, window.allocate(old));
  window.onArcsChanged();
  t.true(window.hasCapacity(next));
  window.allocate(next);
  t.false(window.hasCapacity(next));
  window.settle(old, first);
  t.true(window.hasCapacity(next));
});

test('retried writes take effect once, and no batch carries a sequence below its ackedBelow', async (t) => {
  const verdicts = fc.array(
    fc.constantFrom('serve', 'serve', 'lost', 'unanswered', 'busy', 'notLeader', 'wrongHint', 'unknownFate'),
    { minLength: 1, maxLength: 60 },
  );
  await fc.assert(
    fc.property(verdicts, fc.integer({ min: 1, max: 1_000_000 }), async (script, clientSeed) => {
      const { clock, cluster, client } = await startFixture({ seed: clientSeed, timeoutMs: 20_000, maxInFlight: 7 });
      let at = 0;
      cluster.script = ({ requestId }): ScriptVerdict => {
        // The faults are finite: once the script runs out, every request is served.
        switch (script[at++]) {
          case 'lost':
            return 'lost';
          case 'unanswered':
            return 'unanswered';
          case 'busy':
            return refusal(requestId, 'BUSY');
          case 'notLeader':
            return refusal(requestId, 'NOT_LEADER');
          case 'wrongHint':
            return refusal(requestId, 'NOT_LEADER', { leaderHint: 'n3' });
          case 'unknownFate':
            return refusal(requestId, 'NOT_LEADER', { maybeHappened: true });
          default:
            return undefined;
        }
      };
      const puts = Array.from({ length: 30 }, (_, key) => client.put('default', `k${key}`, 'v', { ifAbsent: true }));
      await clock.until(Promise.all(puts), 120_000);
      if (new Set(cluster.appliedWrites).size !== 30 || cluster.appliedWrites.length !== 30) return false;
      for (const { batch } of cluster.batches) {
        if (batch.operations.some(({ sequence }) => sequence < batch.ackedBelow)) return false;
      }
      await client.close();
      return true;
    }),
    { numRuns: 40 },
  );
  t.pass();
});

test('an unsettled write is not acknowledged when another shard splits soon after its own', (t) => {
  const window = new SequenceWindow();
  const [first, second] = [shardId(1), shardId(2)];
  const early = window.allocate(first);
  window.onArcsChanged(new Set([first, shardId(3)]));
  const unsettled = window.allocate(first);
  const late = window.allocate(second);
  window.onArcsChanged(new Set([second, shardId(4)]));
  window.settle(first, early);
  t.is(window.ackedBelow(first), unsettled);
  window.settle(first, unsettled);
  window.settle(second, late);
  t.is(window.ackedBelow(first), window.nextSequence);
});

test('a write that timed out is never applied after a later write of its shard', async (t) => {
  const { clock, bus, cluster, client } = await startFixture({ shards: 1, nodes: 1, timeoutMs: 300 });
  let stray: (() => void) | undefined;
  bus.filter = ({ subject, payload, options }) => {
    if (stray !== undefined || !subject.includes('.node.')) return true;
    stray = () => bus.publish('client', subject, payload, options);
    return false;
  };
  const error = await clock.until(client.put('default', 'k', 'late').catch((reason: unknown) => reason));
  t.true(isRingraftError(error, 'TIMEOUT'));
  await clock.until(client.put('default', 'k', 'later'));
  stray?.();
  await clock.advance(50);
  t.is((await clock.until(client.get('default', 'k')))?.value.toString(), 'later');
  t.is(cluster.appliedWrites.length, 1);
});

test('a shard without a leader does not hold back ackedBelow of other shards', async (t) => {
  const { clock, cluster, client } = await startFixture({ shards: 2, nodes: 2, timeoutMs: 1000 });
  const keys = Array.from({ length: 200 }, (_, at) => `k${at}`);
  const [stuck = ''] = keys.filter((key) => cluster.shardAt(Buffer.from(key)) === 0);
  const others = keys.filter((key) => cluster.shardAt(Buffer.from(key)) === 1);
  cluster.leaders[0] = null;
  const put = client.put('default', stuck, 'v').catch((error: unknown) => error);
  for (const key of others.slice(0, 20)) await clock.until(client.put('default', key, 'v'));
  const last = cluster.batches.filter(({ batch }) => batch.operations.length === 1 && batch.ackedBelow > 1);
  t.true(last.length >= 19, 'batches to the healthy shard acknowledge what is settled there');
  t.true(isRingraftError(await clock.until(put), 'NO_LEADER'));
});
