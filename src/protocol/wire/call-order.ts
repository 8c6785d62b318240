/** What a shard needs to keep one client's calls on a key in order (docs/internals/protocol.md, "Call order"). */
import { createHash } from 'node:crypto';
import { OperationKind } from './operations.js';

/** Result codes that only operations with a `callSequence` get. They never reach an application. */
export const OrderRefusal = {
  /** The predecessor was not decided, or the log entry is full. Nothing was done or recorded: send it again. */
  OutOfOrder: 102,
  /** The writer has fenced this call. Nothing was recorded, and no copy of it takes effect from now on. */
  Fenced: 103,
  /** The shard cannot remember what a logged read finds. Read the key alone, and then send the rest of the batch. */
  ReadTooLarge: 104,
} as const;

export const isOrderRefusal = (code: number): boolean =>
  code >= OrderRefusal.OutOfOrder && code <= OrderRefusal.ReadTooLarge;

export const isLoggedRead = (kind: OperationKind): boolean =>
  kind === OperationKind.LoggedGet || kind === OperationKind.LoggedExists;

/** The largest value of a logged read in a session. Sessions are in memory, whereas request ids are on disk. */
export const maxSessionReadBytes = 4096;
/**
 * While the sessions of a shard hold this many bytes of values, its leader permits only logged reads of tiny values.
 * A client that has left never acknowledges its last results, so they stay until its session expires.
 */
export const maxSessionValueBytes = 8 * 1024 * 1024;
const maxTinyReadBytes = 32;

/** The largest value of a logged read in a session, given the size of the values that the shard's sessions hold. */
export const maxLoggedReadBytes = (storedBytes: number): number =>
  storedBytes < maxSessionValueBytes ? maxSessionReadBytes : maxTinyReadBytes;

/** The `expectedValue` of a logged get whose client has the value already, so that the shard need not remember it. */
export const digestOfValue = (value: Buffer): Buffer => createHash('sha256').update(value).digest();

const writerIdBytes = 6;

/** The writer of a session's calls that name none. `clientId` is a latin1 string. */
export function writerIdOfClient(clientId: string): number {
  let writerId = 0;
  for (let index = 0; index < writerIdBytes; index++) writerId = 256 * writerId + clientId.charCodeAt(index);
  return writerId;
}
