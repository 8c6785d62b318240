/** Commands that a node proposes itself, without a client request. */
import { type BucketId, emptyBytes } from '../../base/index.js';
import { type CommandKind, ConditionKind, type LogCommand } from './operations.js';

/**
 * A command with no condition and no session. It is not deduplicated, so the proposer must tolerate it being applied
 * twice.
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
