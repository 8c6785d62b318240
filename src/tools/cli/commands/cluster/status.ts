/** kvctl cluster status: shows the manager's view of the cluster: nodes, replica moves, problems and settings. */

import type { ShardId } from '../../../../base/index.js';
import { counted, formatAge, formatCount } from '../../../../base/text/index.js';
import { fetchView } from '../../../../client/admin/index.js';
import type { ClusterHealth } from '../../../../protocol/health/index.js';
import type { ClusterView, NodeView } from '../../../../protocol/wire/index.js';
import {
  fetchConfirmedHealth,
  isNodeHealthy,
  judgeManagedCluster,
  judgeRecovery,
  type RecoveryFinding,
  shardsWithoutLeader,
} from '../../../health/index.js';
import { spreadWarnings } from '../../../ring-view/index.js';
import { type Colors, colorsFor, exitCodes, table } from '../../../terminal/index.js';
import { type Command, flag } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { settingsLine } from '../../parts/cluster-settings.js';
import { levelText } from '../../parts/feature-level.js';
import { findingText, warningLines } from '../../parts/findings.js';
import { type ShownView, withSnapshots } from '../../parts/move-snapshots.js';
import { drawMoves, movesSummary } from '../../parts/moves.js';
import { show, type Watched, watch, watchOption } from '../../parts/watch.js';

type Found = {
  readonly cluster: string;
  readonly view: ShownView;
  readonly shards: number;
  readonly leaderless: readonly ShardId[];
  /** One message for each problem. Empty if the cluster is healthy. */
  readonly problems: readonly string[];
  /** Conditions that may become problems. */
  readonly warnings: readonly string[];
};

function summarizeFindings(
  view: ClusterView,
  health: ClusterHealth,
  ofRecovery: readonly RecoveryFinding[],
): Pick<Found, 'leaderless' | 'problems' | 'warnings'> {
  const findings = [...judgeManagedCluster(view, health), ...ofRecovery];
  const said = (isProblem: boolean): readonly string[] =>
    findings.filter(({ severity }) => (severity === 'problem') === isProblem).map(findingText);
  return { problems: said(true), warnings: said(false), leaderless: shardsWithoutLeader(health) };
}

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

function drawUnhealthy(nodes: readonly NodeView[], colors: Colors): string {
  if (nodes.length === 0) return '';
  const names = ['NODE', 'STATE', 'CONDITION', 'ZONE', 'REPLICAS', 'LEAVING', 'HEARD'];
  const right = ['REPLICAS', 'LEAVING', 'HEARD'];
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
    names.map((name) => ({ name, right: right.includes(name) })),
    rows,
    colors,
  )}`;
}

function drawn({ cluster, view, shards, leaderless, problems, warnings }: Found, colors: Colors): string {
  const { epoch, manager, nodes, moves, settings, level } = view;
  const state = problems.length === 0 ? colors.green('healthy') : colors.red(counted(problems.length, 'problem'));
  const led = leaderless.length === 0 ? 'each with a leader' : `${formatCount(leaderless.length)} without a leader`;
  const lines = [
    `cluster ${cluster}, managed by ${manager}: ${state}`,
    `nodes     ${nodesText(nodes)}`,
    `shards    ${formatCount(shards)}, ${led}`,
    `moves     ${movesSummary(view)}`,
    `settings  ${settingsLine(settings)}`,
    ...(level === undefined ? [] : [`level     ${levelText(level)}`]),
    `epoch     ${epoch} (version of the cluster map)`,
  ];
  const unusual = nodes.filter((node) => node.condition !== 'up' || !isNodeHealthy(node));
  const parts = [
    `${lines.join('\n')}\n`,
    drawUnhealthy(unusual, colors),
    moves.length === 0 ? '' : `\n${drawMoves(moves, colors)}`,
    problems.length + warnings.length === 0 ? '' : '\n',
    ...problems.map((problem) => `${colors.red('problem:')} ${problem}\n`),
    warningLines(warnings, colors),
  ];
  return parts.join('');
}

const dataOf = ({ cluster, view, shards, leaderless, problems, warnings }: Found): object => ({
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

async function watched(context: Context): Promise<Watched<Found>> {
  const client = await context.connect();
  const colors = colorsFor(context.io.out, context.io.env);
  return {
    async look(timeoutMs) {
      const view = await fetchView(client, timeoutMs);
      const health = await fetchConfirmedHealth(client, context.clock, timeoutMs);
      const { map } = health;
      const said = summarizeFindings(view, health, judgeRecovery(map, context.clock.wallMs()));
      return {
        cluster: map.cluster,
        view: await withSnapshots(client, view),
        shards: map.shards.length,
        ...said,
        warnings: [...said.warnings, ...spreadWarnings(map)],
      };
    },
    draw: (found) => drawn(found, colors),
    data: dataOf,
  };
}

export const status: Command = {
  command: 'status',
  describe: 'Show the cluster as the manager sees it (exit code 1 if there are problems, 5 if there is no manager)',
  builder: (parser) =>
    watchOption(parser)
      .example('$0 cluster status', 'show nodes, replica moves, problems and settings')
      .example('$0 cluster status --watch', 'refresh every second'),
  async run(context, args) {
    const found = await watched(context);
    if (flag(args, 'watch')) {
      await watch(context, found);
      return exitCodes.ok;
    }
    const { problems } = await show(context, found);
    return problems.length === 0 ? exitCodes.ok : exitCodes.error;
  },
};
