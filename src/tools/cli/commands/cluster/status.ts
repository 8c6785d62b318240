/** kvctl cluster status: shows the manager's view of the cluster: nodes, replica moves, problems and settings. */

import { isRingraftError, RingraftError, type ShardId, systemShardId } from '../../../../base/index.js';
import { formatAge, formatCount, pluralize } from '../../../../base/text/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import type { NodeView } from '../../../../protocol/wire/index.js';
import { fetchView } from '../../../../router/admin-tasks/index.js';
import {
  fetchConfirmedHealth,
  findingsOf,
  isNodeHealthy,
  managementProblemsOf,
  shardsInUnknownState,
  shardsWithoutLeader,
} from '../../../health/index.js';
import { type Colors, colorsFor, exitCodes, table } from '../../../terminal/index.js';
import { findingText, warningLines } from '../../diagnostics/findings.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { settingsLine } from '../../options/cluster-settings.js';
import { type ViewWithSnapshots, withSnapshotProgress } from '../../output/move-snapshots.js';
import { printOnce, printRepeatedly, type RefreshableView, watchOption } from '../../output/refresh.js';
import { formatMovesTable, movesSummary } from '../../output/replica-moves.js';
import { levelText } from './feature-level.js';

type ClusterStatusReport = {
  readonly cluster: string;
  readonly view: ViewWithSnapshots;
  readonly shards: number;
  readonly leaderless: readonly ShardId[];
  readonly hasUnknownShards: boolean;
  /** One message for each problem. Empty if the cluster is healthy. */
  readonly problems: readonly string[];
  /** The findings that do not change the exit code. */
  readonly warnings: readonly string[];
};

function countsOf<Name extends string>(names: readonly Name[]): Partial<Record<Name, number>> {
  const counts: Partial<Record<Name, number>> = {};
  for (const name of names) counts[name] = (counts[name] ?? 0) + 1;
  return counts;
}

const countsText = (names: readonly string[]): string =>
  Object.entries(countsOf(names))
    .map(([name, count]) => `${count} ${name}`)
    .join(', ');

/** Omits the condition `up`, which a stopped node has too until it is replaced. */
function nodesText(nodes: readonly NodeView[]): string {
  const states = nodes.map(({ liveness }) => (liveness === 'left' ? 'stopped' : liveness));
  const conditions = nodes.map(({ condition }) => condition).filter((condition) => condition !== 'up');
  return `${nodes.length}: ${countsText(states)}${conditions.length === 0 ? '' : `; ${countsText(conditions)}`}`;
}

function formatUnhealthyNodes(nodes: readonly NodeView[], colors: Colors): string {
  if (nodes.length === 0) return '';
  const columnNames = ['NODE', 'STATE', 'CONDITION', 'ZONE', 'REPLICAS', 'LEAVING', 'HEARD'];
  const rightAligned = ['REPLICAS', 'LEAVING', 'HEARD'];
  const rows = nodes.map(({ id, liveness, condition, zone, replicas, leaving, lastHeardAgoMs }) => [
    id,
    liveness === 'alive' ? colors.green(liveness) : colors.red(liveness),
    condition,
    zone,
    replicas,
    leaving,
    lastHeardAgoMs === null ? 'never' : formatAge(lastHeardAgoMs),
  ]);
  return `\n${table(
    columnNames.map((name) => ({ name, right: rightAligned.includes(name) })),
    rows,
    colors,
  )}`;
}

