/** kvctl shard move: moves a replica from one node to another. */
import { RingraftError } from '../../../../base/index.js';
import { parseNodeId } from '../../../../base/text/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import { allShards, type ClusterView, type MoveView } from '../../../../protocol/wire/index.js';
import { fetchMap, fetchView, runAdminCommand, waitUntil } from '../../../../router/admin-tasks/index.js';
import type { MoveSnapshotProgress } from '../../../health/index.js';
import { exitCodes, startProgressGauge } from '../../../terminal/index.js';
import { type Arguments, flag, operand, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { idFrom } from '../../options/parsers.js';
import { parseWaitOptions, waitOptions } from '../../options/wait-options.js';
import { sampleEveryMs, sampleMsPerNode } from '../../output/copy-meter.js';
import { withSnapshotProgress } from '../../output/move-snapshots.js';
import { copiedText, phaseText } from '../../output/replica-moves.js';

type ReplicaMoveRequest = { readonly shard: number; readonly from: string; readonly to: string };

function parseMove(args: MoveArgs, shard: number): ReplicaMoveRequest {
  const { from, to } = args;
  if (from === undefined || to === undefined) {
    throw new RingraftError(
      'BAD_REQUEST',
      'shard move requires --from and --to, such as --from n1 --to n4, or --cancel',
    );
  }
  if (from === to)
    throw new RingraftError('BAD_REQUEST', `--from and --to must be different nodes, but both are ${from}`);
  return { shard, from: parseNodeId(from, '--from'), to: parseNodeId(to, '--to') };
}

/**
 * Returns whether the map shows the move as complete. Until then it lists both nodes. Throws CONFLICT if the target
 * node is no longer listed, which means that the move was cancelled or changed.
 */
async function isMoveComplete(
  client: ClusterClient,
  { shard, from, to }: ReplicaMoveRequest,
  timeoutMs: number,
): Promise<boolean> {
  const map = await fetchMap(client, timeoutMs);
  const mapShard = allShards(map).find(({ id }) => id === shard);
  const assignedNodes: readonly string[] = mapShard?.replicas.map(({ nodeId }) => nodeId) ?? [];
  if (!assignedNodes.includes(to)) {
    throw new RingraftError(
      'CONFLICT',
      `the move of shard ${shard} to ${to} was cancelled or changed. See \`kvctl cluster history\` for the reason`,
    );
  }
  return !assignedNodes.includes(from) && mapShard?.leaving.length === 0;
}

/** Returns a function for every poll. It asks the nodes less often than that, and repeats their last figures in between. */
function snapshotSampler({ clock }: Context, client: ClusterClient) {
  let sampledMs = Number.NEGATIVE_INFINITY;
  let snapshot: MoveSnapshotProgress | undefined;
  return async (view: ClusterView, move: MoveView): Promise<MoveSnapshotProgress | undefined> => {
    if (move.phase !== 'copying') return undefined;
    const sampleIntervalMs = Math.max(sampleEveryMs, sampleMsPerNode * view.nodes.length);
    if (clock.nowMs() - sampledMs >= sampleIntervalMs) {
      sampledMs = clock.nowMs();
      snapshot = (await withSnapshotProgress(client, { ...view, moves: [move] })).moves[0]?.snapshot;
    }
    return snapshot;
  };
}

/** Returns false after Ctrl-C. */
async function waitUntilMoved(
  context: Context,
  client: ClusterClient,
  move: ReplicaMoveRequest,
  waitTimeoutMs: number | undefined,
) {
  const { shard, from, to } = move;
  const gauge = startProgressGauge(context.io, `shard ${shard} from ${from} to ${to}`, 'entries');
  const snapshotOf = snapshotSampler(context, client);
  const poll = async (): Promise<boolean> => {
    const view = await fetchView(client, context.timeoutMs);
    const activeMove = view.moves.find(({ shardId }) => shardId === shard);
    if (activeMove === undefined) {
      const isDone = await isMoveComplete(client, move, context.timeoutMs);
      if (!isDone) gauge.show(0, undefined, 'queued behind other moves');
      return isDone;
    }
    const snapshot = await snapshotOf(view, activeMove);
    if (snapshot !== undefined) {
      gauge.show(snapshot.bytes, snapshot.totalBytes ?? undefined, phaseText(activeMove), copiedText(snapshot));
      return false;
    }
    const { matchIndex = 0, lastIndex } = activeMove.progress ?? {};
    gauge.show(Math.min(matchIndex, lastIndex ?? matchIndex), lastIndex, phaseText(activeMove));
    return false;
  };
  const onNoResponse = (reason: string): void => gauge.show(0, undefined, reason);
  const timeoutMessage = () => `shard ${shard} is still moving to ${to}; the move continues in the background`;
  try {
    return await waitUntil(context, {
      describeUnmet: timeoutMessage,
      timeoutMs: waitTimeoutMs,
      poll,
      onTransientError: onNoResponse,
    });
  } finally {
    gauge.stop();
  }
}

async function cancelMove(context: Context, args: MoveArgs, shard: number): Promise<number> {
  if (args.from !== undefined || args.to !== undefined) {
    throw new RingraftError('BAD_REQUEST', '--cancel cannot be combined with --from or --to');
  }
  if (args.isOnCommandLine('waitTimeout') || (args.wait && context.io.env.KVCTL_WAIT === undefined)) {
    context.warn('--cancel does not wait: --wait and --wait-timeout have no effect');
  }
  const client = await context.connect();
  const epoch = await runAdminCommand(client, { op: 'cancelMove', shard }, context.timeoutMs);
  const line = `cancelled the move of shard ${shard}\n`;
  await context.print({ shard, epoch, cancelled: true }, line);
  return exitCodes.ok;
}

const moveArgs = {
  shard: operand('Shard id', { parse: idFrom(0) }),
  from: option('Source node', { selects: true }),
  to: option('Target node', { selects: true }),
  cancel: flag('Cancel the move in progress'),
  ...waitOptions('Wait until the move has finished'),
};

type MoveArgs = Arguments<typeof moveArgs>;

export const move = defineCommand({
  name: 'move',
  describe: 'Move a replica to another node, or cancel a move',
  args: moveArgs,
  examples: [
    ['kvctl shard move 7 --from n1 --to n4 --wait', 'move the replica of shard 7 from n1 to n4, and wait for it'],
    ['kvctl shard move --cancel 7', 'the replica stays on its original node'],
  ],
  async run(context, args) {
    const { shard } = args;
    if (args.cancel) return cancelMove(context, args, shard);
    const move = parseMove(args, shard);
    const wait = parseWaitOptions(args);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const epoch = await runAdminCommand(client, { op: 'move', ...move }, timeoutMs, (warning) => context.warn(warning));
    const isDone = wait !== undefined && (await waitUntilMoved(context, client, move, wait.timeoutMs));
    if (wait !== undefined && !isDone) {
      io.err.write(
        `stopped waiting, but the move continues. To cancel it, run \`kvctl shard move --cancel ${shard}\`\n`,
      );
      return exitCodes.interrupted;
    }
    const routeText = `from ${move.from} to ${move.to}`;
    const line = isDone ? `shard ${shard} has moved ${routeText}\n` : `shard ${shard} is moving ${routeText}\n`;
    await context.print({ ...move, epoch, done: isDone }, line);
    return exitCodes.ok;
  },
});
