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
import type { ShardId } from '../../src/base/index.js';
import type { Group, Host } from '../../src/node/multiraft/index.js';
import { type ForcedReplica, generationOf } from '../../src/protocol/wire/index.js';
import { type Configuration, decodeConfiguration, type Entry, EntryType } from '../../src/raft/index.js';
import { splitOrderOf } from '../../src/storage/state-machine/index.js';
import { imageOf } from './image.js';

export class Violation extends Error {
  override readonly name = 'Violation';

  constructor(
    readonly check: string,
    message: string,
  ) {
    super(`${check}: ${message}`);
  }
}

type Seen = { term: number; commit: number; lastIndex: number; lastTerm: number; wasLeader: boolean };
type Committed = {
  readonly term: number;
  readonly crc: number;
  /** The term of the first replica seen to commit the entry. Infinity if it was seen applied first. */
  committedInTerm: number;
};
type Known = { readonly crc: number; readonly previousTerm: number | undefined };

const contentOf = (entry: Entry): number => (entry.data.length === 0 ? entry.type : crc32(entry.data) + entry.type);

export class Checks {
  /** The last observed state of each group. A new incarnation starts without one. */
  private readonly seen = new WeakMap<Group, Seen>();
  /** The committed entries of each shard, at position index - 1. */
  private readonly committed = new Map<ShardId, Committed[]>();
  private readonly known = new Map<string, Known>();
  private readonly leaders = new Map<string, number>();
  private readonly splitIndexes = new Map<ShardId, number>();
  private readonly forcedTerms = new Map<ShardId, number>();
  elections = 0;

  /** Called once for each committed entry, in the log order of its shard. */
  onCommitted: (shardId: ShardId, entry: Entry) => void = () => {};

  constructor(
    private readonly note: (value: number) => void,
    private readonly onElection: (node: string, shardId: ShardId, term: number) => void,
  ) {}

