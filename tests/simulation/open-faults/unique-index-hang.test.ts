/**
 * Open fault: an instance that declares a unique index waits for ever for the shards to enforce it, if another instance
 * has found duplicates and withdrawn the constraint.
 * Method: the first instance withdraws the constraint just after the second has asked for it.
 */
import test from '#ava';
import { failsWith } from '../../support/expected-failure.js';
import { clusterScenario } from '../scenarios/cluster-scenario.js';
import { declarationTimeoutMs, declareUntil, propagationMs, startWithDuplicates } from './unique-declarations.js';

test.serial.failing(
  'instances that declare a unique index together over duplicates all get NOT_UNIQUE',
  failsWith(
    /^the second instance got no response/,
    clusterScenario({ founders: 1, replication: 1, shards: 2 }, async (t, s) => {
      await startWithDuplicates(s);
      const first = await declareUntil(s, 'before none');
      const second = await declareUntil(s, 'after checking');
      t.is(await s.wait(first()), 'NOT_UNIQUE');
      await s.runFor(propagationMs);
      const silence = s.world.sleep(10 * declarationTimeoutMs).then(() => 'no response');
      const outcome = await s.wait(Promise.race([second(), silence]));
      t.is(outcome, 'NOT_UNIQUE', `the second instance got ${outcome}`);
    }),
  ),
);
