/**
 * One run in its own process, which prints one JSON object. The mode `copies` counts messages, writes and copied bytes;
 * `heap` what the workloads allocate; `codecs` the cost of only encoding and decoding the messages; `large` the copies
 * of large values.
 */
import { countCopies, installCopyCounts } from './copies.js';
import type { ChildResult, Figures, Mode } from './run-child.js';
import type { Runner, Workload } from './workload.js';

/**
 * Followers apply the last writes of a run during the next one, so a run counts one run's worth only after another of
 * its kind. Compiled code allocates less, and it takes about this many runs until all of it is compiled.
 */
const warmUps = { copies: 1, heap: 2 };
/** Outstanding responses, and the engine's batch of earlier writes, finish in this time before counting begins. */
const settleMs = 300;
const codecRuns = 100;
/** Some runs include periodic work, or code that was deoptimized. The minimum of many runs excludes that. */
const heapRuns = 10;

const mode = process.argv[2] as Mode;
// This must precede loading the product, whose modules keep references to the original functions.
if (mode === 'copies' || mode === 'large') installCopyCounts();
const result: ChildResult =
  mode === 'large'
    ? { workloads: await (await import('./large-values.js')).largeFigures(), codecs: {} }
    : {
        workloads: mode === 'codecs' ? {} : await workloads(mode),
        codecs: mode === 'heap' ? {} : await codecs(mode),
      };
process.stdout.write(JSON.stringify(result));
process.exit(0);

async function leastAllocated(work: () => Promise<void>): Promise<number> {
  const { allocatedDuring } = await import('./heap.js');
  let least = Number.POSITIVE_INFINITY;
  for (let run = 0; run < heapRuns; run++) least = Math.min(least, await allocatedDuring(work));
  return least;
}

async function workloads(what: 'copies' | 'heap'): Promise<Record<string, Figures>> {
  const { CountedCluster } = await import('./counted-cluster.js');
  const { PlainRunner } = await import('./plain-requests.js');
  const { DirectRunner, directWorkloads, newestLevelWorkloads, plainWorkloads } = await import('./workload.js');
  return {
    ...(await costsOf(what, new DirectRunner(await CountedCluster.start()), directWorkloads)),
    ...(await costsOf(what, new PlainRunner(await CountedCluster.startWithApi()), plainWorkloads)),
    ...(await costsOf(what, new DirectRunner(await CountedCluster.startWithApi()), newestLevelWorkloads)),
  };
}

/** The first workload must be a put. It runs once beforehand, to write the keys. */
async function costsOf(
  what: 'copies' | 'heap',
  runner: Runner,
  all: Readonly<Record<string, Workload>>,
): Promise<Record<string, Figures>> {
  const { copyFiguresOf, figuresOf } = await import('./figures.js');
  const { countsOf } = await import('./workload.js');
  const found: Record<string, Figures> = {};
  const { cluster } = runner;
  await runner.run(Object.values(all)[0] as Workload);
  for (const [name, workload] of Object.entries(all)) {
    const { operations } = workload;
    const work = (): Promise<void> => runner.run(workload);
    for (let run = 0; run < warmUps[what]; run++) await work();
    await cluster.loop.runFor(settleMs);
    if (what === 'heap') {
      found[name] = { 'bytes of heap': (await leastAllocated(work)) / operations };
      continue;
    }
    const before = countsOf(cluster);
    const copies = copyFiguresOf(await countCopies(work), operations);
    found[name] = { ...figuresOf(before, countsOf(cluster), operations), ...copies };
  }
  return found;
}

async function codecs(what: 'copies' | 'codecs'): Promise<Record<string, Figures>> {
  const { codecCases } = await import('./codecs.js');
  const found: Record<string, Figures> = {};
  for (const { name, items, encode, decode } of codecCases()) {
    const bytes = encode();
    const figuresFor = async (verb: string, work: () => unknown): Promise<Figures> => {
      const runs = async (): Promise<void> => {
        for (let run = 0; run < codecRuns; run++) work();
      };
      if (what === 'copies') {
        const { copied } = await countCopies(runs);
        return { [`${verb}, bytes copied per byte`]: copied / codecRuns / bytes.length };
      }
      await runs();
      return { [`${verb}, bytes of heap an item`]: (await leastAllocated(runs)) / codecRuns / items };
    };
    found[name] = { ...(await figuresFor('encode', encode)), ...(await figuresFor('decode', () => decode(bytes))) };
  }
  return found;
}
