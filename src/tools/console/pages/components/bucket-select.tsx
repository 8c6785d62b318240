/** Selects the bucket of a view. */
import type { BucketSummary } from '../../messages/keys.js';

/** The name in the URL. Without one it is `default`, or else the first bucket. */
export const selectedBucketName = (buckets: readonly BucketSummary[], query: URLSearchParams): string =>
  query.get('bucket') ?? (buckets.find(({ name }) => name === 'default') ?? buckets[0])?.name ?? '';

type Props = {
  readonly buckets: readonly BucketSummary[];
  readonly name: string;
  /** Adds a choice of all buckets, whose name is empty. */
  readonly offersAll?: boolean;
  readonly addressOf: (bucket: string) => string;
};

export function BucketSelect({ buckets, name, offersAll = false, addressOf }: Props) {
  const names = [...(offersAll ? [''] : []), ...buckets.map((bucket) => bucket.name)];
  return (
    <select
      aria-label="Bucket"
      value={name}
      onChange={({ currentTarget }) => location.assign(addressOf(currentTarget.value))}
    >
      {(names.includes(name) ? names : [name, ...names]).map((bucketName) => (
        <option key={bucketName} value={bucketName}>
          {offersAll && bucketName === '' ? 'All buckets' : bucketName}
        </option>
      ))}
    </select>
  );
}
