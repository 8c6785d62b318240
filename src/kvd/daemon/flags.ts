/** Parses kvd's command line. It has few flags, because all other settings are in the configuration file. */
import { parseArgs } from 'node:util';
import { messageOf, RingraftError } from '../../base/index.js';
import { isClusterId, noClusterId } from '../../protocol/wire/index.js';

export type DaemonFlags = {
  /** The path of the configuration file, if one was given. */
  readonly config: string | undefined;
  readonly node: string;
  /** Set if the node joins an existing cluster. Undefined for a node named in the configuration. */
  readonly join: JoinFlags | undefined;
  /** The ids of the clusters of the same name that this node's cluster replaces. */
  readonly replaces?: readonly string[];
  readonly nats: readonly string[] | undefined;
  readonly data: string | undefined;
  readonly set: readonly string[];
  /** `processes` and `memory` are passed on as typed, and parsed with the configuration. */
  readonly processes: string | undefined;
  readonly memory: string | undefined;
  /** The file that lists the faults to inject into this node. Undefined for no fault injection. */
  readonly faults: string | undefined;
  /** The HTTP address for metrics and health checks, if any. */
  readonly http: string | undefined;
  readonly logLevel: string | undefined;
  readonly logFormat: 'pretty' | 'json' | undefined;
};

type JoinFlags = {
  readonly cluster: string;
  readonly zone: string;
  readonly weight: number;
  readonly host?: string;
  readonly region?: string;
};

export const daemonUsage = `kvd - one node of a Ringraft cluster

Usage: kvd --node ID [options]
       kvd --join --cluster NAME --node ID [--zone ZONE] [--host HOST] [--region REGION] [--weight W] [options]

  --node ID           this node's id in the configuration (or KVD_NODE); with --join, any unused name
  --join              join an existing cluster; needs its name and NATS, but no configuration file
  --cluster NAME      name of the cluster to join (or KVD_CLUSTER)
  --zone ZONE         this node's zone; replicas are spread over zones           [default: default]
  --host HOST         the machine that it shares with other nodes                [default: detected]
  --region REGION     the data centre that its zone is in                        [default: none]
  --weight W          share of replicas in proportion to other nodes             [default: 1]
  --config FILE       configuration file            [default: cluster.config.json, or KVD_CONFIG; none with --join]
  --nats URL[,URL]    NATS servers, instead of those in the file (or NATS_URL)
  --data DIRECTORY    this node's own data directory [default: <dataDirectory>/<node id>]
  --replace-cluster ID[,ID]  bootstrap a new cluster even if nodes of the lost cluster with this id still run
  --processes N       run N nodes on this machine: ID, ID-p2 and so on; \`cores\`: one per core     [default: 1]
  --memory SIZE       memory limit for all processes together, e.g. 512MiB; near it, writes fail with BUSY
  --set PATH=VALUE    override a setting of the configuration, e.g. raft.leaseMs=100 (repeatable)
  --http ADDRESS      serve /metrics, /livez and /readyz at this address, e.g. 9100 or 0.0.0.0:9100 (or KVD_HTTP)
  --log-level LEVEL   debug, info, warn or error
  --log-format FORMAT pretty or json                [default: pretty on a terminal]
  --faults FILE       for test clusters: inject the faults that FILE lists, and confirm them in FILE.seen
  --version, --help

The file of --faults is read every 50 ms: {"disk": {"full": true, "writeDelayMs": 200}, "clockOffsetMs": 3600000}.
Every field is optional. disk.full fails only the creation of log segments. Deleting the file ends the faults.
On SIGTERM or Ctrl-C, kvd transfers its leaderships, finishes its requests and stops. A second signal stops it at once.
Exit codes: 0 normal stop, 1 error, 2 invalid usage or configuration, 3 data directory or node name in use.
`;

