/** Predicts how an import would fill a bucket's quota. Each shard enforces its own share of the quota. */
import { RingraftError } from '../../../base/index.js';
import { formatBytes } from '../../../base/text/index.js';
import type { KeyClient } from '../../../client/core/index.js';
import { type RingRange, withSizes } from '../../../protocol/calls/index.js';
import { ringHash, ringSize } from '../../../protocol/ring/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';

type QuotaShare = RingRange & { readonly maxBytes: number; usedBytes: number };

export class QuotaForecast {
  private readonly shares: readonly QuotaShare[];

  /** Without `shards`, the quota is checked as a whole. */
  constructor(
    private readonly bucket: MapBucket,
    private readonly shards: readonly RingRange[] | undefined,
  ) {
    const ranges = shards === undefined || bucket.ordered ? [{ arcStart: 0, arcEnd: ringSize }] : shards;
    this.shares = ranges.map(({ arcStart, arcEnd }) => {
      const maxBytes = Math.floor(((bucket.maxBytes ?? 0) * (arcEnd - arcStart)) / ringSize);
      return { arcStart, arcEnd, maxBytes, usedBytes: 0 };
    });
  }

  /** Counts what the bucket holds. A cache evicts those keys, so they do not count there. */
  async measure(client: Pick<KeyClient, 'scan'>, timeoutMs: number): Promise<void> {
    if (this.bucket.evict !== undefined) return;
    // Only an administrator, who also knows the shards, gets sizes without values.
    const sizeOptions = this.shards === undefined ? {} : { keysOnly: true, [withSizes]: true };
    for await (const { key, value, valueBytes } of client.scan(this.bucket.name, { ...sizeOptions, timeoutMs })) {
      this.shareOf(key).usedBytes += key.length + (valueBytes ?? value.length);
    }
  }

  /** Counts a write of `bytes` in place of `oldBytes`, or returns why it would be refused. Both include the key. */
  admit(key: Buffer, bytes: number, oldBytes: number): RingraftError | undefined {
    const { name, evict, history = 1, maxBytes = 0 } = this.bucket;
    const share = this.shareOf(key);
    const addedBytes = history > 1 ? bytes : bytes - oldBytes;
    if (addedBytes <= 0 || share.usedBytes + bytes <= share.maxBytes) {
      if (evict === undefined) share.usedBytes += addedBytes;
      return undefined;
    }
    const shardShareText =
      this.shares.length === 1 ? '' : `, of which the key's shard has ${formatBytes(share.maxBytes)}`;
    const advice = `Raise it with \`kvctl bucket config ${name} --max-bytes SIZE\``;
    return new RingraftError(
      'BUCKET_FULL',
      `bucket ${name} would be full: its quota is ${formatBytes(maxBytes)}${shardShareText}. ${advice}`,
    );
  }

  private shareOf(key: Buffer): QuotaShare {
    const position = ringHash(key);
    return this.shares.find(({ arcStart, arcEnd }) => position >= arcStart && position < arcEnd) as QuotaShare;
  }
}
