/**
 * Batches the writes that one group receives in a turn into as few log entries as their size allows.
 *
 * Invariants:
 * 1. Commands keep their order of arrival.
 * 2. An entry exceeds `maxEntryBytes`, or `maxEntryOldBytes` of old values, only if a single command does.
 * 3. In a built entry, `commands[i]` comes from `operations[i]`.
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
import type { PendingOperation } from './pending.js';

const commandOverheadBytes = 48;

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
} as const;

/** The command kind for an operation. Undefined for reads and unknown operations. */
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

export class CommandBuilder {
  private building: Building[] = [];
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
   * size of the resulting value, and `maxVersions` the number of versions kept. `fullBuckets` lists the buckets to
   * which the command may add nothing.
   */
  add(
    pending: PendingOperation,
    batch: SessionReference,
    nowMs: number,
    maxValueBytes: number,
    maxVersions = 0,
    fullBuckets?: Buffer,
  ): void {
    const { operation } = pending;
    const kind = commandKindOf(operation.kind);
    assert(kind !== undefined, 'only writes become commands');
    const isItsOwn = operation.clientId.length > 0;
    const clientId = isItsOwn ? mapKey(operation.clientId) : batch.clientId;
    const ackedBelow = isItsOwn ? 0 : batch.ackedBelow;
    const { key, value, expectedValue, lease, stamp } = operation;
    const optionalBytes = (lease?.length ?? 0) + (stamp?.length ?? 0);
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
    const oldBytes = this.oldBytesOf?.(command) ?? 0;
    let current = this.building[this.building.length - 1];
    if (
      current === undefined ||
      current.bytes + bytes > this.maxEntryBytes ||
      current.oldBytes + oldBytes > maxEntryOldBytes
    ) {
      current = {
        batch: { timeStampMs: nowMs, featureLevel: 0, sessions: [], commands: [] },
        session: 0,
        sessions: undefined,
        operations: [],
        bytes: 0,
        oldBytes: 0,
      };
      this.building = withItem(this.building, current);
    }
    if (operation.sequence > 0) command.session = sessionIn(current, clientId, ackedBelow);
    if (operation.ttlMs > 0) command.expiresAtMs = current.batch.timeStampMs + operation.ttlMs;
    current.batch.commands = withItem(current.batch.commands, command);
    current.operations = withItem(current.operations, pending);
    current.bytes += bytes;
    current.oldBytes += oldBytes;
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
