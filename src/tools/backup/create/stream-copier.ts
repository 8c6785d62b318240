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
} from '../../../base/index.js';
import type { WithAdmin } from '../../../protocol/calls/index.js';
import type { CheckpointPart, CheckpointPieceHead, DecidedAttempt } from '../../../protocol/wire/index.js';
import type { Storage } from '../../backup-targets/index.js';
import { FileWriter } from '../data-files/file-writer.js';
import type { FileContentKind } from '../manifest.js';
import type { ShardCheckpoint } from './cut.js';
import type { ProgressFile, StreamName } from './progress-file.js';

const maxWorkers = 4;
const requestTimeoutMs = 10_000;
/**
 * The default timeout for an unresponsive node. It outlasts a short partition, and the node keeps its checkpoints for
 * longer.
 */
const defaultRetryTimeoutMs = 60_000;
const retryMs = 500;

export type CopyingDeps = {
  readonly client: WithAdmin<'askForBackup'>;
  readonly clock: Clock;
  readonly store: Storage;
  readonly signal: AbortSignal;
  readonly onRecords: (records: number, lines: Buffer) => void;
  /** How long a node may be unresponsive. The default is a minute. */
  readonly retryTimeoutMs?: number;
  /** The rate limit, in uncompressed bytes. If absent, there is none. */
  readonly rateLimiter?: TokenBucket | undefined;
};

type FetchDeps = Pick<CopyingDeps, 'client' | 'clock' | 'signal' | 'retryTimeoutMs'>;

type LineChunk = { readonly lines: Buffer; readonly records: number; readonly next: string | undefined };

export const decodeChunk = ({ records, next, isPacked = false }: CheckpointPieceHead, lines: Buffer): LineChunk => ({
  lines: isPacked ? gunzipSync(lines) : lines,
  records,
  next,
});

/** A sequence of lines that is read page by page, and can be resumed at any cursor. */
export type LineStream = {
  readonly name: StreamName;
  /** Absent if the lines come from several shards. */
  readonly shardId?: number;
  readonly read: (after: string | undefined) => Promise<LineChunk>;
};

/** A node has lost its checkpoint or stays unreachable, so the backup has to start again. */
export class LostCheckpointError extends RingraftError {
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
export class DamagedCheckpointError extends RingraftError {
  constructor(cause: RingraftError) {
    super('CORRUPT', cause.message, { fields: cause.fields, cause });
  }
}

export class StreamCopier {
  private lastFileNumber: number;
  private hasFailed = false;

  constructor(
    private readonly deps: CopyingDeps,
    private readonly progressFile: ProgressFile,
  ) {
    // File numbers continue after the highest one in the manifest. Numbers may be missing, where a file was named but
    // never written.
    this.lastFileNumber = highest([0, ...progressFile.manifest.files.map(({ name }) => Number(/\d+/.exec(name)))]);
  }

  /** Writes the remaining lines of all streams to files. */
  async copy(
    contentKind: FileContentKind,
    streams: readonly LineStream[],
    onStreamDone: () => void = () => {},
  ): Promise<void> {
    const { store } = this.deps;
    const remainingStreams = [...streams];
    const runWorker = async (): Promise<void> => {
      const writer = new FileWriter(store, this.progressFile.id, contentKind, () => this.nextFileName(contentKind));
      const cursors = new Map<StreamName, string | null>();
      for (let stream = remainingStreams.shift(); stream !== undefined; stream = remainingStreams.shift()) {
        await this.copyStream(stream, writer, cursors);
        onStreamDone();
      }
      await this.progressFile.recordProgress(await writer.finish(), cursors);
    };
    const workerRuns = Array.from({ length: Math.min(maxWorkers, streams.length) }, () =>
      this.stopAllOnFailure(runWorker),
    );
    // All workers are awaited, even after a failure, so that none is still writing when this method returns.
    const outcomes = await Promise.allSettled(workerRuns);
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  }