  /** Returns a function that restores the checker's present state, for a cluster whose disks are rolled back. */
  image(): () => void {
    return imageOf([this.committed, this.known, this.leaders, this.memberships, this.splitIndexes, this.forcedTerms]);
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
  force(shardId: ShardId, index: number | undefined, forced: ForcedReplica | undefined): void {
    this.known.clear();
    const kept = index === undefined ? undefined : this.committed.get(shardId)?.slice(0, index);
    if (forced?.isEmpty === true) this.committed.set(shardId, [{ term: 1, crc: 0, committedInTerm: 0 }]);
    else if (kept === undefined) this.committed.delete(shardId);
    else this.committed.set(shardId, kept);
    if (index === undefined) this.splitIndexes.delete(shardId);
    this.memberships.delete(shardId);
    this.forcedTerms.delete(shardId);
    if (forced === undefined) return;
    const { replicaId, nodeId, term } = forced;
    this.forcedTerms.set(shardId, term);
    const others = { outgoing: [], learners: [], learnersNext: [] };
    this.memberships.set(shardId, { ...others, voters: [replicaId], nodes: { [replicaId]: nodeId } });
  }

  /** The chosen replica also commits older entries, whose configurations are obsolete. */
  private isBeforeRecovery(shardId: ShardId, { term }: Entry): boolean {
    return term < (this.forcedTerms.get(shardId) ?? 0);
  }

  observe(node: string, host: Host): void {
    // Survivors enter a generation one by one.
    if (generationOf(host.maps.current) < this.generation) return;
    for (const group of host.replicas()) this.observeGroup(node, group);
  }

  private observeGroup(node: string, group: Group): void {
    const { raft, shardId } = group;
    let seen = this.seen.get(group);
    if (seen === undefined) {
      if (!this.memberships.has(shardId) && raft.configuration.voters.length > 0) {
        this.memberships.set(shardId, raft.configuration);
      }
      seen = { term: 0, commit: 0, lastIndex: 0, lastTerm: 0, wasLeader: false };
      this.seen.set(group, seen);
    }
    const term = raft.currentTerm;
    if (term < seen.term) throw new Violation('term', `${node} shard ${shardId}: term ${seen.term} fell to ${term}`);
    if (term !== seen.term) this.note(term);
    if (raft.commitIndex < seen.commit) {
      throw new Violation('commit', `${node} shard ${shardId}: commit ${seen.commit} fell to ${raft.commitIndex}`);
    }
    if (raft.appliedIndex > raft.commitIndex) {
      throw new Violation('commit', `${node} shard ${shardId}: ${raft.appliedIndex} is applied, not committed`);
    }
    if (group.dueMs > raft.nextDeadlineMs && !group.isMarked && !group.installing) {
      throw new Violation(
        'timers',
        `${node} shard ${shardId}: due at ${raft.nextDeadlineMs}, looked at ${group.dueMs}`,
      );
    }
    if (raft.lastIndex < seen.lastIndex && seen.lastTerm === term) {
      throw new Violation('truncation', `${node} shard ${shardId}: entry ${seen.lastIndex} is gone without a conflict`);
    }
    const lastTerm = raft.term(raft.lastIndex) ?? 0;
    // A sole voter may lose its term in a crash and start the same term again. Entries that a learner received
    // meanwhile are checked on the learner.
    const { voters, outgoing } = raft.configuration;
    const isPrivate = raft.isLeader && voters.length + outgoing.length === 1 && raft.term(raft.commitIndex) !== term;
    const isNews = raft.lastIndex !== seen.lastIndex || lastTerm !== seen.lastTerm;
    if (isNews && !isPrivate) this.checkMatching(node, group);
    if (raft.isLeader && (!seen.wasLeader || term !== seen.term)) this.checkElection(node, group);
    const hasCommittedAsLeader =
      raft.isLeader && seen.wasLeader && term === seen.term && raft.commitIndex > seen.commit;
    if (hasCommittedAsLeader && raft.term(raft.commitIndex) !== term) {
      throw new Violation('commit', `${node} shard ${shardId}: entry ${raft.commitIndex} is not of its term ${term}`);
    }
    if (raft.commitIndex > seen.commit) this.checkCommit(node, group, seen.commit);
    seen.wasLeader = raft.isLeader;
    seen.term = term;
    seen.commit = raft.commitIndex;
    seen.lastIndex = isPrivate ? 0 : raft.lastIndex;
    seen.lastTerm = lastTerm;
  }

  /** Walks back from the end to the first entry seen before. By induction, all earlier entries match. */
  private checkMatching(node: string, { raft, shardId }: Group): void {
    for (let index = raft.lastIndex; index >= raft.firstIndex; index--) {
      const [entry] = raft.entries(index, index);
      if (entry === undefined) return;
      const previousTerm = raft.term(index - 1);
      const name = `${shardId}:${index}:${entry.term}`;
      const known = this.known.get(name);
      const crc = contentOf(entry);
      if (known === undefined) {
        this.known.set(name, { crc, previousTerm });
        this.note(crc);
        continue;
      }
      if (known.crc !== crc || (known.previousTerm ?? previousTerm) !== (previousTerm ?? known.previousTerm)) {
        throw new Violation('log matching', `${node} shard ${shardId}: another entry (${index}, ${entry.term})`);
      }
      return;
    }
  }

  private checkElection(node: string, { raft, shardId, replicaId }: Group): void {
    this.elections++;
    const name = `${shardId}:${raft.currentTerm}`;
    const other = this.leaders.get(name);
    if (other !== undefined && other !== replicaId) {
      throw new Violation(
        'election safety',
        `shard ${shardId} term ${raft.currentTerm}: ${other} and ${replicaId} lead`,
      );
    }
    this.leaders.set(name, replicaId);
    this.onElection(node, shardId, raft.currentTerm);
    const committed = this.committed.get(shardId) ?? [];
    let index = committed.length;
    while (index > 0 && (committed[index - 1] as Committed).committedInTerm >= raft.currentTerm) index--;
    const last = committed[index - 1];
    if (last === undefined) return;
    const held = raft.term(index);
    if (raft.lastIndex < index || (held !== undefined && held !== last.term)) {
      throw new Violation(
        'leader completeness',
        `${node} leads shard ${shardId} in term ${raft.currentTerm} without the committed (${index}, ${last.term})`,
      );
    }
  }

  private checkCommit(node: string, { raft, shardId }: Group, before: number): void {
    const first = Math.max(before + 1, raft.firstIndex);
    if (first <= raft.commitIndex) {
      for (const entry of raft.entries(first, raft.commitIndex)) {
        const known = this.agree('commits', node, shardId, entry);
        known.committedInTerm = Math.min(known.committedInTerm, raft.currentTerm);
      }
    }
  }

  /** Called when a state machine applies this entry. */
  onApply(node: string, shardId: ShardId, entry: Entry): void {
    this.agree('applies', node, shardId, entry);
  }

  private agree(what: string, node: string, shardId: ShardId, entry: Entry): Committed {
    let committed = this.committed.get(shardId);
    if (committed === undefined) {
      committed = [];
      this.committed.set(shardId, committed);
    }
    const crc = contentOf(entry);
    const known = committed[entry.index - 1];
    if (known === undefined) {
      if (entry.index !== committed.length + 1) {
        throw new Violation(
          'state-machine safety',
          `${node} ${what} ${entry.index} of shard ${shardId} before its time`,
        );
      }
      const news = { term: entry.term, crc, committedInTerm: Number.POSITIVE_INFINITY };
      committed.push(news);
      this.note(crc);
      if (entry.type === EntryType.Configuration && !this.isBeforeRecovery(shardId, entry))
        this.onConfiguration(shardId, decodeConfiguration(entry.data));
      this.noteSplit(shardId, entry);
      this.onCommitted(shardId, entry);
      return news;
    }
    if (known.term !== entry.term || known.crc !== crc) {
      throw new Violation(
        'state-machine safety',
        `${node} ${what} (${entry.index}, ${entry.term}) in shard ${shardId}, where (${entry.index}, ${known.term}) is committed`,
      );
    }
    return known;
  }

  /** The new half continues the log of the parent shard, with the same voters. */
  private noteSplit(shardId: ShardId, entry: Entry): void {
    const order = this.maySplit ? splitOrderOf(entry) : undefined;
    if (order === undefined || this.committed.has(order.into)) return;
    // The half's first leader may have a term in which the parent also had a leader.
    this.committed.set(
      order.into,
      (this.committed.get(shardId) ?? []).map((one) => ({ ...one, committedInTerm: 0 })),
    );
    this.splitIndexes.set(order.into, entry.index);
    this.memberships.set(order.into, { ...(this.memberships.get(shardId) as Configuration), learners: [] });
    this.splits++;
  }

  generation = 0;
  maySplit = false;
  splits = 0;

  /** The last committed membership of each shard. */
  private readonly memberships = new Map<ShardId, Configuration>();
  configurations = 0;

  membership(shardId: ShardId): Configuration | undefined {
    return this.memberships.get(shardId);
  }

  /** Voters change only through joint consensus (thesis §4.3). */
  private onConfiguration(shardId: ShardId, configuration: Configuration): void {
    this.configurations++;
    const before = this.memberships.get(shardId);
    this.memberships.set(shardId, configuration);
    if (configuration.voters.length === 0) throw new Violation('membership', `shard ${shardId} has no voters`);
    if (before === undefined) return;
    const isJoint = configuration.outgoing.length > 0;
    const wasJoint = before.outgoing.length > 0;
    const isStep = isJoint
      ? !wasJoint && sameMembers(configuration.outgoing, before.voters)
      : sameMembers(configuration.voters, before.voters);
    if (!isStep) {
      const text = JSON.stringify([before, configuration]);
      throw new Violation('membership', `shard ${shardId}: one configuration does not follow from the other: ${text}`);
    }
  }
}

const sameMembers = (a: readonly number[], b: readonly number[]): boolean =>
  a.length === b.length && a.every((id) => b.includes(id));
