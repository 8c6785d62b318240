/**
 * Goal: under every kind of partition, a watcher gets the next change within 3 s if it reaches a node that hears the
 * leaders, and otherwise knows within 3 s that it is not current.
 * Method: real watchers on each node's NATS server, on the virtual clock. NATS never notices the partitions.
 */
import test from '#ava';
import { censusQueryPrefix } from '../../../../src/protocol/wire/index.js';
import type { SimNode } from '../../world/sim-node.js';
import { type Scenario, scenario } from '../scenario.js';
import { scenarioBucket } from '../scenario-client.js';
import { scenarioSeeds } from '../scenario-seeds.js';
import { startNodeServices } from '../scenario-service.js';
import { programAt, wholeBucketWatch } from './watch-clients.js';

const boundMs = 3000;
const never = Number.POSITIVE_INFINITY;
const usual = { timeoutMs: 30_000, raft: { quiesceAfterMs: 1000 } };

/** Roles with respect to the first shard. */
type Roles = { readonly leader: SimNode; readonly one: SimNode; readonly other: SimNode };
type Role = keyof Roles;
type Fault = {
  readonly begin: (s: Scenario, roles: Roles) => void;
  /** The servers whose clients reach no node that hears a leader. */
  readonly cutOff?: readonly Role[];
};

const oneWay = (s: Scenario, from: SimNode, to: SimNode): void => s.network.cutLink(from.id, to.id, never);

const faults: Readonly<Record<string, Fault>> = {
  'the leader and a follower are cut': { begin: (s, { leader, one }) => s.partition([leader.id], [one.id]) },
  'two followers are cut': { begin: (s, { one, other }) => s.partition([one.id], [other.id]) },
  'a follower does not hear the leader': { begin: (s, { leader, one }) => oneWay(s, leader, one) },
  'the leader does not hear a follower': { begin: (s, { leader, one }) => oneWay(s, one, leader) },
  'a follower is isolated': { begin: (s, { one }) => s.isolate([one.id]), cutOff: ['one'] },
  'the leader is isolated': { begin: (s, { leader }) => s.isolate([leader.id]), cutOff: ['leader'] },
  'the leader hears no node': {
    begin: (s, { leader, one, other }) => {
      for (const node of [one, other]) oneWay(s, node, leader);
    },
    cutOff: ['leader'],
  },
  'no node hears the leader': {
    begin: (s, { leader, one, other }) => {
      for (const node of [one, other]) oneWay(s, leader, node);
    },
    cutOff: ['leader'],
  },
  'the deposed leader hears a follower, but not its successor': {
    begin: (s, { leader, one, other }) => {
      s.partition([leader.id], [one.id]);
      oneWay(s, leader, other);
    },
    cutOff: ['leader'],
  },
  'the leader is paused': { begin: (_, { leader }) => leader.process?.pause() },
  'a follower is paused': { begin: (_, { one }) => one.process?.pause() },
  'the leader is killed': { begin: (_, { leader }) => leader.crash(false) },
};

async function serveAll(s: Scenario): Promise<void> {
  for (const node of s.nodes) await startNodeServices(s, node);
}

