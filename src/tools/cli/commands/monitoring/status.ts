/** kvctl status: the health of the cluster: which nodes run, which lead shards, and how far followers lag. */

import { append, highest, type NodeId } from '../../../../base/index.js';
import { formatBytes, formatShortList } from '../../../../base/text/index.js';
import { checkCredentials } from '../../../../client/connection/index.js';
import type { ClusterHealth } from '../../../../protocol/health/index.js';
import {
  type ComparedDiskSpeed,
  clusterIdOf,
  isDrainingOrDrained,
  type LastBackup,
  type LeadersView,
  leadersViewOf,
  type MemoryParts,
  type NodeCondition,
  type NodeStatus,
  namedMemoryParts,
  type ReplicaDifference,
  type StandbyObstacle,
  type StrayNode,
} from '../../../../protocol/wire/index.js';
import { describeFault, type LedgerEntry } from '../../../faults/index.js';
import {
  type ClusterVerdict,
  type CredentialFinding,
  checkRecovery,
  countRebuilding,
  fetchConfirmedHealth,
  findingsOf,
  hasLostAllReplicas,
  headlineOf,
  lastBackupOf,
  type ReceiversView,
  type RecoveryFinding,
  type ReplicaBacklog,
  receiversOf,
  replicaBacklogOf,
  type Severity,
  type SurveyedNode,
  shardsInUnknownState,
  straysOf,
  verdictOf,
} from '../../../health/index.js';
import { commandLineFor, ledgerOf, readMembership, serverUrlsText } from '../../../local-cluster/index.js';
import { type Colors, colorsFor, exitCodes, table } from '../../../terminal/index.js';
import { findingText } from '../../diagnostics/findings.js';
import { flag } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { compactionDebtLine, engineLine, type NodeCompactionDebt } from '../../output/engine-lines.js';

type NodeRow = {
  readonly id: NodeId;
  readonly running: boolean;
  /** The node runs, but cannot be reached through this nats-server. */
  readonly isHeardByPeers?: true;
  readonly pid: number | null;
  readonly memoryBytes: number | null;
  /** Absent if the node is down. */
  readonly memoryParts?: MemoryParts;
  readonly replicas: number;
  readonly leaders: number;
  readonly maxLagEntries: number;
  readonly walBytes: number | null;
  /** Null if the node is down. */
  readonly diskSpeed: ComparedDiskSpeed | null;
  readonly disk: NodeStatus['disk'] | null;
  /** The storage engine. Null if the node is down. */
  readonly engine: string | null;
  /** Absent if the node is down. */
  readonly compactionDebt?: NodeCompactionDebt;
  /** The damaged replicas, which wait to be replaced. */
  readonly damaged: readonly { readonly shardId: number; readonly reason: string | null }[];
  /** The number of damaged replicas plus their replacements that do not vote yet. */
  readonly rebuilding: number;
  /** Set if every replica of the node is damaged, or is a learner with an empty log. */
  readonly isEmpty?: true;
  /** The node's leaderless replicas that wait to be filled, repaired or handed off. Null if the node is down. */
  readonly waitingCopies: ReplicaBacklog | null;
  readonly clockErrorMs?: number;
  /**
   * How often since its start the node has detected that its disk was rolled back to an older copy. Absent if never.
   */
  readonly rollbacksFound?: number;
  /** The shards that the node leads and whose replicas have diverged. */
  readonly differing: readonly DivergedShard[];
  /** The node's leafnode ports that need no login. Absent if there are none. */
  readonly openLeafPorts?: readonly string[];
  /** Why the node cannot serve JetStream consumers. Absent if it can. */
  readonly leafProblem?: string;
  /** The node's nats-server, and the servers and routes that it cannot use. Absent if NATS is a single server. */
  readonly nats?: NodeStatus['nats'];
  /** The mirrors that this node replicates from their sources. Absent if there are none. */
  readonly mirrors?: NodeStatus['mirrors'];
  /** Every certificate and login that the node depends on, whether or not it expires soon. */
  readonly credentials?: NodeStatus['credentials'];
  /** The last backup, as recorded in the node's replica of the system shard. */
  readonly lastBackup?: NodeStatus['lastBackup'];
};

type DivergedShard = Pick<ReplicaDifference, 'sides' | 'isDecided'> & { readonly shardId: number };

type NodeMemory = { readonly id: string; readonly memoryBytes: number | null; readonly memoryParts?: MemoryParts };

