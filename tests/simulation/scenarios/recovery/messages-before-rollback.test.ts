/**
 * Goal: after all disks are rolled back, the messages that the nodes sent before the rollback change nothing.
 * Method: the messages between the nodes are recorded from the disk images until the rollback, and are delivered to the
 * restored nodes, as by a stalled route. Each scenario runs again with a mutant that lacks its guard.
 */
import type { ExecutionContext } from 'ava';
import test from '#ava';
import { NodeCalls } from '../../../../src/protocol/transport/index.js';
import type { MapShard } from '../../../../src/protocol/wire/index.js';
import { rollbackMutants } from '../../mutants/rollback-mutants.js';
import type { SimDelivery } from '../../world/network.js';
import type { SimNode } from '../../world/sim-node.js';
import type { ClusterScenario } from '../cluster-scenario.js';
import {
  olderDiskScenario,
  replicasOf,
  restart,
  rollbacksFound,
  threeFoundersOf,
} from '../disks/older-disk-scenarios.js';

const kindOf = ({ message }: SimDelivery): string | undefined => /^_kv\.sim\.(\w+)/.exec(message.subject)?.[1];
const isBetweenNodes = ({ from, to }: SimDelivery): boolean => [from, to].every((id) => id[0] === 'n');

/** Takes images, runs `future`, and rolls back. Returns a function that delivers the old messages of some kinds. */
async function rollBackAfter(s: ClusterScenario, future: () => Promise<unknown>) {
  await s.runFor(1500);
  const rollBack = s.cluster.takeImages();
  const oldMessages: SimDelivery[] = [];
  s.network.intercept = (delivery) => {
    if (isBetweenNodes(delivery)) oldMessages.push(delivery);
    return true;
  };
  await future();
  await s.runFor(300);
  // The routes are stalled, so the old messages arrive before any new one.
  s.network.intercept = (delivery) => delivery.from === delivery.to || !isBetweenNodes(delivery);
  rollBack();
  await s.until(() => s.cluster.founders.every(({ host }) => host !== undefined), 5000, 'the nodes run');
  await s.runFor(50);
  s.network.intercept = () => true;
  return (kinds: RegExp): void => {
    const chosenMessages = oldMessages.filter((delivery) => kinds.test(kindOf(delivery) ?? 'inbox'));
    if (chosenMessages.length === 0) throw new Error(`no message of the kinds ${kinds} was recorded`);
    for (const { message } of chosenMessages) {
      for (const { owner, handler } of s.network.subscribersOf(message.subject))
        owner.process.run(() => handler(message));
    }
  };
}

async function settle(s: ClusterScenario): Promise<void> {
  await s.runFor(3000);
  await s.untilSettled('the restored cluster is settled', 20_000);
}

const allReplicas = (s: ClusterScenario) => s.cluster.founders.map((node) => replicasOf(node).toSorted());

function moveOf(s: ClusterScenario) {
  const { id, replicas } = s.map.shards[0] as MapShard;
  const to = s.cluster.founders.find((node) => replicas.every(({ nodeId }) => nodeId !== node.id)) as SimNode;
  s.cluster.wasShardMoved = true;
  return { op: 'move', shard: id, from: replicas.at(-1)?.nodeId as string, to: to.id } as const;
}

async function moveAwayAndBack(s: ClusterScenario): Promise<void> {
  const move = moveOf(s);
  for (const request of [move, { ...move, from: move.to, to: move.from }]) {
    await s.manage(request);
    await s.untilSettled('the shard has moved');
  }
}

/** Each start takes at least the next incarnation number, so the last one is above that of the restored node. */
async function restartOften(s: ClusterScenario, node: SimNode): Promise<void> {
  for (let count = 0; count < 8; count++) {
    node.crash(false);
    node.start();
    await s.until(() => node.host !== undefined, 5000, `${node.id} runs`);
    await s.runFor(20);
  }
}

/** Unlike a failed assertion, the error can be expected by the test of a mutant. */
function check(isMet: boolean, problem: string): void {
  if (!isMet) throw new Error(problem);
}

