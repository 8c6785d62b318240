/**
 * `npm run bench:compare` compares Ringraft with other systems on this machine. It stops every process that it starts.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isRingraftError, messageOf, packageRoot, RingraftError, systemClock } from '../../../src/base/index.js';
import { connectNats } from '../../../src/protocol/transport/index.js';
import { colorsFor, exitCodes, json } from '../../../src/tools/terminal/index.js';
import { BarePeer } from './bare/peer.js';
import { drawChart, type Figure } from './charts.js';
import { figuresOf, headlinesOf, summaryOf, withFigures } from './docs-page.js';
import { EtcdPeer } from './etcd/peer.js';
import { installPackage } from './install.js';
import type { ConnectBus } from './jetstream/client.js';
import { JetStreamPeer } from './jetstream/peer.js';
import { busyWords, loadNow, machineOf } from './machine.js';
import { type CompareFlags, compareUsage, parseCompareFlags } from './options.js';
import { otherBuildPeers, type Peer, type PeerName } from './peer.js';
import { tablesOf } from './report.js';
import { type Comparison, comparisonIn, type Meta, ResultBook } from './results.js';
import { OrderedPeer } from './ringraft/ordered-peer.js';
import { checkWorkloads, type OtherBuild, otherBuildAt } from './ringraft/other-build.js';
import { RingraftPeer } from './ringraft/peer.js';
import { hasProcessorTime } from './server-processes.js';
import { debianPackageOf, type ServerPrograms, serverPrograms } from './server-programs.js';
import { Session } from './session.js';

const docsDirectory = join(packageRoot(), 'docs');
const readmePath = join(packageRoot(), 'README.md');
const figures: readonly Figure[] = ['throughput', 'latency'];

/** A signal interrupted the run. */
class Stopped extends Error {}

const startedMs = systemClock.nowMs();
const say = (text: string): void => {
  process.stderr.write(`${((systemClock.nowMs() - startedMs) / 1000).toFixed(1).padStart(7)} s  ${text}\n`);
};

/** Throws BAD_REQUEST if `--before` names no kvd, or one that cannot run what `--only` asks for. */
function otherBuildOf({ before, isSelection, workloads }: CompareFlags): OtherBuild | undefined {
  if (before === undefined) return undefined;
  const build = otherBuildAt(before);
  if (isSelection) checkWorkloads(build, workloads);
  return build;
}

