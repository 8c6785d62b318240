/**
 * What clients feel of background work. Each kind of work runs twice on a cluster at rest: alone, and beside a steady
 * load whose p99 is compared with that of the seconds before.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import type { Build } from '../../../upgrade/releases.js';
import { formatMs, formatSeconds } from '../../benchmarks/shared/statistics.js';
import { measureCommand, waitUntilIdle } from '../cluster/commands.js';
import { engineLogGrowth } from '../cluster/disk-use.js';
import { sendNodeCommand, waitUntilPlaced } from '../cluster/placement.js';
import type { VersionedDataSet } from '../load/data-set.js';
import { SteadyLoad } from '../load/steady-load.js';
import type { MeasurementContext, ReportSection } from '../runner/program.js';

export type BackgroundOptions = {
  readonly value: number;
  readonly seconds: number;
  readonly rate: number;
  readonly background: number;
};

type BackgroundRun = {
  readonly context: MeasurementContext<BackgroundOptions>;
  readonly build: Build;
  readonly client: DirectClient;
  readonly data: VersionedDataSet;
  /** A directory for backups. */
  readonly directory: string;
  /** An NDJSON file with the keys of the bucket that is deleted. */
  readonly bucketFile: string;
};

/** `round` tells the two runs apart. */
type BackgroundWork = {
  readonly name: string;
  readonly prepare?: (round: number) => Promise<unknown>;
  readonly run: (round: number) => Promise<unknown>;
  /** How long `run` continues after the work has ended. */
  readonly trailingMs?: number;
  readonly cleanUp?: (round: number) => Promise<unknown>;
};

type CostUnderLoad = { readonly ms: number; readonly p99BeforeMs: number; readonly p99Ms: number };
export type BackgroundCost = { readonly name: string; readonly idleMs: number; readonly underLoad?: CostUnderLoad };

const deletedBucket = 'deleted';
const deletionPollMs = 250;
const quietPolls = 12;
const quietBytesPerPoll = 16 * 1024;
/** What a put may add to an engine's log besides its value. */
const putOverheadBytes = 256;

/**
 * No status tells when the keys of a bucket are gone. So this waits until the engines have written no more than the load
 * explains, for `quietPolls`.
 */
async function waitUntilDeleted({ context }: BackgroundRun): Promise<void> {
  const { measuredCluster, options } = context;
  const growth = engineLogGrowth(measuredCluster);
  const loadBytesPerSecond = (options.rate / 2) * measuredCluster.nodeIds.length * (options.value + putOverheadBytes);
  const quietBytes = quietBytesPerPoll + (loadBytesPerSecond * deletionPollMs) / 1000;
  const recentBytes: number[] = [];
  const isQuiet = (): boolean =>
    recentBytes.length >= quietPolls &&
    recentBytes.slice(-quietPolls).reduce((sum, bytes) => sum + bytes) < quietPolls * quietBytes;
  while (!isQuiet()) {
    await sleep(deletionPollMs, undefined, { signal: measuredCluster.abortSignal });
    recentBytes.push(growth());
  }
}