for (const [name, { begin, cutOff }] of Object.entries(faults)) {
  // A short run uses the harder layout, in which no other shard reveals that a node is partitioned.
  for (const shards of scenarioSeeds(cutOff === undefined ? [3, 1] : [1, 3])) {
    const what = shards === 1 ? 'one quiet shard' : 'a shard led by each node';
    test(
      `watchers hear the next change or know that they may not, with ${what}: ${name}`,
      scenario({ ...usual, shards, seeds: [1, 2, 3, 4, 5, 6] }, async (t, s) => {
        await serveAll(s);
        const [one, other] = s.followers() as [SimNode, SimNode];
        const roles = { leader: s.leader(), one, other };
        const keys = s.shardIds.map((shardId) => s.keyOf(shardId));
        const programs = Object.entries(roles).map(([role, { id }]) => {
          const { replicas } = programAt(s, id);
          return { isCutOff: cutOff?.includes(role as Role), copies: replicas(4) };
        });
        const all = programs.flatMap(({ copies }) => copies);
        const lost = programs.flatMap(({ copies, isCutOff }) => (isCutOff ? copies : []));
        const served = all.filter((copy) => !lost.includes(copy));
        await s.wait(Promise.all(all.map(({ ready }) => ready)));
        await s.runFor(2000 + 170 * s.seed);
        const write = async (key: string, value: string, copies: typeof all): Promise<void> => {
          await s.client.raw.put(scenarioBucket, key, value);
          const writtenMs = s.world.nowMs;
          const look = (): void => {
            const late = copies.filter((copy) => copy.get(key)?.value !== value).length;
            t.is(late, 0, `seed ${s.seed}: copies without ${key} = ${value}, written at ${writtenMs}`);
          };
          s.world.schedule(boundMs, look);
        };

        begin(s, roles);
        const written = Promise.all(keys.map((key) => write(key, 'during', served)));
        await s.runFor(boundMs);
        for (let ms = 0; ms < 4000; ms += 50) {
          t.false(
            lost.some(({ isCurrent }) => isCurrent),
            `seed ${s.seed}: current, ${boundMs + ms} ms after the cut`,
          );
          await s.runFor(50);
        }
        await s.wait(written);
        await s.runFor(boundMs);
        t.true(
          served.every(({ isCurrent }) => isCurrent),
          `seed ${s.seed}: not current though a path exists`,
        );

        s.healPartitions();
        for (const node of s.nodes) node.process?.resume();
        const isWhole = (copy: (typeof all)[number]) => keys.every((key) => copy.get(key)?.value === 'during');
        await s.until(() => all.every((copy) => copy.isCurrent && isWhole(copy)), boundMs, 'all copies are current');
      }),
    );
  }
}

test(
  'a watch of one key stays on a node that hears its shard, and leaves one that does not',
  scenario({ ...usual, shards: 3 }, async (t, s) => {
    await serveAll(s);
    const [one, other] = s.followers() as [SimNode, SimNode];
    const { watcher } = programAt(s, other.id);
    const keys = s.shardIds.flatMap((shardId) => [0, 1, 2, 3].map((number) => s.keyOf(shardId, number)));
    const readers = keys.map((key) =>
      watcher.openReader({ ...wholeBucketWatch, prefix: Buffer.from(key), isExact: true }, undefined),
    );
    await s.wait(Promise.all(readers.map((reader) => reader.next())));
    const emptyPages = new Set<string>();
    const heard = readers.map(async (reader, at) => {
      while ((await reader.next()).changes.length === 0) emptyPages.add(keys[at] as string);
    });
    await s.runFor(1000);
    s.partition([s.leader().id], [one.id]);
    await s.runFor(4000);
    const ledByOther = s.shardIds.find((shardId) => s.leader(shardId) === other) ?? s.shard;
    t.false([0, 1, 2, 3].some((number) => emptyPages.has(s.keyOf(ledByOther, number))));
    await s.wait(Promise.all(keys.map((key) => s.client.put(key, 'changed'))));
    await s.wait(Promise.all(heard), 100);
  }),
);

test(
  'watches that start during a partition, or whose node always has other changes, find the node that hears all leaders',
  scenario({ ...usual, shards: 3 }, async (t, s) => {
    await serveAll(s);
    const [one, other] = s.followers() as [SimNode, SimNode];
    const { replicas } = programAt(s, other.id);
    const early = replicas(6);
    await s.runFor(1000);
    let round = 0;
    const busy = (): void => {
      for (const shardId of s.shardIds)
        s.client.raw.put(scenarioBucket, s.keyOf(shardId, 1), `${round}`).catch(() => {});
      if (++round < 300) s.world.schedule(20, busy);
    };
    busy();
    s.partition([s.leader().id], [one.id]);
    const late = replicas(6);
    await s.wait(Promise.all(s.shardIds.map((shardId) => s.client.put(s.keyOf(shardId), 'changed'))));
    await s.runFor(boundMs);
    for (const copy of [...early, ...late]) {
      t.deepEqual(
        s.shardIds.map((shardId) => copy.get(s.keyOf(shardId))?.value),
        Array(3).fill('changed'),
      );
    }
    await s.runFor(4000);
  }),
);

