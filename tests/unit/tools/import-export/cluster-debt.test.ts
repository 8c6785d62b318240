/**
 * Goal: a bulk writer slows down while any node is behind with its compactions, and only then.
 * Method: nodes whose status a test sets, on a virtual clock.
 */
import { getEventListeners } from 'node:events';
import test from '#ava';
import { ClusterDebtThrottle } from '../../../../src/tools/import-export/index.js';
import { aNode, clusterReporting } from '../../../support/builders/statuses.js';
import { kvctl } from '../../../support/fakes/fake-client.js';
import { until } from '../../../support/until.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const mebibyte = 1024 * 1024;

function fixture(...otherNodes: ('down' | 'silent')[]) {
  const clock = new VirtualClock();
  const counters = { compactionBehind: 1 };
  const client = clusterReporting(...otherNodes, aNode('n3', [], { counters }));
  const throttle = new ClusterDebtThrottle(client, clock, new AbortController().signal);
  /** Returns the seconds that the writer was made to wait. */
  const write = async (batches: number, batchBytes = mebibyte): Promise<number> => {
    const startMs = clock.nowMs();
    for (let batch = 0; batch < batches; batch++) await clock.until(throttle.acquire(batchBytes));
    return Math.round((clock.nowMs() - startMs) / 1000);
  };
  return { client, clock, counters, write };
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

test('a throttle leaves no listener on its signal', async (t) => {
  const { client, clock } = fixture();
  const { signal } = new AbortController();
  await new ClusterDebtThrottle(client, clock, signal).acquire(mebibyte);
  t.deepEqual(getEventListeners(signal, 'abort'), []);
});

const importedRows = 300;

/** Starts an import of 30 MB beside a node that is behind, and returns once it waits for the clock or has ended. */
async function startThrottledImport() {
  const { client, clock, counters } = fixture();
  const interrupt = new AbortController();
  const value = 'v'.repeat(100_000);
  const input = Array.from({ length: importedRows }, (_, at) => Buffer.from(`{"key":"k${at}","value":"${value}"}\n`));
  let hasEnded = false;
  const result = kvctl(['import'], { client, clock, input, signal: interrupt.signal }).finally(() => {
    hasEnded = true;
  });
  const untilIdle = () => until('the import waits or has ended', () => hasEnded || clock.pendingTimers > 0);
  await untilIdle();
  return { client, clock, counters, interrupt, result, untilIdle };
}

test('kvctl import waits before each batch while a node is behind, and then stores the rest', async (t) => {
  const { client, clock, counters, result, untilIdle } = await startThrottledImport();
  const storedAtFirstWait = client.entries.size;
  await clock.advance(1000);
  t.is(client.entries.size, storedAtFirstWait);
  await clock.advance(1500);
  await untilIdle();
  t.true(storedAtFirstWait < client.entries.size && client.entries.size < importedRows, `${client.entries.size} keys`);
  counters.compactionBehind = 0;
  while (clock.pendingTimers > 0) {
    await clock.advance(1000);
    await untilIdle();
  }
  t.deepEqual([(await result).code, client.entries.size], [0, importedRows]);
});

test('an interrupt ends that wait although no time passes, and the import says where to continue', async (t) => {
  const { client, clock, interrupt, result } = await startThrottledImport();
  t.is(clock.pendingTimers, 1);
  interrupt.abort();
  t.is(clock.pendingTimers, 0);
  const { code, err } = await result;
  t.is(code, 130);
  const resumeLine = Number(/--from-line (\d+)/.exec(err)?.[1]);
  t.true(resumeLine <= client.entries.size + 1 && client.entries.size < importedRows, err);
});
