/** Goal: the health model tells the truth about real replicas. Method: scripted scenarios on a simulated cluster. */
import test from '#ava';
import { ClusterHealth, type SurveyedNode, selfReportedReasons } from '../../../../src/protocol/health/index.js';
import type { NodeStatus } from '../../../../src/protocol/wire/index.js';
import { fetchHealth } from '../../../../src/tools/health/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { scenario } from '../scenario.js';

const healthOf = (s: ClusterScenario): Promise<ClusterHealth> => s.wait(fetchHealth(s.client.raw, 1000));

/** The nodes whose `/readyz` fails. */
const failingProbes = ({ nodes }: ClusterHealth): readonly string[] =>
  nodes.filter(({ status }) => status === undefined || selfReportedReasons(status).length > 0).map(({ id }) => id);

test(
  'a node that waits for a snapshot is not ready, and the others are ready but needed',
  clusterScenario(
    {
      shards: 1,
      seeds: [1],
      management: { snapshotBytesPerSecond: 16_384, downAfterMs: 600_000 },
      limits: { retainedLogBytes: 1000, trailingLogBytes: 0 },
    },
    async (t, s) => {
      await s.start();
      s.node('n3').crash(false);
      await s.fill(20, 8000);
      await s.runFor(1000);
      s.node('n3').start();
      await s.runFor(3000);
      const waiting = await healthOf(s);
      t.like(waiting.reasonNotReady('n3'), { type: 'snapshot', shard: 1 });
      t.deepEqual([waiting.isReady, waiting.margin, failingProbes(waiting)], [false, 0, ['n3']]);
      for (const id of ['n1', 'n2']) {
        t.is(waiting.reasonNotReady(id), undefined);
        t.like(waiting.stopBlockerOf(id), { shard: 1, others: [{ node: 'n3' }] });
      }
      await t.throwsAsync(s.wait(s.client.raw.admin.rebuildReplica(1, 'n2')), { code: 'NO_QUORUM' });
      await s.untilSettled('n3 has its snapshot');
      const after = await healthOf(s);
      t.deepEqual([after.isReady, after.margin, failingProbes(after)], [true, 1, []]);
    },
  ),
);

test(
  'the cluster stays ready under writes and through a drain, although reports are of different moments',
  clusterScenario(
    { founders: 4, shards: 2, seeds: [1], management: { snapshotBytesPerSecond: 16_384 } },
    async (t, s) => {
      await s.start();
      await s.fill(20, 2000);
      s.startWorkload();
      await s.manage({ op: 'drain', node: 'n2' });
      // A change of leader or configuration between two reports may show once.
      let wasReady = true;
      do {
        const { map } = s;
        const nodes: SurveyedNode[] = [];
        for (const { id } of map.nodes) {
          nodes.push({ id, state: 'up', status: s.node(id).host?.status as NodeStatus });
          await s.runFor(20);
        }
        const health = new ClusterHealth(map, nodes);
        const isReady = health.isReady && health.margin === 1 && failingProbes(health).length === 0;
        t.true(isReady || wasReady, JSON.stringify(health.allShards.map(({ excluded }) => excluded)));
        wasReady = isReady;
        await s.runFor(100);
      } while (s.map.nodes.some(({ condition }) => condition === 'draining'));
    },
  ),
);

test(
  'a leader reports the size of the committed entries that a follower lacks',
  scenario({ seeds: [1] }, async (t, s) => {
    await s.start();
    await s.put('first', 'value');
    await s.runFor(100);
    const { id } = s.follower();
    s.isolate([id]);
    await s.fill(10, 20_000);
    const { lagBytes = 0 } = s.leader().host?.status.shards[0]?.voters?.find(({ node }) => node === id) ?? {};
    t.is(Math.floor(lagBytes / 20_000), 10);
  }),
);

test(
  'readiness and the other nodes name a disk that hangs',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    s.node('n3').machine.faults.hangsUntilMs = s.world.nowMs + 4000;
    await s.put('key', 'value');
    await s.runFor(2500);
    const health = await healthOf(s);
    t.deepEqual(
      [health.reasonNotReady('n3'), health.margin, failingProbes(health)],
      [{ type: 'diskStalled' }, 0, ['n3']],
    );
    t.like(s.node('n1').host?.slowDisks[0], { nodeId: 'n3', isStalled: true });
    await s.until(() => s.node('n1').host?.slowDisks.length === 0, 3000, 'the disk responds again');
  }),
);
