/**
 * The self-checking tour behind `npm start` and `kvctl demo`. On a dedicated cluster it stores and reads records, runs
 * a compare-and-swap, kills a leader, spreads the leaders, and reads every record back.
 */

import { isRingraftError, messageOf, systemClock } from '../../../base/index.js';
import { formatCount } from '../../../base/text/index.js';
import type { DirectClient } from '../../../client/direct/index.js';
import { leadingNodeOf } from '../../../protocol/wire/index.js';
import {
  killLocalCluster,
  type LocalState,
  serverUrlsText,
  startLocalCluster,
  stopLocalCluster,
  waitUntilReady,
} from '../../local-cluster/index.js';
import { type Colors, colorsFor, exitCodes, type Io, table } from '../../terminal/index.js';
import { ActivityReporter } from './activity-reporter.js';
import type { DataSet } from './data-set.js';
import { type PartitionDemo, runPartitionDemo } from './partition.js';
import {
  CheckFailed,
  compareAndSwap,
  killLeader,
  moveLeaders,
  storeDataSet,
  type TourStage,
  verifyRecords,
  waitUntilCaughtUp,
} from './steps.js';

type WebConsole = { readonly url: string; close(): Promise<void> };

export type TourOptions = {
  /** Aborting `io.signal` ends the tour. */
  readonly io: Io;
  readonly connect: PartitionDemo['connect'];
  /** The cluster configuration, which must declare the data set's bucket. */
  readonly configPath: string;
  /** The directory in which the cluster is bootstrapped. Data of an earlier cluster there is deleted. */
  readonly stateDirectory: string;
  readonly loadData: () => DataSet | Promise<DataSet>;
  /**
   * What happens after the tour: `end` stops the cluster, `wait` keeps it until the signal, `stay` leaves it running.
   */
  readonly afterTour: 'end' | 'wait' | 'stay';
  /** The commands that the tour suggests trying next. */
  readonly suggestedCommands: readonly string[];
  /** Opens the web console, which stays open while the tour waits. */
  readonly openConsole?: (client: DirectClient, state: LocalState) => Promise<WebConsole>;
  /** Whether to include the network partition step. */
  readonly includesPartition?: boolean;
  /** Whether the data is discarded afterwards, so that the cluster may be killed instead of stopped gracefully. */
  readonly isDisposable?: boolean;
};

type TourPrinter = {
  readonly colors: Colors;
  printLine(text: string): void;
  printHeading(text: string): void;
  /** Sets what is reported while nothing else is printed. */
  setActivity(activity: string | undefined): void;
  /** Ends these reports for good. A step that was interrupted may still call `setActivity`. */
  end(): void;
};

function printerOf({ out, err, env }: Io): TourPrinter {
  const colors = colorsFor(out, env);
  const activityReporter = new ActivityReporter(systemClock, (line) => err.write(line));
  const printLine = (text: string): void => {
    out.write(`${text}\n`);
    activityReporter.restartSilenceTimer();
  };
  const setActivity: TourPrinter['setActivity'] = (activity) => activityReporter.setActivity(activity);
  return {
    colors,
    printLine,
    printHeading: (text) => printLine(`\n${colors.bold(text)}`),
    setActivity,
    end: () => activityReporter.stop(),
  };
}

async function startCluster(
  { io, configPath, stateDirectory, connect }: TourOptions,
  { printLine }: TourPrinter,
): Promise<LocalState> {
  const startedMs = performance.now();
  const state = await startLocalCluster({ configPath, stateDirectory, port: 0, fresh: true }, process.env);
  if (io.signal.aborted) return state;
  await waitUntilReady(stateDirectory, state, connect);
  const seconds = ((performance.now() - startedMs) / 1000).toFixed(1);
  const ids = state.nodes.map(({ id }) => id).join(', ');
  printLine(`  nats-server at ${serverUrlsText(state)}, nodes ${ids}, every shard has a leader (${seconds} s)`);
  return state;
}