  /** Runs a worker. If it fails, the other workers stop too. */
  private async stopAllOnFailure(runWorker: () => Promise<void>): Promise<void> {
    try {
      await runWorker();
    } catch (error) {
      this.hasFailed = true;
      throw error;
    }
  }

  private nextFileName(contentKind: FileContentKind): string {
    return `${contentKind}-${String(++this.lastFileNumber).padStart(5, '0')}.ndjson.gz`;
  }

  private async copyStream(
    stream: LineStream,
    writer: FileWriter,
    cursors: Map<StreamName, string | null>,
  ): Promise<void> {
    let cursor = this.progressFile.cursorOf(stream.name);
    while (cursor !== null && !this.hasFailed) {
      if (this.deps.signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
      const { lines, records, next } = await stream.read(cursor);
      cursor = next ?? null;
      cursors.set(stream.name, cursor);
      this.deps.onRecords(records, lines);
      await this.deps.rateLimiter?.acquire(lines.length);
      const file = await writer.add(lines, records, stream.shardId);
      if (file === undefined) continue;
      await this.progressFile.recordProgress(file, cursors);
      cursors.clear();
    }
  }
}

type StreamOptions = {
  readonly decided?: readonly DecidedAttempt[] | undefined;
  /** The buckets to copy in full, although the backup is incremental. */
  readonly whole?: readonly number[] | undefined;
  /** The buckets to copy. The default is all. */
  readonly buckets?: readonly number[];
};

/** The stream of one part of a shard's checkpoint. */
export const checkpointPartStream = (
  deps: FetchDeps,
  cut: string,
  checkpoint: ShardCheckpoint,
  part: CheckpointPart,
  { decided = [], whole = [], buckets }: StreamOptions = {},
): LineStream => {
  const { nodeId, shardId, since } = checkpoint;
  const requestFields = {
    cut,
    shardId,
    part,
    ...(since === undefined ? {} : { since, whole }),
    ...(buckets === undefined ? {} : { buckets }),
  };
  return {
    name: `${shardId}/${part}`,
    shardId,
    read: (after) => fetchChunk(deps, nodeId, { ...requestFields, after, decided }),
  };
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

async function fetchChunk(
  { client, clock, signal, retryTimeoutMs = defaultRetryTimeoutMs }: FetchDeps,
  nodeId: string,
  { after, decided, ...requestFields }: PartRequest,
): Promise<LineChunk> {
  const request = {
    op: 'copyPart',
    ...requestFields,
    ...(after === undefined ? {} : { after }),
    ...(decided.length === 0 ? {} : { decided }),
  } as const;
  const deadlineMs = clock.nowMs() + retryTimeoutMs;
  for (;;) {
    try {
      const response = await client.admin.askForBackup(nodeId, request, requestTimeoutMs);
      if (!('lines' in response))
        throw new RingraftError(
          'BAD_REQUEST',
          `node ${nodeId} sent an unexpected response to a backup request; check that kvctl and the node run compatible releases`,
        );
      return decodeChunk(response.piece, response.lines);
    } catch (error) {
      if (isRingraftError(error, 'NOT_FOUND')) throw new LostCheckpointError(nodeId, error);
      if (isRingraftError(error, 'CORRUPT')) throw new DamagedCheckpointError(error);
      if (!hasCode(error, noResponseCodes) || signal.aborted) throw error;
      if (clock.nowMs() >= deadlineMs) throw new LostCheckpointError(nodeId, error);
      await pause(clock, retryMs);
    }
  }
}

/** Reads a whole stream into memory. Use it only for short streams. */
export async function readAllLines<T>(stream: LineStream): Promise<readonly T[]> {
  const parsedLines: T[] = [];
  for (let after: string | undefined; ;) {
    const { lines, next } = await stream.read(after);
    for (const line of lines.toString().split('\n')) if (line !== '') parsedLines.push(JSON.parse(line) as T);
    if (next === undefined) return parsedLines;
    after = next;
  }
}
