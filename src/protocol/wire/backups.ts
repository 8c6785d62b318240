/**
 * How a backup has all shards as they were at one moment, as nodes and whoever takes the backup speak of it (docs/protocol.md, "Backups").
 * Every leader holds its writes; then each puts a barrier into its log, and goes on.
 */
import { emptyBytes, type NodeId, type ShardId } from '../../base/index.js';
import { decodeVersions, encodeVersions, type Version } from './versions.js';

/** In the log: this replica keeps a copy of the shard as it is after the entry. */
export type Barrier = {
  /** A name that nobody else gives: of all barriers of one moment. */
  readonly cut: string;
  readonly replicaId: number;
  /** Cuts that no backup will build on any more. Absent: none. */
  readonly over?: readonly string[];
};

export const encodeBarrier = (barrier: Barrier): Buffer => Buffer.from(JSON.stringify(barrier));
export const decodeBarrier = (bytes: Buffer): Barrier => JSON.parse(bytes.toString()) as Barrier;

/**
 * What a copy is told in, each a list of lines of JSON: transactions that had keys, or were decided; keys; keys of transactions that were
 * decided elsewhere, as these leave them; leases with the keys that hang on them; keys that may not be among the others any more.
 */
export const copyParts = ['transactions', 'keys', 'settled', 'leases', 'gone'] as const;
export type CopyPart = (typeof copyParts)[number];

/** A transaction that was decided for, by its attempt in base64, and which branch is carried out. */
export type DecidedAttempt = readonly [attempt: string, branch: number];

export type BackupRequest =
  /** Hold the writes of all shards that are led here, for so long at most. */
  | { readonly op: 'hold'; readonly cut: string; readonly forMs: number }
  /** Put the barriers into the logs of these shards, and let them all go on. A node that should keep the copy may be named. */
  | {
      readonly op: 'cut';
      readonly cut: string;
      readonly shards: readonly { readonly shardId: number; readonly term: number; readonly nodeId?: string }[];
      readonly over?: readonly string[];
    }
  /** What copies of this moment the node has. `base`: an earlier moment, which a backup is to build on. */
  | { readonly op: 'copies'; readonly cut: string; readonly base?: string }
  | {
      readonly op: 'copyPart';
      readonly cut: string;
      readonly shardId: number;
      readonly part: string;
      /** Where the last answer ended; absent: from the beginning. */
      readonly after?: string;
      /** Of those that have keys of the shard. */
      readonly decided?: readonly DecidedAttempt[];
      /** What was written after this revision alone; but all of the buckets in `whole`. */
      readonly since?: number;
      readonly whole?: readonly number[];
      /** Keys and leases of these alone; absent: of all that the shard holds. */
      readonly buckets?: readonly number[];
    }
  /** Keys of a leaderless bucket, merged from the copies of all nodes. Any node tells. */
  | { readonly op: 'mergedKeys'; readonly bucket: number; readonly after?: string }
  /** Nobody needs the copies any more. */
  | { readonly op: 'letGo'; readonly cut: string };

export type HeldShard = { readonly shardId: ShardId; readonly term: number };
/** Where the barrier stands in the log, and who keeps the copy. */
export type CutShard = HeldShard & { readonly index: number; readonly nodeId: NodeId };

export type CopyFacts = HeldShard & {
  readonly index: number;
  /** The greatest that the shard had given. */
  readonly revision: number;
  /** Of the shard, when the barrier was applied. */
  readonly timeMs: number;
  /** Past its last position on the ring; absent: it was never split. */
  readonly arcEnd?: number;
  /** About what its keys take; absent: not known. */
  readonly bytes?: number;
  /** The greatest that it had given at the `base` that was asked about. Absent: not all is known that has changed since. */
  readonly since?: number;
};

/** What stands before the lines. */
export type CopyPieceHead = {
  readonly records: number;
  /** Where the next one begins; absent: there is none. */
  readonly next?: string;
  /** Of merged keys: nodes that did not answer. Absent: all did. */
  readonly silent?: readonly string[];
  /** The lines are packed with gzip: they would not have fitted. */
  readonly isPacked?: boolean;
};

export type BackupAnswer =
  | { readonly held: readonly HeldShard[] }
  | { readonly cut: readonly CutShard[] }
  | { readonly copies: readonly CopyFacts[] }
  | { readonly piece: CopyPieceHead; readonly lines: Buffer }
  | { readonly done: true };

const lineEnd = 0x0a;

/** An answer with lines: its head as JSON, then they. */
export const encodeCopyPiece = (piece: CopyPieceHead, lines: Buffer): Buffer =>
  Buffer.concat([Buffer.from(`${JSON.stringify({ piece })}\n`), lines]);

/** undefined: it is another answer. */
export function decodeCopyPiece(
  payload: Buffer,
): { readonly piece: CopyPieceHead; readonly lines: Buffer } | undefined {
  const end = payload.indexOf(lineEnd);
  if (end < 0) return undefined;
  const { piece } = JSON.parse(payload.toString('utf8', 0, end)) as { readonly piece: CopyPieceHead };
  return { piece, lines: payload.subarray(end + 1) };
}

/** A key as a backup has it. */
export type RestoredKey = {
  readonly key: Buffer;
  /** With what it held last, the newest first. None: nothing becomes of the key. */
  readonly versions: readonly Version[];
  /** From here on its shard gives greater revisions than this one alone. */
  readonly floor: number;
  /** Milliseconds since 1970; 0: it stays. */
  readonly expiresAtMs: number;
  /** The name of a lease that is there. */
  readonly lease?: Buffer;
};

const expiryBytes = 6;

/** As the value of an operation, and of its command in the log; both have the floor as their revision. */
export function encodeRestored({ versions, expiresAtMs }: Pick<RestoredKey, 'versions' | 'expiresAtMs'>): Buffer {
  if (versions.length === 0) return emptyBytes;
  const expiry = Buffer.alloc(expiryBytes);
  expiry.writeUIntBE(expiresAtMs, 0, expiryBytes);
  return Buffer.concat([expiry, encodeVersions({ versions, more: false })]);
}

/** Of one with versions. Values are views. Throws BAD_REQUEST. */
export const decodeRestored = (value: Buffer): Pick<RestoredKey, 'versions' | 'expiresAtMs'> => ({
  expiresAtMs: value.readUIntBE(0, expiryBytes),
  versions: decodeVersions(value.subarray(expiryBytes)).versions,
});
