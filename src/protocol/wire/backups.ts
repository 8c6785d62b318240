/**
 * The messages of a point-in-time consistent backup across all shards (docs/internals/protocol.md, "Backups"). Every
 * leader pauses its writes; then each appends a write barrier to its log and resumes. A "cut" is that point in time,
 * and a "copy" is a replica's checkpoint at the barrier. admin-requests.ts has the requests.
 */
import { emptyBytes, type NodeId, type ShardId } from '../../base/index.js';
import { decodeVersions, encodeVersions, type Version } from './buckets/versions.js';

/** A log record that makes the named replica keep a checkpoint of the shard as of this entry. */
export type Barrier = {
  /** The unique name of the backup's point in time (the "cut"), shared by the barriers of all shards. */
  readonly cut: string;
  readonly replicaId: number;
  /** The names of earlier cuts that no incremental backup will use as its base any more. Absent: none. */
  readonly over?: readonly string[];
};

export const encodeBarrier = (barrier: Barrier): Buffer => Buffer.from(JSON.stringify(barrier));
export const decodeBarrier = (bytes: Buffer): Barrier => JSON.parse(bytes.toString()) as Barrier;

/**
 * The parts in which a checkpoint is read, each as JSON lines:
 * - `transactions`: transactions that held locks or were decided.
 * - `keys`: the keys.
 * - `settled`: keys locked by transactions that another shard decided, with the decision applied.
 * - `leases`: leases and their attached keys.
 * - `gone`: keys that may no longer be in the other parts.
 */
export const checkpointParts = ['transactions', 'keys', 'settled', 'leases', 'gone'] as const;
export type CheckpointPart = (typeof checkpointParts)[number];

/** A committed transaction: its attempt id in base64, and the branch that is executed. */
export type DecidedAttempt = readonly [attempt: string, branch: number];

export type HeldShard = { readonly shardId: ShardId; readonly term: number };
/** The log index of a shard's barrier, and the node that keeps the checkpoint. */
export type CutShard = HeldShard & { readonly index: number; readonly nodeId: NodeId };

export type CheckpointFacts = HeldShard & {
  readonly index: number;
  /** The highest revision that the shard had assigned. */
  readonly revision: number;
  /** The shard's log time when the barrier was applied. */
  readonly timeMs: number;
  /** The exclusive end of the shard's arc on the ring; absent: the shard was never split. */
  readonly arcEnd?: number;
  /** The approximate size of the shard's keys; absent: unknown. */
  readonly bytes?: number;
  /** The shard's highest revision at the requested `base`. Absent: the changes since then are not fully known. */
  readonly since?: number;
};

/** The header that precedes the JSON lines of one piece of a checkpoint. */
export type CheckpointPieceHead = {
  readonly records: number;
  /** Where the next piece begins; absent: this is the last piece. */
  readonly next?: string;
  /** For `mergedKeys`, the nodes that did not respond. Absent: all responded. */
  readonly silent?: readonly string[];
  /** The lines are compressed with gzip, because they would not have fitted otherwise. */
  readonly isPacked?: boolean;
};

export type BackupAnswer =
  | { readonly held: readonly HeldShard[] }
  | { readonly cut: readonly CutShard[] }
  | { readonly copies: readonly CheckpointFacts[] }
  | { readonly piece: CheckpointPieceHead; readonly lines: Buffer }
  | { readonly done: true };

const lineFeed = 0x0a;

/** Encodes a response with lines: the header as one line of JSON, then the lines. */
export const encodeCheckpointChunk = (header: CheckpointPieceHead, lines: Buffer): Buffer =>
  Buffer.concat([Buffer.from(`${JSON.stringify({ piece: header })}\n`), lines]);

/** Returns undefined if the payload is another kind of response. */
export function decodeCheckpointChunk(
  payload: Buffer,
): { readonly piece: CheckpointPieceHead; readonly lines: Buffer } | undefined {
  const headerEnd = payload.indexOf(lineFeed);
  if (headerEnd < 0) return undefined;
  const { piece } = JSON.parse(payload.toString('utf8', 0, headerEnd)) as { readonly piece: CheckpointPieceHead };
  return { piece, lines: payload.subarray(headerEnd + 1) };
}

/** A key as it is stored in a backup. */
export type RestoredKey = {
  readonly key: Buffer;
  /** The key's versions, newest first, including its last value. Empty: the key is left untouched. */
  readonly versions: readonly Version[];
  /** After the restore, the key's shard assigns only revisions above this one. */
  readonly floor: number;
  /** Milliseconds since 1970; 0: the key never expires. */
  readonly expiresAtMs: number;
  /** The name of an existing lease that the key is attached to. */
  readonly lease?: Buffer;
};

const expiryBytes = 6;

/**
 * Encodes the value of a `Restore` operation and of its log command. Both carry `RestoredKey.floor` in
 * `expectedRevision`.
 */
export function encodeRestoredKey({ versions, expiresAtMs }: Pick<RestoredKey, 'versions' | 'expiresAtMs'>): Buffer {
  if (versions.length === 0) return emptyBytes;
  const expiry = Buffer.alloc(expiryBytes);
  expiry.writeUIntBE(expiresAtMs, 0, expiryBytes);
  return Buffer.concat([expiry, encodeVersions({ versions, more: false })]);
}

/** Decodes a value that has at least one version. Values are views of the input. Throws BAD_REQUEST. */
export const decodeRestoredKey = (value: Buffer): Pick<RestoredKey, 'versions' | 'expiresAtMs'> => ({
  expiresAtMs: value.readUIntBE(0, expiryBytes),
  versions: decodeVersions(value.subarray(expiryBytes)).versions,
});
