/**
 * The options with which a put changes only the value of a key that was read. The shard does that for `keepLifetime`.
 * Until an upgrade has raised the feature level, the client comes as close as the options of release 0.6 allow.
 */
import { isRingraftError } from '../../base/index.js';
import type { LifetimeFallback, ReadOptions, StepSource, WriteOptions } from '../../protocol/calls/index.js';
import { missingLeasePrefixOf } from '../../protocol/calls/index.js';
import { placementBytes } from '../../protocol/ring/index.js';
import type { KeyClient } from './client.js';

export type LifetimeOptions = Pick<WriteOptions, 'keepLifetime' | 'keepTtl' | 'ttlMs' | 'lease' | 'leaseRevision'>;

/** An existing key, as it was read. */
type ReadKey = {
  readonly expiresAtMs?: number | undefined;
  readonly bucket: string;
  readonly key: Buffer;
  /** Whether the write has a TTL option of the caller's. */
  readonly hasTtlOption: boolean;
};

const keepLifetime: LifetimeOptions = { keepLifetime: true };

/** The options of release 0.6 cannot tell the key's own TTL from its bucket's, so the later expiry counts. */
function ttlOptionsOf(
  { expiresAtMs, hasTtlOption }: ReadKey,
  { bucketTtlMs, canKeepTtl, wallMs }: LifetimeFallback,
  isLeased: boolean,
): LifetimeOptions {
  if (hasTtlOption) return {};
  if (expiresAtMs === undefined) return bucketTtlMs > 0 && canKeepTtl ? { keepTtl: true } : {};
  const leftMs = Math.max(1, Math.ceil(expiresAtMs - wallMs()));
  if (leftMs < bucketTtlMs && !isLeased) return {};
  return canKeepTtl ? { keepTtl: true } : { ttlMs: leftMs };
}

/** Only a scan reports the lease of a key. A login may lack the right to scan it, or to name its lease. */
export async function leaseOptionsOf(
  client: Pick<KeyClient, 'scan'>,
  { bucket, key }: Pick<ReadKey, 'bucket' | 'key'>,
  { isKeyRestricted = false }: Pick<LifetimeFallback, 'isKeyRestricted'>,
  timeoutMs: number,
): Promise<LifetimeOptions> {
  const options = { prefix: key, limit: 1, keysOnly: true, withExpiry: true, timeoutMs };
  try {
    for await (const { key: firstKey, lease } of client.scan(bucket, { ...options, consistency: 'linearizable' })) {
      if (lease === undefined || !firstKey.equals(key)) return {};
      if (isKeyRestricted && missingLeasePrefixOf(key, lease.name) !== undefined) return {};
      return { lease: lease.name, leaseRevision: lease.revision };
    }
  } catch (error) {
    if (!isRingraftError(error, 'DENIED') && !isRingraftError(error, 'BAD_REQUEST')) throw error;
  }
  return {};
}

/** Asks what the cluster supports while a key is read, so that a client's first write waits for no further round trip. */
export function withLifetimeInquiry<Result>(
  read: () => Promise<Result>,
  client: Pick<KeyClient, 'lifetimeFallback'>,
  { bucket, key }: Pick<ReadKey, 'bucket' | 'key'>,
  steps: StepSource,
): Promise<Result> {
  // After a failure the write asks again, and reports the error.
  const inquiry = client.lifetimeFallback(bucket, key, steps)?.catch(() => undefined);
  return inquiry === undefined ? read() : Promise.all([read(), inquiry]).then(([result]) => result);
}

/** For a put in a transaction, which cannot name a lease. Hot path: it returns no promise once the cluster is known. */
export function lifetimeOptionsInTransaction(
  client: Pick<KeyClient, 'lifetimeFallback'>,
  read: ReadKey,
  steps: StepSource,
): LifetimeOptions | Promise<LifetimeOptions> {
  const pendingFallback = client.lifetimeFallback(read.bucket, read.key, steps);
  return (
    pendingFallback?.then((fallback) => (fallback ? ttlOptionsOf(read, fallback, false) : keepLifetime)) ?? keepLifetime
  );
}

/** For a single put. Hot path: it returns no promise once the cluster is known. */
export function lifetimeOptions(
  client: Pick<KeyClient, 'scan' | 'lifetimeFallback'>,
  read: ReadKey,
  steps: StepSource,
): LifetimeOptions | Promise<LifetimeOptions> {
  const pendingOptions = client.lifetimeFallback(read.bucket, read.key, steps)?.then(async (fallback) => {
    if (fallback === undefined) return keepLifetime;
    const hasHashTag = placementBytes(read.key).length < read.key.length;
    const mayBeLeased = fallback.canKeepTtl && (fallback.isOrdered || hasHashTag);
    const leaseOptions = mayBeLeased ? await leaseOptionsOf(client, read, fallback, steps.nextStep().timeout) : {};
    return { ...leaseOptions, ...ttlOptionsOf(read, fallback, leaseOptions.lease !== undefined) };
  });
  return pendingOptions ?? keepLifetime;
}

/** Like `lifetimeOptions`, for a put whose caller has not read the key. Returns `options` with those added. */
export async function withKeptLifetime(
  client: Pick<KeyClient, 'exists' | 'scan' | 'lifetimeFallback'>,
  bucket: string,
  key: Buffer,
  options: WriteOptions & { readonly timeoutMs: number },
  readOptions: ReadOptions = {},
): Promise<WriteOptions> {
  const { field, ttlMs, keepTtl, timeoutMs } = options;
  const facts = await client.exists(bucket, key, { ...readOptions, ...(field !== undefined && { field }), timeoutMs });
  if (facts === undefined) return options;
  const read = { ...facts, bucket, key, hasTtlOption: ttlMs !== undefined || keepTtl === true };
  return {
    ...options,
    ...(await lifetimeOptions(client, read, { nextStep: () => ({ timeout: timeoutMs, signal: undefined }) })),
  };
}