function render(
  { cluster, view, shards, leaderless, hasUnknownShards, problems, warnings }: ClusterStatusReport,
  colors: Colors,
): string {
  const { epoch, manager, nodes, moves, settings, level } = view;
  const stateText = problems.length === 0 ? colors.green('healthy') : colors.red(pluralize(problems.length, 'problem'));
  const leadersText =
    leaderless.length === 0
      ? 'each with a leader'
      : `${formatCount(leaderless.length)} without a leader${hasUnknownShards ? ' within reach' : ''}`;
  const lines = [
    `cluster ${cluster}, managed by ${manager}: ${stateText}`,
    `nodes     ${nodesText(nodes)}`,
    `shards    ${formatCount(shards)}, ${leadersText}`,
    `moves     ${movesSummary(view)}`,
    `settings  ${settingsLine(settings)}`,
    `level     ${levelText(level)}`,
    `epoch     ${epoch} (version of the cluster map)`,
  ];
  const unhealthyNodes = nodes.filter((node) => node.condition !== 'up' || !isNodeHealthy(node));
  const sections = [
    `${lines.join('\n')}\n`,
    formatUnhealthyNodes(unhealthyNodes, colors),
    moves.length === 0 ? '' : `\n${formatMovesTable(moves, colors)}`,
    problems.length + warnings.length === 0 ? '' : '\n',
    ...problems.map((problem) => `${colors.red('problem:')} ${problem}\n`),
    warningLines(warnings, colors),
  ];
  return sections.join('');
}

const statusAsJson = ({ cluster, view, shards, leaderless, problems, warnings }: ClusterStatusReport): object => ({
  cluster,
  healthy: problems.length === 0,
  ...view,
  problems,
  warnings,
  conditions: countsOf(view.nodes.map(({ condition }) => condition)),
  liveness: countsOf(view.nodes.map(({ liveness }) => liveness)),
  shards,
  leaderless,
});

/** Rethrows a failure to fetch the manager's view. A manager that may only be out of reach is not said to be missing. */
async function explainMissingView(
  cause: unknown,
  client: ClusterClient,
  { clock }: Context,
  timeoutMs: number,
): Promise<never> {
  if (!isRingraftError(cause, 'NO_LEADER') || client.admin.hasSingleServer) throw cause;
  const health = await fetchConfirmedHealth(client, clock, timeoutMs).catch(() => Promise.reject(cause));
  if (!shardsInUnknownState(health).includes(systemShardId)) throw cause;
  const message =
    'no manager can be reached through this nats-server. Run `kvctl status`, or connect to another server';
  throw new RingraftError('NO_LEADER', message, { cause });
}

async function createStatusView(context: Context): Promise<RefreshableView<ClusterStatusReport>> {
  const client = await context.connect();
  const colors = colorsFor(context.io.out, context.io.env);
  return {
    async load(timeoutMs) {
      const view = await fetchView(client, timeoutMs).catch((error) =>
        explainMissingView(error, client, context, timeoutMs),
      );
      const health = await fetchConfirmedHealth(client, context.clock, timeoutMs);
      const { map } = health;
      const findings = findingsOf(health, view, context.clock.wallMs()).filter(({ severity }) => severity !== 'notice');
      const problems = managementProblemsOf(findings, health);
      return {
        cluster: map.cluster,
        view: await withSnapshotProgress(client, view),
        shards: map.shards.length,
        leaderless: shardsWithoutLeader(health),
        hasUnknownShards: shardsInUnknownState(health).length > 0,
        problems: problems.map(findingText),
        warnings: findings.filter((finding) => !problems.includes(finding)).map(findingText),
      };
    },
    render: (report) => render(report, colors),
    toJson: statusAsJson,
  };
}

export const status = defineCommand({
  name: 'status',
  describe: 'Show the cluster as the manager sees it (exit code 1 if there are problems, 5 if there is no manager)',
  args: { watch: watchOption },
  examples: [
    ['kvctl cluster status', 'show nodes, replica moves, problems and settings'],
    ['kvctl cluster status --watch', 'refresh every second'],
  ],
  async run(context, args) {
    const statusView = await createStatusView(context);
    if (args.watch) {
      await printRepeatedly(context, statusView);
      return exitCodes.ok;
    }
    const { problems } = await printOnce(context, statusView);
    return problems.length === 0 ? exitCodes.ok : exitCodes.error;
  },
});