async function createBucketWithKey(s: ClusterScenario, name: string, settings = {}): Promise<void> {
  await s.manage({ op: 'createBucket', name, ...settings });
  await s.wait(s.client.raw.put(name, 'key', 'kept'));
}

const hasKey = async (s: ClusterScenario, bucket: string): Promise<boolean> => {
  const client = s.newClient(2);
  await s.wait(client.connect());
  return String((await s.wait(client.raw.get(bucket, 'key')))?.value) === 'kept';
};

type Case = {
  readonly title: string;
  readonly founders?: number;
  readonly mutant: keyof typeof rollbackMutants;
  /** The error with the mutant. */
  readonly damage: RegExp;
  readonly run: (s: ClusterScenario) => Promise<void>;
};

const cases: readonly Case[] = [
  {
    title: 'old log marks make no node drop its log',
    mutant: 'envelope-of-any-start',
    damage: /older copy of its disk/,
    run: async (s) => {
      const deliver = await rollBackAfter(s, async () => {
        for (let count = 0; count < 40; count++) await s.wait(s.client.raw.put('default', 'later', 'lost'));
      });
      deliver(/^raft/);
      await s.runFor(3000);
      check(!s.cluster.founders.some(rollbacksFound), 'a node has dropped its log');
    },
  },
  {
    title: 'an old map change removes no bucket',
    mutant: 'message-of-any-start',
    damage: /has a map of epoch \d+ that never was/,
    run: async (s) => {
      await createBucketWithKey(s, 'orders');
      const deliver = await rollBackAfter(s, () => s.manage({ op: 'removeBucket', name: 'orders' }));
      deliver(/^mapchange/);
      await s.runFor(10);
      const hasBucket = ({ host }: SimNode): boolean =>
        host?.localMap.current.buckets.some(({ name, isRemoved }) => name === 'orders' && !isRemoved) === true;
      check(s.cluster.founders.every(hasBucket), 'a node has lost the bucket');
      await settle(s);
      check(await hasKey(s, 'orders'), 'the key is gone');
    },
  },
  {
    title: 'an old invitation discards no replica',
    founders: 4,
    mutant: 'message-of-any-start',
    damage: /discarded a replica/,
    run: async (s) => {
      const deliver = await rollBackAfter(s, () => moveAwayAndBack(s));
      const replicas = String(allReplicas(s));
      // The checker would throw inside the node's handler, where no test can catch it.
      for (const { id } of s.cluster.founders) s.cluster.clusterChecks.rolledBackNodes.add(id);
      deliver(/^admin/);
      await s.runFor(10);
      check(String(allReplicas(s)) === replicas, 'a node has discarded a replica');
    },
  },
  {
    title: 'an old report ends no move',
    founders: 4,
    mutant: 'message-of-any-start',
    damage: /removes \d+ of shard 1, which votes/,
    run: async (s) => {
      const move = moveOf(s);
      s.isolate([move.to]);
      await s.manage(move);
      const deliver = await rollBackAfter(s, () => {
        s.healPartitions();
        return s.untilSettled('the shard has moved');
      });
      s.isolate([move.to]);
      // The shard's next leader will report a higher term.
      await s.wait(new Promise((resolve) => s.whenLogged('became cluster manager', resolve)));
      deliver(/^admin/);
      await s.runFor(20);
      check(s.movingShards().length === 1, 'the manager has ended the move');
    },
  },
  {
    title: 'old replication deletes no key of a leaderless bucket',
    mutant: 'message-of-any-start',
    damage: /key is gone/,
    run: async (s) => {
      await createBucketWithKey(s, 'carts', { mode: 'leaderless', merge: 'newest' });
      const deliver = await rollBackAfter(s, () => s.wait(s.client.raw.delete('carts', 'key')));
      deliver(/^copies/);
      await settle(s);
      check(await hasKey(s, 'carts'), 'the key is gone');
    },
  },
  {
    title: 'old gossip of a higher incarnation hides no node',
    mutant: 'message-of-any-start',
    damage: /is not alive/,
    run: async (s) => {
      const [n1] = threeFoundersOf(s);
      const deliver = await rollBackAfter(s, () => restartOften(s, n1));
      deliver(/^gossip/);
      await s.runFor(15_000);
      const states = s.cluster.founders.map(({ cluster }) => cluster?.failureDetector.member(n1.id)?.state);
      check(String(states) === 'alive,alive,alive', `n1 is not alive for all nodes: ${states}`);
    },
  },
  {
    title: 'an old claim of a higher incarnation ends no process',
    mutant: 'any-claim-supersedes',
    damage: /superseded/,
    run: async (s) => {
      const [n1] = threeFoundersOf(s);
      const deliver = await rollBackAfter(s, () => restartOften(s, n1));
      const { process } = n1;
      deliver(/^name$/);
      await s.runFor(1000);
      check(n1.process === process && n1.host !== undefined, 'n1 was superseded');
    },
  },
];

