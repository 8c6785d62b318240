/** Read-only access to what the shards remember of clients' calls, for the responses that do not come from the log. */
import { type BucketId, mapKey, type ShardId } from '../../../base/index.js';
import { type KeyName, type Operation, okCode } from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import { clientIdBytes, requestKey } from '../records/deduplication-keys.js';
import { lastBucketId } from '../records/keys.js';
import { decodeOutcome, liveSlots } from '../sessions/request-records.js';
import type { ShardState } from './shard-state.js';

type WriteIdentity = Pick<Operation, 'bucketId' | 'key' | 'clientId' | 'sequence'>;

/** The write may be malformed, since that is one reason to refuse it. */
function requestKeysOf({ slot }: ShardState, write: WriteIdentity): Buffer[] {
  if (write.clientId.length !== clientIdBytes || write.bucketId > lastBucketId) return [];
  return liveSlots(slot).map((writtenSlot) => requestKey(write, mapKey(write.clientId), writtenSlot));
}

const isSuccess = (record: Buffer | undefined, { sequence }: WriteIdentity): boolean =>
  record !== undefined && decodeOutcome(record, sequence)?.code === okCode;

export class CallRecords {
  constructor(
    private readonly engine: Engine,
    private readonly shards: ReadonlyMap<ShardId, ShardState>,
    readonly counters: { readonly keyFencesEvicted: number },
  ) {}

  /** The number of key fences in all open shards. */
  get keyFences(): number {
    let count = 0;
    for (const { fences } of this.shards.values()) count += fences.size;
    return count;
  }

  /** The size of the values that the shard's sessions hold in memory. */
  sessionValueBytes(shardId: ShardId): number {
    return this.shards.get(shardId)?.sessions.valueBytes ?? 0;
  }

  isFenced(shardId: ShardId, name: KeyName, writerId: number, callSequence: number): boolean {
    return this.shards.get(shardId)?.fences.refuses(name, writerId, callSequence) === true;
  }

  /** See `KeyFences.awaitsDrop`. */
  awaitsDrop(shardId: ShardId, writerId: number, removedBuckets: Pick<Set<BucketId>, 'has'>): boolean {
    return this.shards.get(shardId)?.fences.awaitsDrop(writerId, removedBuckets) === true;
  }

  /** Whether memory shows that the write has succeeded. `clientId` owns its sequence. */
  hasSucceeded(shardId: ShardId, write: WriteIdentity, clientId: string): boolean {
    const shard = this.shards.get(shardId);
    if (shard === undefined) return false;
    if (shard.sessions.find(clientId)?.recall(write.sequence)?.code === okCode) return true;
    return requestKeysOf(shard, write).some((key) => isSuccess(shard.readPending(mapKey(key)), write));
  }

  /** Looks a request id up in the engine. If the engine fails, the write may have succeeded. */
  lookUpRequest(shardId: ShardId, write: WriteIdentity, done: (mayHaveSucceeded: boolean) => void): void {
    const shard = this.shards.get(shardId);
    const keys = shard === undefined ? [] : requestKeysOf(shard, write);
    if (keys.length === 0) done(false);
    else
      this.engine.getMany(keys, (error, records) =>
        done(error !== undefined || records.some((record) => isSuccess(record, write))),
      );
  }
}
