/**
 * Goal: a check passes only if everything was checked and holds.
 * Method: whole checks on a virtual clock, against an in-memory store that can be broken or cut off.
 */
import test from '#ava';
import { RingraftError, seededRandom } from '../../../../src/base/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { type CheckProgress, checkCluster } from '../../../../src/tools/checker/index.js';
import { ChaosStore, type StoreBug } from '../../../support/chaos/chaos-store.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

await initHash();

const hosts = ['n1', 'n2', 'n3'];

type Scenario = Partial<Parameters<typeof checkCluster>[0]> & {
  readonly bug?: StoreBug;
  readonly prepare?: (store: ChaosStore, clock: VirtualClock) => unknown;
};

async function check({ bug, prepare, ...options }: Scenario = {}) {
  const clock = new VirtualClock();
  const store = new ChaosStore({ clock, random: seededRandom(2), bug, bugPercent: 20 });
  prepare?.(store, clock);
  const progress: CheckProgress[] = [];
  const running = checkCluster({
    clock,
    random: seededRandom(1),
    clients: hosts.map((name) => ({ name, server: name, client: store.client(name) })),
    map: (await store.client('n1').map()).map,
    bucket: 'check',
    durationMs: 10_000,
    rate: 90,
    consistency: 'linearizable',
    timeoutMs: 1000,
    waitMs: 20_000,
    signal: new AbortController().signal,
    onProgress: (line) => progress.push(line),
    onLoadEnd: () => {},
    ...options,
  });
  return { result: await clock.until(running, 600_000), progress, clock };
}

const cutAll = (store: ChaosStore) => () => {
  for (const host of hosts) store.silentHosts.add(host);
};

test('a correct store passes, at no more than the rate, with a progress report a second', async (t) => {
  const { result, progress, clock } = await check();
  t.like(result, { verdict: 'passed', durationMs: 10_000, operations: { failed: 0, unknown: 0 }, unchecked: [] });
  const duringLoad = progress.slice(0, 9);
  t.deepEqual(
    duringLoad.map(({ elapsedMs }) => elapsedMs / 1000),
    [1, 2, 3, 4, 5, 6, 7, 8, 9],
  );
  t.true(duringLoad.every(({ ok }) => ok > 70 && ok < 110));
  t.is(clock.pendingTimers, 0);
});

for (const [bug, workload] of [
  ['staleRead', 'register'],
  ['blindSwap', 'register'],
  ['doubleApply', 'counter'],
  ['lostWrite', 'set'],
  ['failedYetDone', 'set'],
  ['halfTransaction', 'transfer'],
] as const) {
  test(`the bug ${bug} is a violation`, async (t) => {
    const { result } = await check({ bug, durationMs: 2000, rate: workload === 'set' ? 45 : 150 });
    t.is(result.verdict, 'violated');
    t.true(result.violations.some((violation) => violation.workload === workload));
    t.true(result.violatedWorkloads.includes(workload));
  });
}

test('stale reads at level one are violations', async (t) => {
  const { result } = await check({ consistency: 'one', rate: 300, durationMs: 4000 });
  t.is(result.verdict, 'violated');
  t.regex(result.violations[0]?.description ?? '', /read \(one\)/);
});

test('an outage that ends is measured, and passes', async (t) => {
  const { result, progress } = await check({
    prepare(store, clock) {
      clock.after(2000, cutAll(store));
      clock.after(6000, () => store.silentHosts.clear());
    },
  });
  t.is(result.verdict, 'passed');
  t.true(
    result.longestWithoutWriteMs >= 3950 && result.longestWithoutWriteMs < 5200,
    `${result.longestWithoutWriteMs}`,
  );
  t.like(progress[3], { ok: 0, stalledClients: hosts });
  t.true(result.operations.unknown > 0);
  t.deepEqual(result.errors, { TIMEOUT: result.operations.failed + result.operations.unknown });
});

test('a client that stays cut off delays the verdict by seconds only', async (t) => {
  const { result, clock } = await check({
    rate: 300,
    prepare: (store, clock) => clock.after(8000, () => store.silentHosts.add('n1')),
  });
  t.is(result.verdict, 'passed');
  t.deepEqual(
    result.clients.map(({ longestWithoutWriteMs }) => longestWithoutWriteMs > 1900),
    [true, false, false],
  );
  t.true(clock.nowMs() < 25_000, `${clock.nowMs()}`);
});

test('a check passes although its first client is cut off from the start', async (t) => {
  const { result } = await check({ prepare: (store) => store.silentHosts.add('n1') });
  t.like(result, { verdict: 'passed', unchecked: [] });
});

test('a load in which no transfer commits is inconclusive, although deposits succeed', async (t) => {
  const { result } = await check({
    prepare(store) {
      const clientOf = store.client.bind(store);
      store.client = (host) => {
        const client = clientOf(host);
        const transact = client.transact.bind(client);
        client.transact = (bucket, request, options) =>
          request.if === undefined
            ? transact(bucket, request, options)
            : Promise.reject(new RingraftError('BAD_REQUEST', 'refused'));
        return client;
      };
    },
  });
  t.like(result, { verdict: 'inconclusive', unchecked: ['No write succeeded in these workloads: transfer.'] });
  t.true((result.errors.BAD_REQUEST ?? 0) > 0);
});

test('a cluster that stays cut off is inconclusive once the wait is over', async (t) => {
  const { result, clock } = await check({ rate: 300, prepare: (store, clock) => clock.after(8000, cutAll(store)) });
  t.like(result, { verdict: 'inconclusive', isReadBack: false, violationCount: 0 });
  t.true(clock.nowMs() >= 30_000 && clock.nowMs() < 35_000, `${clock.nowMs()}`);
});

test('a load in which no write succeeds is inconclusive, although the final reads do', async (t) => {
  const { result } = await check({
    prepare(store, clock) {
      store.acceptsWrites = false;
      clock.after(12_000, () => {
        store.acceptsWrites = true;
      });
    },
  });
  t.like(result, { verdict: 'inconclusive', isReadBack: true, longestWithoutWriteMs: 10_000 });
  t.deepEqual(result.unchecked, ['No write succeeded in these workloads: register, set, transfer.']);
});
