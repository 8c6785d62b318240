/**
 * Goal: a cluster survives the loss of a host or a region, places leaders near its users, and serves reads from nearby
 * replicas.
 * Method: simulated scenarios (`cluster-scenario.ts`) with a round trip of 40 ms between regions.
 */
import test from '#ava';
import { replicaNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import type { ReadOptions } from '../../../../src/protocol/calls/index.js';
import { allShards } from '../../../../src/protocol/wire/index.js';
import { failureDomainWarnings } from '../../../../src/tools/health/failure-domains.js';
import { type ClusterScenario, clusterScenario } from '../../../simulation/scenarios/cluster-scenario.js';
import { scenarioBucket } from '../../../simulation/scenarios/scenario-client.js';

const roundTripMs = 40;
const regions: Readonly<Record<string, string>> = { n1: 'eu', n2: 'eu', n3: 'us', n4: 'us', n5: 'asia', n6: 'asia' };
const ofRegions = { founders: 6, shards: 6, locationOf: (id: string) => ({ region: regions[id] as string }) };

/** Adds latency between regions. Clients are in `home`. */
function setApart(s: ClusterScenario, home: string): void {
  s.cluster.network.distanceMs = (from, to) =>
    (regions[from] ?? home) === (regions[to] ?? home) ? 0 : roundTripMs / 2;
}

/** How many of 60 reads had cross-region latency. */
async function farReads(s: ClusterScenario, options: ReadOptions, bucket = scenarioBucket): Promise<number> {
  let far = 0;
  for (let n = 0; n < 60; n++) {
    const beganMs = s.world.nowMs;
    const item = await s.wait(s.client.raw.get(bucket, `data-${n % 20}`, options));
    if (item === undefined) throw new Error(`data-${n % 20} is missing`);
    if (s.world.nowMs - beganMs >= roundTripMs) far++;
  }
  return far;
}

test(
  'with three regions, every shard serves and admin commands work while any one region is partitioned',
  clusterScenario({ ...ofRegions, seeds: [1], management: { downAfterMs: 600_000 } }, async (t, s) => {
    setApart(s, 'eu');
    await s.start();
    await s.fill(20);
    t.deepEqual(failureDomainWarnings(s.map), []);
    for (const [at, side] of [
      ['n1', 'n2'],
      ['n3', 'n4'],
      ['n5', 'n6'],
    ].entries()) {
      s.isolate(side, 1000);
      await s.fill(20);
      t.like(await s.manage({ op: 'settings', set: { maxMoves: 5 + at } }), { done: true });
      s.healPartitions();
      await s.untilSettled('the region is back');
    }
  }),
);

test(
  'leaders move to the preferred region, and lease reads stay in it',
  clusterScenario(ofRegions, async (t, s) => {
    setApart(s, 'us');
    await s.start();
    await s.fill(20);
    t.true((await farReads(s, { consistency: 'lease' })) > 0);
    await s.manage({ op: 'settings', set: { leaderRegions: ['us'] } });
    await s.untilSettled('leaders are at home');
    t.deepEqual([...new Set(s.map.shards.map(({ id }) => regions[s.cluster.leaderOf(id)?.id ?? '']))], ['us']);
    await farReads(s, { consistency: 'lease' });
    t.true((await farReads(s, { consistency: 'lease' })) < 10);
  }),
);

test(
  'reads without a leader go to the nearest replica, to others while it is down, and back to it afterwards',
  clusterScenario({ ...ofRegions, management: { downAfterMs: 600_000, leaderRegions: ['eu'] } }, async (t, s) => {
    setApart(s, 'asia');
    await s.start();
    await s.manage({
      op: 'createBucket',
      name: 'loose',
      mode: 'leaderless',
      merge: 'newest',
      writeQuorum: 3,
      readQuorum: 1,
    });
    await s.untilSettled('all nodes know the bucket');
    await s.fill(20);
    for (let n = 0; n < 20; n++) await s.wait(s.client.raw.put('loose', `data-${n}`, Buffer.from('v')));
    const both = async (): Promise<readonly number[]> => [
      await farReads(s, {}, 'loose'),
      await farReads(s, { consistency: 'one' }),
    ];
    await both();
    t.deepEqual(await both(), [0, 0]);
    s.isolate(['n5', 'n6'], 1000);
    t.deepEqual(await both(), [60, 60]);
    s.healPartitions();
    await s.untilSettled('the region is back');
    await s.runFor(3000);
    await both();
    t.deepEqual(await both(), [0, 0]);
  }),
);

test(
  'replicas that share a host are separated under load once hosts are set, and then a host may be lost',
  clusterScenario({ founders: 6, shards: 8, management: { downAfterMs: 600_000 } }, async (t, s) => {
    await s.start();
    await s.fill(20);
    const load = s.startWorkload();
    const hostsOf = (ids: readonly string[]): number => new Set(ids.map((id) => regions[id])).size;
    t.true(allShards(s.map).some((shard) => hostsOf(replicaNodesOf(shard)) < 3));
    for (const [node, host] of Object.entries(regions)) await s.manage({ op: 'setNode', node, host });
    await s.untilSettled('replicas are on distinct hosts');
    t.true(allShards(s.map).every((shard) => hostsOf(replicaNodesOf(shard)) === 3));
    t.like(load.counts, { failed: 0, unknown: 0 });
    for (const id of ['n1', 'n2']) s.node(id).crash(true);
    await s.fill(20);
  }),
);
