/** Graceful shutdown: the node transfers its leaderships and answers the operations in flight before it stops. */
import { type Clock, pause } from '../../../base/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { OperationResponder } from '../operations/operation-responder.js';
import type { LeaderTransfers } from './leader-transfers.js';

const checkIntervalMs = 10;
const transferIntervalMs = 100;
const maxStopMs = 3000;
/** If no transfer can be started after this long, the node stops waiting. */
const noTransferTimeoutMs = 1000;

export type GracefulStopDeps = {
  readonly clock: Clock;
  readonly groups: RaftGroups;
  readonly responder: Pick<OperationResponder, 'inflightCount'>;
  readonly leaderTransfers: LeaderTransfers;
};

/** Resolves once other nodes lead this node's shards and it has no operations in flight, or on timeout. */
export async function stopGracefully(deps: GracefulStopDeps): Promise<void> {
  const { clock, groups, responder, leaderTransfers } = deps;
  const startMs = clock.nowMs();
  const ledGroups = new Set<RaftGroup>();
  // A leader steps down before its vote is durable and sent, and the election may depend on that vote.
  const awaitsSuccessor = (group: RaftGroup): boolean =>
    group.raft.isLeader || (ledGroups.has(group) && group.leaderNode === undefined);
  const isBusy = (): boolean => responder.inflightCount > 0 || [...groups].some(awaitsSuccessor);
  let nextAttemptMs = startMs;
  while (!groups.hasNodeEnded && isBusy() && clock.nowMs() < startMs + maxStopMs) {
    const nowMs = clock.nowMs();
    if (nowMs >= nextAttemptMs) {
      nextAttemptMs = nowMs + transferIntervalMs;
      for (const group of groups) if (group.raft.isLeader) ledGroups.add(group);
      const isTransferring = leaderTransfers.transferAll(nowMs);
      if (!isTransferring && responder.inflightCount === 0 && nowMs > startMs + noTransferTimeoutMs) return;
      for (const group of groups) groups.markForTurn(group);
    }
    await pause(clock, checkIntervalMs);
  }
}