function newPeer(name: PeerName, flags: CompareFlags, programs: ServerPrograms, before?: OtherBuild): Peer {
  const { brokers, tunesBrokers, usesNatsJs } = flags;
  const other = name in otherBuildPeers ? before : undefined;
  const setup = { brokers, tunesBrokers, natsServer: programs['nats-server'], other };
  const connectBus: ConnectBus = (url) => connectNats({ servers: [url], name: 'compare' }, ['client']);
  switch (name) {
    case 'plain':
    case 'application':
    case 'ringraft':
    case 'no-leaf-plain':
    case 'before-plain':
    case 'before':
      return new RingraftPeer(name, setup);
    case 'ordered':
    case 'no-leaf-ordered':
    case 'before-ordered':
      return new OrderedPeer(name, setup, usesNatsJs);
    case 'bare':
      return new BarePeer(connectBus, brokers, programs['nats-server']);
    case 'etcd':
      return new EtcdPeer(programs.etcd);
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
  const found = serverPrograms(names, !installed, say);
  const missing = names.filter((name) => found[name] === undefined);
  if (!install || missing.length === 0) return found;
  for (const name of missing) installPackage(debianPackageOf(name), say);
  return { ...found, ...serverPrograms(missing, false, say) };
}

/** The systems that can run here, and the reason for each that cannot. */
function available(flags: CompareFlags): { readonly peers: readonly Peer[]; readonly skipped: readonly string[] } {
  const before = otherBuildOf(flags);
  const programs = programsFor(flags);
  const skipped: string[] = [];
  const peers = flags.peers
    .map((name) => newPeer(name, flags, programs, before))
    .filter((peer) => {
      const why = peer.missing();
      if (why !== undefined) skipped.push(`${peer.title}: ${why}`);
      return why === undefined;
    });
  for (const text of skipped) say(`left out: ${text}`);
  return { peers, skipped };
}

async function measure(flags: CompareFlags, stop: AbortSignal): Promise<Comparison> {
  if (!hasProcessorTime())
    throw new RingraftError('BAD_REQUEST', 'CPU time is read from /proc, which this system lacks');
  const otherLoad = loadNow();
  const { peers, skipped } = available(flags);
  const { directory: given, keep, workloads, repeats, seconds, shards } = flags;
  if (given !== undefined) mkdirSync(given, { recursive: true });
  const directory = mkdtempSync(join(given ?? tmpdir(), 'ringraft-compare-'));
  const meta: Meta = {
    command: ['npm run bench:compare --', ...process.argv.slice(2)].join(' '),
    date: new Date().toISOString().slice(0, 10),
    machine: machineOf(directory),
    systems: peers.map((peer) => {
      const { name, title, deployment, client } = peer;
      return { name, title, version: peer.version(), deployment, client };
    }),
    repeats,
    seconds,
    shards,
    skipped,
    otherLoad,
  };
  const busy = busyWords(meta.machine, otherLoad);
  if (busy !== undefined) say(busy);
  const book = new ResultBook();
  const session = new Session({ ...flags, peers, directory, say }, book);
  const stopped = new Promise<never>((_, reject) => {
    stop.addEventListener('abort', () => reject(new Stopped()));
  });
  try {
    await Promise.race([session.run(), stopped]);
  } catch (error) {
    if (!(error instanceof Stopped)) throw error;
    say('stopping');
  } finally {
    await session.stop();
    if (keep) say(`data and logs are in ${directory}`);
    else rmSync(directory, { recursive: true, force: true });
  }
  return book.comparison(meta, workloads);
}

async function writeDocs(comparison: Comparison): Promise<void> {
  const drawn: Figure[] = [];
  for (const figure of figures) {
    const svg = await drawChart(comparison, figure);
    if (svg === undefined) continue;
    writeFileSync(join(docsDirectory, 'internals', `benchmarks-${figure}.svg`), svg);
    drawn.push(figure);
  }
  const texts = new Map([
    [join(docsDirectory, 'internals', 'benchmarks.md'), figuresOf(comparison, drawn)],
    [join(docsDirectory, 'performance.md'), summaryOf(comparison)],
    [readmePath, headlinesOf(comparison)],
  ]);
  for (const [path, text] of texts) {
    writeFileSync(path, withFigures(readFileSync(path, 'utf8'), text));
    say(`written: ${path}`);
  }
}

async function main(): Promise<number> {
  const flags = parseCompareFlags(process.argv.slice(2));
  if (flags === undefined) {
    process.stdout.write(compareUsage);
    return exitCodes.ok;
  }
  if (flags.list) {
    for (const { name, describe } of flags.workloads) process.stdout.write(`${name.padEnd(22)}${describe}\n`);
    return exitCodes.ok;
  }
  const stopping = new AbortController();
  for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(name, () => stopping.abort());
  const comparison =
    flags.from === undefined ? await measure(flags, stopping.signal) : comparisonIn(readFileSync(flags.from, 'utf8'));
  process.stdout.write(flags.json ? json(comparison) : tablesOf(comparison, colorsFor(process.stdout, process.env)));
  if (stopping.signal.aborted) return exitCodes.interrupted;
  if (flags.docs) await writeDocs(comparison);
  return isComplete(comparison) ? exitCodes.ok : exitCodes.error;
}

/** Whether Ringraft has a result for every workload, and the other build, if it took part, has at least one. */
const isComplete = ({ meta, workloads }: Comparison): boolean =>
  workloads.length > 0 &&
  workloads.every(({ results }) => results.ringraft !== undefined) &&
  (meta.systems.every(({ name }) => name !== 'before') ||
    workloads.some(({ results }) => results.before !== undefined));

/** Exits after standard output is flushed, because it may be a pipe that is still being read. */
function end(code: number): void {
  process.exitCode = code;
  process.stdout.write('', () => process.exit(code));
}

main().then(end, (error: unknown) => {
  const isKnown = isRingraftError(error);
  say(isKnown ? `${error.code}: ${messageOf(error)}` : String((error as Error).stack));
  const isUsage = isRingraftError(error, 'BAD_REQUEST');
  if (isUsage) say('npm run bench:compare -- --help shows how it is used');
  end(isUsage ? exitCodes.usage : exitCodes.error);
});
