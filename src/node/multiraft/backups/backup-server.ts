/**
 * Serves the requests of a backup client: pause writes to the shards led here, append their barriers, and read this
 * node's checkpoints.
 */

import { isUtf8 } from 'node:buffer';
import { gzipSync } from 'node:zlib';
import { assertNever, emptyBytes, RingraftError, type ShardId } from '../../../base/index.js';
import {
  type BackupAnswer,
  type BackupRequest,
  type CheckpointPart,
  type CheckpointPieceHead,
  type ClusterMap,
  checkpointParts,
  encodeCheckpointChunk,
  type MapBucket,
  type MergeKind,
} from '../../../protocol/wire/index.js';
import { isLeaderless, type LeaderlessService, memberExpiries, readViewOf } from '../../leaderless/index.js';
import type { HostContext } from '../context.js';
import { WriteBarrier } from './write-barrier.js';

const maxChunkBytes = 256 * 1024;
/** The space reserved for the header of a response chunk. */
const chunkHeaderBytes = 8 * 1024;

type CheckpointPartRequest = Extract<BackupRequest, { readonly op: 'copyPart' }>;

export type BackupServerDeps = HostContext & {
  /** Returns undefined until leaderless storage has started on this node. */
  readonly leaderless: () => LeaderlessService | undefined;
};

export class BackupServer {
  private readonly writeBarrier: WriteBarrier;

  constructor(private readonly deps: BackupServerDeps) {
    const { groups, store, localMap } = deps;
    this.writeBarrier = new WriteBarrier(deps);
    store.checkpoints.localReplicaId = (shardId) => groups.get(shardId)?.replicaId;
    this.onMap(localMap.current);
  }

  get counters(): Readonly<Record<string, number>> {
    return this.writeBarrier.counters;
  }

  onMap({ settings }: ClusterMap): void {
    this.deps.store.checkpoints.setRate(settings.snapshotBytesPerSecond);
  }

  async respond(request: BackupRequest): Promise<BackupAnswer> {
    const { checkpoints } = this.deps.store;
    switch (request.op) {
      case 'hold':
        return { held: this.writeBarrier.hold(request.cut, request.forMs) };
      case 'cut':
        return { cut: this.writeBarrier.appendBarriers(request) };
      case 'copies':
        return { copies: await checkpoints.metadataOf(request.cut, request.base) };
      case 'copyPart':
        return this.readCheckpointChunk(request);
      case 'mergedKeys':
        return this.readMergedKeys(request);
      case 'letGo':
        checkpoints.release(request.cut);
        return { done: true };
      default:
        return assertNever(request, 'request of a backup');
    }
  }

  /** The target size of a response chunk. */
  private get targetChunkBytes(): number {
    return Math.min(maxChunkBytes, (this.deps.bus.maxPayloadBytes - chunkHeaderBytes) / 2);
  }

  private async readCheckpointChunk({
    cut,
    shardId,
    part,
    after,
    decided = [],
    since,
    whole = [],
    buckets,
  }: CheckpointPartRequest): Promise<BackupAnswer> {
    const { store } = this.deps;
    const query = { part: parseCheckpointPart(part), after, decided, since, whole, buckets };
    const chunk = await store.checkpoints.read(cut, shardId as ShardId, query, this.targetChunkBytes);
    if (chunk === undefined) {
      throw new RingraftError(
        'NOT_FOUND',
        `the checkpoint of shard ${shardId} for this backup is not, or no longer, on this node; start the backup again`,
      );
    }
    const { records, next } = chunk;
    return this.chunkResponse(chunk.lines, { records, ...(next === undefined ? {} : { next }) });
  }

