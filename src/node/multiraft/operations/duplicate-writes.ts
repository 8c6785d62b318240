/** Finds the copies of refused writes that a group has not applied yet, and that may still take effect. */
import { mapKey } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type Command, decodeCommandBatch } from '../../../protocol/wire/index.js';
import { type Entry, EntryType } from '../../../raft/index.js';
import type { Group } from '../groups/group.js';
import type { PendingOperation } from '../groups/pending.js';

/** The session or the request id that owns the write's sequence. */
export const ownerOf = ({ operation, clientId = '' }: PendingOperation): string =>
  operation.clientId.length > 0 ? mapKey(operation.clientId) : clientId;

/** One request id may be used for several keys. */
const identityOf = (owner: string, { sequence, bucketId, key }: Pick<Command, 'sequence' | 'bucketId' | 'key'>) =>
  `${owner}${sequence} ${bucketId} ${ringHash(key)}`;

/** Undefined for the in-process client, whose messages nothing duplicates. */
const attemptOf = ({ operation, replyTo }: PendingOperation): string | undefined =>
  typeof replyTo === 'string' ? `${replyTo} ${operation.requestId}` : undefined;

function identitiesIn(entry: Entry): ReadonlySet<string> {
  const { sessions, commands } = decodeCommandBatch(entry.data);
  return new Set(commands.map((command) => identityOf(sessions[command.session - 1]?.clientId ?? '', command)));
}

/** The writes in a group's unapplied entries of other leaderships. Each entry is decoded once. */
export class InheritedWrites {
  private readonly known = new Map<Group, ReadonlyMap<Entry, ReadonlySet<string>>>();

  of(group: Group): readonly ReadonlySet<string>[] {
    const { raft, leaderTerm } = group;
    const before = this.known.get(group);
    const now = new Map<Entry, ReadonlySet<string>>();
    for (const entry of raft.isRestoring ? [] : raft.unapplied) {
      if (entry.term !== leaderTerm && entry.type === EntryType.Normal)
        now.set(entry, before?.get(entry) ?? identitiesIn(entry));
    }
    if (now.size > 0) this.known.set(group, now);
    return [...now.values()];
  }

  /** Frees what is known of the groups that have applied those entries since. */
  prune(): void {
    if (this.known.size === 0) return;
    for (const [group, entries] of this.known) {
      const { raft, isRemoved } = group;
      if (isRemoved || raft.isRestoring || !entries.has(raft.unapplied[0] as Entry)) this.known.delete(group);
    }
  }
}

/** Checks the writes that are refused at one time. It walks the group's writes once, because there may be thousands. */
export class DuplicateCheck {
  private readonly attempts = new Set<string | undefined>();
  private readonly identities = new Set<string>();

  constructor(
    group: Group,
    refused: readonly PendingOperation[],
    private readonly inherited: readonly ReadonlySet<string>[],
  ) {
    const sequences = new Set(refused.map(({ operation }) => operation.sequence));
    const note = (pending: PendingOperation): void => {
      if (!sequences.has(pending.operation.sequence)) return;
      this.attempts.add(attemptOf(pending));
      this.identities.add(identityOf(ownerOf(pending), pending.operation));
    };
    group.builder.forEach(note);
    for (const { operations } of group.proposals) operations.forEach(note);
    for (const { pending } of group.lockedWrites) note(pending);
    this.attempts.delete(undefined);
  }

  /** Whether the same message was delivered twice, so that the response to the other copy serves both. */
  sharesResponse(pending: PendingOperation): boolean {
    return this.attempts.has(attemptOf(pending));
  }

  /** Whether a write with the same sequence number or request id is under way, from any sender. */
  hasCopy(pending: PendingOperation): boolean {
    if (pending.operation.sequence === 0) return false;
    const identity = identityOf(ownerOf(pending), pending.operation);
    return this.identities.has(identity) || this.inherited.some((identities) => identities.has(identity));
  }
}
