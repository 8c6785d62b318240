/**
 * The self-checking tour behind `npm start` and `kvctl demo`. On a dedicated cluster it stores and reads records, runs
 * a compare-and-swap, kills a leader, spreads the leaders, and reads every record back.
 */

import { isRingraftError, messageOf, systemClock } from '../../../base/index.js';
import { formatCount } from '../../../base/text/index.js';
import type { RingraftClient } from '../../../client/core/index.js';
import { leadingNodeOf } from '../../../protocol/wire/index.js';
import {
  type Connect,
  killLocalCluster,
  type LocalState,
  serverText,
  startLocalCluster,
  stopLocalCluster,
  untilReady,
} from '../../local-cluster/index.js';
import { type Colors, colorsFor, exitCodes, type Io, table } from '../../terminal/index.js';
import type { DataSet } from './data-set.js';
import { Heartbeat } from './heartbeat.js';
import { showPartition } from './partition.js';
import {
  CheckFailed,
  compareAndSwap,
  killLeader,
  load,
  moveLeaders,
  type Stage,
  untilCaughtUp,
  verify,
} from './steps.js';

type WebConsole = { readonly url: string; close(): Promise<void> };

export type Tour = {
  /** Aborting `io.signal` ends the tour. */
  readonly io: Io;
  readonly connect: Connect;
  /** The cluster configuration, which must declare the data set's bucket. */
  readonly configPath: string;
  /** The directory in which the cluster is bootstrapped. Data of an earlier cluster there is deleted. */
  readonly stateDirectory: string;
  readonly data: () => DataSet | Promise<DataSet>;
  /**
   * What happens after the tour: `end` stops the cluster, `wait` keeps it until the signal, `stay` leaves it running.
   */
  readonly afterwards: 'end' | 'wait' | 'stay';
  /** The commands that the tour suggests trying next. */
  readonly next: readonly string[];
  /** Opens the web console, which stays open while the tour waits. */
  readonly openConsole?: (client: RingraftClient, state: LocalState) => Promise<WebConsole>;
  /** Whether to include the network partition step. */
  readonly hasCut?: boolean;
  /** Whether the data is discarded afterwards, so that the cluster may be killed instead of stopped gracefully. */
  readonly isThrownAway?: boolean;
};

type Printer = {
  readonly colors: Colors;
  say(text: string): void;
  heading(text: string): void;
  /** Sets what is reported while nothing else is printed. */
  doing(activity: string | undefined): void;
  /** Ends these reports for good. A step that was interrupted may still call `doing`. */
  end(): void;
};

function printerOf({ out, err, env }: Io): Printer {
  const colors = colorsFor(out, env);
  const heartbeat = new Heartbeat(systemClock, (line) => err.write(line));
  const say = (text: string): void => {
    out.write(`${text}\n`);
    heartbeat.recordOutput();
  };
  const doing: Printer['doing'] = (activity) => heartbeat.setActivity(activity);
  return { colors, say, heading: (text) => say(`\n${colors.bold(text)}`), doing, end: () => heartbeat.stop() };
}

async function begin({ io, configPath, stateDirectory, connect }: Tour, { say }: Printer): Promise<LocalState> {
  const started = performance.now();
  const state = await startLocalCluster({ configPath, stateDirectory, port: 0, fresh: true }, process.env);
  if (io.signal.aborted) return state;
  await untilReady(stateDirectory, state, connect);
  const seconds = ((performance.now() - started) / 1000).toFixed(1);
  const ids = state.nodes.map(({ id }) => id).join(', ');
  say(`  nats-server at ${serverText(state)}, nodes ${ids}, every shard has a leader (${seconds} s)`);
  return state;
}

async function showSome({ client }: Stage, { bucket, records, samples }: DataSet, { say }: Printer): Promise<void> {
  const known = new Set(records.map(({ key }) => key));
  const shown = samples.filter((key) => known.has(key));
  for (const key of shown.length > 0 ? shown : records.slice(0, 3).map((record) => record.key)) {
    const found = await client.get(bucket, key);
    if (found === undefined) throw new CheckFailed(`${key} is missing`);
    say(`  ${key} = ${found.value.toString()}  (revision ${found.revision}, ${found.consistency})`);
  }
}

async function showFailover(stage: Stage, { say, doing }: Printer): Promise<string> {
  doing('waiting for a new leader');
  const { shard, killed, successor, awayMs, writes } = await killLeader(stage, 0);
  const away = `${Math.round(awayMs)} ms`;
  say(`  shard ${shard}: ${killed} killed, ${successor} leads now`);
  say(`  writes paused for ${away}; none failed, none was lost (${formatCount(writes)} written)`);
  doing(`waiting for ${killed} to restart and catch up`);
  const caughtUp = await untilCaughtUp(stage, killed);
  say(`  ${killed} is back and has caught up (${caughtUp.toFixed(1)} s)`);
  return away;
}

