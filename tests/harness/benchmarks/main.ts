/**
 * `npm run bench:compare` compares Ringraft with other systems on this machine. It stops every process that it starts.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { colorsFor, exitCodes, json } from '../../../src/tools/terminal/index.js';
import { RunStoppedError, unlessStopped } from '../../support/program-runner.js';
import { BarePeer } from './bare/peer.js';
import { type ChartMetric, drawChart } from './charts.js';
import { formatBenchmarksPage, formatPerformanceSummary, formatReadmeTable } from './docs-page.js';
import { EtcdPeer } from './etcd/peer.js';
import { installPackage } from './install.js';
import { JetStreamPeer } from './jetstream/peer.js';
import { type CompareFlags, parseCompareFlags } from './options.js';
import { type BenchmarkPeer, otherBuildPeers, type PeerName } from './peer.js';
import { formatTables } from './report.js';
import { type BenchmarkComparison, type ComparisonMeta, parseComparison, ResultCollector } from './results.js';
import { OrderedPeer } from './ringraft/ordered-peer.js';
import { inspectOtherBuild, type OtherBuild } from './ringraft/other-build.js';
import { RingraftPeer } from './ringraft/peer.js';
import { debianPackageOf, findServerPrograms, type ServerPrograms } from './server-programs.js';
import { BenchmarkSession } from './session.js';
import { log, runCommand } from './shared/command.js';
import { busyMachineWarning, currentLoadAverage, machineInfoOf, requireProcFiles } from './shared/machine.js';
import { replaceGeneratedText } from './shared/pages.js';
import { planSlices } from './slices.js';

const docsDirectory = join(packageRoot(), 'docs');
const readmePath = join(packageRoot(), 'README.md');
const chartMetrics: readonly ChartMetric[] = ['throughput', 'latency'];

function newPeer(
  name: PeerName,
  flags: CompareFlags,
  programs: ServerPrograms,
  otherBuild?: OtherBuild,
): BenchmarkPeer {
  const { brokers, tunesBrokers, usesNatsJs } = flags;
  const other = name in otherBuildPeers ? otherBuild : undefined;
  const setup = { brokers, tunesBrokers, natsServer: programs['nats-server'], otherBuild: other };
  const connectBus = (url: string) => connectNats({ servers: [url], name: 'compare' }, ['client']);
  switch (name) {
    case 'plain':
    case 'application':
    case 'ringraft':
    case 'no-leaf-plain':
    case 'before-plain':
    case 'before-application':
    case 'before':
      return new RingraftPeer(name, setup);
    case 'ordered':
    case 'no-leaf-ordered':
    case 'before-ordered':
      return new OrderedPeer(name, setup, usesNatsJs);
    case 'bare':
      return new BarePeer(connectBus, brokers, programs['nats-server']);
    case 'etcd':
    case 'etcd-tls':
      return new EtcdPeer(programs.etcd, name);
    case 'jetstream':
      return new JetStreamPeer(connectBus, false, programs['nats-server'], usesNatsJs);
    case 'jetstream-sync':
      return new JetStreamPeer(connectBus, true, programs['nats-server'], usesNatsJs);
  }
}

/**
 * Finds current versions of the servers, or with `--installed` only the installed ones. `--install` then installs any
 * that are still missing.
 */
function programsFor({ peers, install, installed }: CompareFlags): ServerPrograms {
  const names = peers.includes('etcd') ? (['nats-server', 'etcd'] as const) : (['nats-server'] as const);
  const programs = findServerPrograms(names, !installed, log);
  const missingNames = names.filter((name) => programs[name] === undefined);
  if (!install || missingNames.length === 0) return programs;
  for (const name of missingNames) installPackage(debianPackageOf(name), log);
  return { ...programs, ...findServerPrograms(missingNames, false, log) };
}

/** The systems that can run here, and the reason for each that cannot. */
function availablePeers(flags: CompareFlags): {
  readonly peers: readonly BenchmarkPeer[];
  readonly skipped: readonly string[];
} {
  const otherBuild = flags.before === undefined ? undefined : inspectOtherBuild(flags.before);
  const programs = programsFor(flags);
  const skipped: string[] = [];
  const peers = flags.peers
    .map((name) => newPeer(name, flags, programs, otherBuild))
    .filter((peer) => {
      const reason = peer.unavailableReason();
      if (reason !== undefined) skipped.push(`${peer.title}: ${reason}`);
      return reason === undefined;
    });
  for (const text of skipped) log(`left out: ${text}`);
  return { peers, skipped };
}

