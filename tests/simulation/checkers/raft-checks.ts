/**
 * Raft's safety invariants (Raft Figure 3), checked after every event:
 *
 * 1. Election safety: at most one leader per term.
 * 2. Log matching: entries with the same index and term are identical, and so are all entries before them.
 * 3. Leader completeness: a new leader's log holds every entry committed in earlier terms. (Votes may arrive so late
 *    that the leader of a past term starts beside a newer one. It can do nothing.)
 * 4. State-machine safety: no two replicas commit or apply different entries at one index.
 * 5. Terms and commit indexes never decrease within an incarnation. The applied index never exceeds the commit index.
 * 6. A log with an entry of the current term never shrinks in that term, because it cannot conflict with the leader's.
 * 7. A leader advances its commit index only to an entry of its own term (Raft §5.4.2).
 */
import { crc32 } from 'node:zlib';
import type { ShardId } from '../../../src/base/index.js';
import type { Host, RaftGroup } from '../../../src/node/multiraft/index.js';
import { type ForcedReplica, generationOf } from '../../../src/protocol/wire/index.js';
import { type Configuration, decodeConfiguration, EntryType, type RaftEntry } from '../../../src/raft/index.js';
import { splitRecordOf } from '../../../src/storage/state-machine/index.js';
import { imageOf } from '../world/disk-image.js';

export class Violation extends Error {
  override readonly name = 'Violation';

  constructor(
    readonly check: string,
    message: string,
  ) {
    super(`${check}: ${message}`);
  }
}

type ObservedState = { term: number; commitIndex: number; lastIndex: number; lastTerm: number; wasLeader: boolean };
type CommittedEntry = {
  readonly term: number;
  readonly crc: number;
  /** The term of the first replica seen to commit the entry. Infinity if it was seen applied first. */
  committedInTerm: number;
};
type EntryFingerprint = { readonly crc: number; readonly previousTerm: number | undefined };

const checksumOf = (entry: RaftEntry): number =>
  entry.data.length === 0 ? entry.type : crc32(entry.data) + entry.type;

export class RaftChecks {
  /** The last observed state of each group. A new incarnation starts without one. */
  private readonly observed = new WeakMap<RaftGroup, ObservedState>();
  /** The committed entries of each shard, at position index - 1. */
  private readonly committed = new Map<ShardId, CommittedEntry[]>();
  private readonly fingerprints = new Map<string, EntryFingerprint>();
  private readonly leaders = new Map<string, number>();
  private readonly splitIndexes = new Map<ShardId, number>();
  private readonly forcedTerms = new Map<ShardId, number>();
  electionCount = 0;

  /** Called once for each committed entry, in the log order of its shard. */
  onCommitted: (shardId: ShardId, entry: RaftEntry) => void = () => {};

  constructor(
    private readonly addToDigest: (value: number) => void,
    private readonly onElection: (node: string, shardId: ShardId, term: number) => void,
  ) {}

  /** Returns a function that restores the checker's present state, for a cluster whose disks are rolled back. */
  takeImage(): () => void {
    return imageOf([
      this.committed,
      this.fingerprints,
      this.leaders,
      this.memberships,
      this.splitIndexes,
      this.forcedTerms,
    ]);
  }

  /** The highest index of the shard that is known to be committed. */
  committedIndex(shardId: ShardId): number {
    return this.committed.get(shardId)?.length ?? 0;
  }

  committedTerm(shardId: ShardId, index: number): number | undefined {
    return this.committed.get(shardId)?.[index - 1]?.term;
  }

  /** The index of the committed split entry that created the shard, or Infinity. */
  splitIndexOf(shardId: ShardId): number {
    return this.splitIndexes.get(shardId) ?? Number.POSITIVE_INFINITY;
  }

  /**
   * Records a forced recovery, which keeps the committed entries up to `index`. If that is undefined, a split will
   * create the shard again.
   */
  recordForcedRecovery(shardId: ShardId, index: number | undefined, forced: ForcedReplica | undefined): void {
    this.fingerprints.clear();
    const keptEntries = index === undefined ? undefined : this.committed.get(shardId)?.slice(0, index);
    if (forced?.isEmpty === true) this.committed.set(shardId, [{ term: 1, crc: 0, committedInTerm: 0 }]);
    else if (keptEntries === undefined) this.committed.delete(shardId);
    else this.committed.set(shardId, keptEntries);
    if (index === undefined) this.splitIndexes.delete(shardId);
    this.memberships.delete(shardId);
    this.forcedTerms.delete(shardId);
    if (forced === undefined) return;
    const { replicaId, nodeId, term } = forced;
    this.forcedTerms.set(shardId, term);
    const emptyRoles = { outgoing: [], learners: [], learnersNext: [] };
    this.memberships.set(shardId, { ...emptyRoles, voters: [replicaId], nodes: { [replicaId]: nodeId } });
  }

