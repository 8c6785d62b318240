/**
 * Streams the nodes' checkpoints ("copies") into the files of a backup. Several streams run in parallel, and each
 * resumes after its last stored file.
 */
import { gunzipSync } from 'node:zlib';
import {
  type Clock,
  hasCode,
  highest,
  isRingraftError,
  noResponseCodes,
  pause,
  RingraftError,
  type TokenBucket,
} from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import type { CheckpointPart, CheckpointPieceHead, DecidedAttempt } from '../../protocol/wire/index.js';
import type { Storage } from '../backup-targets/index.js';
import type { ShardCheckpoint } from './cut.js';
import { FileWriter } from './file-writer.js';
import type { FileContent } from './manifest.js';
import type { StreamName, Unfinished } from './unfinished.js';

const workers = 4;
const requestTimeoutMs = 10_000;
/**
 * The default timeout for an unresponsive node. It outlasts a short partition, and the node keeps its checkpoints for
 * longer.
 */
const defaultTimeoutMs = 60_000;
const retryMs = 500;

export type CopyingParts = {
  readonly client: Pick<RingraftClient, 'askForBackup'>;
  readonly clock: Clock;
  readonly store: Storage;
  readonly signal: AbortSignal;
  readonly onRecords: (records: number, bytes: number) => void;
  /** How long a node may be unresponsive. The default is a minute. */
  readonly retryTimeoutMs?: number;
  /** The rate limit, in uncompressed bytes. If absent, there is none. */
  readonly pace?: TokenBucket | undefined;
};

type FetchParts = Pick<CopyingParts, 'client' | 'clock' | 'signal' | 'retryTimeoutMs'>;

type Piece = { readonly lines: Buffer; readonly records: number; readonly next: string | undefined };

export const pieceIn = ({ records, next, isPacked = false }: CheckpointPieceHead, lines: Buffer): Piece => ({
  lines: isPacked ? gunzipSync(lines) : lines,
  records,
  next,
});

/** A sequence of lines that is read page by page, and can be resumed at any cursor. */
export type Stream = {
  readonly name: StreamName;
  readonly read: (after: string | undefined) => Promise<Piece>;
};

/** A node has lost its checkpoint or stays unreachable, so the backup has to start again. */
export class LostCheckpoint extends RingraftError {
  constructor(nodeId: string, cause: unknown) {
    super(
      'UNREACHABLE',
      `node ${nodeId} is unreachable, or no longer holds the data for this backup, which must be taken again`,
      { cause },
    );
  }
}

/**
 * A node cannot read its checkpoint. That replica makes no further checkpoints, so the next cut is copied from another
 * replica.
 */
export class DamagedCheckpoint extends RingraftError {
  constructor(cause: RingraftError) {
    super('CORRUPT', cause.message, { fields: cause.fields, cause });
  }
}

export class Copying {
  private files: number;
  private hasFailed = false;

  constructor(
    private readonly parts: CopyingParts,
    private readonly unfinished: Unfinished,
  ) {
    // File numbers continue after the highest one in the manifest. Numbers may be missing, where a file was named but
    // never written.
    this.files = highest([0, ...unfinished.manifest.files.map(({ name }) => Number(/\d+/.exec(name)))]);
  }

  /** Writes the remaining lines of all streams to files. */
  async copy(holds: FileContent, streams: readonly Stream[], onStream: () => void = () => {}): Promise<void> {
    const { store } = this.parts;
    const left = [...streams];
    const work = async (): Promise<void> => {
      const writer = new FileWriter(store, this.unfinished.id, holds, () => this.nextName(holds));
      const places = new Map<StreamName, string | null>();
      for (let stream = left.shift(); stream !== undefined; stream = left.shift()) {
        await this.copyOne(stream, writer, places);
        onStream();
      }
      await this.unfinished.note(await writer.finish(), places);
    };
    const working = Array.from({ length: Math.min(workers, streams.length) }, () => this.orStop(work));
    // All workers are awaited, even after a failure, so that none is still writing when this method returns.
    const outcomes = await Promise.allSettled(working);
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  }

