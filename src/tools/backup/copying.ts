/** From the copies that nodes keep to the files of a backup: several at a time, each from where the last file ended. */
import { gunzipSync } from 'node:zlib';
import { type Clock, highest, isRingraftError, pause, RingraftError, type TokenBucket } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { CopyPart, CopyPieceHead, DecidedAttempt } from '../../protocol/wire/index.js';
import type { Storage } from '../backup-targets/index.js';
import type { ShardCopy } from './cut.js';
import { FileWriter } from './file-writer.js';
import type { Holds } from './manifest.js';
import type { StreamName, Unfinished } from './unfinished.js';

const workers = 4;
const answerMs = 10_000;
/** A node may be cut off for a moment. It keeps its copies for longer. */
const usualPatienceMs = 60_000;
const betweenMs = 500;

export type CopyingParts = {
  readonly client: Pick<RingraftClient, 'askForBackup'>;
  readonly clock: Clock;
  readonly store: Storage;
  readonly signal: AbortSignal;
  readonly onRecords: (records: number, bytes: number) => void;
  /** For how long a node may be silent; absent: a minute. */
  readonly patienceMs?: number;
  /** Of lines, before they are packed; absent: as fast as the nodes give them. */
  readonly pace?: TokenBucket | undefined;
};

type AskingParts = Pick<CopyingParts, 'client' | 'clock' | 'signal' | 'patienceMs'>;

type Piece = { readonly lines: Buffer; readonly records: number; readonly next: string | undefined };

export const pieceIn = ({ records, next, isPacked = false }: CopyPieceHead, lines: Buffer): Piece => ({
  lines: isPacked ? gunzipSync(lines) : lines,
  records,
  next,
});

/** A list of lines that can be read on from any place. */
export type Stream = {
  readonly name: StreamName;
  readonly read: (after: string | undefined) => Promise<Piece>;
};

/** The node that kept a copy has it no more: the backup has to begin anew. */
export class LostCopy extends RingraftError {
  constructor(nodeId: string, cause: unknown) {
    super('UNREACHABLE', `node ${nodeId} has no copies for the backup any more`, { cause });
  }
}

/** The node cannot read its copy. Its replica makes no more copies, so the next moment is copied from another one. */
export class DamagedCopy extends RingraftError {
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
    // There may be gaps: a file that was named earlier than others was never written.
    this.files = highest([0, ...unfinished.manifest.files.map(({ name }) => Number(/\d+/.exec(name)))]);
  }

  /** Everything that the streams have, as files. */
  async copy(holds: Holds, streams: readonly Stream[], onStream: () => void = () => {}): Promise<void> {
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
    // Nobody writes any more once this is over, however it ended.
    const outcomes = await Promise.allSettled(working);
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  }

  /** What fails ends the others as well. */
  private async orStop(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.hasFailed = true;
      throw error;
    }
  }

  private nextName(holds: Holds): string {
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
  /** Buckets of which all is wanted, where else it is only what has changed. */
  readonly whole?: readonly number[] | undefined;
  /** Absent: all. */
  readonly buckets?: readonly number[];
};

/** A part of what a node has of a shard. */
export const streamOf = (
  parts: AskingParts,
  cut: string,
  copy: ShardCopy,
  part: CopyPart,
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
  return { name: `${shardId}/${part}`, read: (after) => askOn(parts, nodeId, { ...about, after, decided }) };
};

type Question = {
  readonly cut: string;
  readonly shardId: number;
  readonly part: CopyPart;
  readonly after: string | undefined;
  readonly decided: readonly DecidedAttempt[];
  readonly since?: number;
  readonly whole?: readonly number[];
  readonly buckets?: readonly number[];
};

async function askOn(
  { client, clock, signal, patienceMs = usualPatienceMs }: AskingParts,
  nodeId: string,
  { after, decided, ...question }: Question,
): Promise<Piece> {
  const request = {
    op: 'copyPart',
    ...question,
    ...(after === undefined ? {} : { after }),
    ...(decided.length === 0 ? {} : { decided }),
  } as const;
  const untilMs = clock.nowMs() + patienceMs;
  for (;;) {
    try {
      const answer = await client.askForBackup(nodeId, request, answerMs);
      if (!('lines' in answer)) throw new RingraftError('BAD_REQUEST', `node ${nodeId} gave an answer of another kind`);
      return pieceIn(answer.piece, answer.lines);
    } catch (error) {
      if (isRingraftError(error, 'NOT_FOUND')) throw new LostCopy(nodeId, error);
      if (isRingraftError(error, 'CORRUPT')) throw new DamagedCopy(error);
      const isPassing = isRingraftError(error, 'TIMEOUT') || isRingraftError(error, 'UNREACHABLE');
      if (!isPassing || signal.aborted) throw error;
      if (clock.nowMs() >= untilMs) throw new LostCopy(nodeId, error);
      await pause(clock, betweenMs);
    }
  }
}

/** All lines of a stream, which are few. */
export async function linesOf<T>(stream: Stream): Promise<readonly T[]> {
  const found: T[] = [];
  for (let after: string | undefined; ; ) {
    const { lines, next } = await stream.read(after);
    for (const line of lines.toString().split('\n')) if (line !== '') found.push(JSON.parse(line) as T);
    if (next === undefined) return found;
    after = next;
  }
}
