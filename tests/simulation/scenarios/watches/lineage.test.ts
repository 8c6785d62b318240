/**
 * Goal: a watcher whose token is from a lost history is reset with the right reason, and one whose history is intact is
 * not.
 * Method: the scenarios of `lineage-scenarios.ts`, in a simulated self-managed cluster.
 */
import test from '#ava';
import { scenarioSeeds } from '../scenario-seeds.js';
import { runLineageScenario } from './lineage-scenarios.js';

const titles = {
  foundedAnew: 'a cluster founded anew is diverged, though ids and revisions are the same',
  restoredIntoNewCluster: 'a restore into a new cluster of the same name is diverged',
  rolledBack:
    'disks that were rolled back are diverged for later tokens, before and after new writes, and not for earlier ones',
  rolledBackWithNodeAway: 'a leaderless token that is first presented while a node is away is diverged once it is back',
  replaced: 'a bucket that was removed, or renamed over, is replaced',
  intact: 'restarts and a split reset no watcher, whether it is absent, slow or still listing',
} as const;

for (const name of Object.keys(titles) as (keyof typeof titles)[]) {
  test.serial(titles[name], async (t) => {
    for (const seed of scenarioSeeds([1, 2, 3])) await t.notThrowsAsync(runLineageScenario(name, seed), `seed ${seed}`);
  });
}
