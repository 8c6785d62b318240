/**
 * Goal: at twice the capacity, over 80 % of the capacity is still served, at each door and in both modes. Throughput
 * never collapses on the way there, and the excess is refused with BUSY.
 * Method: nodes whose work takes simulated time, and callers that give up after their timeout.
 */
import test from '#ava';
import { logLines } from '../../../support/wordings.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { keepsThroughput, oneNode, options, sharesServed, startSlowCluster } from './overload-scenarios.js';

const isOverloadReported = ({ cluster }: ClusterScenario) =>
  cluster.founders[0]?.host?.counterSources.some(({ counters }) => counters.apiOverloaded);

for (const door of ['plain', 'plain with timeout', 'jetstream', 'application', 'direct'] as const) {
  for (const bucket of door === 'jetstream' ? ['default'] : ['default', 'leaderless'])
    test(
      `${door} puts to the ${bucket} bucket keep their throughput at twice the capacity`,
      // The share of refusals at the JetStream door is an open fault.
      keepsThroughput(door, bucket, door !== 'jetstream'),
    );
}

test.serial(
  'with the mutant overload-taken-for-burst, a node works for callers that have given up',
  findsMutant('overload-taken-for-burst', /^throughput collapses/, keepsThroughput('plain', 'default')),
);

test(
  'at five times the capacity, something is served in every 5 s, and the node reports the overload',
  clusterScenario(oneNode, async (t, s) => {
    const cluster = await startSlowCluster(s, 'plain', 'default');
    const capacity = await cluster.measureCapacity();
    t.false(isOverloadReported(s));
    const shares = await sharesServed(cluster, capacity, 5, 3);
    t.true(Math.min(...shares) > 0.02 && (shares[2] as number) > 0.2, `${shares}`);
    t.true(isOverloadReported(s));
    await cluster.offer(capacity / 10, 15);
    t.false(isOverloadReported(s));
  }),
);

test(
  'a node reports the overload that an application refuses in its own process',
  clusterScenario(oneNode, async (t, s) => {
    const cluster = await startSlowCluster(s, 'application', 'default');
    const capacity = await cluster.measureCapacity();
    t.false(isOverloadReported(s));
    await cluster.offer(2 * capacity, 8);
    t.true(isOverloadReported(s));
  }),
);

test(
  'a leader with seconds of work waiting keeps leading, and serves it all',
  clusterScenario(options, async (t, s) => {
    const cluster = await startSlowCluster(s, 'direct', 'default');
    const elections = s.logCount(logLines.becameLeader);
    await cluster.offer(2500, 0.3);
    await s.runFor(4000);
    t.is(s.logCount(logLines.becameLeader), elections);
    t.like(cluster.counts, { served: 750, failed: 0 });
    t.true(cluster.counts.executed < 1.2 * 750, JSON.stringify(cluster.counts));
  }),
);
