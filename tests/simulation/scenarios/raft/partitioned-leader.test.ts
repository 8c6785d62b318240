/**
 * Goal: the mutant `read-without-quorum` works as intended: a partitioned leader keeps serving stale reads while a
 * client can reach it.
 * Method: a simulated scenario with that mutant enabled.
 */
import test from '#ava';
import { quorumMutants } from '../../mutants/quorum-mutants.js';
import { scenario } from '../scenario.js';
import { scenarioBucket } from '../scenario-client.js';

test('a partitioned leader that reads without a quorum serves a value overwritten 20 s ago, at both levels', async (t) => {
  t.teardown(quorumMutants['read-without-quorum']());
  await scenario({}, async (_, s) => {
    const beside = s.newClient('c2');
    await s.wait(beside.connect());
    await s.put('a', 'old');
    const old = s.leader();
    s.isolate([old.id, beside.name]);
    await s.put('a', 'new');
    await s.runFor(20_000);
    for (const consistency of ['linearizable', 'lease'] as const) {
      // This read is stale, so it stays out of the checked history.
      const found = await s.wait(beside.raw.lookUp(scenarioBucket, 'a', { consistency }));
      t.is(found.item?.value.toString(), 'old');
      t.false(found.maybeStale);
    }
    s.healPartitions();
  })(t);
});