/** Throws CONFIG with a one-line message for the user. */
export function parseDaemonFlags(
  args: readonly string[],
  env: Readonly<Record<string, string | undefined>>,
): DaemonFlags | 'help' | 'version' {
  const { values } = parseRawArgs(args);
  if (values.help) return 'help';
  if (values.version) return 'version';
  const node = values.node ?? env.KVD_NODE;
  if (node === undefined)
    throw new RingraftError('CONFIG', '--node is required: give the id of this node, such as --node n1');
  const join = values.join === true ? parseJoinFlags(values, env) : undefined;
  const joinOnlyFlag = (['cluster', 'zone', 'host', 'region', 'weight'] as const).find(
    (name) => values[name] !== undefined,
  );
  if (join === undefined && joinOnlyFlag !== undefined)
    throw new RingraftError(
      'CONFIG',
      `--${joinOnlyFlag} requires --join. For a founding node, set it in the configuration file`,
    );
  const logFormat = values['log-format'];
  if (logFormat !== undefined && logFormat !== 'pretty' && logFormat !== 'json') {
    throw new RingraftError('CONFIG', `--log-format must be pretty or json, not ${logFormat}`);
  }
  return {
    config: values.config ?? env.KVD_CONFIG,
    node,
    join,
    ...(values['replace-cluster'] && { replaces: parseReplacedIds(values['replace-cluster']) }),
    nats: (values.nats ?? env.NATS_URL)?.split(',').map((url) => url.trim()),
    data: values.data,
    set: values.set ?? [],
    processes: values.processes,
    memory: values.memory,
    faults: values.faults,
    http: values.http ?? env.KVD_HTTP,
    logLevel: values['log-level'],
    logFormat,
  };
}

function parseReplacedIds(lists: readonly string[]): readonly string[] {
  const ids = lists.flatMap((list) => list.split(','));
  const invalidId = ids.find((id) => id !== noClusterId && !isClusterId(id));
  if (invalidId === undefined) return ids;
  const validFormat = `16 hexadecimal digits, as \`kvctl backup ls\` shows them, or ${noClusterId} for a cluster without an id`;
  throw new RingraftError(
    'CONFIG',
    `invalid --replace-cluster ${JSON.stringify(invalidId)}: a cluster id must be ${validFormat}`,
  );
}

function parseJoinFlags(
  values: ReturnType<typeof parseRawArgs>['values'],
  env: Readonly<Record<string, string | undefined>>,
): JoinFlags {
  const cluster = values.cluster ?? env.KVD_CLUSTER;
  if (cluster === undefined)
    throw new RingraftError('CONFIG', '--join requires --cluster, the name of the cluster to join');
  const weight = Number(values.weight ?? '1');
  if (!(weight > 0)) throw new RingraftError('CONFIG', `--weight must be a number above 0, not ${values.weight}`);
  const { zone = 'default', host, region } = values;
  return {
    cluster,
    zone,
    weight,
    ...(host === undefined ? {} : { host }),
    ...(region === undefined ? {} : { region }),
  };
}

function parseRawArgs(args: readonly string[]) {
  try {
    return parseArgs({
      args: [...args],
      options: {
        node: { type: 'string' },
        join: { type: 'boolean' },
        cluster: { type: 'string' },
        zone: { type: 'string' },
        host: { type: 'string' },
        region: { type: 'string' },
        weight: { type: 'string' },
        config: { type: 'string' },
        nats: { type: 'string' },
        data: { type: 'string' },
        set: { type: 'string', multiple: true },
        'replace-cluster': { type: 'string', multiple: true },
        processes: { type: 'string' },
        memory: { type: 'string' },
        faults: { type: 'string' },
        http: { type: 'string' },
        'log-level': { type: 'string' },
        'log-format': { type: 'string' },
        help: { type: 'boolean', short: 'h' },
        version: { type: 'boolean' },
      },
    });
  } catch (cause) {
    throw new RingraftError('CONFIG', messageOf(cause), { cause });
  }
}