/** Explains the node that uses the most memory. Returns an empty string if no node reports its parts. */
function memoryLine(nodes: readonly NodeMemory[]): string {
  const nodesWithBreakdown = nodes.filter(({ memoryParts }) => memoryParts !== undefined);
  const [largestNode] = nodesWithBreakdown.sort((a, b) => (b.memoryBytes ?? 0) - (a.memoryBytes ?? 0));
  if (largestNode === undefined) return '';
  const parts = namedMemoryParts(largestNode.memoryParts).map(([name, bytes]) => `${name} ${formatBytes(bytes)}`);
  return `memory of ${largestNode.id}: ${parts.join(', ')}\n`;
}

/** Has a row for every node, and a column for every part that some node reports. */
function memoryTable(nodes: readonly NodeMemory[], colors: Colors): string {
  const breakdownByNode = nodes.map(({ memoryParts }) => new Map(namedMemoryParts(memoryParts)));
  const mostDetailed = breakdownByNode.reduce((best, parts) => (parts.size > best.size ? parts : best), new Map());
  const partNames: readonly string[] = [...mostDetailed.keys()];
  if (partNames.length === 0) return 'no node reports a breakdown of its memory use\n';
  const rows = nodes.map(({ id }, index) => [
    id,
    ...partNames
      .map((name) => breakdownByNode[index]?.get(name))
      .map((bytes) => (bytes === undefined ? '-' : formatBytes(bytes))),
  ]);
  return table(
    [{ name: 'NODE' }, ...partNames.map((name) => ({ name: name.toUpperCase(), right: true }))],
    rows,
    colors,
  );
}

function nodeRow({ id, status, isHeardByPeers }: SurveyedNode, pid: number | null, health: ClusterHealth): NodeRow {
  if (status === undefined) {
    const emptyStats = { memoryBytes: null, replicas: 0, leaders: 0, maxLagEntries: 0, walBytes: null };
    return {
      id,
      running: false,
      ...(isHeardByPeers && { isHeardByPeers }),
      pid,
      ...emptyStats,
      diskSpeed: null,
      disk: null,
      engine: null,
      damaged: [],
      rebuilding: 0,
      waitingCopies: null,
      differing: [],
    };
  }
  const ledShards = status.shards.filter(({ role }) => role === 'leader');
  const { compactionDebtBytes, compactionBehind } = status.counters;
  return {
    id,
    running: true,
    pid: status.pid,
    memoryBytes: status.memory.residentBytes,
    ...(status.memory.parts && { memoryParts: status.memory.parts }),
    replicas: status.shards.length,
    leaders: health.allShards.filter(({ leader }) => leader === id).length,
    maxLagEntries: highest(
      ledShards.map(({ lagEntries }) => lagEntries ?? 0),
      0,
    ),
    walBytes: status.wal.bytesOnDisk,
    diskSpeed: status.diskSpeed,
    disk: status.disk ?? null,
    engine: status.engine ?? null,
    ...(compactionDebtBytes !== undefined && {
      compactionDebt: { bytes: compactionDebtBytes, isBehind: compactionBehind === 1 },
    }),
    damaged: status.shards
      .filter(({ role }) => role === 'damaged')
      .map(({ shardId, damage }) => ({ shardId, reason: damage })),
    rebuilding: countRebuilding(status, id, health),
    ...(hasLostAllReplicas(status) && { isEmpty: true }),
    waitingCopies: replicaBacklogOf(status),
    ...(status.counters.clockErrorMs ? { clockErrorMs: status.counters.clockErrorMs } : {}),
    ...(status.counters.rollbacksFound ? { rollbacksFound: status.counters.rollbacksFound } : {}),
    differing: ledShards.flatMap(({ shardId, difference }) => (difference ? [{ shardId, ...difference }] : [])),
    ...(status.nats && { nats: status.nats }),
    ...(status.mirrors && { mirrors: status.mirrors }),
    ...(status.openLeafPorts && { openLeafPorts: status.openLeafPorts }),
    ...(status.leafProblem && { leafProblem: status.leafProblem }),
    ...(status.credentials && { credentials: status.credentials }),
    ...(status.lastBackup === undefined ? {} : { lastBackup: status.lastBackup }),
  };
}

type StatusFinding = { readonly severity: Severity; readonly message: string };

