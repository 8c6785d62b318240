/** Goal: a pull consumer reads only what its client asks for and its server takes, and few requests can wait. */
import test from '#ava';
import { pause } from '../../../../../src/base/index.js';
import { ConsumerRegistry } from '../../../../../src/gateway/jetstream-api/consumers/consumer-registry.js';
import { PullConsumer } from '../../../../../src/gateway/jetstream-api/consumers/pull.js';
import {
  type PullSettings,
  parseConsumerSettings,
} from '../../../../../src/gateway/jetstream-api/consumers/settings.js';
import { aBucket, aClusterMap } from '../../../../support/builders/maps.js';
import { stubRouter } from '../../../../support/fakes/stubs.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const valueBytes = 100_000;

/** The bucket has endless changes, in pages of two values. The server announces the subjects that `reaches` accepts. */
function start({ maxBytes = 1_000_000, reaches: hasSubscriber = (_: string): boolean => true } = {}) {
  const clock = new VirtualClock();
  const seen = { pages: 0, values: 0 };
  const live = new Set<string>();
  const value = Buffer.alloc(valueBytes);
  const page = () => {
    seen.pages++;
    const entries = [0, 1].map((at) => ({
      op: 'put',
      key: `k${at}`,
      revision: 2 * seen.pages + at,
      value,
      valueBytes,
    }));
    return { entries, since: 'more', isCaughtUp: false };
  };
  const leaf = {
    hasSubscriber,
    publish: (_: string, payload: Buffer) => {
      if (payload.length > 0) seen.values++;
      return true;
    },
    flush: async (): Promise<void> => {},
  };
  const consumers = new ConsumerRegistry({
    clock,
    logger: silentLogger,
    cluster: 'test',
    canReplyTo: () => true,
    maxBytes,
    leaf,
    bus: {
      newInbox: () => 'inbox',
      onError: () => () => {},
      publish: () => {},
      subscribe: (_: string, subject: string) => {
        const name = subject.split('.').at(-1) as string;
        live.add(name);
        return { unsubscribe: () => live.delete(name) };
      },
    },
    router: stubRouter({ bucketNamed: async () => aBucket({ name: 'b' }), latestMap: async () => aClusterMap([], []) }),
    watches: {
      watchOnce: async ({ since }: { since?: string }) =>
        since ? page() : { entries: [], since: 'a', isCaughtUp: true },
    },
  } as never);
  const create = (name: string, more: object = {}, replyTo = '_INBOX.a.1') =>
    consumers.create(`KV_b.${name}`, { ack_policy: 'none', inactive_threshold: 600e9, ...more }, '$JS.FC.', replyTo);
  const pull = (name: string, batch: number, replyTo = '_INBOX.a.2') =>
    consumers.pull(`KV_b.${name}`, replyTo, Buffer.from(String(batch)));
  return { clock, seen, live, leaf, create, pull };
}

test('a consumer reads a page only for a request', async (t) => {
  const { clock, seen, create, pull } = start();
  await create('c');
  await clock.advance(10_000);
  t.deepEqual(seen, { pages: 0, values: 0 });
  await pull('c', 5);
  await clock.advance(10_000);
  t.deepEqual(seen, { pages: 3, values: 5 });
});

test('a large request gets one window while the server reads nothing', async (t) => {
  const { clock, seen, leaf, create, pull } = start();
  leaf.flush = () => new Promise(() => {});
  await create('c');
  await pull('c', 1000);
  await clock.advance(10_000);
  t.deepEqual(seen, { pages: 2, values: 3 });
});

test('a consumer whose client has stopped gives its page to one that needs the space', async (t) => {
  const { clock, seen, live, create, pull } = start({ maxBytes: 3 * valueBytes });
  for (const name of ['stopped', 'reading']) {
    await create(name);
    await pull(name, 1);
    await clock.advance(500);
  }
  t.deepEqual([seen.values, live.has('stopped')], [1, true]);
  await clock.advance(2000);
  t.deepEqual([seen.values, live.has('stopped')], [2, false]);
});

test('a short request outlasts the read of an entry that is pending, and expires if none is', async (t) => {
  const clock = new VirtualClock();
  const statuses: (number | undefined)[] = [];
  const leaf = {
    hasSubscriber: () => true,
    publish: (_subject: string, _payload: Buffer, { status }: { status?: { code: number } }) =>
      statuses.push(status?.code),
  };
  const source = {
    pending: 1,
    async next() {
      await pause(clock, source.pending > 0 ? 500 : 60_000);
      source.pending = 0;
      return [{ op: 'put', key: 'k', revision: 1, value: Buffer.from('v'), valueBytes: 1 }];
    },
  };
  const settings = parseConsumerSettings('b', { name: 'c', filter: undefined, replyTo: '_INBOX.a' }, {}, 'c');
  const deps = { clock, leaf, interest: { listen: () => () => {} }, waitingSlots: { free: 1 } };
  const consumer = new PullConsumer(deps as never, 'b', settings as PullSettings, source as never);
  consumer.start();
  for (const waitMs of [600, 100]) {
    consumer.acceptPullRequest('_INBOX.b', '{"batch":1,"expires":100000000}');
    await clock.advance(waitMs);
  }
  t.deepEqual(statuses, [undefined, 408]);
});

test('512 requests wait at a consumer by default, and 16,384 at a node', async (t) => {
  const { clock, create, pull } = start({ reaches: (subject) => subject === '_INBOX.a.1' });
  const acceptedBy = async (name: string): Promise<number> => {
    for (let count = 0; ; count++) {
      const refusal = await pull(name, 1, `_INBOX.${name}${count}.a`);
      if (refusal === undefined) continue;
      t.deepEqual(refusal, { code: 409, description: 'Exceeded MaxWaiting' });
      return count;
    }
  };
  await create('usual');
  await create('many', { max_waiting: 20_000 });
  t.deepEqual([await acceptedBy('usual'), await acceptedBy('many')], [512, 16_384 - 512]);
  await clock.advance(2000);
  t.is(await acceptedBy('usual'), 512, 'requests without a subscriber have ended');
});

test('a request from another account is served, whose subscriber the server announces by a wildcard', async (t) => {
  const { clock, seen, create, pull } = start({ reaches: (subject) => subject === '_R_.server.>' });
  await create('c', {}, '_R_.server.first');
  await pull('c', 1, '_R_.server.second');
  await clock.advance(100);
  t.is(seen.values, 1);
});