  /** The chosen replica also commits older entries, whose configurations are obsolete. */
  private isBeforeRecovery(shardId: ShardId, { term }: RaftEntry): boolean {
    return term < (this.forcedTerms.get(shardId) ?? 0);
  }

  observe(node: string, host: Host): void {
    // Survivors enter a generation one by one.
    if (generationOf(host.localMap.current) < this.generation) return;
    for (const group of host.replicas()) this.observeGroup(node, group);
  }

  private observeGroup(node: string, group: RaftGroup): void {
    const { raft, shardId } = group;
    let observed = this.observed.get(group);
    if (observed === undefined) {
      if (!this.memberships.has(shardId) && raft.configuration.voters.length > 0) {
        this.memberships.set(shardId, raft.configuration);
      }
      observed = { term: 0, commitIndex: 0, lastIndex: 0, lastTerm: 0, wasLeader: false };
      this.observed.set(group, observed);
    }
    const term = raft.currentTerm;
    if (term < observed.term)
      throw new Violation('term', `${node} shard ${shardId}: term ${observed.term} fell to ${term}`);
    if (term !== observed.term) this.addToDigest(term);
    if (raft.commitIndex < observed.commitIndex) {
      throw new Violation(
        'commit',
        `${node} shard ${shardId}: commit ${observed.commitIndex} fell to ${raft.commitIndex}`,
      );
    }
    if (raft.appliedIndex > raft.commitIndex) {
      throw new Violation('commit', `${node} shard ${shardId}: ${raft.appliedIndex} is applied, not committed`);
    }
    if (group.dueMs > raft.nextDeadlineMs && !group.isMarkedForTurn && !group.isInstallingSnapshot) {
      throw new Violation(
        'timers',
        `${node} shard ${shardId}: due at ${raft.nextDeadlineMs}, looked at ${group.dueMs}`,
      );
    }
    if (raft.lastIndex < observed.lastIndex && observed.lastTerm === term) {
      throw new Violation(
        'truncation',
        `${node} shard ${shardId}: entry ${observed.lastIndex} is gone without a conflict`,
      );
    }
    const lastTerm = raft.term(raft.lastIndex) ?? 0;
    // A sole voter may lose its term in a crash and start the same term again. Entries that a learner received
    // meanwhile are checked on the learner.
    const { voters, outgoing } = raft.configuration;
    const isSoleVoterUncommitted =
      raft.isLeader && voters.length + outgoing.length === 1 && raft.term(raft.commitIndex) !== term;
    const hasLogChanged = raft.lastIndex !== observed.lastIndex || lastTerm !== observed.lastTerm;
    if (hasLogChanged && !isSoleVoterUncommitted) this.checkMatching(node, group);
    if (raft.isLeader && (!observed.wasLeader || term !== observed.term)) this.checkElection(node, group);
    const hasCommittedAsLeader =
      raft.isLeader && observed.wasLeader && term === observed.term && raft.commitIndex > observed.commitIndex;
    if (hasCommittedAsLeader && raft.term(raft.commitIndex) !== term) {
      throw new Violation('commit', `${node} shard ${shardId}: entry ${raft.commitIndex} is not of its term ${term}`);
    }
    if (raft.commitIndex > observed.commitIndex) this.checkCommit(node, group, observed.commitIndex);
    observed.wasLeader = raft.isLeader;
    observed.term = term;
    observed.commitIndex = raft.commitIndex;
    observed.lastIndex = isSoleVoterUncommitted ? 0 : raft.lastIndex;
    observed.lastTerm = lastTerm;
  }

  /** Walks back from the end to the first entry seen before. By induction, all earlier entries match. */
  private checkMatching(node: string, { raft, shardId }: RaftGroup): void {
    for (let index = raft.lastIndex; index >= raft.firstIndex; index--) {
      const [entry] = raft.entries(index, index);
      if (entry === undefined) return;
      const previousTerm = raft.term(index - 1);
      const entryId = `${shardId}:${index}:${entry.term}`;
      const fingerprint = this.fingerprints.get(entryId);
      const crc = checksumOf(entry);
      if (fingerprint === undefined) {
        this.fingerprints.set(entryId, { crc, previousTerm });
        this.addToDigest(crc);
        continue;
      }
      if (
        fingerprint.crc !== crc ||
        (fingerprint.previousTerm ?? previousTerm) !== (previousTerm ?? fingerprint.previousTerm)
      ) {
        throw new Violation('log matching', `${node} shard ${shardId}: another entry (${index}, ${entry.term})`);
      }
      return;
    }
  }

