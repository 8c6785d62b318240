/** Goal: the sessions that the new half of a shard inherits neither refuse a new write nor let a retry apply again. */

import test from '#ava';
import { SplitProposer } from '../../../../src/node/multiraft/maintenance/split-proposer.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { undoable } from '../../../support/patching.js';
import { findsMutant } from '../../mutants/finds-mutant.js';
import { tinySessionLimits } from '../../node-settings.js';
import { clusterScenario } from '../cluster-scenario.js';
import { scenarioBucket } from '../scenario-client.js';

const at = 2 ** 31;
const keyIn = (isUpper: boolean): string =>
  [...'abcdefgh'].find((key) => ringHash(Buffer.from(key)) >= at === isUpper) as string;

test(
  'the session that a new half inherits has not acknowledged the writes that wait for it',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    const resume = undoable([SplitProposer], () => {
      SplitProposer.prototype['commandsFor'] = () => [];
    });
    await s.manage({ op: 'split', shard: 1, at });
    await s.runFor(100);
    t.is((await s.wait(s.client.raw.map())).map.shards.length, 2);
    const waiting = s.client.put(keyIn(true), 'upper');
    await s.runFor(1);
    await s.put(keyIn(false), 'lower');
    resume();
    await t.notThrowsAsync(s.wait(waiting));
  }),
);

const retriesParkedWrites = clusterScenario(
  {
    founders: 1,
    replication: 1,
    shards: 1,
    seeds: [1],
    storage: { sessions: tinySessionLimits, snapshotDelayMs: 15_000 },
  },
  async (t, s) => {
    await s.start();
    const retrying = s.newClient(2);
    await s.wait(retrying.connect());
    const keys = [...'abcdefghijklmnopqrstuvwxyz'].filter((key) => ringHash(Buffer.from(key)) >= at);
    const incrementAll = () => Promise.all(keys.map((key) => retrying.raw.incr(scenarioBucket, key, 1)));
    await s.wait(incrementAll());
    s.network.intercept = ({ to }) => to !== retrying.name;
    const retried = incrementAll();
    await s.runFor(50);
    s.network.intercept = ({ from, to }) => from !== retrying.name && to !== retrying.name;
    // Another client's write parks the session.
    await s.put(keyIn(false), 'lower');
    await s.manage({ op: 'split', shard: 1, at });
    await s.untilSettled('the shard is split');
    s.network.intercept = () => true;
    t.is(Math.max(...(await s.wait(retried)).map(({ value }) => value)), 2, 'the highest counter');
    await s.runFor(15_000);
  },
);

test.serial('the new half answers retries from pages that it has not copied yet', retriesParkedWrites);

test.serial(
  'with the mutant ancestor-not-read, the retries are applied again',
  findsMutant('ancestor-not-read', /^the highest counter - 3/, retriesParkedWrites),
);

test.serial(
  'with the mutant outcome-page-lost, the older retries are applied again',
  findsMutant('outcome-page-lost', /^the highest counter - 3/, retriesParkedWrites),
);
