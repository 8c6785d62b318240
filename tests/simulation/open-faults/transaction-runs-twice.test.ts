/**
 * Open fault: a transaction over several buckets applies twice if its first bucket is replaced during a retry, because
 * the record of the first run is stored under that bucket's id. `excusedRunsOf` in `write-load.ts` allows for it.
 * Method: an application's client gets no response until the bucket has been replaced.
 */
import test from '#ava';
import { isRingraftError } from '../../../src/base/index.js';
import { connectRequests } from '../../../src/client/api/index.js';
import type { ManagerRequest } from '../../../src/protocol/wire/index.js';
import { failsWith } from '../../support/expected-failure.js';
import { clusterScenario } from '../scenarios/cluster-scenario.js';
import { startNodeServices } from '../scenarios/scenario-service.js';

const replacements: Readonly<Record<string, readonly ManagerRequest[]>> = {
  recreated: [
    { op: 'removeBucket', name: 'orders' },
    { op: 'createBucket', name: 'orders' },
  ],
  // A restore fills a new bucket, and then gives it the name.
  restored: [
    { op: 'createBucket', name: 'restored' },
    { op: 'renameBucket', name: 'restored', to: 'orders', replace: true },
  ],
};

for (const [replaced, commands] of Object.entries(replacements)) {
  test.serial.failing(
    `a transfer is paid once if its first bucket is ${replaced} during a retry`,
    failsWith(
      /^200 was paid/,
      clusterScenario({ founders: 1, replication: 1, shards: 2 }, async (t, s) => {
        await s.start();
        for (const name of ['orders', 'payouts']) await s.manage({ op: 'createBucket', name });
        for (const node of s.cluster.founders) await startNodeServices(s, node);
        const { process, raw } = s.client;
        const options = { prefix: 'kv', clock: process.clock, random: s.world.fork(), timeoutMs: 30_000 };
        const application = connectRequests(s.network.connect('application', process), options);
        await s.wait(application.put('orders', 'due', '100'));
        const readPaid = async () => (await s.wait(raw.get('payouts', 'paid')))?.value.toString();

        s.network.intercept = ({ to }) => to !== 'application';
        const steps = [
          { op: 'incr', bucket: 'orders', key: 'due', by: -100 },
          { op: 'incr', bucket: 'payouts', key: 'paid', by: 100 },
        ] as const;
        // The retry may fail with an unknown outcome.
        const transfer = application.transact('orders', { do: steps }).catch((error: unknown) => {
          if (!isRingraftError(error) || error.happened === 'no') throw error;
        });
        await s.runFor(100);
        t.is(await readPaid(), '100', 'the first run');
        for (const command of commands) await s.manage(command);
        s.network.intercept = () => true;
        await s.wait(transfer);
        const paid = await readPaid();
        t.is(paid, '100', `${paid} was paid`);
      }),
    ),
  );
}
