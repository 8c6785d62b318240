/**
 * Goal: a change is announced by one node, once, and only for buckets that enable it. Method: a real store, and a group
 * whose role the test sets.
 */
import test from '#ava';
import {
  bucketId,
  newestFeatureLevel,
  nodeId,
  replicaId,
  seededRandom,
  systemClock,
} from '../../../../../src/base/index.js';
import { Announcer } from '../../../../../src/node/multiraft/announcements/announcer.js';
import { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { FailoverStamper } from '../../../../../src/node/multiraft/groups/span-opener.js';
import { LocalMap } from '../../../../../src/node/multiraft/index.js';
import type { RaftEntry } from '../../../../../src/raft/index.js';
import { aBucket, aClusterMap } from '../../../../support/builders/maps.js';
import { fakeHostContext } from '../../../../support/fakes/contexts.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { type CommandSpec, entryAt, StoreFixture, testShard } from '../../../../support/storage/store-fixture.js';

const orders = bucketId(7);
const quiet = bucketId(8);

async function fixture(announce = true) {
  const store = await StoreFixture.start();
  let nowMs = 0;
  const bus = new LocalBus(systemClock);
  const warnings: string[] = [];
  const raft = { isLeader: true, currentTerm: 1, configuration: { voters: [replicaId(1)] } };
  const spans = new FailoverStamper({ random: seededRandom(1), clock: { wallMs: () => 0 } });
  const group = new RaftGroup(testShard, replicaId(1), nodeId('n1'), raft as never, 1000, spans);
  const buckets = [aBucket({ id: orders, name: 'orders', announce }), aBucket({ id: quiet, name: 'quiet' })];
  const announcer = new Announcer(
    fakeHostContext({
      clock: { nowMs: () => nowMs },
      logger: { warn: (_: object, text: string) => warnings.push(text) },
      bus,
      store: store.store,
      localMap: new LocalMap(aClusterMap([nodeId('n1')], [], { buckets })),
    }),
  );
  const lead = (term: number, isLeader = true): void => {
    Object.assign(raft, { isLeader, currentTerm: term });
    group.leaderTerm = isLeader ? term : 0;
    announcer.onRole(group);
  };
  const entry = (term: number, ...commands: readonly CommandSpec[]): RaftEntry => ({
    ...entryAt(store.nextIndex++, { featureLevel: newestFeatureLevel, commands }),
    term,
  });
  const apply = async (...entries: readonly RaftEntry[]): Promise<void> =>
    announcer.onApplied(group, await store.applyEntries(entries));
  /** The announcements since the last call. */
  const received = (): readonly string[] =>
    bus.published.splice(0).map(({ subject, payload }) => {
      const { op, revision } = JSON.parse(payload.toString());
      return `${subject} ${op} ${revision}`;
    });
  const pass = (ms: number): void => {
    nowMs += ms;
  };
  return { announcer, bus, warnings, lead, entry, apply, received, pass };
}

const put = (key: string, id = orders): CommandSpec => ({ bucketId: id, key, value: 'v' });
const remove = (key: string): CommandSpec => ({ bucketId: orders, key });

test('the leader announces what changed, in order, and nothing of other buckets', async (t) => {
  const { announcer, lead, entry, apply, received } = await fixture();
  lead(2);
  await apply(entry(2, put('a'), put('b', quiet), put('b c')), entry(2, remove('a'), remove('a')));
  t.deepEqual(received(), ['kv-changed.orders.a put 1', 'kv-changed.orders put 3', 'kv-changed.orders.a del 4']);
  t.deepEqual(announcer.counters, { announcements: 3, announcementsLost: 0 });
});

test('a follower announces nothing, and a new leader nothing that the former one did', async (t) => {
  const { lead, entry, apply, received } = await fixture();
  await apply(entry(1, put('a')));
  t.deepEqual(received(), ['kv-changed.orders.a put 1'], 'the term it leads in');
  lead(2, false);
  await apply(entry(2, put('b')));
  t.deepEqual(received(), []);
  lead(3);
  await apply(entry(2, put('c'), put('d')), entry(3), entry(3, put('e')));
  t.deepEqual(received(), ['kv-changed.orders.e put 5']);
});

test('a former leader announces the writes of its leadership once it learns their outcome', async (t) => {
  const { lead, entry, apply, received } = await fixture();
  lead(2);
  lead(3, false);
  await apply(entry(2, put('a')), entry(3, put('b')));
  t.deepEqual(received(), ['kv-changed.orders.a put 1']);
});

test('a new map turns announcements on and off', async (t) => {
  const { announcer, lead, entry, apply, received } = await fixture(false);
  lead(2);
  await apply(entry(2, put('a')));
  t.deepEqual(received(), []);
  announcer.onMap({ buckets: [aBucket({ id: quiet, name: 'loud', announce: true })] });
  await apply(entry(2, put('b', quiet), put('c')));
  t.deepEqual(received(), ['kv-changed.loud.b put 2']);
  announcer.onMap({ buckets: [aBucket({ id: quiet, name: 'loud', announce: true, isRemoved: true })] });
  await apply(entry(2, put('d', quiet)));
  t.deepEqual(received(), []);
});

test('if NATS refuses an announcement, one log line says what to do, and it is tried again later', async (t) => {
  const { bus, warnings, lead, entry, apply, received, pass } = await fixture();
  lead(2);
  await apply(entry(2, put('a'), put('b')));
  t.is(received().length, 2);
  for (const key of ['a', 'b']) bus.denySubject(`kv-changed.orders.${key}`);
  bus.denySubject('kv.get.orders.a');
  await apply(entry(2, put('c')));
  t.deepEqual(received(), []);
  t.is(warnings.length, 1);
  t.regex(warnings[0] as string, /kvctl init --secure DIR --refresh/);
  pass(10_000);
  await apply(entry(2, put('d')));
  t.deepEqual(received(), ['kv-changed.orders.d put 4']);
});
