/**
 * Copies a shard's system records to the id of its child in a split. The shard may wait for the copies, and each batch
 * waits for the disk. So batches are large, and the next one is filled while the engine writes the previous one.
 */
import type { ShardId } from '../../../base/index.js';
import type { Engine, EngineBatch } from '../../engine/index.js';
import { u16At, writeU16 } from '../records/numbers.js';
import { writeBatch } from '../records/ranges.js';

/** Batches are limited so that other shards get to write in between. */
const maxBatchRecords = 8192;
const maxBatchBytes = 1024 * 1024;
const shardIdOffset = 1;

export class SplitRecordCopier {
  private batch: EngineBatch | undefined;
  private bytes = 0;
  private writePromise: Promise<void> | undefined;

  constructor(
    private readonly engine: Engine,
    private readonly childShardId: ShardId,
  ) {}

  /** Returns whether the caller has to `flush`. The key is unchanged afterwards. */
  add(key: Buffer, record: Buffer): boolean {
    this.batch ??= this.engine.batch();
    const parentShardId = u16At(key, shardIdOffset);
    writeU16(key, this.childShardId, shardIdOffset);
    this.batch.put(key, record);
    writeU16(key, parentShardId, shardIdOffset);
    this.bytes += key.length + record.length;
    return this.batch.size >= maxBatchRecords || this.bytes >= maxBatchBytes;
  }

  /** Waits for the previous batch, and starts writing the current one. */
  async flush(): Promise<void> {
    await this.writePromise;
    this.writePromise = this.batch && writeBatch(this.batch, false);
    // The next `flush` or `finish` rejects with the error.
    this.writePromise?.catch(() => {});
    this.batch = undefined;
    this.bytes = 0;
  }

  /** Resolves once the engine has all copies. */
  async finish(): Promise<void> {
    await this.flush();
    await this.writePromise;
  }
}
