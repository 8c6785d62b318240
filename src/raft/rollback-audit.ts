/**
 * Detects a rolled-back disk from messages that contradict this replica's stored state. Raft assumes that no member
 * loses a synced write, so such a message arrives only if a disk was rolled back, here or on another member.
 *
 * Invariant: a message that reveals a contradiction changes no state, and the replica accepts no message while the
 * contradiction is set.
 */
import { noReplica } from '../base/index.js';
import type { RaftReplicaView } from './replica-view.js';
import type { AppendRequest, Contradiction, HeartbeatRequest, RaftMessage } from './types.js';

export class RollbackAudit {
  contradiction: Contradiction | undefined;
  /** This replica has acknowledged the log up to this index to the leader of `acknowledgedTerm`. */
  private acknowledgedIndex = 0;
  private acknowledgedTerm = 0;

  constructor(private readonly replica: RaftReplicaView) {}

  /** Whether the message may be processed. This is a hot path. */
  admits(message: RaftMessage): boolean {
    if (this.contradiction !== undefined) return false;
    if (message.term < this.replica.roleState.currentTerm) return true;
    if (message.type === 'HeartbeatRequest') this.auditHeartbeat(message);
    else if (message.type === 'AppendRequest') this.auditAppend(message);
    else if (message.type === 'SnapshotRequest') this.detectSecondLeader(message);
    return this.contradiction === undefined;
  }

  /**
   * Clears the contradiction and resumes in a later term. The next leader does not rely on earlier acknowledgements.
   */
  resumeInLaterTerm(): void {
    const term = Math.max(this.contradiction?.term ?? 0, this.replica.roleState.currentTerm);
    this.contradiction = undefined;
    this.replica.becomeFollower(term + 1, noReplica);
  }

  private detectSecondLeader({ from, term }: RaftMessage): void {
    const { currentTerm, leaderOfTerm } = this.replica.roleState;
    if (term !== currentTerm || leaderOfTerm === noReplica || leaderOfTerm === from) return;
    this.recordContradiction('twoLeaders', term, `two leaders in term ${term}: ${leaderOfTerm} and ${from}`);
  }

  /**
   * A heartbeat's commit index never exceeds what this replica acknowledged in that term, and the entries and the term
   * were durable before the acknowledgement.
   */
  private auditHeartbeat(message: HeartbeatRequest): void {
    const { log, roleState } = this.replica;
    const { commitIndex, term } = message;
    this.detectSecondLeader(message);
    if (commitIndex > log.lastIndex) {
      this.recordContradiction(
        'forgotten',
        term,
        `it acknowledged entry ${commitIndex}, and its log ends at ${log.lastIndex}`,
      );
    } else if (commitIndex > 0 && term > roleState.currentTerm) {
      this.recordContradiction(
        'forgotten',
        term,
        `it acknowledged entries in term ${term}, and its term is ${roleState.currentTerm}`,
      );
    }
    this.acknowledgedIndex = commitIndex;
    this.acknowledgedTerm = term;
  }

  private auditAppend(message: AppendRequest): void {
    const { log } = this.replica;
    const { prevIndex, prevTerm, entries, term } = message;
    this.detectSecondLeader(message);
    const isAcknowledged = term === this.acknowledgedTerm && prevIndex <= this.acknowledgedIndex;
    if (prevIndex > log.committed) {
      if (!isAcknowledged || log.term(prevIndex) === prevTerm) return;
      this.recordContradiction(
        'forgotten',
        term,
        `it acknowledged entry ${prevIndex}, and its log has another entry there`,
      );
      return;
    }
    // A leader has every committed entry (Raft §5.4). For a compacted entry, all that is known is that its term is at
    // most the snapshot's.
    const index = Math.min(prevIndex + entries.length, log.committed);
    const leaderEntryTerm = index === prevIndex ? prevTerm : (entries[index - prevIndex - 1]?.term as number);
    const localTerm = log.term(index);
    if (localTerm === undefined ? leaderEntryTerm <= log.snapshotMetadata.term : leaderEntryTerm === localTerm) return;
    this.recordContradiction(
      'leaderLacksCommitted',
      term,
      `the leader of term ${term} lacks entry ${index}, which is committed here`,
    );
  }

  private recordContradiction(type: Contradiction['type'], term: number, detail: string): void {
    this.contradiction ??= { type, term, detail };
  }
}
