/** Asks the voters of a shard, all at once, for their digests after one entry of its log, until each has told or is given up. */
import type { ReplicaId } from '../../../base/index.js';
import type { DigestAnswer } from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { ComparedReplica } from './verdict.js';

/** A node that has not answered for so long is away. */
const patienceMs = 10_000;
/** Doubled each time, up to the most. */
const askAgainMs = 100;
const maxBetweenMs = 1000;

export class DigestRound {
  private readonly answers = new Map<ReplicaId, DigestAnswer>();
  private heardMs: number;
  private askMs = 0;
  private betweenMs = askAgainMs;

  constructor(
    private readonly group: Group,
    readonly index: number,
    /** More than the roots is asked for. */
    readonly isWhole: boolean,
    private readonly ask: (replicaId: ReplicaId) => void,
    nowMs: number,
  ) {
    this.heardMs = nowMs;
  }

  hear(answer: DigestAnswer, nowMs: number): void {
    this.answers.set(answer.replicaId, answer);
    this.heardMs = nowMs;
  }

  /** Asks whoever is to be asked now. Gives what all have told; undefined: there is more to come. */
  advance(nowMs: number): readonly ComparedReplica[] | undefined {
    const { voters } = this.group.raft.configuration;
    const open = voters.filter((id) => (this.answers.get(id)?.state ?? 'pending') === 'pending');
    if (open.length === 0 || nowMs - this.heardMs >= patienceMs) {
      return voters.map((id) => ({ id, node: this.group.nodes.get(id), answer: this.answers.get(id) }));
    }
    if (nowMs < this.askMs) return undefined;
    this.askMs = nowMs + this.betweenMs;
    this.betweenMs = Math.min(2 * this.betweenMs, maxBetweenMs);
    for (const id of open) this.ask(id);
    return undefined;
  }
}
