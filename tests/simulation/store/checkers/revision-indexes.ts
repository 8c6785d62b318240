/** On every replica, the revision index and the totals of an ordered bucket must describe exactly its records. */
import { isDeepStrictEqual } from 'node:util';
import { type BucketId, isOrderedKey, userKeyOf } from '../../../../src/base/index.js';
import { emptyBucketHead, Mark } from '../../../../src/protocol/wire/index.js';
import {
  bucketOfDataKey,
  isOnArc,
  ringPositionOfDataKey,
  userKeyOfDataKey,
} from '../../../../src/storage/state-machine/records/keys.js';
import {
  revisionIndexRangeOfArc,
  revisionOfIndexKey,
} from '../../../../src/storage/state-machine/records/revision-index.js';
import { decodeValue } from '../../../../src/storage/state-machine/records/stored-values.js';
import { versionsOf } from '../../../../src/storage/state-machine/records/versions.js';
import type { ShardState } from '../../../../src/storage/state-machine/shards/shard-state.js';
import { Violation } from '../../checkers/raft-checks.js';
import type { SimNode } from '../../world/sim-node.js';

const dataTag = 0x64;
const bucketOfOrderKey = (key: Buffer): BucketId => key.readUInt16BE(5) as BucketId;

/** Each replica removes the head of a dropped bucket in its own time. */
export const liveHeadsOf = (shard: ShardState) =>
  Object.fromEntries(
    shard.bucketHeads.bucketIds
      .filter((id) => !shard.hasDropped(id))
      .map((id) => [id, { ...shard.bucketHeads.headOf(id) }]),
  );

/** The shards must have no pending engine writes. */
export function checkRevisionIndexes({ id, machine }: SimNode, shards: readonly ShardState[]): void {
  const pairs = machine.engine.dump();
  const records = pairs.filter(([key]) => key[0] === dataTag && isOrderedKey(userKeyOfDataKey(key)));
  for (const shard of shards.filter(({ shardId }) => shardId !== 0)) {
    const fail = (description: string): never => {
      throw new Violation('revision index', `${id} shard ${shard.shardId}: ${description}`);
    };
    const { gte, lt } = revisionIndexRangeOfArc(shard.arc);
    const indexEntries = new Set(
      pairs
        .filter(([key]) => key[0] === gte[0] && key.compare(gte) >= 0 && key.compare(lt) < 0)
        .filter(([key]) => !shard.hasDropped(bucketOfOrderKey(key)))
        .map(([key, name]) => `${bucketOfOrderKey(key)} ${revisionOfIndexKey(key)} ${name}`),
    );
    const totals = new Map<BucketId, { keys: number; versions: number; bytes: number }>();
    for (const bucketId of shard.bucketHeads.bucketIds) totals.set(bucketId, { keys: 0, versions: 0, bytes: 0 });
    for (const [key, record] of records) {
      const bucketId = bucketOfDataKey(key);
      if (!isOnArc(ringPositionOfDataKey(key), shard.arc) || shard.hasDropped(bucketId)) continue;
      const name = userKeyOf(userKeyOfDataKey(key));
      const total = totals.get(bucketId) ?? fail(`bucket ${bucketId} has ${name}, and no head`);
      for (const [index, { revision, mark, value }] of [
        ...versionsOf(decodeValue(machine.valueDisk.resolve(record))),
      ].entries()) {
        if (!indexEntries.delete(`${bucketId} ${revision} ${name}`))
          fail(`the index lacks ${bucketId} ${revision} ${name}`);
        if (revision > (shard.bucketHeads.headOf(bucketId)?.revision ?? 0))
          fail(`${name} at ${revision} is above the head`);
        if (mark === Mark.Hidden) continue;
        total.keys += Number(index === 0);
        total.versions++;
        total.bytes += name.length + value.length;
      }
    }
    if (indexEntries.size > 0) fail(`no record has ${[...indexEntries]}`);
    for (const [bucketId, total] of totals) {
      const { keys, versions, bytes, revision } = shard.bucketHeads.headOf(bucketId) ?? emptyBucketHead;
      if (revision > shard.revision) fail(`bucket ${bucketId} is at ${revision}, above its shard`);
      if (!shard.hasDropped(bucketId) && !isDeepStrictEqual({ keys, versions, bytes }, total))
        fail(
          `bucket ${bucketId} counts ${JSON.stringify({ keys, versions, bytes })}, and has ${JSON.stringify(total)}`,
        );
    }
  }
}
