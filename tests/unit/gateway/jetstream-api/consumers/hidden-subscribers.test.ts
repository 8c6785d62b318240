/** Goal: a consumer whose subscriber the server does not announce delivers or is refused, and evades no permission. */
import test from '#ava';
import { ConsumerRegistry } from '../../../../../src/gateway/jetstream-api/consumers/consumer-registry.js';
import type { PublishOptions } from '../../../../../src/protocol/transport/index.js';
import { aBucket, aClusterMap } from '../../../../support/builders/maps.js';
import { stubRouter } from '../../../../support/fakes/stubs.js';
import { silentLogger } from '../../../../support/silent-logger.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const push = { deliver_subject: '_INBOX.b', inactive_threshold: 60e9 };
const withFlowControl = { ...push, flow_control: true, idle_heartbeat: 600e9 };

/** The bucket has one change. The client answers flow control that comes on a connection in `answered`. */
function start(announced: readonly string[] = []) {
  const clock = new VirtualClock();
  const sent: string[] = [];
  const answered = new Set(['bus', 'leaf']);
  const state = { hasEnded: false, warnings: 0 };
  const logger = { ...silentLogger, warn: () => state.warnings++ };
  const receive = (connection: string, { status, replyTo = '' }: PublishOptions = {}): boolean => {
    sent.push(`${connection} ${status === undefined ? replyTo.split('@')[1] : 'probe'}`);
    if (status !== undefined && answered.has(connection))
      clock.after(1, () => void consumers.executeCommand('FLOW', replyTo.slice('$JS.FC.'.length)));
    return true;
  };
  const entries = [{ op: 'put', key: 'k', revision: 1, value: Buffer.from('v'), valueBytes: 1 }];
  const consumers: ConsumerRegistry = new ConsumerRegistry({
    clock,
    logger,
    cluster: 'test',
    canReplyTo: () => true,
    maxBytes: 1_000_000,
    bus: {
      newInbox: () => 'inbox',
      onError: () => () => {},
      subscribe: () => ({ unsubscribe: () => Object.assign(state, { hasEnded: true }) }),
      publish: (_lane: string, _to: string, _: Buffer, options?: PublishOptions) => receive('bus', options),
    },
    leaf: {
      hasSubscriber: (subject: string) => announced.includes(subject),
      publish: (_to: string, _: Buffer, options: PublishOptions) => receive('leaf', options),
      flush: async () => {},
    },
    router: stubRouter({ bucketNamed: async () => aBucket({ name: 'b' }), latestMap: async () => aClusterMap([], []) }),
    watches: {
      watchOnce: async ({ since }: { since?: string }) =>
        since === 'all'
          ? new Promise(() => {})
          : { entries: since ? entries : [], since: since ? 'all' : 'listed', isCaughtUp: true },
    },
  } as never);
  const create = (config: object) =>
    consumers.create('KV_b.c', { ack_policy: 'none', ...config }, '$JS.FC.', '_INBOX.a.1');
  return { clock, sent, answered, state, consumers, create };
}

test('a hidden subscriber is served for as long as it answers flow control', async (t) => {
  const { clock, sent, answered, state, create } = start();
  await create(withFlowControl);
  await clock.advance(200);
  t.deepEqual(sent, ['bus probe', 'leaf probe', 'leaf $KV.b.k']);
  await clock.advance(200_000);
  answered.clear();
  await clock.advance(55_000);
  t.false(state.hasEnded);
  await clock.advance(15_000);
  t.true(state.hasEnded);
});

test('nothing goes on the leaf connection to a subject that the client connection does not reach', async (t) => {
  const { clock, sent, answered, consumers, create } = start();
  answered.delete('bus');
  await create(withFlowControl);
  await consumers.executeCommand('FLOW', 'KV_b.c.0');
  await clock.advance(60_000);
  t.deepEqual([...new Set(sent)], ['bus probe']);
});

test('entries wait until the leaf connection reaches the subscriber too', async (t) => {
  const { clock, sent, answered, create } = start();
  answered.delete('leaf');
  await create(withFlowControl);
  await clock.advance(10_000);
  t.false(sent.includes('leaf $KV.b.k'));
  answered.add('leaf');
  await clock.advance(10_000);
  t.true(sent.includes('leaf $KV.b.k'));
});

test('neither an announced subscriber nor a subject of the server is probed', async (t) => {
  const { clock, sent, create } = start(['_INBOX.b']);
  for (const subject of ['_INBOX.b', '$JS.API.INFO']) {
    await create({ ...withFlowControl, deliver_subject: subject });
    await clock.advance(10_000);
  }
  t.deepEqual(sent, ['leaf $KV.b.k']);
});

test('a consumer without flow control is refused only if its own client is hidden', async (t) => {
  for (const config of [{}, push]) {
    const { clock, state, create } = start();
    const refusal = { code: 'UNREACHABLE', message: /the client's inbox .* leafnodes\.isolate_leafnode_interest/ };
    await Promise.all([...[1, 2].map(() => t.throwsAsync(create(config), refusal)), clock.advance(3000)]);
    t.is(state.warnings, 1);
    for (const inbox of ['_INBOX.a.1', '_INBOX.a.*', '_INBOX.*.*', '_INBOX.a.>'])
      t.like(await start([inbox]).create(config), { name: 'c' });
  }
  t.like(await start(['_INBOX.b']).create(push), { name: 'c' });
  t.like(await start().create({ deliver_subject: 'for.another' }), { name: 'c' });
});
