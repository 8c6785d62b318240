/** Parses the command line of a chaos run. */

import { parseArgs } from 'node:util';
import { messageOf, RingraftError } from '../../../src/base/index.js';
import { parseCount, parseDuration } from '../../../src/base/text/index.js';
import { type LeadersSetting, leadersSettings } from '../../../src/protocol/wire/index.js';
import { type WorkloadName, workloadNames } from '../../../src/tools/checker/index.js';
import { type FaultKind, faultKinds } from '../../../src/tools/faults/index.js';
import { type Backend, backends } from './cluster.js';
import { type LeaderlessBucketName, leaderlessBucketNames } from './leaderless/index.js';
import { type SpeedMode, speedModes } from './limits.js';

export type ChaosFlags = {
  readonly seconds: number;
  readonly seed: number;
  readonly faultKinds: readonly FaultKind[];
  readonly workloads: readonly WorkloadName[];
  /** Workloads on leaderless buckets. */
  readonly leaderlessBuckets: readonly LeaderlessBucketName[];
  readonly nodes: number;
  readonly replication: number;
  readonly shards: number;
  readonly leaders: LeadersSetting;
  readonly backend: Backend;
  /** Probe writes per second, per client and shard. This sets the resolution of the availability times. */
  readonly probeRate: number;
  /** Locks and watches use buckets with a TTL, history and a quota. */
  readonly hasBucketLimits: boolean;
  /** The cluster has TLS and logins, and the workloads use that of an application. */
  readonly isSecured: boolean;
  readonly speed: SpeedMode;
  /** If undefined, a temporary directory is used, and kept only if the run fails. */
  readonly directory: string | undefined;
  readonly keep: boolean;
  readonly json: boolean;
  readonly broken: string | undefined;
};

const allWorkloads = [...workloadNames, ...leaderlessBucketNames] as const;

export const chaosUsage = `npm run chaos -- [options]: injects faults into a real cluster under load, and checks the client history

  --seconds S       duration, excluding startup and final reads  [default: 120]
  --seed N          seed of faults and workloads                 [default: a random one, printed]
  --faults a,b      only these: ${wrapNames(faultKinds)}
  --workloads a,b   only these: ${wrapNames(allWorkloads)}
  --nodes N         nodes, each with its own nats-server         [default: 5; if packed, the replicas per shard]
  --replication N   replicas per shard: 1, 3 or 5                [default: 3]
  --shards N        number of shards                             [default: 16]
  --leaders MODE    auto, packed or spread                       [default: auto, which spreads on 5 nodes]
  --backend B       proxy, or netns (root)                       [default: proxy]
  --probe-rate N    probe writes per second, client and shard    [default: 3]
  --bucket-limits   locks and watches use buckets with a TTL, history and a quota
  --secure          a cluster with TLS and logins; the workloads use an application's login
  --speed MODE      enforce: a missed speed target fails the run [default: enforce]
                    report: it is only printed; the run waits up to 5 minutes for each condition, and continues
                    until every kind of fault has been injected. For CI and busy machines
  --directory DIR   directory for history and charts             [default: a temporary one]
  --keep            keep the directory, data and logs
  --broken NAME     run a deliberately broken build of kvd: read-without-quorum, acknowledge-after-one, no-dedupe,
                    expiry-without-revision, lease-by-local-clock, renewal-forgotten
  -o json, --json   print the result as one JSON object

Exit codes: 0 all checks passed; 1 a violation, a missed speed target, a fault whose effect could not be verified, or
an inconclusive fault (the last line on standard error says which); 2 usage; 130 interrupted.
`;

function wrapNames(names: readonly string[]): string {
  const lines: string[] = [''];
  for (const name of names) {
    if ((lines.at(-1) as string).length + name.length > 70) lines.push('');
    lines[lines.length - 1] += `${name}, `;
  }
  return lines
    .join(`\n${' '.repeat(20)}`)
    .replace(/, $/, '')
    .trimEnd();
}

