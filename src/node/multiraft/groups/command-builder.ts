/**
 * Batches the writes that one group receives in a turn into as few log entries as their size allows.
 *
 * Invariants:
 * 1. Commands keep their order of arrival.
 * 2. An entry exceeds `maxEntryBytes`, or `maxEntryOldBytes` of old values, only if a single command does.
 * 3. In a built entry, `commands[i]` comes from `operations[i]`.
 * 4. A command that names a predecessor is directly behind it, in the same entry.
 */
import { assert, mapKey, withItem } from '../../../base/index.js';
import {
  type Command,
  type CommandBatch,
  CommandKind,
  encodeCommandBatch,
  OperationKind,
  type SessionReference,
} from '../../../protocol/wire/index.js';
import { maxEntryOldBytes } from '../../../storage/state-machine/index.js';
import { type PendingOperation, writerOf } from './pending.js';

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
const withoutVersions: ReadonlySet<OperationKind> = new Set([
  OperationKind.Purge,
  OperationKind.GrantLease,
  OperationKind.Restore,
  OperationKind.RestorePage,
  OperationKind.FenceKey,
  OperationKind.LoggedGet,
  OperationKind.LoggedExists,
]);

type Building = {
  readonly batch: CommandBatch;
  /** The 1-based position of the last command's session in the batch, or 0 if there is none yet. */
  session: number;
  /** The position of each client's session. Created only for a second client, since most entries have one. */
  sessions: Map<string, number> | undefined;
  operations: PendingOperation[];
  bytes: number;
  /** The total size of the old values that the commands must read in full. */
  oldBytes: number;
};

export type BuiltEntry = {
  readonly data: Buffer;
  readonly batch: CommandBatch;
  readonly operations: readonly PendingOperation[];
};

/** Returns the 1-based position of the client's session in the entry, and adds the session if it is new. */
function sessionIn(building: Building, clientId: string, ackedBelow: number): number {
  const { sessions } = building.batch;
  const last = sessions[building.session - 1];
  const known = last?.clientId === clientId ? building.session : building.sessions?.get(clientId);
  if (known !== undefined) {
    building.session = known;
    const reference = sessions[known - 1];
    if (reference !== undefined && reference.ackedBelow < ackedBelow) reference.ackedBelow = ackedBelow;
    return known;
  }
  building.batch.sessions = withItem(sessions, { clientId, ackedBelow });
  building.session = building.batch.sessions.length;
  if (building.session === 1) return 1;
  building.sessions ??= new Map([[(sessions[0] as SessionReference).clientId, 1]]);
  building.sessions.set(clientId, building.session);
  return building.session;
}

function addCallOrder(command: Command, pending: PendingOperation, callSequence: number): void {
  const { writer, predecessor, clientId, sequence } = pending.operation;
  command.callSequence = callSequence;
  // Only the session of the writer itself implies the writer.
  if (writer || clientId.length > 0 || sequence === 0) command.writer = writerOf(pending);
  if (predecessor) command.predecessor = predecessor;
}

/** Whether the command only changes the old value that its predecessor has left in memory, and returns no copy of it. */
const reusesOldValue = ({ kind, maxOldValueBytes, bucketId, key }: Command, previous: Command): boolean =>
  kind !== CommandKind.Get && maxOldValueBytes === 0 && bucketId === previous.bucketId && key.equals(previous.key);

export class CommandBuilder {
  private building: Building[] = [];
  /** The size of the key's batch at the end of the last entry. A command without a predecessor starts one. */
  private readonly tail = { count: 0, bytes: 0, oldBytes: 0 };
  /** See `OldValues.bytesFor`. */
  oldBytesOf: ((command: Command) => number) | undefined;

  constructor(private readonly maxEntryBytes: number) {}

  get isEmpty(): boolean {
    return this.building.length === 0;
  }

  /** Visits the gathered writes. */
  forEach(visit: (pending: PendingOperation) => void): void {
    for (const { operations } of this.building) operations.forEach(visit);
  }

