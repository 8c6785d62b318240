/** A call that has ended sends nothing more, holds no timer, and delays no call to another shard. */
import test from '#ava';
import { shardId } from '../../../../src/base/index.js';
import { abortSignal } from '../../../../src/protocol/calls/index.js';
import { maxSequenceWindowSize } from '../../../../src/protocol/calls/resending/open-sequences.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { blankResult, codeNumber, RefusalReason } from '../../../../src/protocol/wire/index.js';
import { retryReasonOf } from '../../../../src/router/pipeline/operation-errors.js';
import { SequenceWindow } from '../../../../src/router/pipeline/sequence-window.js';
import { type ClientFixture, rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';

const calls: Record<string, (client: ClientFixture['client'], options: object) => Promise<unknown>> = {
  'a write': (client, options) => client.put('default', 'k', 'v', options),
  'a read at level one': (client, options) => client.get('default', 'k', { ...options, consistency: 'one' }),
  'a quorum read': (client, options) => client.get('default', 'k', { ...options, consistency: 'quorum' }),
  'a read with a fallback': (client, options) => client.get('default', 'k', { ...options, available: true }),
  'a wait for a bucket': (client, options) => client.put('missing', 'k', 'v', options),
};

for (const [name, call] of Object.entries(calls)) {
  test(`${name} sends no operation after an abort`, async (t) => {
    for (const afterMs of [0, 50]) {
      const { clock, cluster, client } = await startFixture();
      cluster.isManagerSilent = true;
      let received = 0;
      cluster.script = () => {
        received++;
        return 'lost';
      };
      const control = new AbortController();
      const ended = call(client, { [abortSignal]: control.signal });
      if (afterMs > 0) await clock.advance(afterMs);
      const before = received;
      control.abort();
      const happened = name === 'a write' && afterMs > 0 ? 'unknown' : 'no';
      t.like(await rejectionOf(clock, ended), { code: 'CLOSED', happened });
      cluster.isManagerSilent = false;
      await clock.advance(4000);
      t.is(received, before);
      t.is(clock.pendingTimers, 0);
    }
  });

  test(`${name} leaves no timer after close`, async (t) => {
    const { clock, cluster, client } = await startFixture();
    cluster.script = () => 'lost';
    cluster.isManagerSilent = true;
    const ended = call(client, {}).catch((error: unknown) => error);
    await clock.advance(65);
    await client.close();
    await clock.advance(2);
    t.is(clock.pendingTimers, 0);
    t.like(await ended, { code: 'CLOSED' });
  });
}

test('the wait for a bucket ends at the deadline of the call', async (t) => {
  const { clock, cluster, client } = await startFixture();
  t.like(await rejectionOf(clock, client.get('missing', 'k', { timeoutMs: 50 })), { code: 'NOT_FOUND' });
  cluster.isManagerSilent = true;
  const startMs = clock.nowMs();
  t.like(await rejectionOf(clock, client.get('missing', 'k', { timeoutMs: 50 })), { code: 'NO_LEADER' });
  t.is(clock.nowMs() - startMs, 50);
});

test('a multi-key call is rejected as a whole for a missing bucket, unfit options or a closed client', async (t) => {
  const { clock, client } = await startFixture({ maxInFlight: 2 });
  const keys = Array.from({ length: 200 }, (_, at) => `k${at}`);
  for (const some of [keys, []])
    t.like(await rejectionOf(clock, client.getMany('missing', some)), { code: 'NOT_FOUND' });
  t.like(await rejectionOf(clock, client.deleteMany('default', keys, { writeQuorum: 1 })), { code: 'BAD_REQUEST' });
  await client.close();
  t.like(await rejectionOf(clock, client.batch('default', [{ op: 'get', key: 'k' }])), { code: 'CLOSED' });
});

for (const isNodeClient of [false, true]) {
  test(`a full sequence window delays no other shard in the client of a ${isNodeClient ? 'node' : 'program'}`, async (t) => {
    const { clock, cluster, client } = await startFixture({ shards: 2, isNodeClient });
    const isDown = (key: Buffer): boolean => ringHash(key) < 2 ** 31;
    cluster.script = ({ key }) => (isDown(key) ? 'lost' : undefined);
    const keys = Array.from({ length: 2.2 * maxSequenceWindowSize }, (_, at) => Buffer.from(`k${at}`));
    for (const key of keys.filter(isDown)) client.put('default', key, 'v').catch(() => {});
    await t.notThrowsAsync(clock.until(client.put('default', keys.find((key) => !isDown(key)) ?? '', 'v'), 100));
    await clock.until(client.close());
  });
}

test('a full sequence window does not block the shards of a split elsewhere', (t) => {
  const window = new SequenceWindow();
  const [down, parent, child] = [shardId(1), shardId(2), shardId(3)];
  while (window.hasCapacity(down)) window.allocate(down);
  const inherited = window.allocate(parent);
  window.onArcsChanged(new Set([parent, child]));
  t.deepEqual(
    [down, parent, child].map((shard) => window.hasCapacity(shard)),
    [false, true, true],
  );
  const later = window.allocate(child);
  t.deepEqual([window.ackedBelow(down), window.ackedBelow(child)], [1, inherited]);
  window.settle(parent, inherited);
  t.is(window.ackedBelow(child), later);
});

test('the reason makes BUSY final', (t) => {
  const busy = { ...blankResult(), code: codeNumber('BUSY'), message: 'any text' };
  t.is(retryReasonOf(busy), 'busy');
  for (const reason of Object.values(RefusalReason)) t.is(retryReasonOf({ ...busy, reason }), undefined);
});