/** Returns undefined for `--help`. Throws BAD_REQUEST with a one-line explanation for invalid arguments. */
export function parseChaosFlags(args: readonly string[], randomSeed: () => number): ChaosFlags | undefined {
  const values = parseRawFlags(args);
  if (values.help) return undefined;
  const output = values.output;
  if (output !== undefined && output !== 'json' && output !== 'table')
    throw usageError(`-o is json or table, not ${output}`);
  const backend = values.backend ?? 'proxy';
  if (!isOneOf(backends, backend)) throw usageError(`--backend is ${backends.join(' or ')}, not ${backend}`);
  // The server's certificate names only the loopback address.
  if (values.secure && backend !== 'proxy') throw usageError('--secure requires --backend proxy');
  const speed = values.speed ?? 'enforce';
  if (!isOneOf(speedModes, speed)) throw usageError(`--speed is ${speedModes.join(' or ')}, not ${speed}`);
  const leaders = values.leaders ?? 'auto';
  if (!isOneOf(leadersSettings, leaders)) throw usageError(`--leaders must be auto, packed or spread, not ${leaders}`);
  const replication = parseCount(values.replication ?? '3', '--replication', 1);
  const nodes = parseCount(values.nodes ?? String(leaders === 'packed' ? Math.max(3, replication) : 5), '--nodes', 3);
  if (![1, 3, 5].includes(replication) || replication > nodes) {
    throw usageError(`--replication is 1, 3 or 5 and at most the number of nodes, not ${replication}`);
  }
  if (leaders === 'packed' && nodes !== replication)
    throw usageError(`--leaders packed requires as many replicas as nodes, not ${replication} on ${nodes}`);
  const requestedWorkloads = parseList(allWorkloads, values.workloads, '--workloads');
  return {
    seconds: parseDuration(values.seconds ?? '120') / 1000,
    seed: values.seed === undefined ? randomSeed() : parseCount(values.seed, '--seed', 0),
    faultKinds: parseList(faultKinds, values.faults, '--faults'),
    workloads: workloadNames.filter((name) => requestedWorkloads.includes(name)),
    leaderlessBuckets: leaderlessBucketNames.filter((name) => requestedWorkloads.includes(name)),
    nodes,
    replication,
    shards: parseCount(values.shards ?? '16', '--shards', 1),
    leaders,
    backend,
    probeRate: parseCount(values['probe-rate'] ?? '3', '--probe-rate', 1),
    hasBucketLimits: values['bucket-limits'] === true,
    isSecured: values.secure === true,
    speed,
    directory: values.directory,
    keep: values.keep === true,
    json: values.json === true || output === 'json',
    broken: values.broken,
  };
}

const usageError = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

const isOneOf = <T extends string>(names: readonly T[], name: string): name is T =>
  (names as readonly string[]).includes(name);

function parseList<T extends string>(knownNames: readonly T[], text: string | undefined, option: string): readonly T[] {
  if (text === undefined) return knownNames;
  const names = text.split(',').map((name) => name.trim());
  return names.map((name) => {
    if (!isOneOf(knownNames, name))
      throw usageError(`${option}: there is no ${name}; there are ${knownNames.join(', ')}`);
    return name;
  });
}

function parseRawFlags(args: readonly string[]) {
  try {
    return parseArgs({
      args: [...args],
      options: {
        seconds: { type: 'string' },
        seed: { type: 'string' },
        faults: { type: 'string' },
        workloads: { type: 'string' },
        nodes: { type: 'string' },
        replication: { type: 'string' },
        shards: { type: 'string' },
        leaders: { type: 'string' },
        backend: { type: 'string' },
        'probe-rate': { type: 'string' },
        'bucket-limits': { type: 'boolean' },
        secure: { type: 'boolean' },
        speed: { type: 'string' },
        directory: { type: 'string' },
        keep: { type: 'boolean' },
        broken: { type: 'string' },
        output: { type: 'string', short: 'o' },
        json: { type: 'boolean' },
        help: { type: 'boolean', short: 'h' },
      },
    }).values;
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', messageOf(cause), { cause });
  }
}
