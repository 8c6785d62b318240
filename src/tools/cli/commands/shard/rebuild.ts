/** kvctl shard rebuild: discards a replica and rebuilds it from the shard's leader. */
import { hasCode, noResponseCodes, RingraftError } from '../../../../base/index.js';
import { formatCount } from '../../../../base/text/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import type { ShardStatus } from '../../../../protocol/wire/index.js';
import { escapeToOneLine, exitCodes, type Io, unguardedStream } from '../../../terminal/index.js';
import { flag, operand, option } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { idFrom } from '../../options/parsers.js';

const pollMs = 100;

export const rebuild = defineCommand({
  name: 'rebuild',
  describe: 'Rebuild a replica from the leader of its shard',
  args: {
    shard: operand('Shard id', { parse: idFrom(1) }),
    // Two names are joined into one that is refused, so that neither is dropped silently.
    node: option('Node whose replica is rebuilt', { isRequired: true, repeats: true }),
    wait: flag('Wait until the new replica votes, for at most --timeout'),
  },
  examples: [
    ['kvctl shard rebuild 7 --node n2', 'replace a replica that may be corrupt'],
    ['kvctl shard rebuild 7 --node n2 --wait -t 2m', 'also wait until it votes again'],
  ],
  async run(context, args) {
    const { shard, node } = args;
    const { timeoutMs, io } = context;
    const client = await context.connect();
    const deadlineMs = performance.now() + timeoutMs;
    const oldReplica = await fetchReplicaStatus(client, node, shard, timeoutMs);
    await client.admin.rebuildReplica(shard, node, timeoutMs);
    io.err.write(`shard ${shard}: ${node} is discarding its replica and rebuilding it from the leader\n`);
    if (args.wait)
      await waitUntilVoting(context, client, { shard, node, oldReplicaId: oldReplica?.replicaId, deadlineMs });
    return io.signal.aborted ? exitCodes.interrupted : exitCodes.ok;
  },
});

async function fetchReplicaStatus(
  client: ClusterClient,
  node: string,
  shard: number,
  timeoutMs: number,
): Promise<ShardStatus | undefined> {
  const { shards } = await client.admin.nodeStatus(node, timeoutMs, shard);
  return shards.find(({ shardId }) => shardId === shard);
}

type RebuildTarget = {
  readonly shard: number;
  readonly node: string;
  readonly oldReplicaId: number | undefined;
  readonly deadlineMs: number;
};

async function waitUntilVoting(
  { io, timeoutMs }: Context,
  client: ClusterClient,
  { shard, node, oldReplicaId, deadlineMs }: RebuildTarget,
): Promise<void> {
  const statusLine = createStatusLine(io, `shard ${shard} on ${node}`);
  for (;;) {
    const remainingMs = deadlineMs - performance.now();
    if (remainingMs <= 0) {
      statusLine.end();
      const message = `timed out after ${timeoutMs} ms waiting for the new replica of shard ${shard} on ${node}. The rebuild continues; follow it with \`kvctl shard info ${shard}\``;
      throw new RingraftError('TIMEOUT', message, { happened: 'unknown' });
    }
    let replica: ShardStatus | undefined;
    try {
      replica = await fetchReplicaStatus(client, node, shard, remainingMs);
    } catch (error) {
      // The node may be restarting. It resumes the rebuild afterwards.
      if (!hasCode(error, noResponseCodes)) throw error;
    }
    const isDone = replica !== undefined && replica.replicaId !== oldReplicaId && isVoting(replica);
    statusLine.line(
      isDone ? 'rebuilt and voting again' : rebuildPhaseText(replica),
      isDone ? '' : rebuildProgressText(replica),
    );
    if (isDone || io.signal.aborted) {
      statusLine.end();
      return;
    }
    await new Promise((resolve) => setTimeout(resolve, Math.min(pollMs, remainingMs)));
  }
}

const isVoting = ({ role, leaderNode }: ShardStatus): boolean =>
  (role === 'leader' || role === 'follower') && leaderNode !== null;

const rebuildPhaseText = (replica: ShardStatus | undefined): string =>
  replica?.role === 'learner' ? 'catching up with the leader' : 'waiting for the leader to add the new replica';

const rebuildProgressText = (replica: ShardStatus | undefined): string =>
  replica?.role === 'learner' ? `, at entry ${formatCount(replica.appliedIndex)}` : '';

/** Shows progress as one line that is rewritten on a terminal, and as one line per phase elsewhere. */
function createStatusLine(
  io: Pick<Io, 'err'>,
  label: string,
): { line(phase: string, progress: string): void; end(): void } {
  const isTerminal = io.err.isTTY === true;
  let lastShownState = '';
  return {
    line(phase, progress) {
      const state = isTerminal ? phase + progress : phase;
      if (state === lastShownState) return;
      lastShownState = state;
      unguardedStream(io.err).write(
        isTerminal ? `\r\x1b[K${escapeToOneLine(`${label}: ${state}`)}` : `${label}: ${state}\n`,
      );
    },
    end() {
      if (isTerminal) io.err.write('\n');
    },
  };
}