  private checkElection(node: string, { raft, shardId, replicaId }: RaftGroup): void {
    this.electionCount++;
    const termId = `${shardId}:${raft.currentTerm}`;
    const otherLeader = this.leaders.get(termId);
    if (otherLeader !== undefined && otherLeader !== replicaId) {
      throw new Violation(
        'election safety',
        `shard ${shardId} term ${raft.currentTerm}: ${otherLeader} and ${replicaId} lead`,
      );
    }
    this.leaders.set(termId, replicaId);
    this.onElection(node, shardId, raft.currentTerm);
    const committed = this.committed.get(shardId) ?? [];
    let index = committed.length;
    while (index > 0 && (committed[index - 1] as CommittedEntry).committedInTerm >= raft.currentTerm) index--;
    const lastCommitted = committed[index - 1];
    if (lastCommitted === undefined) return;
    const termInLog = raft.term(index);
    if (raft.lastIndex < index || (termInLog !== undefined && termInLog !== lastCommitted.term)) {
      throw new Violation(
        'leader completeness',
        `${node} leads shard ${shardId} in term ${raft.currentTerm} without the committed (${index}, ${lastCommitted.term})`,
      );
    }
  }

  private checkCommit(node: string, { raft, shardId }: RaftGroup, previousCommitIndex: number): void {
    const firstIndex = Math.max(previousCommitIndex + 1, raft.firstIndex);
    if (firstIndex <= raft.commitIndex) {
      for (const entry of raft.entries(firstIndex, raft.commitIndex)) {
        const committedEntry = this.checkAgreement('commits', node, shardId, entry);
        committedEntry.committedInTerm = Math.min(committedEntry.committedInTerm, raft.currentTerm);
      }
    }
  }

  /** Called when a state machine applies this entry. */
  onApply(node: string, shardId: ShardId, entry: RaftEntry): void {
    this.checkAgreement('applies', node, shardId, entry);
  }

  private checkAgreement(verb: string, node: string, shardId: ShardId, entry: RaftEntry): CommittedEntry {
    let committed = this.committed.get(shardId);
    if (committed === undefined) {
      committed = [];
      this.committed.set(shardId, committed);
    }
    const crc = checksumOf(entry);
    const existingEntry = committed[entry.index - 1];
    if (existingEntry === undefined) {
      if (entry.index !== committed.length + 1) {
        throw new Violation(
          'state-machine safety',
          `${node} ${verb} ${entry.index} of shard ${shardId} before its time`,
        );
      }
      const newEntry = { term: entry.term, crc, committedInTerm: Number.POSITIVE_INFINITY };
      committed.push(newEntry);
      this.addToDigest(crc);
      if (entry.type === EntryType.Configuration && !this.isBeforeRecovery(shardId, entry))
        this.onConfiguration(shardId, decodeConfiguration(entry.data));
      this.recordSplit(shardId, entry);
      this.onCommitted(shardId, entry);
      return newEntry;
    }
    if (existingEntry.term !== entry.term || existingEntry.crc !== crc) {
      throw new Violation(
        'state-machine safety',
        `${node} ${verb} (${entry.index}, ${entry.term}) in shard ${shardId}, where (${entry.index}, ${existingEntry.term}) is committed`,
      );
    }
    return existingEntry;
  }

  /** The new half continues the log of the parent shard, with the same voters. */
  private recordSplit(shardId: ShardId, entry: RaftEntry): void {
    const splitCommand = this.maySplit ? splitRecordOf(entry) : undefined;
    if (splitCommand === undefined || this.committed.has(splitCommand.into)) return;
    // The half's first leader may have a term in which the parent also had a leader.
    this.committed.set(
      splitCommand.into,
      (this.committed.get(shardId) ?? []).map((parentEntry) => ({ ...parentEntry, committedInTerm: 0 })),
    );
    this.splitIndexes.set(splitCommand.into, entry.index);
    this.memberships.set(splitCommand.into, { ...(this.memberships.get(shardId) as Configuration), learners: [] });
    this.splitCount++;
  }

  generation = 0;
  maySplit = false;
  splitCount = 0;

  /** The last committed membership of each shard. */
  private readonly memberships = new Map<ShardId, Configuration>();
  configurationCount = 0;

  membership(shardId: ShardId): Configuration | undefined {
    return this.memberships.get(shardId);
  }

  /** Voters change only through joint consensus (thesis §4.3). */
  private onConfiguration(shardId: ShardId, configuration: Configuration): void {
    this.configurationCount++;
    const previous = this.memberships.get(shardId);
    this.memberships.set(shardId, configuration);
    if (configuration.voters.length === 0) throw new Violation('membership', `shard ${shardId} has no voters`);
    if (previous === undefined) return;
    const isJoint = configuration.outgoing.length > 0;
    const wasJoint = previous.outgoing.length > 0;
    const isValidStep = isJoint
      ? !wasJoint && sameMembers(configuration.outgoing, previous.voters)
      : sameMembers(configuration.voters, previous.voters);
    if (!isValidStep) {
      const text = JSON.stringify([previous, configuration]);
      throw new Violation('membership', `shard ${shardId}: one configuration does not follow from the other: ${text}`);
    }
  }
}

const sameMembers = (a: readonly number[], b: readonly number[]): boolean =>
  a.length === b.length && a.every((id) => b.includes(id));
