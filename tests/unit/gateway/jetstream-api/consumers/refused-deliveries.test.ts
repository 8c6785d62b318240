/** Goal: a consumer stops delivering once NATS has denied its client's messages for 30 s, or its client would drop an entry. */
import test from '#ava';
import { ConsumerRegistry } from '../../../../../src/gateway/jetstream-api/consumers/consumer-registry.js';
import type { PublishOptions } from '../../../../../src/protocol/transport/index.js';
import { aBucket, aClusterMap } from '../../../../support/builders/maps.js';
import { stubRouter } from '../../../../support/fakes/stubs.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const inbox = '_INBOX.app.shop.a';
const push = { deliver_subject: inbox, flow_control: true, idle_heartbeat: 5e9 };

/** The client answers flow control, which reaches the node while `isPermitted`. */
function start() {
  const clock = new VirtualClock();
  const state = { isPermitted: true, hasEnded: false };
  const seen = { values: [] as string[], statuses: [] as number[], flowSubjects: new Set<string>() };
  let nextPage = Promise.withResolvers<object>();
  let lastRevision = 0;
  const receive = (_to: string, payload: Buffer, { status, replyTo }: PublishOptions): boolean => {
    if (status === undefined) seen.values.push(String(payload));
    else if (replyTo === undefined) seen.statuses.push(status.code);
    else {
      seen.flowSubjects.add(replyTo);
      if (state.isPermitted)
        clock.after(1, () => void consumers.executeCommand('FLOW', replyTo.slice('$JS.FC.'.length)));
    }
    return true;
  };
  const consumers: ConsumerRegistry = new ConsumerRegistry({
    clock,
    logger: silentLogger,
    cluster: 'test',
    canReplyTo: () => true,
    maxBytes: 1_000_000,
    bus: {
      maxPayloadBytes: 1_000_000,
      newInbox: () => 'inbox',
      onError: () => () => {},
      subscribe: () => ({ unsubscribe: () => Object.assign(state, { hasEnded: true }) }),
      publish: () => {},
    },
    leaf: { hasSubscriber: () => true, publish: receive, flush: async () => {} },
    router: stubRouter({ bucketNamed: async () => aBucket({ name: 'b' }), latestMap: async () => aClusterMap([], []) }),
    watches: {
      watchOnce: async ({ since }: { since?: string }) =>
        since ? nextPage.promise : { entries: [], since: 'a', isCaughtUp: true },
    },
  } as never);
  const create = async (config: object, subject = 'KV_b.c', replyTo = inbox) => {
    const fullConfig = { ack_policy: 'none', inactive_threshold: 600e9, ...config };
    const response = await consumers.create(subject, fullConfig, '$JS.FC.', replyTo);
    await clock.advance(10);
    return response;
  };
  const put = async (value: string, revision = ++lastRevision): Promise<void> => {
    const entry = { op: 'put', key: 'web.k', revision, value: Buffer.from(value), valueBytes: value.length };
    const { resolve } = nextPage;
    nextPage = Promise.withResolvers();
    resolve({ entries: [entry], since: 'a', isCaughtUp: true });
    await clock.advance(10);
  };
  return { clock, state, seen, consumers, create, put };
}

test('a push consumer delivers nothing 30 s after its permission is withdrawn, and then ends', async (t) => {
  const { clock, state, seen, create, put } = start();
  await create(push);
  await clock.advance(100_000);
  await put('before');
  state.isPermitted = false;
  await clock.advance(30_000);
  await put('after');
  await clock.advance(50_000);
  t.deepEqual(seen.values, ['before']);
  await clock.advance(10_000);
  t.true(state.hasEnded);
  t.false(seen.values.includes('after'));
});

test('the answer to flow control names the keys that NATS has checked at the creation', async (t) => {
  const filter = '$KV.b.web.>';
  for (const [subject, expected] of [
    ['KV_b.c', '$JS.FC.KV_b.c.0.all'],
    [`KV_b.c.${filter}`, `$JS.FC.KV_b.c.0.${filter}`],
  ]) {
    const { clock, seen, create, put } = start();
    await create({ ...push, filter_subject: filter }, subject);
    await clock.advance(30_000);
    await put('v');
    t.deepEqual([[...seen.flowSubjects], seen.values], [[expected], ['v']]);
  }
});

test("an application's push consumer without flow control is refused", async (t) => {
  const { error } = (await start().create({ deliver_subject: inbox })) as { error: { description: string } };
  t.regex(error.description, /requires flow_control/);
  t.like(await start().create({ deliver_subject: '_INBOX.a' }), { name: 'c' });
});

test("an application's pull request expires after 30 s", async (t) => {
  for (const body of ['{"batch":1000}', '{"batch":1000,"expires":600000000000}']) {
    const { clock, seen, consumers, create, put } = start();
    await create({});
    await consumers.pull('KV_b.c', inbox, Buffer.from(body));
    await clock.advance(10);
    await put('before');
    await clock.advance(30_000);
    await put('after');
    t.like(seen, { values: ['before'], statuses: [408] });
  }
});

test('an ordered consumer of another account is refused a falling revision', async (t) => {
  const { clock, seen, consumers, create, put } = start();
  const ordered = { max_deliver: 1, mem_storage: true, deliver_policy: 'new' };
  await create(ordered, 'KV_b.c_1', '_R_.server.first');
  await consumers.pull('KV_b.c_1', '_R_.server.second', Buffer.from('10'));
  await clock.advance(10);
  await put('rising');
  await put('falling', 1);
  t.like(seen, { values: ['rising'], statuses: [400] });
});
