/**
 * The operations by which a mirror writes its ordered bucket. They are part of the transaction that records its progress,
 * and are applied in their order, so one key may occur several times.
 *
 *   Replay   value = one version, as in the operation of that name
 *   Trim     value = below:u48
 *   Restore  value = after:u48 upTo:u48 isLast:u8; it is the last operation, and its key names only the bucket
 */
import { OperationKind } from '../operations.js';
import type { TransactionOperation } from '../transactions.js';

/** The revisions that one step copies. The step is outdated unless the bucket's newest revision is `after`. */
export type CopiedRange = {
  readonly after: number;
  /** The bucket's newest revision after the step. */
  readonly upTo: number;
  /** From now on the bucket assigns its own revisions, above `upTo`. `after` is not checked. */
  readonly isLast: boolean;
};

export const revisionBytes = 6;
export const copiedRangeBytes = 2 * revisionBytes + 1;

export const isCopyOperation = ({ kind }: Pick<TransactionOperation, 'kind'>): boolean =>
  kind === OperationKind.Replay || kind === OperationKind.Trim || kind === OperationKind.Restore;

export function encodeRevision(revision: number): Buffer {
  const bytes = Buffer.alloc(revisionBytes);
  bytes.writeUIntBE(revision, 0, revisionBytes);
  return bytes;
}

export const decodeRevision = (bytes: Buffer, offset = 0): number => bytes.readUIntBE(offset, revisionBytes);

export const encodeCopiedRange = ({ after, upTo, isLast }: CopiedRange): Buffer =>
  Buffer.concat([encodeRevision(after), encodeRevision(upTo), Buffer.of(Number(isLast))]);

export const decodeCopiedRange = (bytes: Buffer): CopiedRange => ({
  after: decodeRevision(bytes),
  upTo: decodeRevision(bytes, revisionBytes),
  isLast: bytes[2 * revisionBytes] === 1,
});
