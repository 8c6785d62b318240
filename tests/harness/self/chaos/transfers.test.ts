/** Goal: the transfer workload has transfers to check on a slow machine too. Method: a whole run on an in-memory store. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { runChaos } from '../../../support/chaos/chaos-fixture.js';
import type { ChaosStore } from '../../../support/chaos/chaos-store.js';

const msPerOperation = 150;

/** A transaction fails if its operations would take longer than its timeout. */
function slowClient(store: ChaosStore, host: string) {
  const client = store.client(host);
  const transact = client.transact.bind(client);
  client.transact = async (bucket, request, options) => {
    if ((request.do?.length ?? 0) * msPerOperation > (options?.timeoutMs ?? 0))
      throw new RingraftError('TIMEOUT', 'too slow');
    return transact(bucket, request, options);
  };
  return client;
}

test('the accounts are created although that takes longer than a transfer may', async (t) => {
  const { result, remove } = await runChaos({
    seed: 1,
    durationMs: 10_000,
    options: { workloads: ['transfer'], speed: 'report' },
    optionsFor: (store) => ({ connect: async (host) => slowClient(store, host) }),
  });
  t.teardown(remove);
  t.deepEqual(result.found, []);
  t.true((result.workloads[0]?.operationsJudged ?? 0) > 30);
});