  /** Runs a worker. If it fails, the other workers stop too. */
  private async orStop(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.hasFailed = true;
      throw error;
    }
  }

  private nextName(holds: FileContent): string {
    return `${holds}-${String(++this.files).padStart(5, '0')}.ndjson.gz`;
  }

  private async copyOne(stream: Stream, writer: FileWriter, places: Map<StreamName, string | null>): Promise<void> {
    let after = this.unfinished.placeOf(stream.name);
    while (after !== null && !this.hasFailed) {
      if (this.parts.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
      const { lines, records, next } = await stream.read(after);
      after = next ?? null;
      places.set(stream.name, after);
      this.parts.onRecords(records, lines.length);
      await this.parts.pace?.take(lines.length);
      const file = await writer.add(lines, records);
      if (file === undefined) continue;
      await this.unfinished.note(file, places);
      places.clear();
    }
  }
}

type Wanted = {
  readonly decided?: readonly DecidedAttempt[] | undefined;
  /** The buckets to copy in full, although the backup is incremental. */
  readonly whole?: readonly number[] | undefined;
  /** The buckets to copy. The default is all. */
  readonly buckets?: readonly number[];
};

/** The stream of one part of a shard's checkpoint. */
export const streamOf = (
  parts: FetchParts,
  cut: string,
  copy: ShardCheckpoint,
  part: CheckpointPart,
  { decided = [], whole = [], buckets }: Wanted = {},
): Stream => {
  const { nodeId, shardId, since } = copy;
  const about = {
    cut,
    shardId,
    part,
    ...(since === undefined ? {} : { since, whole }),
    ...(buckets === undefined ? {} : { buckets }),
  };
  return { name: `${shardId}/${part}`, read: (after) => fetchPiece(parts, nodeId, { ...about, after, decided }) };
};

type PartRequest = {
  readonly cut: string;
  readonly shardId: number;
  readonly part: CheckpointPart;
  readonly after: string | undefined;
  readonly decided: readonly DecidedAttempt[];
  readonly since?: number;
  readonly whole?: readonly number[];
  readonly buckets?: readonly number[];
};

async function fetchPiece(
  { client, clock, signal, retryTimeoutMs = defaultTimeoutMs }: FetchParts,
  nodeId: string,
  { after, decided, ...question }: PartRequest,
): Promise<Piece> {
  const request = {
    op: 'copyPart',
    ...question,
    ...(after === undefined ? {} : { after }),
    ...(decided.length === 0 ? {} : { decided }),
  } as const;
  const untilMs = clock.nowMs() + retryTimeoutMs;
  for (;;) {
    try {
      const answer = await client.askForBackup(nodeId, request, requestTimeoutMs);
      if (!('lines' in answer))
        throw new RingraftError(
          'BAD_REQUEST',
          `node ${nodeId} sent an unexpected response to a backup request; check that kvctl and the node run compatible releases`,
        );
      return pieceIn(answer.piece, answer.lines);
    } catch (error) {
      if (isRingraftError(error, 'NOT_FOUND')) throw new LostCheckpoint(nodeId, error);
      if (isRingraftError(error, 'CORRUPT')) throw new DamagedCheckpoint(error);
      if (!hasCode(error, noResponseCodes) || signal.aborted) throw error;
      if (clock.nowMs() >= untilMs) throw new LostCheckpoint(nodeId, error);
      await pause(clock, retryMs);
    }
  }
}

/** Reads a whole stream into memory. Use it only for short streams. */
export async function linesOf<T>(stream: Stream): Promise<readonly T[]> {
  const found: T[] = [];
  for (let after: string | undefined; ; ) {
    const { lines, next } = await stream.read(after);
    for (const line of lines.toString().split('\n')) if (line !== '') found.push(JSON.parse(line) as T);
    if (next === undefined) return found;
    after = next;
  }
}
