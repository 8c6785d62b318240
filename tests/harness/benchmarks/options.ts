/** Parses the command line of `bench:compare`. */
import { resolve } from 'node:path';
import { parseDuration } from '../../../src/base/text/index.js';
import { defaultCatalogueOptions, selectWorkloads } from './catalogue.js';
import {
  basePeerOf,
  noLeafPeers,
  otherBuildPeers,
  type PeerName,
  peerNames,
  tlsPeers,
  usesJetStreamClient,
} from './peer.js';
import type { BenchmarkSessionOptions } from './session.js';
import { parseOptions, usageError } from './shared/options.js';

/** The options that are passed to the session unchanged. */
type SessionFlags = Omit<BenchmarkSessionOptions, 'peers' | 'directory' | 'log'>;

export type CompareFlags = SessionFlags & {
  /** Ringraft's direct client is always among them. */
  readonly peers: readonly PeerName[];
  /** The path of another build's kvd. */
  readonly before: string | undefined;
  /** JetStream and the ordered bucket are measured through nats.js itself. */
  readonly usesNatsJs: boolean;
  /** The number of nats-servers that Ringraft's nodes share. */
  readonly brokers: number;
  /** Those servers get the `GOMAXPROCS` of `kvctl up`. */
  readonly tunesBrokers: boolean;
  /** The data directory. If undefined, a temporary one is used. */
  readonly directory: string | undefined;
  readonly install: boolean;
  /** Use the installed versions and download nothing. */
  readonly installed: boolean;
  /** Write tables and charts into the docs. */
  readonly docs: boolean;
  /** A file with the `-o json` output of an earlier run, to show instead of measuring. */
  readonly from: string | undefined;
  readonly list: boolean;
  readonly json: boolean;
};

const summary = `compares Ringraft with other systems on this machine
A system that is not installed is left out with a note. Ctrl-C stops, and shows what was measured until then.`;

const quickDefaults = '--repeats 1 --seconds 2 --warmup 0.5 --settle 2';

const textOption = (placeholder: string, description: string) => ({ text: undefined, placeholder, description });
const duration = (seconds: number, description: string) => ({ text: `${seconds}`, placeholder: 'S', description });
const count = (defaultCount: number, description: string) => ({ default: defaultCount, min: 1, description });

const optionSpecs = {
  quick: `six workloads with ${quickDefaults}; takes a few minutes`,
  only: textOption(
    'a,b',
    `workloads or families of them: put, get@256, put@64/4KiB, sizes, ycsb, ycsb-a, batch, shards,
keys, matrix (every size with every number in flight), page (a broad selection),
headlines (what the manual shows), all`,
  ),
  peers: textOption(
    'a,b',
    `what to compare Ringraft's direct client with: plain (Ringraft by plain NATS requests), application
(its TypeScript client on a secured cluster), etcd, jetstream, jetstream-sync, ordered (an ordered
bucket of Ringraft, through the same client as JetStream); by default all but ordered;
with application, etcd also runs with TLS; ordered:put@1+get@1 limits a peer to some of the workloads`,
  ),
  'nats-js': 'that client is the unchanged one of the package nats, instead of a lighter one with the same messages',
  before: textOption(
    'KVD',
    `also compare another build: the path of its dist/bin/kvd.js; with the peers plain, application
and ordered also in those ways, and with its own TypeScript clients`,
  ),
  'without-leaf': 'also measure the peers plain and ordered in clusters without leaf links',
  bare: 'also compare minimal programs that only sync puts and answer gets',
  repeats: count(3, 'each with new clusters; medians are shown'),
  seconds: duration(5, 'measured time of each system, workload and repeat'),
  slice: duration(0.25, 'the systems take turns in slices of up to this time, or longer ones at a high latency'),
  warmup: duration(1, 'warm-up before each workload, at least one slice'),
  settle: duration(10, 'once for each cluster, before its first measurement'),
  shards: count(16, 'shards of Ringraft'),
  brokers: count(3, 'nats-servers of Ringraft and the bare programs: 1, as in `kvctl up`, or more'),
  'tune-brokers': "give Ringraft's nats-servers the GOMAXPROCS of `kvctl up`; other systems stay as shipped",
  records: count(defaultCatalogueOptions.records, 'keys of most workloads'),
  'many-keys': count(defaultCatalogueOptions.manyKeys, 'keys of the family `keys`'),
  'client-processes': count(2, 'maximum; one more is tried when they are busy'),
  directory: textOption('DIR', 'data directory, on the disk to be measured; by default a temporary one'),
  installed: `compare what is installed; otherwise current versions of etcd and nats-server are fetched from
Debian 13 once, where older ones are installed, and unpacked into .build`,
  install: 'install with apt what is missing even then',
  list: 'list all workloads and exit',
  docs: 'write the figures into docs/internals/benchmark-report.md, docs/performance.md and the README',
  from: textOption('FILE', 'show what an earlier run printed with -o json, measure nothing'),
};

