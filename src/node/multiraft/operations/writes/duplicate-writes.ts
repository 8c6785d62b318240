/** Finds the copies of refused writes that a group has not applied yet, and that may still take effect. */
import { bytesToMapKey } from '../../../../base/index.js';
import { ringHash } from '../../../../protocol/ring/index.js';
import { decodeCommandBatch, type LogCommand } from '../../../../protocol/wire/index.js';
import { EntryType, type RaftEntry } from '../../../../raft/index.js';
import type { RaftGroup } from '../../groups/group.js';
import type { PendingNodeOperation } from '../../groups/pending.js';

/** The session or the request id that owns the write's sequence. */
export const sequenceOwnerOf = ({ operation, clientId = '' }: PendingNodeOperation): string =>
  operation.clientId.length > 0 ? bytesToMapKey(operation.clientId) : clientId;

/** One request id may be used for several keys. */
const writeIdentityOf = (
  owner: string,
  { sequence, bucketId, key }: Pick<LogCommand, 'sequence' | 'bucketId' | 'key'>,
) => `${owner}${sequence} ${bucketId} ${ringHash(key)}`;

/** Undefined for the in-process client, whose messages nothing duplicates. */
const attemptKeyOf = ({ operation, replyTo }: PendingNodeOperation): string | undefined =>
  typeof replyTo === 'string' ? `${replyTo} ${operation.requestId}` : undefined;

function identitiesIn(entry: RaftEntry): ReadonlySet<string> {
  const { sessions, commands } = decodeCommandBatch(entry.data);
  return new Set(commands.map((command) => writeIdentityOf(sessions[command.session - 1]?.clientId ?? '', command)));
}

/** The writes in a group's unapplied entries of other leaderships. Each entry is decoded once. */
export class PreviousLeaderWrites {
  private readonly identitiesByGroup = new Map<RaftGroup, ReadonlyMap<RaftEntry, ReadonlySet<string>>>();

  identitiesOf(group: RaftGroup): readonly ReadonlySet<string>[] {
    const { raft, leaderTerm } = group;
    const cachedIdentities = this.identitiesByGroup.get(group);
    const currentIdentities = new Map<RaftEntry, ReadonlySet<string>>();
    for (const entry of raft.isInstallingSnapshot ? [] : raft.unappliedEntries) {
      if (entry.term !== leaderTerm && entry.type === EntryType.Normal)
        currentIdentities.set(entry, cachedIdentities?.get(entry) ?? identitiesIn(entry));
    }
    if (currentIdentities.size > 0) this.identitiesByGroup.set(group, currentIdentities);
    return [...currentIdentities.values()];
  }

  /** Frees what is known of the groups that have applied those entries since. */
  prune(): void {
    if (this.identitiesByGroup.size === 0) return;
    for (const [group, entries] of this.identitiesByGroup) {
      const { raft, isRemoved } = group;
      if (isRemoved || raft.isInstallingSnapshot || !entries.has(raft.unappliedEntries[0] as RaftEntry))
        this.identitiesByGroup.delete(group);
    }
  }
}

/** Checks the writes that are refused at one time. It walks the group's writes once, because there may be thousands. */
export class DuplicateCheck {
  private readonly attempts = new Set<string | undefined>();
  private readonly identities = new Set<string>();

  constructor(
    group: RaftGroup,
    refusedWrites: readonly PendingNodeOperation[],
    private readonly inheritedIdentities: readonly ReadonlySet<string>[],
  ) {
    const sequences = new Set(refusedWrites.map(({ operation }) => operation.sequence));
    const recordWrite = (pendingOp: PendingNodeOperation): void => {
      if (!sequences.has(pendingOp.operation.sequence)) return;
      this.attempts.add(attemptKeyOf(pendingOp));
      this.identities.add(writeIdentityOf(sequenceOwnerOf(pendingOp), pendingOp.operation));
    };
    group.commandBuilder.forEach(recordWrite);
    for (const { operations } of group.proposals) operations.forEach(recordWrite);
    for (const { pendingOp } of group.lockedWrites) recordWrite(pendingOp);
    this.attempts.delete(undefined);
  }

  /** Whether the same message was delivered twice, so that the response to the other copy serves both. */
  sharesResponse(pendingOp: PendingNodeOperation): boolean {
    return this.attempts.has(attemptKeyOf(pendingOp));
  }

  /** Whether a write with the same sequence number or request id is under way, from any sender. */
  hasDuplicate(pendingOp: PendingNodeOperation): boolean {
    if (pendingOp.operation.sequence === 0) return false;
    const identity = writeIdentityOf(sequenceOwnerOf(pendingOp), pendingOp.operation);
    return this.identities.has(identity) || this.inheritedIdentities.some((identities) => identities.has(identity));
  }
}
