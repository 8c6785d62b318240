/**
 * Requests the digest at one log index from all voters of a shard in parallel, until each has responded or timed out.
 */
import { Backoff, type ReplicaId } from '../../../base/index.js';
import type { DigestResponse } from '../../../protocol/wire/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { ComparedReplica } from './verdict.js';

/** After this long without any response, the remaining voters count as unreachable. */
const timeoutMs = 10_000;
const backoff = new Backoff(100, 1000);

export class DigestRound {
  private readonly responses = new Map<ReplicaId, DigestResponse>();
  private lastResponseMs: number;
  private nextRequestMs = 0;
  private retries = 0;

  constructor(
    private readonly group: RaftGroup,
    readonly index: number,
    /** Whether the Merkle tree leaves and bucket hashes are requested, not only the root. */
    readonly isFullDigest: boolean,
    private readonly requestDigest: (replicaId: ReplicaId) => void,
    nowMs: number,
  ) {
    this.lastResponseMs = nowMs;
  }

  onResponse(response: DigestResponse, nowMs: number): void {
    this.responses.set(response.replicaId, response);
    this.lastResponseMs = nowMs;
  }

  /**
   * Sends the requests that are due. Returns the results of all voters, or undefined while responses are outstanding.
   */
  advance(nowMs: number): readonly ComparedReplica[] | undefined {
    const { voters } = this.group.raft.configuration;
    const pendingVoters = voters.filter((id) => (this.responses.get(id)?.state ?? 'pending') === 'pending');
    if (pendingVoters.length === 0 || nowMs - this.lastResponseMs >= timeoutMs) {
      return voters.map((id) => ({ id, node: this.group.nodes.get(id), response: this.responses.get(id) }));
    }
    if (nowMs < this.nextRequestMs) return undefined;
    this.nextRequestMs = nowMs + backoff.delayMs(this.retries++);
    for (const id of pendingVoters) this.requestDigest(id);
    return undefined;
  }
}
