/**
 * Decides whether the responses of several replicas prove a linearizable read without the leader. This is Paxos Quorum
 * Reads (Charapko et al., HotStorage'19), adapted to Raft.
 *
 * An acknowledged write is committed, so it is in the log of a majority, and any two majorities intersect. So in a
 * majority of responses, one replica knows the write: it has applied it, or it reports it as a log entry that touches
 * the key. The response with the highest applied index is the newest state seen. If that index also covers every entry
 * that the other responses report, the state contains every write that completed before the read began, and only
 * committed entries. A later majority read finds at least as much, so the read is linearizable.
 *
 * Indexes are compared without their terms, because an applied entry is committed, whatever it is. An entry that never
 * commits causes further rounds until another entry takes its index.
 *
 * Membership changes use joint consensus, whose entries need majorities of both configurations. If no replica in a
 * majority of an old configuration knows a newer one, nothing was committed under the newer one. So the responses must
 * form a majority of every configuration that any of them reports, and of both halves of a joint configuration.
 */
import type { OperationResult } from '../../protocol/wire/index.js';

export type QuorumVerdict = {
  /** The response with the highest applied index. */
  readonly newest: OperationResult;
  /** Whether `newest` is linearizable. */
  readonly isProven: boolean;
  /**
   * Whether the responses form all required majorities. If so, the proof only waits for the reported entries to be
   * applied.
   */
  readonly hasMajority: boolean;
};

const holdsMajority = (ids: readonly number[], respondedIds: ReadonlySet<number>): boolean => {
  let respondedCount = 0;
  for (const id of ids) if (respondedIds.has(id)) respondedCount++;
  return 2 * respondedCount > ids.length;
};

/** Requires at least one response. All must be from different replicas and given after the read began. */
export function evaluateQuorum(responses: readonly OperationResult[]): QuorumVerdict {
  const replicas = responses.map(({ replica }) => replica);
  const respondedIds = new Set(replicas.map((replica) => replica?.replicaId ?? 0));
  const hasMajority = replicas.every(
    (replica) =>
      replica !== null &&
      replica.voters.length > 0 &&
      holdsMajority(replica.voters, respondedIds) &&
      (replica.outgoing.length === 0 || holdsMajority(replica.outgoing, respondedIds)),
  );
  let newest = responses[0] as OperationResult;
  let maxTouchedIndex = 0;
  for (const response of responses) {
    if (response.appliedIndex > newest.appliedIndex) newest = response;
    maxTouchedIndex = Math.max(maxTouchedIndex, response.replica?.touchedIndex ?? 0);
  }
  return { newest, hasMajority, isProven: hasMajority && newest.appliedIndex >= maxTouchedIndex };
}