/** Throws BAD_REQUEST with a one-line explanation for invalid arguments. */
export function parseCompareFlags(args: readonly string[]): CompareFlags {
  const quick = args.includes('--quick');
  const allArgs = quick ? [...quickDefaults.split(' '), ...args] : args;
  const values = parseOptions('bench:compare --', summary, optionSpecs, allArgs);
  const seconds = parseDuration(values.seconds) / 1000;
  const sizes = { records: values.records, manyKeys: values['many-keys'] };
  const only = parseList(values.only, '--only');
  const workloads = selectWorkloads(only, quick, sizes);
  const peerSpecs = parseList(values.peers, '--peers');
  const peers = parsePeers(peerSpecs?.map((text) => text.replace(/:.*/, '')));
  const noLeafCounterparts = values['without-leaf'] ? counterpartsOf(peers, noLeafPeers) : undefined;
  if (noLeafCounterparts?.length === 0) throw usageError('--without-leaf needs one of the peers plain and ordered');
  const usesNatsJs = values['nats-js'];
  if (usesNatsJs && !peers.some(usesJetStreamClient))
    throw usageError('--nats-js needs one of the peers ordered, jetstream and jetstream-sync');
  return {
    ...values,
    workloads,
    workloadsByPeer: workloadsByPeerOf(peerSpecs ?? [], workloads),
    peers: [
      ...peers,
      ...(peers.includes('application') ? counterpartsOf(peers, tlsPeers) : []),
      ...(noLeafCounterparts ?? []),
      ...(values.before === undefined ? [] : counterpartsOf(peers, otherBuildPeers)),
      ...(values.bare ? (['bare'] as const) : []),
    ],
    before: values.before === undefined ? undefined : resolve(values.before),
    usesNatsJs,
    seconds,
    maxSliceSeconds: parseDuration(values.slice) / 1000,
    warmupSeconds: parseDuration(values.warmup, 0) / 1000,
    settleSeconds: parseDuration(values.settle, 0) / 1000,
    trialSeconds: Math.min(seconds, quick ? 1 : 2),
    maxProcesses: values['client-processes'],
    tunesBrokers: values['tune-brokers'],
  };
}

function parseList(text: string | undefined, option: string): readonly string[] | undefined {
  const names = text?.split(',').map((name) => name.trim());
  if (names?.some((name) => name === ''))
    throw usageError(`${option}: names with commas between them, not ${JSON.stringify(text)}`);
  return names;
}

function parsePeers(names: readonly string[] | undefined): readonly PeerName[] {
  for (const name of names ?? []) {
    if (!(peerNames as readonly string[]).includes(name)) {
      throw usageError(`--peers: there is no ${name}; there are ${peerNames.join(', ')}`);
    }
  }
  return peerNames.filter((name) => name === 'ringraft' || (names?.includes(name) ?? name !== 'ordered'));
}

const counterpartsOf = (peers: readonly PeerName[], table: Partial<Record<PeerName, PeerName>>): readonly PeerName[] =>
  (Object.keys(table) as PeerName[]).filter((name) => peers.includes(basePeerOf(name)));

/** Parses the entries of `--peers` that have the form `PEER:WORKLOAD+WORKLOAD`. */
function workloadsByPeerOf(
  peerSpecs: readonly string[],
  workloads: SessionFlags['workloads'],
): SessionFlags['workloadsByPeer'] {
  const byPeer = new Map<string, readonly string[]>();
  for (const text of peerSpecs.filter((spec) => spec.includes(':'))) {
    const [peer = '', ...names] = text.split(/[:+]/);
    if (peer === 'ringraft') throw usageError(`--peers ${text}: the direct client runs every workload. Use --only`);
    const unknownName = names.find((name) => !workloads.some((workload) => workload.name === name));
    if (unknownName !== undefined)
      throw usageError(`--peers ${text}: "${unknownName}" is not a selected workload. Add it to --only`);
    byPeer.set(peer, [...(byPeer.get(peer) ?? []), ...names]);
  }
  return byPeer;
}
