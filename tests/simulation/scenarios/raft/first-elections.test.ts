/**
 * Goal: a new cluster with many shards elects each shard's preferred leader at the first attempt, although its nodes are
 * slow. Method: every message between nodes is late, and one node stalls as soon as it has loaded its replicas.
 */
import test from '#ava';
import { allShards } from '../../../../src/protocol/wire/index.js';
import { defaultRaftTimings } from '../../../support/builders/maps.js';
import { clusterScenario } from '../cluster-scenario.js';

/** The fewest with which a node allows its first elections more time. */
const shards = 128;
/** A round trip takes longer than a candidate usually waits for its votes. */
const messageDelayMs = 120;
/** As long as the other replicas usually leave to the preferred leader. */
const stallMs = defaultRaftTimings.electionTimeoutMs;

test(
  'slow nodes elect the preferred leaders of many new shards in one term, without transfers',
  clusterScenario({ shards }, async (t, s) => {
    const { cluster, world } = s;
    const elections: { shardId: number; node: string; term: number }[] = [];
    cluster.onElection = (node, shardId, term) => elections.push({ shardId, node, term });
    cluster.network.distanceMs = (from, to) => (from === to ? 0 : messageDelayMs);
    s.whenLogged('serving', ({ process }) => {
      process?.pause();
      world.schedule(stallMs, () => process?.resume());
    });
    await s.start();
    const preferred = allShards(cluster.initialMap).map(({ id, replicas }) => ({
      shardId: id,
      node: replicas[0]?.nodeId,
      term: 1,
    }));
    const byShard = (one: { shardId: number }, other: { shardId: number }): number => one.shardId - other.shardId;
    t.deepEqual(elections.toSorted(byShard), preferred.toSorted(byShard));
    t.is(s.logCount('transferring leadership'), 0);
  }),
);
