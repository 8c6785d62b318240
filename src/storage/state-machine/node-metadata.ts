/**
 * The node's own metadata, stored in the same engine as its shards: the progress of its first start, the cluster map,
 * the public subjects that it has served, and its incarnation number together with `logMarkBase` and the directory's id.
 * Each is one record, and each write is synced.
 */
import { type Clock, systemShardId } from '../../base/index.js';
import type { Engine } from '../engine/index.js';
import { readAllOrThrow } from './records/isolated-reads.js';
import { SystemKind, systemKey } from './records/keys.js';
import { writeBatch } from './records/ranges.js';

export type FirstStartStage = 'none' | 'begun' | 'done';

/** 2020-01-01. */
const incarnationEpochSeconds = 1_577_836_800;
const bootstrapMarker = 2;
const startedMarker = 1;
const incarnationRecordBytes = 12;
const directoryIdBytes = 8;

/**
 * A *log mark* is a counter that grows with every synced log write, by which peers detect a rolled-back disk. This is
 * far more than the syncs of a node in one second, and incarnation numbers usually advance by one per second.
 */
export const logMarksPerIncarnation = 2 ** 20;
/** A log mark (the node's counter of synced log writes) above those of all earlier incarnations. */
export const firstLogMarkOf = (incarnation: number): number => incarnation * logMarksPerIncarnation;

/** `logMarkBase` is absent in records that release 0.1 or 0.2 wrote, and `directoryId` in those before 0.4. */
type IncarnationRecord = {
  readonly incarnation: number;
  readonly logMarkBase?: number;
  readonly directoryId?: string | undefined;
};

export class NodeMetadata {
  constructor(
    private readonly engine: Engine,
    private readonly clock: Clock,
  ) {}

  /** How far the node's first start has progressed, in this or an earlier incarnation. */
  async firstStartStage(): Promise<FirstStartStage> {
    const marker = await this.read(SystemKind.Started);
    if (marker === undefined) return 'none';
    return marker[0] === startedMarker ? 'done' : 'begun';
  }

  /**
   * `begun` means that the node is bootstrapping its cluster, and its log may hold some of its initial replicas. `done`
   * means that all of them are in its log, so a replica that is missing from now on was removed.
   */
  saveFirstStartStage(stage: Exclude<FirstStartStage, 'none'>): Promise<void> {
    const marker = Buffer.from([stage === 'done' ? startedMarker : bootstrapMarker]);
    return this.write(SystemKind.Started, marker);
  }

  /** The cluster map that was saved for the next start, if any. */
  async savedMap(): Promise<Buffer | undefined> {
    const record = await this.read(SystemKind.ClusterMap);
    return record === undefined ? undefined : Buffer.from(record);
  }

  saveMap(map: Buffer): Promise<void> {
    return this.write(SystemKind.ClusterMap, map);
  }

  /** The record of src/node/cluster/strays/subject-gate.ts. Releases before 0.6 neither write nor read it. */
  publicSubjects(): Promise<Buffer | undefined> {
    return this.read(SystemKind.PublicSubjects);
  }

  savePublicSubjects(record: Buffer): Promise<void> {
    return this.write(SystemKind.PublicSubjects, record);
  }

  /**
   * Allocates the next incarnation number (u32), which is above all earlier ones and durable before it is used. It
   * follows the wall clock in seconds if that is higher, so that a node whose directory was wiped does not restart at
   * 1. A directory without an id gets `directoryId`, which is 16 hex digits.
   */
  async allocateIncarnation(directoryId?: string): Promise<number> {
    const lastRecord = await this.lastIncarnation();
    const seconds = Math.floor(this.clock.wallMs() / 1000) - incarnationEpochSeconds;
    const incarnation = Math.max(lastRecord.incarnation + 1, Math.min(seconds, 0xf000_0000));
    await this.writeIncarnation({ directoryId, ...lastRecord, incarnation });
    return incarnation;
  }

  /** Records an incarnation that the disk has lost, so that the next one gets a higher number. */
  async saveIncarnation(incarnation: number): Promise<void> {
    await this.writeIncarnation({ ...(await this.lastIncarnation()), incarnation });
  }

  /** What the node adds to the number of its log's last batch to get its log mark (src/node/multiraft/replicas/rollback-detector.ts). */
  async logMarkBase(): Promise<number> {
    return (await this.lastIncarnation()).logMarkBase ?? 0;
  }

  async saveLogMarkBase(logMarkBase: number): Promise<void> {
    await this.writeIncarnation({ ...(await this.lastIncarnation()), logMarkBase });
  }

  /** The incarnation is 0 if the node has never run on this directory. */
  async lastIncarnation(): Promise<IncarnationRecord> {
    const record = await this.read(SystemKind.Incarnation);
    const incarnation = record?.readUInt32BE(0) ?? 0;
    if (record === undefined || record.length < incarnationRecordBytes) return { incarnation };
    const directoryId = record.toString('hex', incarnationRecordBytes, incarnationRecordBytes + directoryIdBytes);
    return { incarnation, logMarkBase: Number(record.readBigUInt64BE(4)), ...(directoryId !== '' && { directoryId }) };
  }

  private writeIncarnation({
    incarnation,
    logMarkBase = firstLogMarkOf(incarnation),
    directoryId = '',
  }: IncarnationRecord): Promise<void> {
    const record = Buffer.alloc(incarnationRecordBytes);
    record.writeUInt32BE(incarnation);
    record.writeBigUInt64BE(BigInt(logMarkBase), 4);
    return this.write(SystemKind.Incarnation, Buffer.concat([record, Buffer.from(directoryId, 'hex')]));
  }

  private async read(kind: SystemKind): Promise<Buffer | undefined> {
    const [record] = await readAllOrThrow(this.engine, [systemKey(systemShardId, kind)]);
    return record;
  }

  private write(kind: SystemKind, record: Buffer): Promise<void> {
    const batch = this.engine.batch();
    batch.put(systemKey(systemShardId, kind), record);
    return writeBatch(batch, true);
  }
}
