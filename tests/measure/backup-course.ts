/** The steps that `backup` takes one build through, each with that build's kvctl. Every export is verified. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createReadStream } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { TestClusterOptions } from '../support/cluster.js';
import { peakResidentBytes } from '../support/node-memory.js';
import type { Build } from '../upgrade/releases.js';
import type { DataSet } from './data-set.js';
import { inSeconds } from './figures.js';
import { type MeasuredCluster, NotYet } from './measured-cluster.js';
import { endedChildrenSeconds, processorSeconds } from './processor-time.js';
import { operationTimeoutMs, type Stage } from './program.js';
import { maxPerSecond, SteadyLoad } from './steady-load.js';

export type CourseOptions = { readonly rate: number; readonly seconds: number };

export type Course = {
  readonly build: Build;
  /** The shape of the cluster that the backup is restored into. */
  readonly cluster: TestClusterOptions;
  readonly data: DataSet;
  /** An NDJSON file with the data set. */
  readonly file: string;
  /** An empty directory for backups and exports. */
  readonly directory: string;
};

/** What one command cost. The processor times are in seconds. */
export type Cost = {
  readonly ms: number;
  readonly kvctl: number;
  readonly nodes: number;
  readonly nats: number;
  readonly kvctlPeakBytes: number;
};

export type CourseResult = { readonly costs: ReadonlyMap<string, Cost>; readonly load: SteadyLoad | undefined };

/** A node that uses less of a core than this has finished its compactions. */
const maxIdleShare = 0.08;

const nodeSecondsOf = (measured: MeasuredCluster): number =>
  measured.nodeIds.reduce((sum, id) => sum + processorSeconds(measured.pidOf(id)), 0);

/** Waits until the work that the last command left behind is done, so that the next one does not pay for it. */
function untilIdle(measured: MeasuredCluster): Promise<void> {
  const look = async (): Promise<void> => {
    const before = nodeSecondsOf(measured);
    await sleep(1000);
    if (nodeSecondsOf(measured) - before > maxIdleShare * measured.nodeIds.length) throw new NotYet('they are busy');
  };
  return measured.until('the nodes are idle', look, 0);
}

async function costOf(measured: MeasuredCluster, { kvctl }: Build, args: readonly string[]): Promise<Cost> {
  const { cluster, givenUp: signal } = measured;
  const now = () => ({
    ms: performance.now(),
    kvctl: endedChildrenSeconds(),
    nodes: nodeSecondsOf(measured),
    nats: processorSeconds(cluster.nats.pid),
  });
  const before = now();
  const all = [kvctl, ...cluster.target, '--timeout', `${operationTimeoutMs}ms`, ...args];
  const child = spawn(process.execPath, all, { stdio: ['ignore', 'ignore', 'pipe'], signal });
  const said: Buffer[] = [];
  child.stderr.on('data', (bytes: Buffer) => said.push(bytes));
  let kvctlPeakBytes = 0;
  const watch = setInterval(() => {
    kvctlPeakBytes = peakResidentBytes(child.pid as number) || kvctlPeakBytes;
  }, 50);
  child.once('exit', () => clearInterval(watch));
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')} ended with ${code}: ${Buffer.concat(said)}`);
  const after = now();
  const spent = (name: keyof typeof after): number => after[name] - before[name];
  return { ms: spent('ms'), kvctl: spent('kvctl'), nodes: spent('nodes'), nats: spent('nats'), kvctlPeakBytes };
}

/** Describes the first difference between an export and the data set, which is in key order too. */
async function faultOfExport(path: string, data: DataSet): Promise<string | undefined> {
  let count = 0;
  for await (const line of createInterface({ input: createReadStream(path) })) {
    const { export: _, ...record } = JSON.parse(line) as Record<string, string>;
    if (!isDeepStrictEqual(record, data.firstRecordOf(count++))) return `line ${count} is ${line}`;
  }
  return count === data.keys ? undefined : `it has ${count} of ${data.keys} keys`;
}

export async function runCourse(stage: Stage<CourseOptions>, course: Course): Promise<CourseResult> {
  const { options, violations, say } = stage;
  const { build, data, file, directory } = course;
  const [idle, busy, exported] = ['idle', 'busy', 'export.ndjson'].map((name) => join(directory, name)) as [
    string,
    string,
    string,
  ];
  let { measured } = stage;
  const costs = new Map<string, Cost>();
  const run = async (name: string, ...args: string[]): Promise<void> => {
    const cost = await costOf(measured, build, args);
    costs.set(name, cost);
    say(`${build.name}: ${name} took ${inSeconds(cost.ms)}`);
  };
  const runExport = async (name: string): Promise<void> => {
    await run(name, 'export', exported);
    const fault = await faultOfExport(exported, data);
    if (fault !== undefined) violations.add(`${build.name}: ${name}: ${fault}`);
  };
  const start = async () => {
    const client = await measured.startAll(operationTimeoutMs);
    await measured.untilSettled(client);
    await measured.cluster.untilLed(({ map }) => map.level === build.level);
    return client;
  };

  const client = await start();
  await run('import', 'import', file);
  data.noteImported();
  await untilIdle(measured);
  await runExport('export');
  await run('backup', 'backup', 'create', idle);

  let load: SteadyLoad | undefined;
  if (options.seconds > 0) {
    const rate = options.rate || Math.round((await maxPerSecond(client, data, violations)) / 4);
    load = new SteadyLoad(client, data, rate, violations, measured.givenUp);
    load.begin('before');
    await sleep(options.seconds * 1000);
    load.begin('during a backup');
    await run('backup under load', 'backup', 'create', busy);
    load.begin('between');
    await sleep(options.seconds * 1000);
    load.begin('during an incremental backup');
    await run('incremental backup under load', 'backup', 'create', busy);
    await load.stop();
    await data.verify(client, violations, () => {});
  }

  measured = await stage.next(course.cluster);
  await start();
  await run('restore', 'backup', 'restore', idle);
  await untilIdle(measured);
  await run('restore --replace', 'backup', 'restore', idle, '--replace');
  await runExport('export right after that');
  return { costs, load };
}
