/**
 * One run in its own process, which prints one JSON object. The mode `copies` counts messages, writes and copied bytes;
 * `heap` what the workloads allocate; `unoptimized` what the transactions and the codecs of the messages allocate;
 * `large` the copies of large values.
 */
import { countCopies, installCopyCounts } from './copies.js';
import type { ChildResult, CostMetrics, CountMode } from './run-child.js';
import type { Workload, WorkloadRunner } from './workload.js';

/**
 * Followers apply the last writes of a run during the next one, so a run counts one run's worth only after another of
 * its kind. Compiled code allocates less, and it takes about this many runs until all of it is compiled.
 */
const warmUpRuns = { copies: 1, heap: 2 };
/** Outstanding responses, and the engine's batch of earlier writes, finish in this time before counting begins. */
const settleMs = 300;
/** In this time idle nodes write everything that they have applied to the engine. */
const flushMs = 3000;
const minUnoptimizedOperations = 32;
const codecRuns = 100;
/** Some runs include periodic work, or code that was deoptimized. The minimum of many runs excludes that. */
const heapRuns = 10;

const mode = process.argv[2] as CountMode;
// This must precede loading the product, whose modules keep references to the original functions.
if (mode === 'copies' || mode === 'large') installCopyCounts();
const result: ChildResult =
  mode === 'large'
    ? { workloads: await (await import('./large-values.js')).largeValueCosts(), codecs: {} }
    : {
        codecs: mode === 'heap' ? {} : await measureCodecs(mode),
        workloads: {
          ...(mode !== 'unoptimized' && (await measureWorkloads(mode))),
          ...(mode !== 'heap' && (await measureTransactions(mode))),
        },
      };
process.stdout.write(JSON.stringify(result));
process.exit(0);

async function minAllocatedBytes(work: () => Promise<void>): Promise<number> {
  const { allocatedDuring } = await import('./heap.js');
  let minBytes = Number.POSITIVE_INFINITY;
  for (let run = 0; run < heapRuns; run++) minBytes = Math.min(minBytes, await allocatedDuring(work));
  return minBytes;
}

async function measureWorkloads(countMode: 'copies' | 'heap'): Promise<Record<string, CostMetrics>> {
  const { CountedCluster } = await import('./counted-cluster.js');
  const { PlainRunner } = await import('./plain-requests.js');
  const { DirectRunner, directWorkloads, singleWorkloads, plainWorkloads } = await import('./workload.js');
  // The heap depends on what V8 has optimized, so the single operations also run once before the plain requests.
  const firstWorkloads = { ...directWorkloads, ...singleWorkloads };
  return {
    ...(await costsOf(countMode, new DirectRunner(await CountedCluster.start()), firstWorkloads)),
    ...(await costsOf(countMode, new PlainRunner(await CountedCluster.startWithApi()), plainWorkloads)),
    ...(await costsOf(countMode, new DirectRunner(await CountedCluster.startWithApi()), singleWorkloads)),
  };
}

/** The first workload must be a put. It runs once beforehand, to write the keys. */
async function costsOf(
  countMode: 'copies' | 'heap',
  runner: WorkloadRunner,
  workloadsByName: Readonly<Record<string, Workload>>,
): Promise<Record<string, CostMetrics>> {
  const { copyCostsOf, costsPerOperation } = await import('./costs.js');
  const { countsOf } = await import('./workload.js');
  const costsByName: Record<string, CostMetrics> = {};
  const { cluster } = runner;
  await runner.run(Object.values(workloadsByName)[0] as Workload);
  for (const [name, workload] of Object.entries(workloadsByName)) {
    const { operations } = workload;
    const work = (): Promise<void> => runner.run(workload);
    for (let run = 0; run < warmUpRuns[countMode]; run++) await work();
    await cluster.loop.runFor(settleMs);
    if (countMode === 'heap') {
      costsByName[name] = { 'bytes of heap': (await minAllocatedBytes(work)) / operations };
      continue;
    }
    const countsBefore = countsOf(cluster);
    const copyCosts = copyCostsOf(await countCopies(work), operations);
    costsByName[name] = { ...costsPerOperation(countsBefore, countsOf(cluster), operations), ...copyCosts };
  }
  return costsByName;
}

/** The heap is that of one short run without optimization, because warming up and repeating these workloads takes a minute. */
async function measureTransactions(countMode: 'copies' | 'unoptimized'): Promise<Record<string, CostMetrics>> {
  const { copyCostsOf, costsPerOperation, engineWriteCostsOf } = await import('./costs.js');
  const { allocatedDuring } = await import('./heap.js');
  const { TransactionRunner } = await import('./transactions.js');
  const { applicationWorkloads, countsOf, transactionWorkloads } = await import('./workload.js');
  const costsByName: Record<string, CostMetrics> = {};
  for (const clientKind of ['direct', 'application'] as const) {
    const runner = await TransactionRunner.start(clientKind);
    const { cluster } = runner;
    await runner.prepare();
    await cluster.loop.runFor(flushMs);
    for (const [name, workload] of Object.entries(
      clientKind === 'direct' ? transactionWorkloads : applicationWorkloads,
    )) {
      const { operations } = workload;
      const work = (): Promise<void> => runner.run(workload);
      if (countMode === 'unoptimized') {
        await runner.run({ ...workload, operations: minUnoptimizedOperations });
        await cluster.loop.runFor(settleMs);
        const shortRun = { ...workload, operations: Math.max(workload.inFlight, minUnoptimizedOperations) };
        const bytes = await allocatedDuring(() => runner.run(shortRun));
        costsByName[name] = { 'bytes of heap, unoptimized': bytes / shortRun.operations };
        continue;
      }
      // This is the first workload of an application's transactions.
      if (name === 'application txn') {
        await runner.probe();
        await cluster.loop.runFor(flushMs);
      }
      const flushedCounts = countsOf(cluster);
      await work();
      await cluster.loop.runFor(settleMs);
      const countsBefore = countsOf(cluster);
      const copyCosts = copyCostsOf(await countCopies(work), operations);
      const costs = costsPerOperation(countsBefore, countsOf(cluster), operations);
      // Most records of so short a run reach the engine after it, so these counts span both runs and the flush.
      await cluster.loop.runFor(flushMs);
      const engineCosts = engineWriteCostsOf(flushedCounts, countsOf(cluster), 2 * operations);
      costsByName[name] = { ...costs, ...engineCosts, ...copyCosts };
    }
  }
  return costsByName;
}

async function measureCodecs(countMode: 'copies' | 'unoptimized'): Promise<Record<string, CostMetrics>> {
  const { codecCases } = await import('./codecs.js');
  const costsByName: Record<string, CostMetrics> = {};
  for (const { name, items, encode, decode } of codecCases()) {
    const bytes = encode();
    const costsFor = async (verb: string, work: () => unknown): Promise<CostMetrics> => {
      const runRepeatedly = async (): Promise<void> => {
        for (let run = 0; run < codecRuns; run++) work();
      };
      if (countMode === 'copies') {
        const { copied } = await countCopies(runRepeatedly);
        return { [`${verb}, bytes copied per byte`]: copied / codecRuns / bytes.length };
      }
      await runRepeatedly();
      return { [`${verb}, bytes of heap an item`]: (await minAllocatedBytes(runRepeatedly)) / codecRuns / items };
    };
    costsByName[name] = { ...(await costsFor('encode', encode)), ...(await costsFor('decode', () => decode(bytes))) };
  }
  return costsByName;
}
