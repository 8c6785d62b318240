/**
 * The cluster manager's view of the system shard: a few small records that the shard's leader reads and writes.
 *
 * Invariants:
 * 1. The records of one `write` become one log entry, so they take effect atomically.
 * 2. `write` proposes only in the term it is given. A caller that has read in a term, and is the only writer in that
 *    term, therefore never overwrites a record it has not seen: a former leader's entries are either applied before the
 *    first read of the new term or lost.
 */
import { pause, RingraftError, systemBucketId, systemShardId } from '../../../base/index.js';
import { CommandKind, encodeCommandBatch, internalCommand, type ScanPair } from '../../../protocol/wire/index.js';
import { EntryType } from '../../../raft/index.js';
import { isUnreadable, prepareEntry } from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import type { ProposalOutcome } from '../groups/pending.js';
import type { ReadBarrier } from '../operations/reads/read-barrier.js';

/** An undefined `value` deletes the record. */
export type SystemRecord = { readonly key: string; readonly value: string | undefined };

export type SystemShardDeps = HostContext & {
  readonly readBarrier: Pick<ReadBarrier, 'confirm'>;
};

const emptyKey = Buffer.alloc(0);
const pageBytes = 1024 * 1024;
const transferRetryDelayMs = 20;

export class SystemShard {
  constructor(private readonly deps: SystemShardDeps) {}

  private get group(): RaftGroup | undefined {
    return this.deps.groups.get(systemShardId);
  }

  /** The term in which this node leads the system shard, or 0 if it is not the leader. */
  get leaderTerm(): number {
    const raft = this.group?.raft;
    return raft?.isLeader === true ? raft.currentTerm : 0;
  }

  /** The applied index of the local replica. Undefined if there is no local replica, or it has no state yet. */
  get appliedIndex(): number | undefined {
    const raft = this.group?.raft;
    return raft === undefined || raft.isInstallingSnapshot || raft.appliedIndex === 0 ? undefined : raft.appliedIndex;
  }

  /** Whether the local replica has ever received a record, which proves that the cluster was bootstrapped. */
  get hasRecords(): boolean {
    const raft = this.group?.raft;
    if (raft === undefined) return false;
    // A compacted log proves nothing: the discarded entries may all be the no-op entries of successive elections.
    if (raft.isInstallingSnapshot || this.deps.store.hasMutations(systemShardId)) return true;
    return raft.entries(raft.firstIndex, raft.lastIndex).some(({ type }) => type === EntryType.Normal);
  }

  /**
   * Resolves once the records are applied, and so durable on a majority. Rejects with NOT_LEADER, whose `happened` says
   * whether they may still take effect.
   */
  write(records: readonly SystemRecord[], term: number): Promise<void> {
    const { group } = this;
    if (group === undefined || term === 0 || this.leaderTerm !== term) return Promise.reject(notLeaderError('no'));
    const data = encodeCommandBatch({
      timeStampMs: this.deps.clock.wallMs(),
      featureLevel: this.deps.localMap.featureLevel,
      sessions: [],
      commands: records.map(({ key, value }) => {
        const kind = value === undefined ? CommandKind.Delete : CommandKind.Put;
        return internalCommand(
          kind,
          systemBucketId,
          Buffer.from(key),
          value === undefined ? {} : { value: Buffer.from(value) },
        );
      }),
    });
    return new Promise((resolve, reject) => {
      const proposeResult = group.raft.propose(data);
      if (proposeResult === 'transferring') {
        // Retries until another replica leads or the leadership transfer is abandoned.
        resolve(pause(this.deps.clock, transferRetryDelayMs).then(() => this.write(records, term)));
        return;
      }
      if (typeof proposeResult === 'string') {
        reject(
          new RingraftError(
            'BUSY',
            `the system shard cannot accept changes right now (${proposeResult}); retry shortly`,
          ),
        );
        return;
      }
      const onOutcome = (outcome: ProposalOutcome): void => {
        if (outcome === 'applied') resolve();
        else reject(notLeaderError(outcome === 'lost' ? 'no' : 'unknown'));
      };
      group.proposals.push({ index: proposeResult.index, term: proposeResult.term, operations: [], onOutcome });
      this.deps.groups.markForTurn(group);
    });
  }

  /**
   * Resolves once ReadIndex confirms that this node leads in `term` at some point after the call. Rejects with
   * NOT_LEADER.
   */
  async confirmLeadership(term: number): Promise<void> {
    const { group } = this;
    if (group === undefined || this.leaderTerm !== term) throw notLeaderError('no');
    const index = await new Promise<number | undefined>((resolve) => {
      this.deps.readBarrier.confirm(group, 'wholeShard', resolve);
    });
    if (index === undefined || this.leaderTerm !== term) throw notLeaderError('no');
  }

  /** Reads all records linearizably as the leader of `term`. Rejects with NOT_LEADER. */
  async read(term: number): Promise<ReadonlyMap<string, string>> {
    await this.confirmLeadership(term);
    const records = new Map<string, string>();
    await this.scan(records);
    if (this.leaderTerm !== term) throw notLeaderError('no');
    return records;
  }

  /** For a forced recovery: the records as they would be if this replica's whole log were committed. Empty without a replica. */
  async readIncludingUnapplied(): Promise<ReadonlyMap<string, string>> {
    const records = new Map<string, string>();
    const raft = this.group?.raft;
    if (raft === undefined || raft.isInstallingSnapshot) return records;
    const unappliedCommands = raft.unappliedEntries.flatMap((entry) => prepareEntry(entry).commands);
    await this.scan(records);
    for (const { kind, key, value } of unappliedCommands) {
      if (kind === CommandKind.Put) records.set(key.toString(), value.toString());
      if (kind === CommandKind.Delete) records.delete(key.toString());
    }
    return records;
  }

  /** Reads one record from the local replica, leader or not. Rejects with NOT_LEADER if the state is damaged. */
  async readLocal(key: string): Promise<string | undefined> {
    const records = new Map<string, string>();
    await this.scan(records, Buffer.from(key), Buffer.from(`${key}\0`));
    return records.get(key);
  }

  private async scan(records: Map<string, string>, from: Buffer = emptyKey, lt?: Buffer): Promise<void> {
    for (let gte = from; ;) {
      const page = await new Promise<{ pairs: readonly ScanPair[]; more: boolean; resumeAfter: Buffer }>(
        (resolve, reject) => {
          const query = { gte, lt, reverse: false, keysOnly: false, limit: 10_000, maxBytes: pageBytes };
          const nowMs = this.deps.clock.wallMs();
          this.deps.store.scan(systemBucketId, { ...query, accept: () => true, share: 1, nowMs }, (error, scanPage) => {
            if (error === undefined) resolve(scanPage);
            // If the state is damaged, another node must take over the leadership and do the read.
            else reject(isUnreadable(error) ? notLeaderError('no') : error);
          });
        },
      );
      for (const { key, value } of page.pairs) records.set(key.toString(), value.toString());
      if (!page.more) return;
      gte = Buffer.concat([page.resumeAfter, Buffer.from([0])]);
    }
  }
}

const notLeaderError = (happened: 'no' | 'unknown'): RingraftError =>
  new RingraftError('NOT_LEADER', 'this node is not, or no longer, the leader of the system shard; retry', {
    happened,
  });
