/** Graceful shutdown: the node transfers its leaderships and answers the operations in flight before it stops. */
import { type Clock, type NodeId, pause } from '../../../base/index.js';
import type { RaftGroups } from '../groups/groups.js';
import type { Answers } from '../operations/answers.js';
import { handOverAll } from './balance.js';

const checkIntervalMs = 10;
const tryEveryMs = 100;
const maxStopMs = 3000;
/** If no transfer can be started after this long, the node stops waiting. */
const timeoutMs = 1000;

export type GracefulStopParts = {
  readonly clock: Clock;
  readonly groups: RaftGroups;
  readonly answers: Pick<Answers, 'inflight'>;
  /** Whether a node should get leadership only if no other candidate exists. */
  readonly isUnfit: (node: NodeId) => boolean;
};

/** Resolves once this node leads nothing and has no operations in flight, or on timeout. */
export async function stopGracefully(parts: GracefulStopParts): Promise<void> {
  const { clock, groups, answers, isUnfit } = parts;
  const beganMs = clock.nowMs();
  const isBusy = (): boolean => answers.inflight > 0 || [...groups].some(({ raft }) => raft.isLeader);
  let nextTryMs = beganMs;
  while (!groups.hasEnded && isBusy() && clock.nowMs() < beganMs + maxStopMs) {
    const nowMs = clock.nowMs();
    if (nowMs >= nextTryMs) {
      nextTryMs = nowMs + tryEveryMs;
      const started = handOverAll(groups, nowMs, isUnfit);
      if (started === 0 && answers.inflight === 0 && nowMs > beganMs + timeoutMs) return;
      for (const group of groups) groups.mark(group);
    }
    await pause(clock, checkIntervalMs);
  }
}