type StatusReport = {
  readonly cluster: string;
  /** Null if the cluster has no id yet. */
  readonly clusterId: string | null;
  /** The running nodes of other clusters with the same name. */
  readonly strays: readonly StrayNode[];
  readonly natsUrl: string | null;
  /** Whether the verdict is `healthy`. */
  readonly healthy: boolean;
  readonly verdict: ClusterVerdict;
  /** The lines below the tables. With a problem among them, the verdict is not `healthy`. */
  readonly findings: readonly StatusFinding[];
  /** The number of shards without a leader. */
  readonly leaderless: number;
  readonly leaders: LeadersView;
  readonly receivers: ReceiversView;
  /** Lost majorities, and the remaining steps of a forced recovery. Absent if there are none. */
  readonly recovery?: readonly (RecoveryFinding & { readonly message: string })[];
  /** Null if no backup is recorded. Absent if no responding node knows. */
  readonly lastBackup?: LastBackup | null;
  /** Expiry warnings for the credentials of the nodes and of kvctl. They do not affect `healthy`. */
  readonly expiryWarnings: readonly (CredentialFinding & { readonly message: string })[];
  readonly nodes: readonly NodeRow[];
  readonly shards: readonly {
    readonly id: number;
    readonly leader: string | null;
    readonly replicas: readonly string[];
    readonly margin: number;
  }[];
};

/** The conditions appear only in the table. `kvctl node ls` has them as JSON. */
type StatusObservation = {
  readonly report: StatusReport;
  readonly conditions: ReadonlyMap<NodeId, NodeCondition>;
  readonly unknownShards: readonly number[];
  /** The faults that `kvctl fault` has injected into a local cluster. */
  readonly faults: readonly LedgerEntry[];
  readonly hasReceptionProblem: boolean;
};

/** These last until the settings of NATS change. The others are choices of the operator, or follow from another problem. */
const refusalsOfNats: readonly (StandbyObstacle | undefined)[] = ['leafRefused', 'subscriptionLimit'];

const isReceptionProblem = (reception: NodeStatus['reception']): boolean =>
  reception !== undefined &&
  (reception.role === 'withdrawn' ||
    Boolean(reception.outvoted?.length) ||
    refusalsOfNats.includes(reception.obstacle));

/** A node that serves JetStream also has a `leafProblem` of its own, which is shown as a finding. */
const isLeafDownWithoutFinding = (status: NodeStatus | undefined): boolean =>
  status?.reception?.isLeafDown === true && status.leafProblem === undefined;

const maxPublicCheckMs = 2000;

/** Only for a cluster without another problem, in which nothing else explains a request that is not served. */
async function publicSubjectFindings(
  context: Context,
  { map, nodes }: ClusterHealth,
): Promise<readonly StatusFinding[]> {
  const bucket = map.buckets.find(({ isRemoved }) => !isRemoved);
  const isOverloaded = nodes.some(({ status }) => status?.counters.apiOverloaded === 1);
  if (bucket === undefined || isOverloaded) return [];
  const obstacle = await context.checkPublicSubjects(bucket.name, Math.min(context.timeoutMs, maxPublicCheckMs));
  if (obstacle === undefined) return [];
  const { subject, stream } = obstacle;
  if (stream === undefined) {
    // It is no problem, because an administrator's account need not import the public subjects.
    const message = `no node responds on ${subject}, so applications in this account are not served. Check the mappings and imports of NATS`;
    return [{ severity: 'warning', message }];
  }
  const message = `the JetStream stream ${stream} answers requests to ${subject} instead of the store. Remove the store's subjects from the stream`;
  return [{ severity: 'problem', message }];
}

const verdictWith = (health: ClusterHealth, findings: readonly StatusFinding[]): ClusterVerdict =>
  verdictOf(
    health,
    findings.filter(({ severity }) => severity === 'problem').map(({ message }) => message),
  );

