/**
 * The `describe` option of a watch: returns the settings of a bucket and the source that it mirrors, if any. Mirrors
 * and `store.ensureBucket` need these, and have only the permissions of a watcher.
 */
import type { RingraftClient } from '../../client/core/index.js';
import {
  areLocksHeld,
  type BucketRules,
  decodeLink,
  decodeNotedRules,
  encodePublicAnswer,
  jsonOfNote,
  linkKeyOf,
  liveBucket,
  type MapBucket,
  mirrorsBucket,
  rulesKeyOf,
  rulesOfBucket,
  type SourceDescription,
  wholeBucket,
} from '../../protocol/wire/index.js';
import type { Work } from './endpoint.js';
import { type Form, headersOf } from './response.js';

type Client = Pick<RingraftClient, 'map' | 'get'>;

/**
 * A mirror is described as it would be after its promotion, so that the source's settings and indexes pass down a chain
 * of mirrors.
 */
function rulesOf(bucket: MapBucket, source: BucketRules | undefined): BucketRules {
  const own = rulesOfBucket(bucket);
  if (source === undefined) return own;
  const others = own.indexes.filter(({ name }) => !source.indexes.some((index) => index.name === name));
  return { ...own, ...source, indexes: [...source.indexes, ...others] };
}

/** A missing bucket is not an error, because a mirror must still learn which cluster it has reached. */
export async function describeBucket(client: Client, name: string, nowMs: number): Promise<SourceDescription> {
  const { map } = await client.map();
  const head = {
    ...(map.lineage && { cluster: map.lineage.cluster }),
    nowMs,
    replication: map.replication,
    ...(areLocksHeld(map, nowMs) && { areLocksHeld: true as const }),
  };
  const found = liveBucket(map.buckets, name);
  if (found === undefined) return head;
  const bucket = wholeBucket(found);
  const { mirror: _, ...own } = bucket;
  if (bucket.mirror === undefined) return { ...head, bucket: own, rules: rulesOfBucket(bucket) };
  const hasNotes = liveBucket(map.buckets, mirrorsBucket) !== undefined;
  const read = async (key: string) => jsonOfNote(hasNotes ? await client.get(mirrorsBucket, key) : undefined);
  const [linkNote, rulesNote] = await Promise.all([read(linkKeyOf(bucket)), read(rulesKeyOf(bucket))]);
  const link = decodeLink(linkNote);
  const follows = { from: bucket.mirror.from, ...(link && { link }) };
  return { ...head, bucket: own, rules: rulesOf(bucket, decodeNotedRules(rulesNote).source), follows };
}

export const descriptionWork = (bucket: string, form: Form): Work => ({
  weight: 1,
  async run({ client, clock }) {
    const description = await describeBucket(client, bucket, clock.wallMs());
    const payload =
      form === 'protobuf'
        ? encodePublicAnswer('KvWatchAnswer', { description: JSON.stringify(description) })
        : Buffer.from(JSON.stringify({ description }));
    return { payload, headers: headersOf(form) };
  },
});