async function showSamples(
  { client }: TourStage,
  { bucket, records, sampleKeys }: DataSet,
  { printLine }: TourPrinter,
): Promise<void> {
  const storedKeys = new Set(records.map(({ key }) => key));
  const exampleKeys = sampleKeys.filter((key) => storedKeys.has(key));
  for (const key of exampleKeys.length > 0 ? exampleKeys : records.slice(0, 3).map((record) => record.key)) {
    const entry = await client.get(bucket, key);
    if (entry === undefined) throw new CheckFailed(`${key} is missing`);
    printLine(`  ${key} = ${entry.value.toString()}  (revision ${entry.revision}, ${entry.consistency})`);
  }
}

async function showFailover(stage: TourStage, { printLine, setActivity }: TourPrinter): Promise<string> {
  setActivity('waiting for a new leader');
  const { shard, killedNode, successor, outageMs, writes } = await killLeader(stage, 0);
  const outageText = `${Math.round(outageMs)} ms`;
  printLine(`  shard ${shard}: ${killedNode} killed, ${successor} leads now`);
  printLine(`  writes paused for ${outageText}; none failed, none was lost (${formatCount(writes)} written)`);
  setActivity(`waiting for ${killedNode} to restart and catch up`);
  const catchUpSeconds = await waitUntilCaughtUp(stage, killedNode);
  printLine(`  ${killedNode} is back and has caught up (${catchUpSeconds.toFixed(1)} s)`);
  return outageText;
}

/** Runs and checks the steps on the main cluster. Returns the rows for the summary. */
async function runSteps(stage: TourStage, data: DataSet, printer: TourPrinter): Promise<string[][]> {
  const { printLine, printHeading, setActivity } = printer;
  // A terminal shows a progress bar, which other lines would break up.
  const hasProgressBar = stage.io.err.isTTY === true;
  const { bucket, pluralNoun, title, records } = data;
  const { map } = await stage.client.map();
  printHeading(`2. Load ${title}`);
  setActivity(hasProgressBar ? undefined : `loading ${pluralNoun}`);
  const loaded = await storeDataSet(stage, data);
  const loadRate = `${formatCount(loaded.count / loaded.seconds)}/s`;
  const loadSummary = `${formatCount(loaded.count)} ${pluralNoun} in ${loaded.seconds.toFixed(1)} s`;
  printLine(`  ${loadSummary} (${loadRate}), each synced to disk on a majority of replicas`);

  printHeading('3. Read some back');
  setActivity('reading');
  await showSamples(stage, data, printer);

  printHeading('4. Compare and swap');
  setActivity('writing');
  const record = records[0];
  if (record === undefined) throw new CheckFailed('the data set is empty');
  const cas = await compareAndSwap(stage, bucket, record);
  printLine(`  ${record.key}: swapped, now revision ${cas.revision}`);
  printLine(
    `  a second swap with the old revision fails with CONFLICT, because the key has revision ${cas.conflictRevision}`,
  );

  printHeading('5. Kill a leader with SIGKILL while writing');
  const outageText = await showFailover(stage, printer);

  printHeading('6. Read every record back');
  setActivity('moving leaders');
  const originalLeadersSetting = leadingNodeOf(map) === undefined ? undefined : map.settings.leaders;
  if (originalLeadersSetting !== undefined)
    printLine(
      `  one node led every shard; with leaders=spread, ${(await moveLeaders(stage, 'spread')).join(', ')} lead`,
    );
  setActivity(hasProgressBar ? undefined : `checking ${pluralNoun}`);
  const verified = await verifyRecords(stage, data);
  setActivity('moving leaders');
  const readRate = `${formatCount(verified.count / verified.seconds)}/s`;
  printLine(
    `  ${formatCount(verified.count)} of ${formatCount(records.length)} records correct (${readRate}, linearizable)`,
  );
  if (originalLeadersSetting !== undefined)
    printLine(
      `  back to leaders=${originalLeadersSetting}: ${await moveLeaders(stage, originalLeadersSetting)} leads every shard`,
    );
  return [
    ['nodes, shards, replicas', `${map.nodes.length}, ${map.shards.length}, ${map.shards[0]?.replicas.length ?? 0}`],
    ['records stored', `${formatCount(loaded.count)} (${loadRate})`],
    ['records read back correctly', `${formatCount(verified.count)} (${readRate})`],
    ['compare-and-swap', '1 applied, 1 refused'],
    ['pause of writes after SIGKILL of a leader', outageText],
    ['acknowledged writes lost', '0'],
  ];
}

