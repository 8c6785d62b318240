/** kvctl node add: starts a new local node, which joins the cluster. */
import { RingraftError } from '../../../../base/index.js';
import { counted, parseWeight, parseZone } from '../../../../base/text/index.js';
import { fetchView, movesLeft, nodeIn, waitUntil } from '../../../../client/admin/index.js';
import type { RingraftClient } from '../../../../client/core/index.js';
import type { NodeView } from '../../../../protocol/wire/index.js';
import type { LocalNode } from '../../../local-cluster/index.js';
import {
  forgetNode,
  recordAdded,
  recordRemoved,
  startLocalNode,
  stoppedByItself,
} from '../../../local-cluster/index.js';
import { exitCodes, startGauge } from '../../../terminal/index.js';
import { type Command, text } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { CopyMeter } from '../../parts/copy-meter.js';
import { controlOf, requireLocal } from '../../parts/local-cluster.js';
import { nodeArgument, nodeOf, report } from '../../parts/node-options.js';
import { startElsewhere } from '../../parts/node-process.js';
import { waitAsked, waitOptions } from '../../parts/waiting.js';

/** A join normally takes seconds, so reaching this timeout means that something is wrong. */
const joinTimeoutMs = 60_000;

/**
 * The number of consecutive polls that must find no pending moves. The manager needs a moment to plan moves after a
 * join.
 */
const settledPolls = 8;

/** Returns the node's process, starting it unless an earlier attempt left it running. */
function startJoining(context: Context, id: string, zone: string, weight: number): LocalNode {
  const { local, processes, stateDirectory } = context;
  const running = local?.nodes.find((node) => node.id === id);
  if (running !== undefined && processes.isRunning(running)) return running;
  recordAdded(stateDirectory, { id, zone, weight });
  return startLocalNode(controlOf(context), id);
}

/**
 * Waits until the node is a live member. Returns undefined after Ctrl-C. If the process dies, removes the node from the
 * local state and throws.
 */
async function untilMember(
  context: Context,
  client: RingraftClient,
  started: LocalNode,
): Promise<NodeView | undefined> {
  const { id } = started;
  const gauge = startGauge(context.io, `node ${id}`, '');
  let hasDied = false;
  let member: NodeView | undefined;
  const look = async (): Promise<boolean> => {
    hasDied = !context.processes.isRunning(started);
    if (hasDied) return true;
    member = nodeIn(await fetchView(client, context.timeoutMs), id);
    gauge.show(0, undefined, member === undefined ? 'is joining' : `is ${member.liveness}`);
    return member?.liveness === 'alive';
  };
  const unmet = () =>
    `node ${id} is running, but has not joined the cluster yet, and keeps trying. See its log in ${context.stateDirectory}/logs`;
  const onSilence = (reason: string): void => gauge.show(0, undefined, reason);
  const isDone = await waitUntil(context, { unmet, timeoutMs: joinTimeoutMs, look, onSilence }).finally(gauge.stop);
  if (!hasDied) return isDone ? member : undefined;
  recordRemoved(context.stateDirectory, id);
  forgetNode(context.stateDirectory, id);
  throw stoppedByItself(context.stateDirectory, id);
}

/** Waits until rebalancing has finished. Returns false after Ctrl-C. */
async function untilSettled(
  context: Context,
  client: RingraftClient,
  id: string,
  timeoutMs: number | undefined,
  meter: CopyMeter,
) {
  const gauge = startGauge(context.io, `moving replicas to ${id}`, 'replicas');
  let total = 0;
  let settled = 0;
  const look = async (): Promise<boolean> => {
    const view = await fetchView(client, context.timeoutMs);
    const left = movesLeft(view);
    total = Math.max(total, left);
    settled = left === 0 ? settled + 1 : 0;
    // The polls that only confirm the end are not part of the time that the copies took.
    if (settled <= 1) await meter.look(view, settled === 1);
    if (total > 0) gauge.show(total - left, total, meter.note);
    return settled >= settledPolls;
  };
  const unmet = () =>
    'replicas are still moving, and continue in the background. `kvctl shard moves` shows their progress';
  const onSilence = (reason: string): void => gauge.show(0, undefined, reason);
  return waitUntil(context, { unmet, timeoutMs, look, onSilence }).finally(gauge.stop);
}

export const add: Command = {
  command: 'add <node>',
  describe: 'Start a new local node and join it to the cluster',
  builder: (parser) =>
    waitOptions(nodeArgument(parser), 'Wait until rebalancing has finished')
      .option('zone', { type: 'string', default: 'default', requiresArg: true, describe: 'Zone of the node' })
      .option('weight', {
        type: 'string',
        default: '1',
        requiresArg: true,
        describe: 'Weight of the node, which sets its share of replicas',
      })
      .example('$0 node add n4 --zone z4', 'add a fourth node; replicas rebalance automatically')
      .example('$0 node add n4 --zone z4 --weight 2 --wait', 'also wait for the rebalancing'),
  async run(context, args) {
    const node = nodeOf(args);
    const zone = parseZone(text(args, 'zone'), '--zone');
    const weight = parseWeight(text(args, 'weight'), '--weight');
    const wait = waitAsked(args);
    const { io, timeoutMs } = context;
    requireLocal(context, `${startElsewhere} with --join --cluster NAME --nats URL --node ${node} --zone ${zone}`);
    const client = await context.connect();
    // Ask the manager before starting the process, because a join needs a reachable manager.
    if (nodeIn(await fetchView(client, timeoutMs), node) !== undefined) {
      throw new RingraftError(
        'CONFLICT',
        `${node} is already in the cluster. If it is stopped, run \`kvctl node start ${node}\``,
      );
    }
    const member = await untilMember(context, client, startJoining(context, node, zone, weight));
    if (member === undefined) {
      io.err.write(`interrupted: ${node} is running, and keeps trying to join the cluster\n`);
      return exitCodes.interrupted;
    }
    const meter = new CopyMeter(context, client, node);
    if (wait !== undefined && !(await untilSettled(context, client, node, wait.timeoutMs, meter))) {
      io.err.write(`interrupted: ${node} is in the cluster, and replicas continue to move in the background\n`);
      return exitCodes.interrupted;
    }
    meter.printTotals();
    const { epoch, nodes } = await fetchView(client, timeoutMs);
    const replicas = nodes.find(({ id }) => id === node)?.replicas ?? 0;
    const line = `${node} is in the cluster (zone ${member.zone}, weight ${member.weight}, epoch ${epoch})`;
    const holds =
      wait === undefined ? '; replicas move to it automatically' : `, ${counted(replicas, 'replica')} on it`;
    const { zone: itsZone, weight: itsWeight } = member;
    await report(
      context,
      { node, zone: itsZone, weight: itsWeight, epoch, replicas, settled: wait !== undefined, ...meter.result },
      `${line}${holds}`,
    );
    return exitCodes.ok;
  },
};