async function fetchStatus(context: Context): Promise<StatusObservation> {
  const client = await context.connect();
  const { localCluster } = context;
  const pids = new Map(localCluster?.nodes.map(({ id, pid }) => [id, pid]));
  const [credentials, health] = await Promise.all([
    checkCredentials(context.connectionSettings, context.clock),
    fetchConfirmedHealth(client, context.clock, context.timeoutMs),
  ]);
  const { map, shards } = health;
  const nodes = health.nodes.map((node) => nodeRow(node, pids.get(node.id) ?? null, health));
  const wallMs = context.clock.wallMs();
  // The manager is not asked, because this command matters most when there is none.
  const healthFindings = findingsOf(health, undefined, wallMs, [{ id: 'kvctl', credentials }]);
  const expiryFindings = healthFindings.filter(
    (finding) => finding.type === 'credentialExpires' || finding.type === 'credentialUnreadable',
  );
  const lastBackup = lastBackupOf(nodes);
  const leaderless = shards.filter(({ leader }) => leader === null).length;
  const recovery = checkRecovery(health, wallMs);
  const findings = healthFindings.map((finding) => ({ severity: finding.severity, message: findingText(finding) }));
  if (verdictWith(health, findings).state === 'healthy') append(findings, await publicSubjectFindings(context, health));
  const verdict = verdictWith(health, findings);
  const report: StatusReport = {
    cluster: map.cluster,
    clusterId: clusterIdOf(map) ?? null,
    strays: straysOf(health.nodes),
    natsUrl: localCluster === undefined ? null : serverUrlsText(localCluster),
    healthy: verdict.state === 'healthy',
    verdict,
    findings,
    leaderless,
    leaders: leadersViewOf(map),
    receivers: receiversOf(health.nodes),
    ...(recovery.length > 0 && {
      recovery: recovery.map((finding) => ({ ...finding, message: findingText(finding) })),
    }),
    ...(lastBackup === undefined ? {} : { lastBackup }),
    expiryWarnings: expiryFindings.map((finding) => ({ ...finding, message: findingText(finding) })),
    nodes,
    shards: shards.map(({ shard: { id, replicas }, leader, margin }) => ({
      id,
      leader,
      replicas: replicas.map(({ nodeId }) => nodeId),
      margin,
    })),
  };
  return {
    report,
    conditions: new Map(map.nodes.map(({ id, condition }) => [id, condition])),
    unknownShards: shardsInUnknownState(health),
    faults: localCluster === undefined ? [] : ledgerOf(context.stateDirectory).list(),
    hasReceptionProblem: health.nodes.some(
      ({ status }) => isReceptionProblem(status?.reception) || isLeafDownWithoutFinding(status),
    ),
  };
}

const formatOrDash = (value: number | null, format: (value: number) => string = String): string =>
  value === null ? '-' : format(value);

function formatNodeTable(
  nodes: readonly NodeRow[],
  conditions: StatusObservation['conditions'],
  colors: Colors,
): string {
  const isRebuilding = nodes.some(({ rebuilding }) => rebuilding > 0);
  const columns = ['NODE', 'STATE', 'PID', 'MEMORY', 'REPLICAS', 'LEADERS', 'LAG', 'LOG'];
  if (isRebuilding) columns.push('REBUILDING');
  const hasDrainingNodes = [...conditions.values()].some(isDrainingOrDrained);
  if (hasDrainingNodes) columns.push('CONDITION');
  const conditionText = (condition: NodeCondition | undefined): string =>
    isDrainingOrDrained(condition) ? colors.yellow(condition) : '-';
  const rows = nodes.map((node) => [
    node.id,
    node.running ? colors.green('up') : node.isHeardByPeers ? colors.yellow('out of reach') : colors.red('down'),
    formatOrDash(node.pid),
    formatOrDash(node.memoryBytes, formatBytes),
    node.replicas,
    node.leaders,
    node.maxLagEntries,
    formatOrDash(node.walBytes, formatBytes),
    ...(isRebuilding ? [node.rebuilding > 0 ? colors.red(String(node.rebuilding)) : '0'] : []),
    ...(hasDrainingNodes ? [conditionText(conditions.get(node.id))] : []),
  ]);
  return table(
    columns.map((name, index) => ({ name, right: index > 1 })),
    rows,
    colors,
  );
}

function formatShardTable(shards: StatusReport['shards'], unknownShards: readonly number[], colors: Colors): string {
  const noLeaderText = (id: number): string =>
    unknownShards.includes(id) ? colors.yellow('unknown') : colors.red('none');
  const rows = shards.map(({ id, leader, replicas }) => [id, leader ?? noLeaderText(id), replicas.join(' ')]);
  return table([{ name: 'SHARD', right: true }, { name: 'LEADER' }, { name: 'REPLICAS' }], rows, colors);
}

function findingLine({ severity, message }: StatusFinding, colors: Colors): string {
  if (severity === 'notice') return `${message}\n`;
  return `${severity === 'problem' ? colors.red('problem:') : colors.yellow('warning:')} ${message}\n`;
}

function verdictLine(verdict: ClusterVerdict, colors: Colors): string {
  const { state } = verdict;
  const headline = headlineOf(verdict);
  const color = { healthy: colors.green, degraded: colors.yellow, down: colors.red }[state];
  return `${headline.replace(/^\w+:/, (word) => color(word))}\n`;
}