  /**
   * `nowMs` is the leader's wall clock, which all replicas use when they apply the command. `maxValueBytes` limits the
   * size of an append's result, or of a logged read in a session. `maxVersions` limits the number of versions kept.
   * `fullBuckets` lists the buckets to which the command may add nothing. Returns false, and adds nothing, if it cannot
   * follow its predecessor.
   */
  add(
    pending: PendingOperation,
    batch: SessionReference,
    nowMs: number,
    maxValueBytes: number,
    maxVersions = 0,
    fullBuckets?: Buffer,
  ): boolean {
    const { operation } = pending;
    const kind = commandKindOf(operation.kind);
    assert(kind !== undefined, 'only writes become commands');
    const isItsOwn = operation.clientId.length > 0;
    const clientId = isItsOwn ? mapKey(operation.clientId) : batch.clientId;
    const ackedBelow = isItsOwn ? 0 : batch.ackedBelow;
    const { key, value, expectedValue, lease, stamp, callSequence } = operation;
    const optionalBytes = (lease?.length ?? 0) + (stamp?.length ?? 0) + (callSequence ? callOrderBytes : 0);
    const bytes = key.length + value.length + expectedValue.length + optionalBytes + commandOverheadBytes;
    const command: Command = {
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
      maxVersions: withoutVersions.has(operation.kind) ? 0 : maxVersions,
      versionsTtlMs: 0,
    };
    if (lease !== undefined) command.lease = lease;
    if (stamp !== undefined) command.stamp = stamp;
    if (operation.keepsTtl === true) command.keepsTtl = true;
    if (fullBuckets !== undefined) command.fullBuckets = fullBuckets;
    if (kind === CommandKind.Get && !isItsOwn) command.maxValueBytes = maxValueBytes;
    if (callSequence) addCallOrder(command, pending, callSequence);
    const current = this.reserve(command, bytes, nowMs);
    if (current === undefined) return false;
    if (operation.sequence > 0) command.session = sessionIn(current, clientId, ackedBelow);
    if (operation.ttlMs > 0) command.expiresAtMs = current.batch.timeStampMs + operation.ttlMs;
    current.batch.commands = withItem(current.batch.commands, command);
    current.operations = withItem(current.operations, pending);
    return true;
  }

  /** Finds the entry for a command, and counts the command's size there. */
  private reserve(command: Command, bytes: number, nowMs: number): Building | undefined {
    const { tail } = this;
    let current = this.building[this.building.length - 1];
    let isWeighed = false;
    if (command.predecessor === undefined) {
      tail.count = 0;
      tail.bytes = 0;
      tail.oldBytes = 0;
    } else {
      const previous = current?.batch.commands.at(-1);
      if (previous?.callSequence !== command.predecessor) return undefined;
      isWeighed = tail.oldBytes > 0 && reusesOldValue(command, previous);
    }
    const oldBytes = isWeighed ? 0 : (this.oldBytesOf?.(command) ?? 0);
    if (tail.count > 0 && !this.fits(tail.bytes + bytes, tail.oldBytes + oldBytes)) return undefined;
    if (current === undefined || !this.fits(current.bytes + bytes, current.oldBytes + oldBytes))
      current = this.startEntry(current, nowMs);
    current.bytes += bytes;
    current.oldBytes += oldBytes;
    tail.count++;
    tail.bytes += bytes;
    tail.oldBytes += oldBytes;
    return current;
  }

  private fits(bytes: number, oldBytes: number): boolean {
    return bytes <= this.maxEntryBytes && oldBytes <= maxEntryOldBytes;
  }

  /** Starts an entry, and moves the key's batch at the end of the full one into it. */
  private startEntry(full: Building | undefined, nowMs: number): Building {
    const { count, bytes, oldBytes } = this.tail;
    const batch: CommandBatch = { timeStampMs: nowMs, featureLevel: 0, sessions: [], commands: [] };
    const next: Building = { batch, session: 0, sessions: undefined, operations: [], bytes, oldBytes };
    this.building = withItem(this.building, next);
    if (full === undefined || count === 0) return next;
    // The expiry times of the moved commands count from this timestamp.
    batch.timeStampMs = full.batch.timeStampMs;
    batch.commands = full.batch.commands.splice(-count);
    next.operations = full.operations.splice(-count);
    for (const command of batch.commands) {
      const session = full.batch.sessions[command.session - 1];
      if (session !== undefined) command.session = sessionIn(next, session.clientId, session.ackedBelow);
    }
    return next;
  }

  /**
   * Stamps the commands with the current time, since they may have waited for the disk or for a backup's pause of
   * writes. Their TTLs count from now, so that none begins before its request.
   */
  restamp(nowMs: number): void {
    for (const { batch } of this.building) {
      const lateMs = nowMs - batch.timeStampMs;
      if (lateMs === 0) continue;
      batch.timeStampMs = nowMs;
      for (const command of batch.commands) if (command.expiresAtMs > 0) command.expiresAtMs += lateMs;
    }
  }

  /** Returns this turn's entries, stamped with the feature level whose rules apply to them, and empties the builder. */
  take(featureLevel = 0): readonly BuiltEntry[] {
    const built = this.building.map(({ batch, operations }) => {
      batch.featureLevel = featureLevel;
      return { data: encodeCommandBatch(batch), batch, operations };
    });
    this.building = [];
    return built;
  }
}
