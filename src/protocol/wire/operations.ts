/**
 * The operations that clients send to nodes, and the commands in the Raft log, which src/protocol/proto/kv.proto
 * declares. These objects are on the hot path, so each type has one shape, with all required fields always present.
 */
import { type BucketId, emptyBytes } from '../../base/index.js';
import {
  type CommandKind,
  ConditionKind,
  type LogCommand,
  type Operation,
  OperationKind,
  type ShardScanPage,
} from '../proto/index.js';

export {
  type CommandBatch,
  CommandKind,
  ConditionKind,
  ConsistencyLevel,
  type IndexQuery,
  type LogCommand,
  type Operation,
  type OperationBatch,
  OperationKind,
  type OperationResult,
  type ReadIndexRequest,
  type ReadIndexResponse,
  type ResultBatch,
  type ScanPair,
  type ScanRequest,
  type SessionReference,
  type ShardScanPage,
} from '../proto/index.js';

/**
 * Whether the operation addresses an existing lease. The shard's leader serves these, because it tracks lease expiry.
 * They are idempotent.
 */
export const isExistingLeaseOperation = (kind: OperationKind): boolean =>
  kind >= OperationKind.RenewLease && kind <= OperationKind.ShowLease;

/** Whether the operation is read-only. */
export const isReadKind = (kind: OperationKind): boolean =>
  kind === OperationKind.ShowLease ||
  kind === OperationKind.Get ||
  kind === OperationKind.Exists ||
  kind === OperationKind.Contains ||
  kind === OperationKind.History ||
  kind === OperationKind.Decision;

/** The maximum size of a previous value that a response can return. It leaves space for the rest of the message. */
export const maxReturnedValueBytes = (maxPayloadBytes: number): number => maxPayloadBytes - 1024;

/** Whether the shard keeps the operation's outcome in a request record, and not in a session. */
export const hasRequestRecord = ({ clientId, ackedBelow }: Operation): boolean => clientId.length > 0 && !ackedBelow;

/**
 * Why a node responds with BUSY for longer than a client should retry. `LeaseHeld`: a lease of the bucket that this one
 * replaced has not ended. `LocksHeld`: a forced recovery has suspended locks.
 */
export const RefusalReason = { LeaseHeld: 1, LocksHeld: 2 } as const;

/** A last page without pairs. `notLed` names the requested shards that this node did not scan. */
export const emptyScanPage = (notLed: number[]): ShardScanPage => ({
  code: 0,
  message: '',
  pairs: [],
  more: false,
  resumeAfter: emptyBytes,
  notLed,
  tellsExpiry: true,
});

/**
 * A command that a node proposes itself, without a client request. It has no condition and no session. It is not
 * deduplicated, so the proposer must tolerate it being applied twice.
 */
export const internalCommand = (
  kind: CommandKind,
  bucketId: BucketId,
  key: Buffer,
  {
    value = emptyBytes,
    expiresAtMs = 0,
    maxVersions = 0,
    versionsTtlMs = 0,
    expectedRevision = 0,
  }: Partial<Pick<LogCommand, 'value' | 'expiresAtMs' | 'maxVersions' | 'versionsTtlMs' | 'expectedRevision'>> = {},
): LogCommand => ({
  kind,
  bucketId,
  key,
  value,
  condition: ConditionKind.None,
  expectedRevision,
  expectedValue: emptyBytes,
  expiresAtMs,
  session: 0,
  sequence: 0,
  maxValueBytes: 0,
  maxOldValueBytes: 0,
  maxVersions,
  versionsTtlMs,
});
