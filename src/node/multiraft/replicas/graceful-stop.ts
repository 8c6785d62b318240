/** How a node parts from its groups before it stops: others lead them, and what is in flight is answered. */
import { type Clock, type NodeId, pause } from '../../../base/index.js';
import type { RaftGroups } from '../groups/groups.js';
import type { Answers } from '../operations/answers.js';
import { handOverAll } from './balance.js';

const lookEveryMs = 10;
const tryEveryMs = 100;
const maxPartingMs = 3000;
/** Where nobody takes over for so long, nobody will. */
const patienceMs = 1000;

export type GracefulStopParts = {
  readonly clock: Clock;
  readonly groups: RaftGroups;
  readonly answers: Pick<Answers, 'inflight'>;
  /** Others lead in its stead, where there are any. */
  readonly isUnfit: (node: NodeId) => boolean;
};

/** Resolves once nothing is led here and nothing is in flight, or it takes too long. */
export async function stopGracefully(parts: GracefulStopParts): Promise<void> {
  const { clock, groups, answers, isUnfit } = parts;
  const beganMs = clock.nowMs();
  const isBusy = (): boolean => answers.inflight > 0 || [...groups].some(({ raft }) => raft.isLeader);
  let nextTryMs = beganMs;
  while (!groups.hasEnded && isBusy() && clock.nowMs() < beganMs + maxPartingMs) {
    const nowMs = clock.nowMs();
    if (nowMs >= nextTryMs) {
      nextTryMs = nowMs + tryEveryMs;
      const started = handOverAll(groups, nowMs, isUnfit);
      if (started === 0 && answers.inflight === 0 && nowMs > beganMs + patienceMs) return;
      for (const group of groups) groups.mark(group);
    }
    await pause(clock, lookEveryMs);
  }
}
