/** Goal: a node's consumers stay within their limits, and those that make no progress give way to the others. */
import test from '#ava';
import { RingraftError } from '../../../../../src/base/index.js';
import { ConsumerRegistry } from '../../../../../src/gateway/jetstream-api/consumers/consumer-registry.js';
import { consumerNotFound } from '../../../../../src/gateway/jetstream-api/errors.js';
import type { PublishOptions } from '../../../../../src/protocol/transport/index.js';
import { aBucket, aClusterMap } from '../../../../support/builders/maps.js';
import { stubRouter } from '../../../../support/fakes/stubs.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

/** Each consumer first gets `changes` values of 200,000 bytes in one page. */
function start(changes: number, maxBytes: number) {
  const clock = new VirtualClock();
  const received = new Map<string, number>();
  const live = new Set<string>();
  const away = new Set(['to.idle']);
  const statuses: string[] = [];
  const value = Buffer.alloc(200_000);
  const entries = Array.from({ length: changes }, (_, at) => ({
    op: 'put',
    key: `k${at}`,
    revision: at + 1,
    value,
    valueBytes: value.length,
  }));
  const leaf = {
    hasSubscriber: (subject: string) => !away.has(subject),
    publish: (subject: string, payload: Buffer, { status }: PublishOptions) => {
      if (status !== undefined) statuses.push(status.description);
      return received.set(subject, (received.get(subject) ?? 0) + Math.sign(payload.length));
    },
    flush: async () => {},
    onChange: (_subject: string | undefined): void => {},
  };
  const consumers = new ConsumerRegistry({
    clock,
    logger: silentLogger,
    cluster: 'test',
    canReplyTo: () => true,
    maxBytes,
    bus: {
      newInbox: () => 'inbox',
      onError: () => () => {},
      publish: () => {},
      flush: async () => {},
      subscribe: (_: string, subject: string) => {
        const name = subject.split('.').at(-1) as string;
        live.add(name);
        return { unsubscribe: () => live.delete(name) };
      },
    },
    router: stubRouter({ bucketNamed: async () => aBucket({ name: 'b' }), latestMap: async () => aClusterMap([], []) }),
    watches: {
      watchOnce: ({ since }: { since?: string }) =>
        since === undefined || (since === 'listed' && changes > 0)
          ? Promise.resolve({ entries: since ? entries : [], since: since ? 'all' : 'listed', isCaughtUp: true })
          : new Promise(() => {}),
    },
    leaf,
  } as never);
  const create = (name: string, more: object = {}) => {
    const config = {
      ack_policy: 'none',
      deliver_subject: `to.${name}`,
      flow_control: true,
      idle_heartbeat: 30e9,
      inactive_threshold: 60e9,
      ...more,
    };
    return consumers.create(`KV_b.${name}`, config, '$JS.API.', '_INBOX.a');
  };
  return { clock, received, live, create, consumers, leaf, away, statuses };
}

test('a node has 4,096 consumers, and ends one without a subscriber before it refuses', async (t) => {
  const { clock, live, create } = start(0, 1_000_000);
  await create('idle');
  for (let at = 1; at < 4096; at++) await create(`c${at}`);
  await clock.advance(2000);
  t.like(await create('late'), { name: 'late' });
  t.false(live.has('idle'));
  await t.throwsAsync(create('later'), { code: 'BUSY' });
});

test('large configurations share a budget, which an ended consumer frees', async (t) => {
  const { create, consumers } = start(0, 500_000);
  const large = { filter_subjects: Array.from({ length: 1000 }, (_, at) => `$KV.b.device.${at}.state`) };
  for (const name of ['first', 'second']) t.like(await create(name, large), { name });
  await t.throwsAsync(create('third', large), { code: 'BUSY' });
  t.like(await create('small'), { name: 'small' });
  await consumers.executeCommand('DELETE', 'KV_b.first');
  t.like(await create('third', large), { name: 'third' });
});

test('a stalled consumer gives way to one that needs room for its page', async (t) => {
  const { clock, received, live, create } = start(6, 1_500_000);
  await create('first');
  await clock.advance(100);
  await create('second');
  await clock.advance(1000);
  t.deepEqual([received.get('to.first'), received.get('to.second'), live.has('first')], [4, undefined, true]);
  await clock.advance(2000);
  t.deepEqual([received.get('to.second'), live.has('first')], [4, false]);
});

const acknowledged = { ack_policy: 'explicit', ack_wait: 30e9, flow_control: false, idle_heartbeat: 0 };

test('a full budget ends no consumer that has no part in it', async (t) => {
  const { clock, live, create } = start(0, 500_000);
  const large = { filter_subjects: Array.from({ length: 1000 }, (_, at) => `$KV.b.device.${at}.state`) };
  await create('idle');
  for (const name of ['first', 'second']) await create(name, large);
  await clock.advance(2000);
  await t.throwsAsync(create('third', large), { code: 'BUSY' });
  t.true(live.has('idle'));
});

test('a consumer that awaits acknowledgements gives way to one that needs space for its page', async (t) => {
  const { clock, received, create, statuses } = start(6, 1_500_000);
  await create('first', { ...acknowledged, max_ack_pending: 1 });
  await clock.advance(100);
  await create('second');
  await clock.advance(3000);
  t.deepEqual([received.get('to.first'), received.get('to.second')], [1, 4]);
  t.true(statuses.includes('Consumer Deleted'));
});

test('a consumer with acknowledgements outlasts a reconnect, and tells its client when its node stops', async (t) => {
  const { clock, received, create, consumers, leaf, away, statuses } = start(1, 1_500_000);
  await create('c', acknowledged);
  await clock.advance(100);
  away.add('to.c');
  leaf.onChange('to.c');
  away.delete('to.c');
  leaf.onChange('to.c');
  await clock.advance(31_000);
  t.is(received.get('to.c'), 2);
  await consumers.stop();
  t.deepEqual([received.get('to.c'), statuses], [2, ['Consumer Deleted']]);
});

test('a consumer that ends while INFO is relayed to it is not found, and one on a frozen node times out', async (t) => {
  const info = async (...outcomes: ('TIMEOUT' | 'UNREACHABLE')[]): Promise<unknown> => {
    const { clock, consumers } = start(0, 1_000_000);
    const request = () => Promise.reject(new RingraftError(outcomes.shift() ?? 'UNREACHABLE', 'no response'));
    consumers['inbox'].request = request;
    const response = consumers.executeCommand('INFO', 'KV_b.remote').catch((error: unknown) => error);
    await clock.advance(1000);
    return response;
  };
  t.is(await info('TIMEOUT'), consumerNotFound);
  t.like(await info('TIMEOUT', 'TIMEOUT'), { code: 'TIMEOUT' });
});