function kindsOfWork(run: BackgroundRun): readonly BackgroundWork[] {
  const { context, build, client, directory, bucketFile } = run;
  const { measuredCluster, log } = context;
  const kvctl = (...args: string[]) => measureCommand(measuredCluster, build, args);
  const nodeOf = (round: number): string => `n${4 + round}`;
  const waitForReplicas = (round: number, isExpected: (replicas: number) => boolean) =>
    waitUntilPlaced(
      measuredCluster,
      client,
      ({ nodes }) => nodes.some(({ id, replicas }) => id === nodeOf(round) && isExpected(replicas)),
      log,
    );
  return [
    {
      name: 'a fourth node joins',
      async run(round) {
        measuredCluster.join(nodeOf(round), 'z4');
        await waitForReplicas(round, (replicas) => replicas > 0);
      },
    },
    {
      name: 'it is drained',
      async run(round) {
        await sendNodeCommand(client, 'drain', nodeOf(round));
        await waitForReplicas(round, (replicas) => replicas === 0);
      },
      async cleanUp(round) {
        await measuredCluster.stopCleanly(nodeOf(round));
        measuredCluster.forget(nodeOf(round));
      },
    },
    { name: 'a backup', run: (round) => kvctl('backup', 'create', join(directory, `round ${round}`)) },
    { name: 'the replicas of a shard are compared', run: () => kvctl('shard', 'check', '1') },
    {
      name: 'a bucket with a tenth of the keys is deleted',
      async prepare() {
        await kvctl('bucket', 'create', deletedBucket);
        await kvctl('import', '--bucket', deletedBucket, bucketFile);
      },
      async run() {
        await client.admin.manage({ op: 'removeBucket', name: deletedBucket });
        await waitUntilDeleted(run);
      },
      trailingMs: quietPolls * deletionPollMs,
    },
  ];
}

async function timed(work: BackgroundWork, round: number): Promise<number> {
  const startedMs = performance.now();
  await work.run(round);
  return performance.now() - startedMs - (work.trailingMs ?? 0);
}

const warmUpMs = 2000;

async function timedUnderLoad(run: BackgroundRun, work: BackgroundWork, round: number): Promise<CostUnderLoad> {
  const { options, violations, measuredCluster } = run.context;
  const load = new SteadyLoad(run.client, run.data, options.rate, violations, measuredCluster.abortSignal);
  load.begin('warm-up');
  await sleep(warmUpMs);
  const before = load.begin('before');
  await sleep(1000 * options.seconds);
  const during = load.begin(work.name);
  const ms = await timed(work, round);
  await load.stop();
  return { ms, p99BeforeMs: before.stats.p99Ms, p99Ms: during.stats.p99Ms };
}

export async function measureBackgroundWork(run: BackgroundRun): Promise<readonly BackgroundCost[]> {
  const { options, measuredCluster, log } = run.context;
  const works = options.background === 0 ? [] : kindsOfWork(run);
  const runRound = async <Cost>(round: number, measure: (work: BackgroundWork) => Promise<Cost>): Promise<Cost[]> => {
    const costs: Cost[] = [];
    for (const work of works) {
      await work.prepare?.(round);
      await waitUntilIdle(measuredCluster);
      // Otherwise the kernel writes back what earlier steps left while this one is measured.
      execFileSync('sync');
      costs.push(await measure(work));
      log(`${run.build.name}: ${work.name}: ${JSON.stringify(costs.at(-1))}`);
      await work.cleanUp?.(round);
    }
    return costs;
  };
  const idleCosts = await runRound(0, async (work) => ({ name: work.name, idleMs: await timed(work, 0) }));
  if (options.rate === 0) return idleCosts;
  const costsUnderLoad = await runRound(1, (work) => timedUnderLoad(run, work, 1));
  return idleCosts.map((cost, index) => ({ ...cost, underLoad: costsUnderLoad[index] as CostUnderLoad }));
}

export function backgroundSection(buildName: string, costs: readonly BackgroundCost[], rate: number): ReportSection {
  const rows = costs.map(({ name, idleMs, underLoad }) => [
    name,
    formatSeconds(idleMs),
    ...(underLoad === undefined
      ? []
      : [
          formatSeconds(underLoad.ms),
          (underLoad.ms / idleMs).toFixed(1),
          formatMs(underLoad.p99BeforeMs),
          formatMs(underLoad.p99Ms),
          (underLoad.p99Ms / underLoad.p99BeforeMs).toFixed(1),
        ]),
  ]);
  const loadColumns = rate === 0 ? [] : [`AT ${rate}/S`, 'TIMES', 'P99 BEFORE', 'P99 DURING', 'TIMES'];
  return { title: `${buildName}: background work`, columns: ['', 'IDLE', ...loadColumns], rows };
}
