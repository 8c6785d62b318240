/**
 * kvctl cluster rolling-restart: restarts the local nodes one at a time, each only after the previous one has caught
 * up.
 */
import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { pluralize } from '../../../../base/text/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import { requireServedLevel } from '../../../health/index.js';
import {
  type LocalState,
  memberNodeIds,
  type RestartStep,
  requireLocalNode,
  restartLocalNode,
  waitUntilLeadersBalanced,
} from '../../../local-cluster/index.js';
import { exitCodes, startProgressGauge } from '../../../terminal/index.js';
import { localControlOf, requireLocalCluster } from '../../connection/local-cluster.js';
import { type Arguments, listOption, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { durationMs, durationMsOrZero } from '../../options/parsers.js';
import { restartStepText } from '../node/restart-steps.js';

const manualRestartAdvice =
  'restart each node yourself: stop it with SIGTERM, start it again, and run `kvctl node ready NODE --wait` before the next';

type RollingRestartPlan = { readonly ids: readonly string[]; readonly pauseMs: number; readonly timeoutMs: number };

function parseRestartPlan(context: Context, args: RollingRestartArgs): RollingRestartPlan {
  const state = requireLocalCluster(context, manualRestartAdvice);
  const requestedIds = [...new Set(args.node)];
  for (const id of requestedIds) requireLocalNode(context.stateDirectory, state, id);
  return {
    ids: requestedIds.length > 0 ? requestedIds : runningNodeIds(context, state),
    pauseMs: args.pause,
    timeoutMs: args.waitTimeout,
  };
}

/** Returns the members that are running. Nodes that were stopped or decommissioned are not restarted. */
function runningNodeIds({ stateDirectory, processes }: Context, state: LocalState): readonly string[] {
  const members = memberNodeIds(stateDirectory, state.configPath);
  return state.nodes.filter((node) => members.includes(node.id) && processes.isRunning(node)).map(({ id }) => id);
}

type RestartedNode = { readonly node: string; readonly tookMs: number };

const listOrNone = (ids: readonly string[]): string => (ids.length === 0 ? 'none' : ids.join(', '));

/** Adds to the error the node at which the restart stopped, and which nodes were and were not restarted. */
function withRestartProgress(error: unknown, ids: readonly string[], index: number): unknown {
  if (!isRingraftError(error)) return error;
  const { code, happened, fields } = error;
  const progressText = `restarted before it: ${listOrNone(ids.slice(0, index))}; not restarted: ${listOrNone(ids.slice(index + 1))}`;
  const message = `stopped at ${ids[index]}: ${error.message}\n${progressText}`;
  return new RingraftError(code, message, { happened, fields, cause: error });
}

/** Returns the nodes that were restarted and have caught up. After Ctrl-C they may be fewer than planned. */
async function restartAll(context: Context, client: ClusterClient, { ids, pauseMs, timeoutMs }: RollingRestartPlan) {
  const { io, clock } = context;
  const gauge = startProgressGauge(io, 'restarting', 'nodes');
  const restarted: RestartedNode[] = [];
  try {
    for (const [index, id] of ids.entries()) {
      if (index > 0) await context.pause(pauseMs);
      if (io.signal.aborted) break;
      const onStep = (step: RestartStep): void => gauge.show(index, ids.length, `${id}: ${restartStepText(step)}`);
      const startedMs = clock.nowMs();
      try {
        if (
          !(await restartLocalNode(localControlOf(context), client, {
            id,
            timeoutMs,
            onStep,
            formatBlocker: restartStepText,
          }))
        )
          break;
      } catch (error) {
        throw withRestartProgress(error, ids, index);
      }
      restarted.push({ node: id, tookMs: Math.round(clock.nowMs() - startedMs) });
      gauge.show(index + 1, ids.length, `${id}: is back`);
    }
    await waitUntilLeadersBalanced(localControlOf(context), client);
  } finally {
    gauge.stop();
  }
  return restarted;
}

const rollingRestartArgs = {
  node: listOption('Restart only this node (repeatable)', { repeats: true }),
  pause: option('Pause between two nodes', { default: '0s', parse: durationMsOrZero }),
  waitTimeout: option('Maximum time for a node to catch up; after a timeout no further node is restarted', {
    default: '2m',
    parse: durationMs,
  }),
};

type RollingRestartArgs = Arguments<typeof rollingRestartArgs>;

export const rollingRestart = defineCommand({
  name: 'rolling-restart',
  describe: 'Restart the local nodes one at a time; the cluster stays available',
  args: rollingRestartArgs,
  examples: [
    ['kvctl cluster rolling-restart', 'restart every node, waiting for each to catch up'],
    ['kvctl cluster rolling-restart --node n2 --node n3 --pause 10s', 'restart two nodes with a pause between them'],
  ],
  async run(context, args) {
    const plan = parseRestartPlan(context, args);
    const client = await context.connect();
    // At too low a level, a restarted node waits until all nodes run this release.
    requireServedLevel((await client.map(context.timeoutMs)).map);
    // After Ctrl-C, a node that is stopping must still be started again.
    context.disableInterruptTimeout();
    const { clock, io } = context;
    const startedMs = clock.nowMs();
    const restarted = await restartAll(context, client, plan);
    const tookMs = Math.round(clock.nowMs() - startedMs);
    const isComplete = restarted.length === plan.ids.length;
    const summary = `restarted ${pluralize(restarted.length, 'node')}: ${plan.ids.join(', ')}, in ${(tookMs / 1000).toFixed(1)} s\n`;
    await context.print({ cluster: context.cluster, planned: plan.ids, restarted, tookMs }, isComplete ? summary : '');
    if (isComplete) return exitCodes.ok;
    const restartedText = listOrNone(restarted.map(({ node }) => node));
    io.err.write(
      `interrupted: no further node is restarted. Restarted so far: ${restartedText}. Check the nodes with \`kvctl node ls\`\n`,
    );
    return exitCodes.interrupted;
  },
});
