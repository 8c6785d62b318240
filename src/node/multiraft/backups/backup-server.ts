/**
 * Serves the requests of a backup client: pause writes to the shards led here, append their barriers, and read this
 * node's checkpoints.
 */
import { gzipSync } from 'node:zlib';
import { assertNever, emptyBytes, levelFor, RingraftError, type ShardId, supports } from '../../../base/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import {
  type BackupAnswer,
  type BackupRequest,
  type CheckpointPart,
  type CheckpointPieceHead,
  type ClusterMap,
  copyParts,
  encodeCopyPiece,
  levelOf,
  type MapBucket,
  responseNeedsWords,
} from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { Leaderless } from '../../leaderless/index.js';
import { mergedLines } from './merged-keys.js';
import { WriteBarrier, type WriteBarrierParts } from './write-barrier.js';

const pieceBytes = 256 * 1024;
/** The space reserved for the header of a response chunk. */
const headBytes = 8 * 1024;

type CheckpointPartRequest = Extract<BackupRequest, { readonly op: 'copyPart' }>;

export type BackupServerParts = WriteBarrierParts & {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly store: Pick<StateMachine, 'copies'>;
  /** Returns undefined until leaderless storage has started on this node. */
  readonly leaderless: () => Leaderless | undefined;
};

export class BackupServer {
  private readonly holds: WriteBarrier;

  constructor(private readonly parts: BackupServerParts) {
    const { groups, store, maps } = parts;
    this.holds = new WriteBarrier(parts);
    store.copies.replicaHere = (shardId) => groups.get(shardId)?.replicaId;
    this.onMap(maps.current);
  }

  get counters(): Readonly<Record<string, number>> {
    return this.holds.counters;
  }

  onMap({ settings }: ClusterMap): void {
    this.parts.store.copies.setRate(settings.snapshotBytesPerSecond);
  }

  async answer(request: BackupRequest): Promise<BackupAnswer> {
    const { copies } = this.parts.store;
    switch (request.op) {
      case 'hold':
        this.checkLevel();
        return { held: this.holds.hold(request.cut, request.forMs) };
      case 'cut':
        return { cut: this.holds.cut(request) };
      case 'copies':
        return { copies: await copies.of(request.cut, request.base) };
      case 'copyPart':
        return this.piece(request);
      case 'mergedKeys':
        return this.merged(request);
      case 'letGo':
        copies.release(request.cut);
        return { done: true };
      default:
        return assertNever(request, 'request of a backup');
    }
  }

  private checkLevel(): void {
    const { current, featureLevel } = this.parts.maps;
    if (supports(featureLevel, 'backups')) return;
    const message = `backups require feature level ${levelFor('backups')}, but the cluster has ${levelOf(current)}; kvctl cluster status shows which nodes to upgrade`;
    throw new RingraftError('CONFIG', message);
  }

  /** The target size of a response chunk. */
  private get usualBytes(): number {
    return Math.min(pieceBytes, (this.parts.bus.maxPayloadBytes - headBytes) / 2);
  }

  private async piece({
    cut,
    shardId,
    part,
    after,
    decided = [],
    since,
    whole = [],
    buckets,
  }: CheckpointPartRequest): Promise<BackupAnswer> {
    const { store } = this.parts;
    const question = { part: partNamed(part), after, decided, since, whole, buckets };
    const piece = await store.copies.read(cut, shardId as ShardId, question, this.usualBytes);
    if (piece === undefined) {
      throw new RingraftError(
        'NOT_FOUND',
        `the checkpoint of shard ${shardId} for this backup is not, or no longer, on this node; start the backup again`,
      );
    }
    const { records, next } = piece;
    return this.pieceOf(piece.lines, { records, ...(next === undefined ? {} : { next }) });
  }

  private async merged(request: Extract<BackupRequest, { readonly op: 'mergedKeys' }>): Promise<BackupAnswer> {
    const { leaderless, maps } = this.parts;
    const bucket = maps.bucket(request.bucket as MapBucket['id']);
    const { lines, next, silent } = await mergedLines(
      leaderless(),
      bucket,
      request,
      this.parts.clock.wallMs(),
      this.usualBytes,
    );
    return this.pieceOf(Buffer.from(lines.map((line) => `${line}\n`).join('')), {
      records: lines.length,
      ...(next === undefined ? {} : { next }),
      ...(silent.length === 0 ? {} : { silent }),
    });
  }

  private pieceOf(lines: Buffer, head: CheckpointPieceHead): BackupAnswer {
    const { bus } = this.parts;
    // The header holds the last key, which can be longer than the usual reserve.
    const maxBytes = bus.maxPayloadBytes - encodeCopyPiece({ ...head, isPacked: true }, emptyBytes).length;
    if (lines.length <= maxBytes) return { piece: head, lines };
    // A single long record may not fit, because binary data grows by a third as base64 in JSON.
    const packed = gzipSync(lines);
    if (packed.length <= maxBytes) return { piece: { ...head, isPacked: true }, lines: packed };
    const message = `a chunk of the backup has ${packed.length} bytes, but a NATS message can have at most ${bus.maxPayloadBytes}: it ${responseNeedsWords(packed.length + bus.maxPayloadBytes - maxBytes)}`;
    throw new RingraftError('TOO_LARGE', message);
  }
}

function partNamed(name: string): CheckpointPart {
  const part = copyParts.find((each) => each === name);
  if (part !== undefined) return part;
  throw new RingraftError(
    'BAD_REQUEST',
    `unknown checkpoint part ${JSON.stringify(name)}; it must be one of ${copyParts.join(', ')}`,
  );
}