/** Runs and checks the steps on the main cluster. Returns the rows for the summary. */
async function show(stage: Stage, data: DataSet, printer: Printer): Promise<string[][]> {
  const { say, heading, doing } = printer;
  // A terminal shows a progress bar, which other lines would break up.
  const hasBar = stage.io.err.isTTY === true;
  const { bucket, what, title, records } = data;
  const { map } = await stage.client.map();
  heading(`2. Load ${title}`);
  doing(hasBar ? undefined : `loading ${what}`);
  const loaded = await load(stage, data);
  const loadRate = `${formatCount(loaded.count / loaded.seconds)}/s`;
  const loadedIn = `${formatCount(loaded.count)} ${what} in ${loaded.seconds.toFixed(1)} s`;
  say(`  ${loadedIn} (${loadRate}), each synced to disk on a majority of replicas`);

  heading('3. Read some back');
  doing('reading');
  await showSome(stage, data, printer);

  heading('4. Compare and swap');
  doing('writing');
  const record = records[0];
  if (record === undefined) throw new CheckFailed('the data set is empty');
  const cas = await compareAndSwap(stage, bucket, record);
  say(`  ${record.key}: swapped, now revision ${cas.revision}`);
  say(`  a second swap with the old revision fails with CONFLICT, because the key has revision ${cas.refusedAt}`);

  heading('5. Kill a leader with SIGKILL while writing');
  const away = await showFailover(stage, printer);

  heading('6. Read every record back');
  doing('moving leaders');
  const packedBy = leadingNodeOf(map) === undefined ? undefined : map.settings.leaders;
  if (packedBy !== undefined)
    say(`  one node led every shard; with leaders=spread, ${(await moveLeaders(stage, 'spread')).join(', ')} lead`);
  doing(hasBar ? undefined : `checking ${what}`);
  const verified = await verify(stage, data);
  doing('moving leaders');
  const readRate = `${formatCount(verified.count / verified.seconds)}/s`;
  say(`  ${formatCount(verified.count)} of ${formatCount(records.length)} records correct (${readRate}, linearizable)`);
  if (packedBy !== undefined)
    say(`  back to leaders=${packedBy}: ${await moveLeaders(stage, packedBy)} leads every shard`);
  return [
    ['nodes, shards, replicas', `${map.nodes.length}, ${map.shards.length}, ${map.shards[0]?.replicas.length ?? 0}`],
    ['records stored', `${formatCount(loaded.count)} (${loadRate})`],
    ['records read back correctly', `${formatCount(verified.count)} (${readRate})`],
    ['compare-and-swap', '1 applied, 1 refused'],
    ['pause of writes after SIGKILL of a leader', away],
    ['acknowledged writes lost', '0'],
  ];
}

function reportFailure(error: unknown, { err }: Io): void {
  const what = error instanceof CheckFailed ? 'check failed' : isRingraftError(error) ? error.code : 'unexpected';
  err.write(`\n${what}: ${messageOf(error)}\n`);
  if (what === 'unexpected' && error instanceof Error) err.write(`${error.stack}\n`);
}

/** Resolves with the exit code: 0 if all checks passed, 1 if one failed, 130 if interrupted. */
export async function runTour(tour: Tour): Promise<number> {
  const { io, connect, stateDirectory, afterwards, next, hasCut = false, isThrownAway = false } = tour;
  const printer = printerOf(io);
  const { say, heading, doing, colors } = printer;
  const aborted = new Promise<never>((_, reject) => {
    const end = (): void => reject(new Error('interrupted'));
    if (io.signal.aborted) end();
    io.signal.addEventListener('abort', end, { once: true });
  });
  aborted.catch(() => {});
  let client: RingraftClient | undefined;
  let webConsole: WebConsole | undefined;
  let isLeft = false;
  try {
    say(colors.bold('Ringraft: a strongly consistent, sharded key-value store over NATS'));
    heading('1. Start a cluster on this machine');
    doing('starting the cluster');
    const state = await Promise.race([begin(tour, printer), aborted]);
    client = await connect(state, 10_000);
    doing('preparing the data');
    const data = await tour.data();
    const shown = await Promise.race([show({ client, io, stateDirectory }, data, printer), aborted]);
    if (hasCut) heading('7. Partition a cluster, and write on both sides');
    doing('running the partition test');
    // `showPartition` is not raced against the interrupt, because it must stop its own cluster before it rejects.
    const cut = hasCut ? await showPartition({ ...tour, say, interrupted: aborted }) : [];
    doing(undefined);
    heading('Summary');
    io.out.write(table([{ name: 'WHAT' }, { name: 'FIGURE', right: true }], [...shown, ...cut], colors));
    if (afterwards === 'end') return exitCodes.ok;
    heading(
      `The cluster keeps running. ${afterwards === 'wait' ? 'In another terminal, in this directory:' : 'Try these commands:'}`,
    );
    say(next.map((line) => `  ${line}`).join('\n'));
    isLeft = afterwards === 'stay';
    if (isLeft) return exitCodes.ok;
    webConsole = await tour.openConsole?.(client, state);
    if (webConsole !== undefined) say(`\nThe web console: ${webConsole.url}`);
    say('\nPress Ctrl-C to stop the cluster.');
    await aborted;
    return exitCodes.ok;
  } catch (error) {
    if (io.signal.aborted) {
      io.err.write('\nstopping ...\n');
      return afterwards === 'wait' ? exitCodes.ok : exitCodes.interrupted;
    }
    reportFailure(error, io);
    return exitCodes.error;
  } finally {
    doing('stopping the cluster');
    try {
      await webConsole?.close().catch(() => {});
      await client?.close().catch(() => {});
      if (!isLeft) await (isThrownAway ? killLocalCluster : stopLocalCluster)(stateDirectory);
    } finally {
      printer.end();
    }
  }
}