function reportFailure(error: unknown, { err }: Io): void {
  const errorKind = error instanceof CheckFailed ? 'check failed' : isRingraftError(error) ? error.code : 'unexpected';
  err.write(`\n${errorKind}: ${messageOf(error)}\n`);
  if (errorKind === 'unexpected' && error instanceof Error) err.write(`${error.stack}\n`);
}

/** Resolves with the exit code: 0 if all checks passed, 1 if one failed, 130 if interrupted. */
export async function runTour(tour: TourOptions): Promise<number> {
  const {
    io,
    connect,
    stateDirectory,
    afterTour,
    suggestedCommands,
    includesPartition = false,
    isDisposable = false,
  } = tour;
  const printer = printerOf(io);
  const { printLine, printHeading, setActivity, colors } = printer;
  const aborted = new Promise<never>((_, reject) => {
    const onAbort = (): void => reject(new Error('interrupted'));
    if (io.signal.aborted) onAbort();
    io.signal.addEventListener('abort', onAbort, { once: true });
  });
  aborted.catch(() => {});
  let client: DirectClient | undefined;
  let webConsole: WebConsole | undefined;
  let keepsRunning = false;
  try {
    printLine(colors.bold('Ringraft: a strongly consistent, sharded key-value store over NATS'));
    printHeading('1. Start a cluster on this machine');
    setActivity('starting the cluster');
    const state = await Promise.race([startCluster(tour, printer), aborted]);
    client = await connect(state, 10_000);
    setActivity('preparing the data');
    const data = await tour.loadData();
    const summaryRows = await Promise.race([runSteps({ client, io, stateDirectory }, data, printer), aborted]);
    if (includesPartition) printHeading('7. Partition a cluster, and write on both sides');
    setActivity('running the partition test');
    // `runPartitionDemo` is not raced against the interrupt, because it must stop its own cluster before it rejects.
    const partitionRows = includesPartition ? await runPartitionDemo({ ...tour, printLine, interrupted: aborted }) : [];
    setActivity(undefined);
    printHeading('Summary');
    io.out.write(
      table([{ name: 'WHAT' }, { name: 'FIGURE', right: true }], [...summaryRows, ...partitionRows], colors),
    );
    if (afterTour === 'end') return exitCodes.ok;
    printHeading(
      `The cluster keeps running. ${afterTour === 'wait' ? 'In another terminal, in this directory:' : 'Try these commands:'}`,
    );
    printLine(suggestedCommands.map((line) => `  ${line}`).join('\n'));
    keepsRunning = afterTour === 'stay';
    if (keepsRunning) return exitCodes.ok;
    webConsole = await tour.openConsole?.(client, state);
    if (webConsole !== undefined) printLine(`\nThe web console: ${webConsole.url}`);
    printLine('\nPress Ctrl-C to stop the cluster.');
    await aborted;
    return exitCodes.ok;
  } catch (error) {
    if (io.signal.aborted) {
      io.err.write('\nstopping ...\n');
      return afterTour === 'wait' ? exitCodes.ok : exitCodes.interrupted;
    }
    reportFailure(error, io);
    return exitCodes.error;
  } finally {
    setActivity('stopping the cluster');
    try {
      await webConsole?.close().catch(() => {});
      await client?.close().catch(() => {});
      if (!keepsRunning) await (isDisposable ? killLocalCluster : stopLocalCluster)(stateDirectory);
    } finally {
      printer.end();
    }
  }
}
