/** Packed leaders on a simulated cluster: who wins each election, when, and what the map says afterwards. */
import test from '#ava';
import { systemShardId } from '../../../../src/base/index.js';
import { leadingNodeOf, successorOf } from '../../../../src/protocol/wire/index.js';
import type { SimNode } from '../../world/sim-node.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { defaultRaftSettings } from '../scenario.js';

const packed = { seeds: [1], shards: 4, management: { leaders: 'auto', downAfterMs: 600_000 } } as const;

/** The winners of the data shards' elections from now on. */
function recordWinners({ cluster }: ClusterScenario): string[] {
  const winners: string[] = [];
  cluster.onElection = (node, shardId) => {
    if (shardId !== systemShardId) winners.push(node);
  };
  return winners;
}

const allBy = (node: string | undefined): readonly unknown[] => new Array(packed.shards).fill(node);
const leadersOf = (s: ClusterScenario): readonly string[] =>
  [...new Set(s.map.shards.map(({ id }) => s.cluster.leaderOf(id)?.id ?? 'none'))].sort();

test(
  'a new cluster elects one node, and follows the setting under load',
  clusterScenario(packed, async (t, s) => {
    const winners = recordWinners(s);
    await s.start();
    t.deepEqual(winners, allBy('n1'));
    s.startWorkload({ thinkMs: 100 });
    await s.manage({ op: 'settings', set: { leaders: 'spread' } });
    await s.until(() => leadersOf(s).join() === 'n1,n2,n3', 3000, 'leaders are spread');
    await s.manage({ op: 'settings', set: { leaders: 'packed', minShards: 6 } });
    await s.until(() => s.map.shards.length === 6 && leadersOf(s).join() === 'n1', 8000, 'leaders are packed');
  }),
);

const outages: Record<string, { readonly begin: (node: SimNode) => unknown; readonly maxMs: number }> = {
  stops: { begin: (node) => node.stop(), maxMs: 100 },
  dies: { begin: (node) => node.crash(false), maxMs: 1.5 * defaultRaftSettings.voteHoldMs },
  freezes: { begin: (node) => node.process?.pause(), maxMs: 1.2 * defaultRaftSettings.electionTimeoutMs },
};

for (const [name, { begin, maxMs }] of Object.entries(outages)) {
  test(
    `when the leading node ${name}, its successor takes every shard and keeps them`,
    clusterScenario(packed, async (t, s) => {
      await s.start();
      // Each node has its turn, and so has the manager.
      for (const _ of s.cluster.founders) {
        const [node, successor] = [s.node(leadingNodeOf(s.map) as string), successorOf(s.map)];
        const winners = recordWinners(s);
        begin(node);
        await s.until(() => winners.length === packed.shards, maxMs, 'every shard has a new leader');
        await s.until(() => leadingNodeOf(s.map) === successor, 400, 'the map names the successor');
        await s.runFor(200);
        node.process?.resume();
        node.start();
        await s.runFor(1500);
        await s.untilSettled('the node is back');
        t.deepEqual(winners, allBy(successor));
      }
    }),
  );
}

test(
  'a stopping node asks only its successor to take over despite slow disks, and stays until its vote has decided',
  clusterScenario(packed, async (t, s) => {
    await s.start();
    const winners = recordWinners(s);
    for (const [id, hangMs] of Object.entries({ n1: 550, n2: 500, n3: 900 }))
      s.node(id).machine.faults.hangsUntilMs = s.world.nowMs + hangMs;
    const stopped = s.node('n1').stop();
    await s.runFor(450);
    t.true([...(s.node('n3').host?.replicas() ?? [])].every(({ raft }) => raft.status.role === 'follower'));
    await s.wait(stopped);
    await s.runFor(50);
    t.deepEqual(winners, allBy('n2'));
    s.node('n1').start();
  }),
);

test(
  'a successor that lacks entries does not hold up the elections, and gets the shards afterwards',
  clusterScenario(packed, async (t, s) => {
    await s.start();
    s.cluster.network.cutLink('n1', 'n2', Number.POSITIVE_INFINITY);
    await s.fill(12);
    const winners = recordWinners(s);
    s.node('n1').crash(false);
    s.healPartitions();
    await s.until(
      () => winners.length === packed.shards,
      1.5 * defaultRaftSettings.voteHoldMs + 50,
      'every shard has a leader',
    );
    t.true(winners.includes('n3'));
    await s.until(() => leadersOf(s).join() === 'n2', 2000, 'the successor leads');
  }),
);

test(
  'a leading node whose disk hangs is replaced, although it gossips',
  clusterScenario(packed, async (t, s) => {
    await s.start();
    s.node('n1').machine.faults.hangsUntilMs = s.world.nowMs + 16_000;
    await s.put('key', 'value');
    await s.until(() => leadingNodeOf(s.map) === 'n2', 13_000, 'the map names the successor');
    await s.untilSettled('the disk is back');
    t.deepEqual(leadersOf(s), ['n2']);
  }),
);

test(
  'a disk that is slow wherever the leaders are moves them once a minute',
  clusterScenario({ ...packed, shards: 1 }, async (t, s) => {
    await s.start();
    const winners = recordWinners(s);
    const writeUntilMove = async (): Promise<number> => {
      const [startMs, moveCount] = [s.world.nowMs, winners.length];
      for (const id of ['n1', 'n2', 'n3'])
        s.node(id).machine.faults.maxWriteMs = leadersOf(s).includes(id) ? 1000 : 0.5;
      while (winners.length === moveCount && s.world.nowMs < startMs + 70_000) {
        await s.put('key', 'value');
        await s.runFor(300);
      }
      return s.world.nowMs - startMs;
    };
    t.true((await writeUntilMove()) < 15_000);
    const stayMs = await writeUntilMove();
    t.true(stayMs > 58_000 && stayMs < 65_000, `${stayMs} ms`);
    s.node('n2').machine.faults.maxWriteMs = 0.5;
  }),
);
