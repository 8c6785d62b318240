/**
 * Goal: a bulk writer slows down while any node is behind with its compactions, and only then.
 * Method: nodes whose status a test sets, on a virtual clock.
 */
import test from '#ava';
import { ClusterDebtThrottle } from '../../../../src/tools/import-export/index.js';
import { aNode, clusterReporting } from '../../../support/builders/statuses.js';
import { kvctl } from '../../../support/fakes/fake-client.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const mebibyte = 1024 * 1024;

function fixture(...otherNodes: ('down' | 'silent')[]) {
  const clock = new VirtualClock();
  const counters = { compactionBehind: 1 };
  const client = clusterReporting(...otherNodes, aNode('n3', [], { counters }));
  const throttle = new ClusterDebtThrottle(client, clock);
  /** Returns the seconds that the writer was made to wait. */
  const write = async (batches: number, batchBytes = mebibyte): Promise<number> => {
    const startMs = clock.nowMs();
    for (let batch = 0; batch < batches; batch++) await clock.until(throttle.acquire(batchBytes));
    return Math.round((clock.nowMs() - startMs) / 1000);
  };
  return { client, counters, write };
}

test('one node that is behind slows the writer to 2 MiB a second, until it has caught up', async (t) => {
  const { counters, write } = fixture('down', 'silent');
  t.is(await write(10), 0, 'a small import is not slowed');
  t.is(await write(20), 10);
  counters.compactionBehind = 0;
  t.true((await write(100)) <= 2);
  t.is(await write(100), 0);
});

test('the largest batches of an import get the same rate', async (t) => {
  const { write } = fixture();
  await write(4, 4 * mebibyte);
  t.is(await write(5, 4 * mebibyte), 10);
});

test('a cluster that tells nothing does not slow the writer', async (t) => {
  const { client, write } = fixture();
  client.clusterMap = undefined;
  t.is(await write(100), 0);
});

test('kvctl import asks the nodes for their debt, unless it is small', async (t) => {
  const statusRequestsOf = async (rows: number): Promise<number> => {
    const client = clusterReporting();
    let requestCount = 0;
    client.statusOf = (id) => {
      requestCount++;
      return aNode(id, []);
    };
    const lines = Array.from({ length: rows }, (_, at) => `{"key":"k${at}","value":"${'v'.repeat(100_000)}"}\n`);
    const { code, err } = await kvctl(['import'], { client, input: lines.map((line) => Buffer.from(line)) });
    t.is(code, 0, err);
    return requestCount;
  };
  t.is(await statusRequestsOf(10), 0);
  t.true((await statusRequestsOf(100)) >= 3);
});