async function measure(flags: CompareFlags, stopSignal: AbortSignal): Promise<BenchmarkComparison> {
  requireProcFiles();
  const otherLoad = currentLoadAverage();
  const { peers, skipped } = availablePeers(flags);
  const { directory: requestedDirectory, keep, workloads, repeats, seconds, shards } = flags;
  if (requestedDirectory !== undefined) mkdirSync(requestedDirectory, { recursive: true });
  const directory = mkdtempSync(join(requestedDirectory ?? tmpdir(), 'ringraft-compare-'));
  const meta: ComparisonMeta = {
    command: ['npm run bench:compare --', ...process.argv.slice(2)].join(' '),
    date: new Date().toISOString().slice(0, 10),
    machine: machineInfoOf(directory),
    systems: peers.map((peer) => {
      const { name, title, deployment, client } = peer;
      return { name, title, version: peer.version(), deployment, client };
    }),
    repeats,
    seconds,
    slices: planSlices(seconds, flags.maxSliceSeconds).rounds,
    shards,
    skipped,
    otherLoad,
  };
  const busyWarning = busyMachineWarning(meta.machine, otherLoad);
  if (busyWarning !== undefined) log(busyWarning);
  const collector = new ResultCollector();
  const session = new BenchmarkSession({ ...flags, peers, directory, log }, collector);
  try {
    await unlessStopped(stopSignal, () => session.run());
  } catch (error) {
    if (!(error instanceof RunStoppedError)) throw error;
    log('stopping');
  } finally {
    await session.stop();
    if (keep) log(`data and logs are in ${directory}`);
    else rmSync(directory, { recursive: true, force: true });
  }
  return collector.comparison(meta, workloads);
}

async function writeDocs(comparison: BenchmarkComparison): Promise<void> {
  const drawnMetrics: ChartMetric[] = [];
  for (const metric of chartMetrics) {
    const svg = await drawChart(comparison, metric);
    if (svg === undefined) continue;
    writeFileSync(join(docsDirectory, 'internals', `benchmarks-${metric}.svg`), svg);
    drawnMetrics.push(metric);
  }
  const textByPath = new Map([
    [join(docsDirectory, 'internals', 'benchmark-report.md'), formatBenchmarksPage(comparison, drawnMetrics)],
    [join(docsDirectory, 'performance.md'), formatPerformanceSummary(comparison)],
    [readmePath, formatReadmeTable(comparison)],
  ]);
  for (const [path, text] of textByPath) {
    writeFileSync(path, replaceGeneratedText(readFileSync(path, 'utf8'), text));
    log(`written: ${path}`);
  }
}

async function main(stopSignal: AbortSignal): Promise<number> {
  const flags = parseCompareFlags(process.argv.slice(2));
  if (flags.list) {
    for (const { name, description } of flags.workloads) process.stdout.write(`${name.padEnd(22)}${description}\n`);
    return exitCodes.ok;
  }
  const comparison =
    flags.from === undefined ? await measure(flags, stopSignal) : parseComparison(readFileSync(flags.from, 'utf8'));
  process.stdout.write(
    flags.json ? json(comparison) : formatTables(comparison, colorsFor(process.stdout, process.env)),
  );
  if (stopSignal.aborted) return exitCodes.interrupted;
  if (flags.docs) await writeDocs(comparison);
  return isComplete(comparison) ? exitCodes.ok : exitCodes.error;
}

/** Whether Ringraft has a result for every workload, and the other build, if it took part, has at least one. */
const isComplete = ({ meta, workloads }: BenchmarkComparison): boolean =>
  workloads.length > 0 &&
  workloads.every(({ results }) => results.ringraft !== undefined) &&
  (meta.systems.every(({ name }) => name !== 'before') ||
    workloads.some(({ results }) => results.before !== undefined));

runCommand(main);
