/**
 * Open fault: the manager cannot tell which check of a unique index a verdict belongs to, so it accepts a late one.
 * Method: instances that declare the same index are stopped just before they send their verdicts.
 */
import test from '#ava';
import { failsWith } from '../../support/expected-failure.js';
import { clusterScenario } from '../scenarios/cluster-scenario.js';
import { declareUntil, deleteUser, propagationMs, putUser, startWithDuplicates } from './unique-declarations.js';

const options = { founders: 1, replication: 1, shards: 2 };

test.serial.failing(
  'a late verdict of duplicates does not remove a constraint that another instance has confirmed',
  failsWith(
    /^a duplicate after the confirmation: ok/,
    clusterScenario(options, async (t, s) => {
      await startWithDuplicates(s);
      const withdraw = await declareUntil(s, 'before none');
      await deleteUser(s, 'ben');
      const confirm = await declareUntil(s, 'before kept');
      t.is(await s.wait(confirm()), 'ok');
      await s.wait(withdraw());
      await s.runFor(propagationMs);
      const outcome = await putUser(s, 'ben');
      t.is(outcome, 'NOT_UNIQUE', `a duplicate after the confirmation: ${outcome}`);
    }),
  ),
);

test.serial.failing(
  'a late verdict of no duplicates does not confirm a constraint that was withdrawn meanwhile',
  failsWith(
    /^the index was confirmed over a duplicate/,
    clusterScenario(options, async (t, s) => {
      await startWithDuplicates(s);
      const withdraw = await declareUntil(s, 'before none');
      await deleteUser(s, 'ben');
      const confirm = await declareUntil(s, 'before kept');
      t.is(await s.wait(withdraw()), 'NOT_UNIQUE');
      await s.runFor(propagationMs);
      t.is(await putUser(s, 'ben'), 'ok');
      await declareUntil(s, 'after checking');
      t.not(await s.wait(confirm()), 'ok', 'the index was confirmed over a duplicate');
    }),
  ),
);