type StatusSections = { readonly withShards: boolean; readonly withMemory: boolean; readonly isVerbose: boolean };

const receiversLine = ({ receivers }: StatusReport): string => `receivers: ${receivers.message}\n`;

const reachText = ({ unknownShards }: StatusObservation): string => (unknownShards.length === 0 ? '' : ' within reach');

function clusterLine(observation: StatusObservation): string {
  const { cluster, leaderless, shards } = observation.report;
  return `cluster ${cluster}, ${shards.length - leaderless} of ${shards.length} shards have a leader${reachText(observation)}\n`;
}

/** What `--verbose` adds below the tables. */
function detailLines(observation: StatusObservation): string {
  const { report } = observation;
  const { clusterId, leaderless, nodes, shards } = report;
  return [
    // The message describes the cluster map, which cannot change without a majority and may name stopped nodes.
    `leaders: ${leaderless === shards.length ? `none${reachText(observation)}` : report.leaders.message}\n`,
    receiversLine(report),
    engineLine(nodes),
    compactionDebtLine(nodes),
    clusterId === null ? '' : `cluster id: ${clusterId}\n`,
  ].join('');
}

/** The details that need attention although they are no findings, and so are shown without `--verbose` too. */
const urgentDetailLines = ({ report, hasReceptionProblem }: StatusObservation): string =>
  (hasReceptionProblem ? receiversLine(report) : '') +
  compactionDebtLine(report.nodes.filter(({ compactionDebt }) => compactionDebt?.isBehind));

const faultLine = ({ id, spec }: LedgerEntry, colors: Colors): string =>
  `${colors.yellow('injected fault:')} ${describeFault(spec)}. To end it, run \`kvctl fault heal ${id}\`\n`;

function render(
  observation: StatusObservation,
  { withShards, withMemory, isVerbose }: StatusSections,
  colors: Colors,
): string {
  const { report, conditions, unknownShards, faults } = observation;
  const { nodes, shards } = report;
  const findings = report.findings.filter(({ severity }) => isVerbose || severity !== 'notice');
  return [
    verdictLine(report.verdict, colors),
    isVerbose ? clusterLine(observation) : '',
    formatNodeTable(nodes, conditions, colors),
    withMemory ? memoryTable(nodes, colors) : isVerbose ? memoryLine(nodes) : '',
    isVerbose ? detailLines(observation) : urgentDetailLines(observation),
    withShards ? formatShardTable(shards, unknownShards, colors) : '',
    ...faults.map((fault) => faultLine(fault, colors)),
    ...findings.map((finding) => findingLine(finding, colors)),
  ].join('');
}

const verdictExitCodes = {
  healthy: exitCodes.ok,
  degraded: exitCodes.error,
  down: exitCodes.noLeaderOrQuorum,
} as const;

/** Says how to start the stopped nodes of a local cluster. */
function printStartAdvice({ localCluster, processes, stateDirectory, io }: Context): void {
  const { removed } = readMembership(stateDirectory);
  const stoppedNodes = (localCluster?.nodes ?? []).filter(
    (node) => !processes.isRunning(node) && !removed.includes(node.id),
  );
  if (stoppedNodes.length === 0) return;
  const names = formatShortList(stoppedNodes.map(({ id }) => id));
  io.err.write(`to start ${names} again, run \`${commandLineFor(stateDirectory, 'up')}\`\n`);
}

export const status = defineCommand({
  name: 'status',
  describe: 'Show the health of nodes and shards (exit code 0 if healthy, 1 if degraded, 5 if down)',
  args: {
    check: flag('Exit with the verdict, which is the default'),
    shards: flag('Also list every shard with its replicas'),
    memory: flag('Show a breakdown of the memory use of every node'),
    verbose: flag(
      'Also show the placement of leaders, the nodes that receive requests, the cluster id and the last backup. A pipe always gets these',
      { alias: 'v' },
    ),
  },
  examples: [['kvctl status', 'show the verdict, the nodes and any problems']],
  async run(context, args) {
    const { out, env } = context.io;
    const observation = await fetchStatus(context);
    const { report } = observation;
    const isVerbose = args.verbose || out.isTTY !== true;
    const sections = { withShards: args.shards, withMemory: args.memory, isVerbose };
    await context.print(report, () => render(observation, sections, colorsFor(out, env)));
    if (!context.wantsJson) printStartAdvice(context);
    return verdictExitCodes[report.verdict.state];
  },
});
