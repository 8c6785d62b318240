/**
 * Batches the writes that one group receives in a turn into as few log entries as their size allows.
 *
 * Invariants:
 * 1. Commands keep their order of arrival.
 * 2. An entry exceeds `maxEntryBytes`, or `maxOldValueBytesPerEntry` of old values, only if a single command does.
 * 3. In a built entry, `commands[i]` comes from `operations[i]`.
 * 4. A command that names a predecessor is directly behind it, in the same entry.
 */
import { assert, bytesToMapKey, pushOrCreate } from '../../../base/index.js';
import {
  type CommandBatch,
  CommandKind,
  copyWriteFlags,
  encodeCommandBatch,
  hasRequestRecord,
  type LogCommand,
  OperationKind,
  type SessionReference,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import { maxOldValueBytesPerEntry } from '../../../storage/state-machine/index.js';
import { type PendingNodeOperation, writerOf } from './pending.js';

const commandOverheadBytes = 48;
const callOrderBytes = 16;

const commandKinds = {
  [OperationKind.Put]: CommandKind.Put,
  [OperationKind.Delete]: CommandKind.Delete,
  [OperationKind.Increment]: CommandKind.Increment,
  [OperationKind.Append]: CommandKind.Append,
  [OperationKind.Touch]: CommandKind.Touch,
  [OperationKind.Purge]: CommandKind.Purge,
  [OperationKind.GrantLease]: CommandKind.GrantLease,
  [OperationKind.Transaction]: CommandKind.Transaction,
  [OperationKind.Restore]: CommandKind.Restore,
  [OperationKind.Refuse]: CommandKind.Refuse,
  [OperationKind.Trim]: CommandKind.Trim,
  [OperationKind.Replay]: CommandKind.Replay,
  [OperationKind.PutPage]: CommandKind.PutPage,
  [OperationKind.RestorePage]: CommandKind.RestorePage,
  [OperationKind.Fence]: CommandKind.Fence,
  [OperationKind.FenceKey]: CommandKind.FenceKey,
  [OperationKind.LoggedGet]: CommandKind.Get,
  [OperationKind.LoggedExists]: CommandKind.Exists,
} as const;

/** The command kind for an operation. Undefined for one that does not go through the log. */
export const commandKindOf = (kind: OperationKind): CommandKind | undefined =>
  commandKinds[kind as keyof typeof commandKinds];

/**
 * The operations that add no version history: a purge leaves nothing, a lease has no value, and a restore brings its
 * own versions.
 */
const unversionedKinds: ReadonlySet<OperationKind> = new Set([
  OperationKind.Purge,
  OperationKind.GrantLease,
  OperationKind.Restore,
  OperationKind.RestorePage,
  OperationKind.FenceKey,
  OperationKind.LoggedGet,
  OperationKind.LoggedExists,
]);

type EntryDraft = {
  readonly batch: CommandBatch;
  /** The 1-based position of the last command's session in the batch, or 0 if there is none yet. */
  lastSessionPosition: number;
  /** The position of each client's session. Created only for a second client, since most entries have one. */
  sessions: Map<string, number> | undefined;
  operations: PendingNodeOperation[];
  bytes: number;
  /** The total size of the old values that the commands must read in full. */
  oldValueBytes: number;
};

export type BuiltEntry = {
  readonly data: Buffer;
  readonly batch: CommandBatch;
  readonly operations: readonly PendingNodeOperation[];
};

/** Returns the 1-based position of the client's session in the entry, and adds the session if it is new. */
function findOrAddSession(draft: EntryDraft, clientId: string, ackedBelow: number): number {
  const { sessions } = draft.batch;
  const lastSession = sessions[draft.lastSessionPosition - 1];
  const knownPosition = lastSession?.clientId === clientId ? draft.lastSessionPosition : draft.sessions?.get(clientId);
  if (knownPosition !== undefined) {
    draft.lastSessionPosition = knownPosition;
    const reference = sessions[knownPosition - 1];
    if (reference !== undefined && reference.ackedBelow < ackedBelow) reference.ackedBelow = ackedBelow;
    return knownPosition;
  }
  draft.batch.sessions = pushOrCreate(sessions, { clientId, ackedBelow });
  draft.lastSessionPosition = draft.batch.sessions.length;
  if (draft.lastSessionPosition === 1) return 1;
  draft.sessions ??= new Map([[(sessions[0] as SessionReference).clientId, 1]]);
  draft.sessions.set(clientId, draft.lastSessionPosition);
  return draft.lastSessionPosition;
}

/** A Decide step may have a second session: the application's, which remembers the outcome of all its attempts. */
function addSessionOfStep(draft: EntryDraft, { transactionStep: step }: PendingNodeOperation): void {
  if (step?.requestAckedBelow) findOrAddSession(draft, bytesToMapKey(step.requestClient), step.requestAckedBelow);
}

function addCallOrder(command: LogCommand, pendingOp: PendingNodeOperation, callSequence: number): void {
  const { writer, predecessor, clientId, sequence } = pendingOp.operation;
  command.callSequence = callSequence;
  // Only the session of the writer itself implies the writer.
  if (writer || clientId.length > 0 || sequence === 0) command.writer = writerOf(pendingOp);
  if (predecessor) command.predecessor = predecessor;
}

/** Whether the command only changes the old value that its predecessor has left in memory, and returns no copy of it. */
const reusesOldValue = ({ kind, maxOldValueBytes, bucketId, key }: LogCommand, previous: LogCommand): boolean =>
  kind !== CommandKind.Get && maxOldValueBytes === 0 && bucketId === previous.bucketId && key.equals(previous.key);

export class CommandBuilder {
  private drafts: EntryDraft[] = [];
  /** The size of the key's batch at the end of the last entry. A command without a predecessor starts one. */
  private readonly trailingKeyBatch = { count: 0, bytes: 0, oldValueBytes: 0 };
  /** See `OldValueBudget.estimateBytes`. */
  oldValueBytesOf: ((command: LogCommand, step: TransactionStep | undefined) => number) | undefined;

  constructor(private readonly maxEntryBytes: number) {}

  get isEmpty(): boolean {
    return this.drafts.length === 0;
  }

  /** Visits the gathered writes. */
  forEach(visit: (pendingOp: PendingNodeOperation) => void): void {
    for (const { operations } of this.drafts) operations.forEach(visit);
  }

  /**
   * `nowMs` is the leader's wall clock, which all replicas use when they apply the command. `maxValueBytes` limits the
   * size of an append's result, or of a logged read in a session. `maxVersions` limits the number of versions kept.
   * `fullBuckets` lists the buckets to which the command may add nothing. Returns false, and adds nothing, if it cannot
   * follow its predecessor.
   */
  add(
    pendingOp: PendingNodeOperation,
    session: SessionReference,
    nowMs: number,
    maxValueBytes: number,
    maxVersions = 0,
    fullBuckets?: Buffer,
  ): boolean {
    const { operation } = pendingOp;
    const kind = commandKindOf(operation.kind);
    assert(kind !== undefined, 'only writes become commands');
    const hasOwnClientId = operation.clientId.length > 0;
    const clientId = hasOwnClientId ? bytesToMapKey(operation.clientId) : session.clientId;
    const ackedBelow = hasOwnClientId ? (operation.ackedBelow ?? 0) : session.ackedBelow;
    const { key, value, expectedValue, lease, stamp, callSequence } = operation;
    const optionalBytes = (lease?.length ?? 0) + (stamp?.length ?? 0) + (callSequence ? callOrderBytes : 0);
    const bytes = key.length + value.length + expectedValue.length + optionalBytes + commandOverheadBytes;
    const command: LogCommand = {
      kind,
      bucketId: operation.bucketId,
      key: operation.key,
      value: operation.value,
      condition: operation.condition,
      expectedRevision: operation.expectedRevision,
      expectedValue: operation.expectedValue,
      expiresAtMs: 0,
      session: 0,
      sequence: operation.sequence,
      maxValueBytes: operation.kind === OperationKind.Append ? maxValueBytes : 0,
      maxOldValueBytes: operation.maxOldValueBytes,
      maxVersions: unversionedKinds.has(operation.kind) ? 0 : maxVersions,
      versionsTtlMs: 0,
    };
    if (lease !== undefined) command.lease = lease;
    if (stamp !== undefined) command.stamp = stamp;
    copyWriteFlags(operation, command);
    if (fullBuckets !== undefined) command.fullBuckets = fullBuckets;
    if (kind === CommandKind.Get && !hasRequestRecord(operation)) command.maxValueBytes = maxValueBytes;
    if (callSequence) addCallOrder(command, pendingOp, callSequence);
    const draft = this.reserveEntrySpace(command, pendingOp.transactionStep, bytes, nowMs);
    if (draft === undefined) return false;
    addSessionOfStep(draft, pendingOp);
    if (operation.sequence > 0) command.session = findOrAddSession(draft, clientId, ackedBelow);
    if (operation.ttlMs > 0) command.expiresAtMs = draft.batch.timeStampMs + operation.ttlMs;
    draft.batch.commands = pushOrCreate(draft.batch.commands, command);
    draft.operations = pushOrCreate(draft.operations, pendingOp);
    return true;
  }

  /** Finds the entry for a command, and counts the command's size there. */
  private reserveEntrySpace(
    command: LogCommand,
    step: TransactionStep | undefined,
    bytes: number,
    nowMs: number,
  ): EntryDraft | undefined {
    const { trailingKeyBatch } = this;
    let draft = this.drafts[this.drafts.length - 1];
    let isOldValueCounted = false;
    if (command.predecessor === undefined) {
      trailingKeyBatch.count = 0;
      trailingKeyBatch.bytes = 0;
      trailingKeyBatch.oldValueBytes = 0;
    } else {
      const previous = draft?.batch.commands.at(-1);
      if (previous?.callSequence !== command.predecessor) return undefined;
      isOldValueCounted = trailingKeyBatch.oldValueBytes > 0 && reusesOldValue(command, previous);
    }
    const oldValueBytes = isOldValueCounted ? 0 : (this.oldValueBytesOf?.(command, step) ?? 0);
    if (
      trailingKeyBatch.count > 0 &&
      !this.fits(trailingKeyBatch.bytes + bytes, trailingKeyBatch.oldValueBytes + oldValueBytes)
    )
      return undefined;
    if (draft === undefined || !this.fits(draft.bytes + bytes, draft.oldValueBytes + oldValueBytes))
      draft = this.startEntry(draft, nowMs);
    draft.bytes += bytes;
    draft.oldValueBytes += oldValueBytes;
    trailingKeyBatch.count++;
    trailingKeyBatch.bytes += bytes;
    trailingKeyBatch.oldValueBytes += oldValueBytes;
    return draft;
  }

  private fits(bytes: number, oldValueBytes: number): boolean {
    return bytes <= this.maxEntryBytes && oldValueBytes <= maxOldValueBytesPerEntry;
  }

  /** Starts an entry, and moves the key's batch at the end of the full one into it. */
  private startEntry(fullDraft: EntryDraft | undefined, nowMs: number): EntryDraft {
    const { count, bytes, oldValueBytes } = this.trailingKeyBatch;
    const batch: CommandBatch = { timeStampMs: nowMs, featureLevel: 0, sessions: [], commands: [] };
    const nextDraft: EntryDraft = {
      batch,
      lastSessionPosition: 0,
      sessions: undefined,
      operations: [],
      bytes,
      oldValueBytes,
    };
    this.drafts = pushOrCreate(this.drafts, nextDraft);
    if (fullDraft === undefined || count === 0) return nextDraft;
    // The expiry times of the moved commands count from this timestamp.
    batch.timeStampMs = fullDraft.batch.timeStampMs;
    batch.commands = fullDraft.batch.commands.splice(-count);
    nextDraft.operations = fullDraft.operations.splice(-count);
    for (const pendingOp of nextDraft.operations) addSessionOfStep(nextDraft, pendingOp);
    for (const command of batch.commands) {
      const session = fullDraft.batch.sessions[command.session - 1];
      if (session !== undefined) command.session = findOrAddSession(nextDraft, session.clientId, session.ackedBelow);
    }
    return nextDraft;
  }

  /**
   * Stamps the commands with the current time, since they may have waited for the disk or for a backup's pause of
   * writes. Their TTLs count from now, so that none begins before its request.
   */
  restamp(nowMs: number): void {
    for (const { batch } of this.drafts) {
      const delayMs = nowMs - batch.timeStampMs;
      if (delayMs === 0) continue;
      batch.timeStampMs = nowMs;
      for (const command of batch.commands) if (command.expiresAtMs > 0) command.expiresAtMs += delayMs;
    }
  }

  /** Returns this turn's entries, stamped with the feature level whose rules apply to them, and empties the builder. */
  takeEntries(featureLevel = 0): readonly BuiltEntry[] {
    const entries = this.drafts.map(({ batch, operations }) => {
      assert(batch.commands.length === operations.length, 'each command comes from one operation');
      assert(batch.commands[0]?.predecessor === undefined, 'a command is in the same entry as its predecessor');
      batch.featureLevel = featureLevel;
      return { data: encodeCommandBatch(batch), batch, operations };
    });
    this.drafts = [];
    return entries;
  }
}