test(
  'a plain watcher gets its token back with the names of other nodes, and not at once',
  scenario(usual, async (t, s) => {
    await serveAll(s);
    const lonely = s.follower();
    const { bus } = programAt(s, lonely.id);
    const sendRequest = (node: string, body: object): Promise<Record<string, unknown>> =>
      s.wait(
        new Promise((resolve) => {
          const replyTo = bus.newInbox();
          bus.subscribe('client', replyTo, ({ payload }) => resolve(JSON.parse(payload.toString())));
          const options = { replyTo, headers: { 'Kv-Node': node } };
          bus.publish('client', `kv.watch-at.${scenarioBucket}`, Buffer.from(JSON.stringify(body)), options);
        }),
        boundMs,
      );
    const first = await sendRequest(lonely.id, {});
    s.isolate([lonely.id]);
    const { since, otherNodes, ...givenUp } = await sendRequest(lonely.id, { since: first.since });
    t.deepEqual(givenUp, { events: [], caughtUp: false, noLeader: true });
    t.deepEqual(
      (otherNodes as string[]).toSorted(),
      s.nodes.filter((node) => node !== lonely).map(({ id }) => id),
    );
    const askedMs = s.world.nowMs;
    t.like(await sendRequest(lonely.id, { since }), { noLeader: true });
    t.true(s.world.nowMs - askedMs >= 500);
    s.healPartitions();
    t.like(await sendRequest(s.leader().id, { since }), { events: [], caughtUp: true, noLeader: undefined });
  }),
);

test(
  'a watcher of a leaderless bucket leaves a node that reaches no replica of a shard',
  scenario({ ...usual, nodes: 4, replicas: 3, isLeaderless: true }, async (t, s) => {
    await serveAll(s);
    const holders = s.nodes.filter((node) => s.groupOf(node, s.shard) !== undefined).map(({ id }) => id);
    const outsider = s.nodes.find(({ id }) => !holders.includes(id)) as SimNode;
    await s.runFor(2000);
    const served = programAt(s, 'elsewhere', 'newest').replicas(12);
    const lost = programAt(s, outsider.id, 'newest').replicas(12);
    await s.wait(Promise.all([...served, ...lost].map(({ ready }) => ready)), 10_000);
    s.partition([outsider.id], holders);
    await s.wait(s.client.raw.put('newest', 'key', 'changed'));
    await s.runFor(boundMs);
    t.true(served.every((copy) => copy.get('key')?.value === 'changed'));
    t.false(lost.some(({ isCurrent }) => isCurrent));
    s.healPartitions();
    await s.until(() => lost.every((copy) => copy.isCurrent && copy.has('key')), 2 * boundMs, 'all copies are current');
  }),
);

test(
  'an idle watch stays current, wakes no quiet group, and costs few messages',
  scenario({ ...usual, shards: 3 }, async (t, s) => {
    await serveAll(s);
    const copies = programAt(s, 'elsewhere').replicas(10);
    await s.runFor(5000);
    let [messages, censusMessages] = [0, 0];
    s.network.intercept = ({ lane, message }) => {
      if (message.payload.toString().startsWith(censusQueryPrefix)) censusMessages++;
      else if (lane === 'client') messages++;
      return true;
    };
    const seconds = 20;
    for (let ms = 0; ms < seconds * 1000; ms += 50) {
      await s.runFor(50);
      t.true(copies.every(({ isCurrent }) => isCurrent));
      t.true(s.shardIds.every((shardId) => s.group(s.leader(shardId), shardId).raft.isQuiescent));
    }
    t.log(`${messages / seconds} messages a second`);
    // Per node and second: a request to both other nodes and their responses, two echoes and two heartbeats.
    t.true(messages <= 3 * 8 * seconds, `${messages} messages`);
    // With or without a watch, each node looks for other clusters every 5 s, and each node hears that on two subscriptions.
    t.true(censusMessages <= (3 * 6 * seconds) / 5, `${censusMessages} messages of the census`);
  }),
);