  private async readMergedKeys(request: Extract<BackupRequest, { readonly op: 'mergedKeys' }>): Promise<BackupAnswer> {
    const { leaderless, localMap } = this.deps;
    const bucket = localMap.bucket(request.bucket as MapBucket['id']);
    const { lines, next, silent } = await readMergedLines(
      leaderless(),
      bucket,
      request,
      this.deps.clock.wallMs(),
      this.targetChunkBytes,
    );
    return this.chunkResponse(Buffer.from(lines.map((line) => `${line}\n`).join('')), {
      records: lines.length,
      ...(next === undefined ? {} : { next }),
      ...(silent.length === 0 ? {} : { silent }),
    });
  }

  private chunkResponse(lines: Buffer, header: CheckpointPieceHead): BackupAnswer {
    const { bus } = this.deps;
    // The header holds the last key, which can be longer than the usual reserve.
    const maxBytes = bus.maxPayloadBytes - encodeCheckpointChunk({ ...header, isPacked: true }, emptyBytes).length;
    if (lines.length <= maxBytes) return { piece: header, lines };
    // A single long record may not fit, because binary data grows by a third as base64 in JSON. If compression does not
    // make up for that, the chunk is sent in parts.
    return { piece: { ...header, isPacked: true }, lines: gzipSync(lines) };
  }
}

function parseCheckpointPart(name: string): CheckpointPart {
  const part = checkpointParts.find((candidate) => candidate === name);
  if (part !== undefined) return part;
  throw new RingraftError(
    'BAD_REQUEST',
    `unknown checkpoint part ${JSON.stringify(name)}; it must be one of ${checkpointParts.join(', ')}`,
  );
}

type MergedKeysRequest = Extract<BackupRequest, { readonly op: 'mergedKeys' }>;

const bytesField = (name: string, bytes: Buffer): object =>
  isUtf8(bytes) ? { [name]: bytes.toString() } : { [`${name}B64`]: bytes.toString('base64') };

type MergedLines = {
  readonly lines: readonly string[];
  readonly next: string | undefined;
  readonly silent: readonly string[];
};

/**
 * Produces the backup lines for the keys of a leaderless bucket, merged from the replicas on all nodes. Returns about
 * `maxBytes` of lines, and at least one key. The keys gathered from all nodes may exceed one message.
 */
async function readMergedLines(
  leaderless: LeaderlessService | undefined,
  bucket: MapBucket | undefined,
  { after = '' }: MergedKeysRequest,
  nowMs: number,
  maxBytes: number,
): Promise<MergedLines> {
  if (leaderless === undefined || bucket === undefined || !isLeaderless(bucket)) {
    throw new RingraftError('NOT_FOUND', 'leaderless bucket not found on this node');
  }
  const { keys, resumeAfter, silentNodes } = await leaderless.backupReader.readPage(
    bucket.id,
    Buffer.from(after, 'base64'),
  );
  const lines: string[] = [];
  let bytes = 0;
  let lastIncludedKey: Buffer | undefined;
  for (const { key, object } of keys) {
    const { found, value, values, expiresAtMs } = readViewOf(object, bucket.merging.kind as MergeKind, '', nowMs);
    if (!found) continue;
    // A set also has several `values`, its members. They are not siblings, and `value` already contains them.
    const hasSiblings = bucket.merging.kind === 'siblings' && values.length > 1;
    const expiries = memberExpiries(object, bucket.merging.kind as MergeKind, nowMs);
    const line = JSON.stringify({
      bucket: bucket.id,
      ...bytesField('key', key),
      ...bytesField('value', value),
      ...(hasSiblings ? { siblings: values.map((sibling) => bytesField('value', sibling)) } : {}),
      ...(expiresAtMs > 0 ? { expiresAtMs } : {}),
      // An expiry time that all members share is written once, as that of the key.
      [typeof expiries === 'number' ? 'expiresAtMs' : 'memberExpiries']: expiries,
    });
    bytes += line.length + 1;
    if (lastIncludedKey !== undefined && bytes > maxBytes)
      return { lines, next: lastIncludedKey.toString('base64'), silent: silentNodes };
    lastIncludedKey = key;
    lines.push(line);
  }
  return { lines, next: resumeAfter?.toString('base64'), silent: silentNodes };
}
