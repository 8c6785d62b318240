/**
 * Requests the digest at one log index from all voters of a shard in parallel, until each has responded or timed out.
 */
import { Backoff, type ReplicaId } from '../../../base/index.js';
import type { DigestAnswer } from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { ComparedReplica } from './verdict.js';

/** After this long without any response, the remaining voters count as unreachable. */
const timeoutMs = 10_000;
const backoff = new Backoff(100, 1000);

export class DigestRound {
  private readonly answers = new Map<ReplicaId, DigestAnswer>();
  private heardMs: number;
  private askMs = 0;
  private retries = 0;

  constructor(
    private readonly group: Group,
    readonly index: number,
    /** Whether the Merkle tree leaves and bucket hashes are requested, not only the root. */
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

  /**
   * Sends the requests that are due. Returns the results of all voters, or undefined while responses are outstanding.
   */
  advance(nowMs: number): readonly ComparedReplica[] | undefined {
    const { voters } = this.group.raft.configuration;
    const open = voters.filter((id) => (this.answers.get(id)?.state ?? 'pending') === 'pending');
    if (open.length === 0 || nowMs - this.heardMs >= timeoutMs) {
      return voters.map((id) => ({ id, node: this.group.nodes.get(id), answer: this.answers.get(id) }));
    }
    if (nowMs < this.askMs) return undefined;
    this.askMs = nowMs + backoff.delayMs(this.retries++);
    for (const id of open) this.ask(id);
    return undefined;
  }
}
