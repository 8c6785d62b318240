/** Parses the command line of `bench:compare`. */
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { messageOf, RingraftError } from '../../../src/base/index.js';
import { parseCount, parseDuration } from '../../../src/base/text/index.js';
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

/** The options that are passed to the session unchanged. */
type SessionFlags = Omit<BenchmarkSessionOptions, 'peers' | 'directory' | 'log'>;

export type CompareFlags = SessionFlags & {
  /** Ringraft's direct client is always among them. */
  readonly peers: readonly PeerName[];
  /** The path of another build's kvd. */
  readonly before: string | undefined;
  readonly quick: boolean;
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

export const compareUsage = `npm run bench:compare -- [options]: compares Ringraft with other systems on this machine

  --quick                six workloads, once each; takes a few minutes
  --only a,b             workloads or families of them: put, get@256, put@64/4KiB, sizes, ycsb, ycsb-a, batch, shards,
                         keys, matrix (every size with every number in flight), page (a broad selection),
                         headlines (what the manual shows), all
  --peers a,b            what to compare Ringraft's direct client with: plain (Ringraft by plain NATS requests), application
                         (its TypeScript client on a secured cluster), etcd, jetstream, jetstream-sync, ordered (an ordered
                         bucket of Ringraft, through the same client as JetStream) [default: all but ordered];
                         with application, etcd also runs with TLS;
                         ordered:put@1+get@1 limits a peer to some of the workloads
  --nats-js              that client is the unchanged one of the package nats, instead of a lighter one with the same messages
  --before KVD           also compare another build: the path of its dist/bin/kvd.js; with the peers plain, application
                         and ordered also in those ways, and with its own TypeScript clients
  --without-leaf         also measure the peers plain and ordered in clusters without leaf links
  --bare                 also compare minimal programs that only sync puts and answer gets
  --repeats N            each with new clusters; medians are shown           [default: 3; quick: 1]
  --seconds S            measured time of each system, workload and repeat   [default: 5; quick: 2]
  --slice S              the systems take turns in slices of up to this time;
                         operations with a high latency get longer ones      [default: 0.25]
  --warmup S             warm-up before each workload, at least one slice    [default: 1; quick: 0.5]
  --settle S             once for each cluster, before its first measurement [default: 10; quick: 2]
  --shards N             shards of Ringraft                                  [default: 16]
  --brokers N            nats-servers of Ringraft and the bare programs: 1, as in \`kvctl up\`, or more [default: 3]
  --tune-brokers         give Ringraft's nats-servers the GOMAXPROCS of \`kvctl up\`; other systems stay as shipped
  --records N            keys of most workloads                              [default: 100000]
  --many-keys N          keys of the family \`keys\`                           [default: 1000000]
  --client-processes N   maximum; one more is tried when they are busy       [default: 2]
  --directory DIR        data directory, on the disk to be measured          [default: a temporary one]
  --keep                 keep data and logs
  --installed            compare what is installed; otherwise current versions of etcd and nats-server are fetched from
                         Debian 13 once, where older ones are installed, and unpacked into .build
  --install              install with apt what is missing even then
  --list                 list all workloads and exit
  --docs                 write the figures into docs/internals/benchmark-report.md, docs/performance.md and the README
  --from FILE            show what an earlier run printed with -o json, measure nothing
  -o json, --json        the result as one object on standard output

A system that is not installed is left out with a note. Ctrl-C stops, and shows what was measured until then.
Exit codes: 0 measured; 1 something failed; 2 usage; 130 interrupted.
`;

/** Returns undefined for `--help`. Throws BAD_REQUEST with a one-line explanation for invalid arguments. */
export function parseCompareFlags(args: readonly string[]): CompareFlags | undefined {
  const values = parseRawFlags(args);
  if (values.help === true) return undefined;
  const { output } = values;
  if (output !== undefined && output !== 'json' && output !== 'table')
    throw usageError(`-o is json or table, not ${output}`);
  const quick = values.quick === true;
  const countOption = (
    name: 'repeats' | 'shards' | 'brokers' | 'records' | 'many-keys' | 'client-processes',
    defaultValue: number,
  ): number => parseCount(values[name] ?? String(defaultValue), `--${name}`, 1);
  const seconds = parseDuration(values.seconds ?? (quick ? '2' : '5')) / 1000;
  const warmupSeconds = parseDuration(values.warmup ?? (quick ? '0.5' : '1'), 0) / 1000;
  const settleSeconds = parseDuration(values.settle ?? (quick ? '2' : '10'), 0) / 1000;
  const sizes = {
    records: countOption('records', defaultCatalogueOptions.records),
    manyKeys: countOption('many-keys', defaultCatalogueOptions.manyKeys),
  };
  const only = parseList(values.only, '--only');
  const workloads = selectWorkloads(only, quick, sizes);
  const peerSpecs = parseList(values.peers, '--peers');
  const peers = parsePeers(peerSpecs?.map((text) => text.replace(/:.*/, '')));
  const noLeafCounterparts = values['without-leaf'] === true ? counterpartsOf(peers, noLeafPeers) : undefined;
  if (noLeafCounterparts?.length === 0) throw usageError('--without-leaf needs one of the peers plain and ordered');
  const usesNatsJs = values['nats-js'] === true;
  if (usesNatsJs && !peers.some(usesJetStreamClient))
    throw usageError('--nats-js needs one of the peers ordered, jetstream and jetstream-sync');
  return {
    workloads,
    workloadsByPeer: workloadsByPeerOf(peerSpecs ?? [], workloads),
    peers: [
      ...peers,
      ...(peers.includes('application') ? counterpartsOf(peers, tlsPeers) : []),
      ...(noLeafCounterparts ?? []),
      ...(values.before === undefined ? [] : counterpartsOf(peers, otherBuildPeers)),
      ...(values.bare === true ? (['bare'] as const) : []),
    ],
    before: values.before === undefined ? undefined : resolve(values.before),
    quick,
    usesNatsJs,
    repeats: countOption('repeats', quick ? 1 : 3),
    seconds,
    maxSliceSeconds: parseDuration(values.slice ?? '0.25') / 1000,
    warmupSeconds,
    settleSeconds,
    trialSeconds: Math.min(seconds, quick ? 1 : 2),
    maxProcesses: countOption('client-processes', 2),
    shards: countOption('shards', 16),
    brokers: countOption('brokers', 3),
    tunesBrokers: values['tune-brokers'] === true,
    directory: values.directory,
    keep: values.keep === true,
    install: values.install === true,
    installed: values.installed === true,
    docs: values.docs === true,
    from: values.from,
    list: values.list === true,
    json: values.json === true || output === 'json',
  };
}

const usageError = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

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

function parseRawFlags(args: readonly string[]) {
  const text = { type: 'string' } as const;
  const flag = { type: 'boolean' } as const;
  try {
    return parseArgs({
      args: [...args],
      options: {
        quick: flag,
        only: text,
        peers: text,
        before: text,
        bare: flag,
        'without-leaf': flag,
        'tune-brokers': flag,
        'nats-js': flag,
        repeats: text,
        seconds: text,
        slice: text,
        warmup: text,
        settle: text,
        shards: text,
        brokers: text,
        records: text,
        'many-keys': text,
        'client-processes': text,
        directory: text,
        keep: flag,
        install: flag,
        installed: flag,
        docs: flag,
        from: text,
        list: flag,
        output: { type: 'string', short: 'o' },
        json: flag,
        help: { type: 'boolean', short: 'h' },
      },
    }).values;
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', messageOf(cause), { cause });
  }
}
