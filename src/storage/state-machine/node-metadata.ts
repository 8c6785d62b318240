/**
 * What a node keeps of itself, in the engine that has its shards: how far its first start came, the cluster map, and the number of its
 * life with the base of its log marks. Each is one record, durable once it is noted.
 */
import { type Clock, systemShardId } from '../../base/index.js';
import type { Engine } from '../engine/index.js';
import { SystemKind, systemKey } from './records/keys.js';
import { writeBatch } from './records/ranges.js';
import { readAllSoundly } from './records/sound-reads.js';

export type FirstStart = 'none' | 'begun' | 'done';

/** 2020-01-01. */
const incarnationEpochSeconds = 1_577_836_800;
const foundingMark = 2;
const startedMark = 1;
const lifeBytes = 12;

/** Far more than a node syncs in a second, which is the usual step between the numbers of two lives. */
export const logMarksPerLife = 2 ** 20;
/** A log mark above those of all earlier lives. */
export const firstLogMarkOf = (incarnation: number): number => incarnation * logMarksPerLife;

/** `logMarkBase` is absent where a release wrote the record. */
type Life = { readonly incarnation: number; readonly logMarkBase?: number };

export class NodeMetadata {
  constructor(
    private readonly engine: Engine,
    private readonly clock: Clock,
  ) {}

  /** How far this node came with its first start, in this or an earlier life. */
  async firstStart(): Promise<FirstStart> {
    const mark = await this.read(SystemKind.Started);
    if (mark === undefined) return 'none';
    return mark[0] === startedMark ? 'done' : 'begun';
  }

  /**
   * `begun`: it founds its cluster, and its log may hold a part of the replicas it begins with. `done`: they are in its
   * log, all of them: what is missing there from now on was removed.
   */
  noteFirstStart(reached: Exclude<FirstStart, 'none'>): Promise<void> {
    const mark = Buffer.from([reached === 'done' ? startedMark : foundingMark]);
    return this.write(SystemKind.Started, mark);
  }

  /** The copy of the cluster map kept for the next start; undefined when there is none. */
  async savedMap(): Promise<Buffer | undefined> {
    const saved = await this.read(SystemKind.ClusterMap);
    return saved === undefined ? undefined : Buffer.from(saved);
  }

  saveMap(map: Buffer): Promise<void> {
    return this.write(SystemKind.ClusterMap, map);
  }

  /**
   * Begins a life of the node: a number greater than that of every earlier one, durable before it is used (u32). Seconds
   * of the wall clock where that is greater, so that a node whose directory was emptied does not begin at 1 again.
   */
  async nextIncarnation(): Promise<number> {
    const last = await this.life();
    const seconds = Math.floor(this.clock.wallMs() / 1000) - incarnationEpochSeconds;
    const incarnation = Math.max(last.incarnation + 1, Math.min(seconds, 0xf000_0000));
    await this.noteLife({ ...last, incarnation });
    return incarnation;
  }

  /** There was a life of this number, which the disk has forgotten: the next one gets a greater number. */
  async noteIncarnation(incarnation: number): Promise<void> {
    await this.noteLife({ ...(await this.life()), incarnation });
  }

  /** What the node adds to the number of its log's last batch to get its log mark (src/node/multiraft/replicas/rollback-watch.ts). */
  async logMarkBase(): Promise<number> {
    return (await this.life()).logMarkBase ?? 0;
  }

  async noteLogMarkBase(logMarkBase: number): Promise<void> {
    await this.noteLife({ ...(await this.life()), logMarkBase });
  }

  private async life(): Promise<Life> {
    const record = await this.read(SystemKind.Incarnation);
    const incarnation = record?.readUInt32BE(0) ?? 0;
    if (record === undefined || record.length < lifeBytes) return { incarnation };
    return { incarnation, logMarkBase: Number(record.readBigUInt64BE(4)) };
  }

  private noteLife({ incarnation, logMarkBase = firstLogMarkOf(incarnation) }: Life): Promise<void> {
    const record = Buffer.alloc(lifeBytes);
    record.writeUInt32BE(incarnation);
    record.writeBigUInt64BE(BigInt(logMarkBase), 4);
    return this.write(SystemKind.Incarnation, record);
  }

  private async read(kind: SystemKind): Promise<Buffer | undefined> {
    const [record] = await readAllSoundly(this.engine, [systemKey(systemShardId, kind)]);
    return record;
  }

  private write(kind: SystemKind, record: Buffer): Promise<void> {
    const batch = this.engine.batch();
    batch.put(systemKey(systemShardId, kind), record);
    return writeBatch(batch, true);
  }
}