for (const { title, founders = 3, mutant, damage, run } of cases) {
  const scenario = olderDiskScenario({ founders }, (_, s) => run(s));
  test.serial(title, scenario);
  test.serial(`${title}, except with the mutant ${mutant}`, async (t) => {
    t.teardown(rollbackMutants[mutant]());
    await t.throwsAsync(scenario({ ...t, log: () => {} } as unknown as ExecutionContext), { message: damage });
  });
}

test.serial(
  'all old messages together change neither the replicas nor the map, before or after the nodes have met',
  olderDiskScenario({ founders: 4 }, async (t, s) => {
    await createBucketWithKey(s, 'orders');
    const deliver = await rollBackAfter(s, async () => {
      await moveAwayAndBack(s);
      await s.manage({ op: 'removeBucket', name: 'orders' });
      await restartOften(s, s.node('n2'));
    });
    const state = () => [allReplicas(s), s.map.buckets, s.cluster.founders.map(({ process }) => process?.isDead)];
    const restoredState = state();
    for (let round = 0; round < 2; round++) {
      deliver(/./);
      await settle(s);
      t.deepEqual(state(), restoredState);
    }
    t.true(await hasKey(s, 'orders'));
  }),
);

test.serial(
  'applications are served beside a restarted node whose Raft lane is broken, so that no peer can confirm its start',
  olderDiskScenario({}, async (t, s) => {
    const [n1, n2, n3] = threeFoundersOf(s);
    const startServices = (node: SimNode) =>
      s.wait(new Promise((resolve) => node.process?.run(() => resolve(node.services?.start({})))));
    await s.runFor(1500);
    for (const node of [n1, n2, n3]) await restart(s, node);
    for (const node of [n2, n3]) await startServices(node);
    s.network.intercept = ({ from, to, lane }) => lane !== 'raft' || from === to || ![from, to].includes(n1.id);
    n1.crash(false);
    n1.start();
    await s.until(() => n1.services !== undefined, 5000, 'n1 runs');
    await startServices(n1);
    await s.runFor(10_000);
    const errors: (string | undefined)[] = [];
    for (let count = 0; count < 30; count++) {
      n3.process?.run(() =>
        new NodeCalls(n3.cluster?.['deps'] as never).callRaw(`kv.put.default.k${count}`, Buffer.from('v'), (response) =>
          errors.push(response.noResponders ? 'no responders' : response.headers?.['Nats-Service-Error']),
        ),
      );
      await s.runFor(100);
    }
    await s.until(() => errors.length === 30, 15_000, 'every put is answered');
    t.deepEqual(errors.filter(Boolean), []);
    s.network.intercept = () => true;
  }),
);

test.serial(
  'a restarted node gets the newest map although no peer can confirm its start',
  olderDiskScenario({}, async (t, s) => {
    const [n1] = threeFoundersOf(s);
    await s.runFor(1500);
    for (const node of s.cluster.founders) await restart(s, node);
    s.network.intercept = ({ from, to, lane }) => lane !== 'raft' || from === to || ![from, to].includes(n1.id);
    n1.crash(false);
    await s.runFor(3000);
    await s.manage({ op: 'createBucket', name: 'later' });
    n1.start();
    const hasBucket = (): boolean => n1.host?.localMap.current.buckets.some(({ name }) => name === 'later') === true;
    await t.notThrowsAsync(s.until(hasBucket, 15_000, 'n1 has the new bucket'));
    s.network.intercept = () => true;
  }),
);
