/** Goal: entries are repeated as their consumer's settings say, and unacknowledged ones hold bounded memory. */
import test from '#ava';
import { AcknowledgedSource } from '../../../../../src/gateway/jetstream-api/consumers/acknowledged-source.js';
import { ConsumerMemoryBudget } from '../../../../../src/gateway/jetstream-api/consumers/budget.js';
import {
  type PushSettings,
  parseConsumerSettings,
} from '../../../../../src/gateway/jetstream-api/consumers/settings.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

/** The bucket has three entries, and no change follows. */
function start(config: object, budget = new ConsumerMemoryBudget(1_000_000, () => false), refusal?: Error) {
  const clock = new VirtualClock();
  const named = { name: 'c', filter: undefined, replyTo: '_INBOX.a' };
  const given = { deliver_subject: 'to', ack_policy: 'explicit', ...config };
  const { acks } = parseConsumerSettings('b', named, given, 'c') as Required<PushSettings>;
  const pages = [[1, 2, 3].map((revision) => ({ op: 'put', key: 'k', revision, value: Buffer.alloc(1000) }))];
  const inner = {
    open: async () => {},
    next: async () => pages.pop() ?? new Promise(() => {}),
    hasMore: async () => false,
    close: () => {},
  };
  let handle = (_: object): void => {};
  const subscribe = (_lane: string, _subject: string, handler: typeof handle) => {
    handle = handler;
    return { refusal, unsubscribe: () => {} };
  };
  const deps = { clock, budget, bus: { subscribe, flush: async () => {} } };
  const source = new AcknowledgedSource(deps as never, inner as never, acks, 'ack.');
  const startMs = clock.nowMs();
  let sequence = 0;
  return {
    source,
    respond: (to: number, text: string) => handle({ subject: `ack.1.0.${to}.0.0`, payload: Buffer.from(text) }),
    /** Delivers the next page, and returns its revisions and the seconds since the start. */
    async deliver(): Promise<string> {
      const entries = (await clock.until(source.next())) ?? [];
      for (const entry of entries) source.onDelivered(entry, ++sequence);
      return `${entries.map(({ revision }) => revision)} at ${Math.round((clock.nowMs() - startMs) / 1000)}`;
    },
  };
}

test('an entry is repeated after each backoff, and its last delivery frees its place', async (t) => {
  const { source, deliver } = start({ backoff: [1e9, 5e9], max_deliver: 3, max_ack_pending: 2 });
  await source.open();
  for (const expected of ['1,2 at 0', '1,2 at 1', '1,2 at 6', '3 at 11']) t.is(await deliver(), expected);
});

test('an entry that is due again counts for a pull request that does not wait', async (t) => {
  const { source, deliver, respond } = start({ max_deliver: 2 });
  await source.open();
  await deliver();
  t.false(await source.hasMore());
  respond(2, '-NAK');
  t.true(await source.hasMore());
  t.is(await deliver(), '2 at 0');
  respond(4, '-NAK');
  t.false(await source.hasMore(), 'it has had all its deliveries');
});

test('an acknowledgement may be cumulative, late, or ask for a delay', async (t) => {
  const { source, deliver, respond } = start({ ack_policy: 'all' });
  await source.open();
  t.deepEqual([await deliver(), await deliver()], ['1,2,3 at 0', '1,2,3 at 30']);
  respond(2, '+ACK');
  respond(6, '-NAK {"delay": 2000000000}');
  t.is(await deliver(), '3 at 32');
  t.deepEqual(source.info, { num_ack_pending: 1, num_redelivered: 1, ack_floor: { consumer_seq: 2, stream_seq: 2 } });
});

test('unacknowledged entries share a budget', async (t) => {
  const budget = new ConsumerMemoryBudget(40_000, () => false);
  budget.charge(35_000);
  const [first, second] = [start({}, budget), start({}, budget)];
  await first.deliver();
  await t.throwsAsync(second.deliver(), { code: 'BUSY' });
  first.source.close();
  t.is(await second.deliver(), '1,2,3 at 0');
});

test('one consumer that acknowledges nothing leaves most of the budget to others', async (t) => {
  const { source, deliver, respond } = start({ max_ack_pending: -1 }, new ConsumerMemoryBudget(8000, () => false));
  await source.open();
  t.deepEqual([await deliver(), await deliver()], ['1,2 at 0', '1,2 at 30']);
  respond(1, '+ACK');
  t.is(await deliver(), '3 at 30');
});

test('a node that may not receive acknowledgements refuses the consumer', async (t) => {
  await t.throwsAsync(start({}, undefined, new Error('denied')).source.open(), { message: /use ack_policy none/ });
});
