/** kvctl shard move: moves a replica from one node to another. */
import { RingraftError } from '../../../../base/index.js';
import { parseId, parseNodeId } from '../../../../base/text/index.js';
import { fetchMap, fetchView, order, waitUntil } from '../../../../client/admin/index.js';
import type { RingraftClient } from '../../../../client/core/index.js';
import { allShards, type ClusterView, type MoveView } from '../../../../protocol/wire/index.js';
import type { SnapshotProgress } from '../../../health/index.js';
import { exitCodes, json, startGauge, write } from '../../../terminal/index.js';
import { type Arguments, type Command, flag, optionalText, text } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { sampleEveryMs, sampleMsPerNode } from '../../parts/copy-meter.js';
import { withSnapshots } from '../../parts/move-snapshots.js';
import { copiedText, phaseText } from '../../parts/moves.js';
import { waitAsked, waitOptions } from '../../parts/waiting.js';

type Move = { readonly shard: number; readonly from: string; readonly to: string };

function moveOf(args: Arguments, shard: number): Move {
  const [from, to] = [optionalText(args, 'from'), optionalText(args, 'to')];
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
async function isInPlace(client: RingraftClient, { shard, from, to }: Move, timeoutMs: number): Promise<boolean> {
  const map = await fetchMap(client, timeoutMs);
  const entry = allShards(map).find(({ id }) => id === shard);
  const placed: readonly string[] = entry?.replicas.map(({ nodeId }) => nodeId) ?? [];
  if (!placed.includes(to)) {
    throw new RingraftError(
      'CONFLICT',
      `the move of shard ${shard} to ${to} was cancelled or changed. See \`kvctl cluster history\` for the reason`,
    );
  }
  return !placed.includes(from) && entry?.leaving.length === 0;
}

/** Returns a function for every poll. It asks the nodes less often than that, and repeats their last figures in between. */
function snapshotSampler({ clock }: Context, client: RingraftClient) {
  let sampledMs = Number.NEGATIVE_INFINITY;
  let snapshot: SnapshotProgress | undefined;
  return async (view: ClusterView, move: MoveView): Promise<SnapshotProgress | undefined> => {
    if (move.phase !== 'copying') return undefined;
    const everyMs = Math.max(sampleEveryMs, sampleMsPerNode * view.nodes.length);
    if (clock.nowMs() - sampledMs >= everyMs) {
      sampledMs = clock.nowMs();
      snapshot = (await withSnapshots(client, { ...view, moves: [move] })).moves[0]?.snapshot;
    }
    return snapshot;
  };
}

/** Returns false after Ctrl-C. */
async function untilMoved(context: Context, client: RingraftClient, move: Move, limitMs: number | undefined) {
  const { shard, from, to } = move;
  const gauge = startGauge(context.io, `shard ${shard} from ${from} to ${to}`, 'entries');
  const snapshotOf = snapshotSampler(context, client);
  const look = async (): Promise<boolean> => {
    const view = await fetchView(client, context.timeoutMs);
    const found = view.moves.find(({ shardId }) => shardId === shard);
    if (found === undefined) {
      const isDone = await isInPlace(client, move, context.timeoutMs);
      if (!isDone) gauge.show(0, undefined, 'queued behind other moves');
      return isDone;
    }
    const snapshot = await snapshotOf(view, found);
    if (snapshot !== undefined) {
      gauge.show(snapshot.bytes, snapshot.totalBytes ?? undefined, phaseText(found), copiedText(snapshot));
      return false;
    }
    const { matchIndex = 0, lastIndex } = found.progress ?? {};
    gauge.show(Math.min(matchIndex, lastIndex ?? matchIndex), lastIndex, phaseText(found));
    return false;
  };
  const onSilence = (reason: string): void => gauge.show(0, undefined, reason);
  const unmet = () => `shard ${shard} is still moving to ${to}; the move continues in the background`;
  try {
    return await waitUntil(context, { unmet, timeoutMs: limitMs, look, onSilence });
  } finally {
    gauge.stop();
  }
}

async function cancel(context: Context, args: Arguments, shard: number): Promise<number> {
  if (optionalText(args, 'from') !== undefined || optionalText(args, 'to') !== undefined) {
    throw new RingraftError('BAD_REQUEST', '--cancel cannot be combined with --from or --to');
  }
  if (context.isTyped('wait-timeout') || (flag(args, 'wait') && context.io.env.KVCTL_WAIT === undefined)) {
    context.warn('--cancel does not wait: --wait and --wait-timeout have no effect');
  }
  const client = await context.connect();
  const epoch = await order(client, { op: 'cancelMove', shard }, context.timeoutMs);
  const line = `cancelled the move of shard ${shard}\n`;
  await write(context.io.out, context.args.output === 'json' ? json({ shard, epoch, cancelled: true }) : line);
  return exitCodes.ok;
}

export const move: Command = {
  command: 'move <shard>',
  describe: 'Move a replica to another node, or cancel a move',
  builder: (parser) =>
    waitOptions(
      parser
        .positional('shard', { type: 'string', describe: 'Shard id' })
        .option('from', { type: 'string', requiresArg: true, describe: 'Source node' })
        .option('to', { type: 'string', requiresArg: true, describe: 'Target node' })
        .option('cancel', { type: 'boolean', describe: 'Cancel the move in progress' }),
      'Wait until the move has finished',
    )
      .example('$0 shard move 7 --from n1 --to n4 --wait', 'move the replica of shard 7 from n1 to n4, and wait for it')
      .example('$0 shard move --cancel 7', 'the replica stays on its original node'),
  async run(context, args) {
    const shard = parseId(text(args, 'shard'), 'the shard');
    if (flag(args, 'cancel')) return cancel(context, args, shard);
    const move = moveOf(args, shard);
    const wait = waitAsked(args);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const epoch = await order(client, { op: 'move', ...move }, timeoutMs, (warning) => context.warn(warning));
    const isDone = wait !== undefined && (await untilMoved(context, client, move, wait.timeoutMs));
    if (wait !== undefined && !isDone) {
      io.err.write(
        `stopped waiting, but the move continues. To cancel it, run \`kvctl shard move --cancel ${shard}\`\n`,
      );
      return exitCodes.interrupted;
    }
    const path = `from ${move.from} to ${move.to}`;
    const line = isDone ? `shard ${shard} has moved ${path}\n` : `shard ${shard} is moving ${path}\n`;
    await write(io.out, context.args.output === 'json' ? json({ ...move, epoch, done: isDone }) : line);
    return exitCodes.ok;
  },
};
