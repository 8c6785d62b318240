/**
 * kvctl cluster rolling-restart: restarts the local nodes one at a time, each only after the previous one has caught
 * up.
 */
import { isRingraftError, RingraftError } from '../../../../base/index.js';
import { counted, parseDuration } from '../../../../base/text/index.js';
import type { RingraftClient } from '../../../../client/core/index.js';
import type { LocalState } from '../../../local-cluster/index.js';
import {
  memberIds,
  type RestartStep,
  requireLocalNode,
  restartLocalNode,
  untilLeadersBalanced,
} from '../../../local-cluster/index.js';
import { exitCodes, json, startGauge, write } from '../../../terminal/index.js';
import { type Arguments, type Command, text, texts } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { controlOf, requireLocal } from '../../parts/local-cluster.js';
import { stepText } from '../../parts/restart-steps.js';

const instead =
  'restart each node yourself: stop it with SIGTERM, start it again, and run `kvctl node ready NODE --wait` before the next';

type Plan = { readonly ids: readonly string[]; readonly pauseMs: number; readonly timeoutMs: number };

function planOf(context: Context, args: Arguments): Plan {
  const state = requireLocal(context, instead);
  const asked = [...new Set(texts(args, 'node'))];
  for (const id of asked) requireLocalNode(context.stateDirectory, state, id);
  return {
    ids: asked.length > 0 ? asked : runningIds(context, state),
    pauseMs: parseDuration(text(args, 'pause'), 0),
    timeoutMs: parseDuration(text(args, 'waitTimeout')),
  };
}

/** Returns the members that are running. Nodes that were stopped or decommissioned are not restarted. */
function runningIds({ stateDirectory, processes }: Context, state: LocalState): readonly string[] {
  const members = memberIds(stateDirectory, state.configPath);
  return state.nodes.filter((node) => members.includes(node.id) && processes.isRunning(node)).map(({ id }) => id);
}

type Restarted = { readonly node: string; readonly tookMs: number };

const listed = (ids: readonly string[]): string => (ids.length === 0 ? 'none' : ids.join(', '));

/** Adds to the error the node at which the restart stopped, and which nodes were and were not restarted. */
function stoppedAt(error: unknown, ids: readonly string[], at: number): unknown {
  if (!isRingraftError(error)) return error;
  const { code, happened, fields } = error;
  const rest = `restarted before it: ${listed(ids.slice(0, at))}; not restarted: ${listed(ids.slice(at + 1))}`;
  const message = `stopped at ${ids[at]}: ${error.message}\n${rest}`;
  return new RingraftError(code, message, { happened, fields, cause: error });
}

/** Returns the nodes that were restarted and have caught up. After Ctrl-C they may be fewer than planned. */
async function restartAll(context: Context, client: RingraftClient, { ids, pauseMs, timeoutMs }: Plan) {
  const { io, clock } = context;
  const gauge = startGauge(io, 'restarting', 'nodes');
  const restarted: Restarted[] = [];
  try {
    for (const [at, id] of ids.entries()) {
      if (at > 0) await context.pause(pauseMs);
      if (io.signal.aborted) break;
      const note = (step: RestartStep): void => gauge.show(at, ids.length, `${id}: ${stepText(step)}`);
      const startedMs = clock.nowMs();
      try {
        if (!(await restartLocalNode(controlOf(context), client, { id, timeoutMs, note, inWords: stepText }))) break;
      } catch (error) {
        throw stoppedAt(error, ids, at);
      }
      restarted.push({ node: id, tookMs: Math.round(clock.nowMs() - startedMs) });
      gauge.show(at + 1, ids.length, `${id}: is back`);
    }
    await untilLeadersBalanced(controlOf(context), client);
  } finally {
    gauge.stop();
  }
  return restarted;
}

export const rollingRestart: Command = {
  command: 'rolling-restart',
  describe: 'Restart the local nodes one at a time; the cluster stays available',
  builder: (parser) =>
    parser
      .option('node', { type: 'string', requiresArg: true, describe: 'Restart only this node (repeatable)' })
      .option('pause', { type: 'string', default: '0s', requiresArg: true, describe: 'Pause between two nodes' })
      .option('wait-timeout', {
        type: 'string',
        default: '2m',
        requiresArg: true,
        describe: 'Maximum time for a node to catch up; after a timeout no further node is restarted',
      })
      .example('$0 cluster rolling-restart', 'restart every node, waiting for each to catch up')
      .example(
        '$0 cluster rolling-restart --node n2 --node n3 --pause 10s',
        'restart two nodes with a pause between them',
      ),
  async run(context, args) {
    const plan = planOf(context, args);
    const client = await context.connect();
    const { clock, io } = context;
    const startedMs = clock.nowMs();
    const restarted = await restartAll(context, client, plan);
    const tookMs = Math.round(clock.nowMs() - startedMs);
    const isWhole = restarted.length === plan.ids.length;
    if (context.args.output === 'json') {
      await write(io.out, json({ cluster: context.cluster, planned: plan.ids, restarted, tookMs }));
    } else if (isWhole) {
      const seconds = (tookMs / 1000).toFixed(1);
      await write(io.out, `restarted ${counted(restarted.length, 'node')}: ${plan.ids.join(', ')}, in ${seconds} s\n`);
    }
    if (isWhole) return exitCodes.ok;
    const done = listed(restarted.map(({ node }) => node));
    io.err.write(
      `interrupted: no further node is restarted. Restarted so far: ${done}. Check the nodes with \`kvctl node ls\`\n`,
    );
    return exitCodes.interrupted;
  },
};
