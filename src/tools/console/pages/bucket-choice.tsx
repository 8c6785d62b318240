/** Selects the bucket of a view. */
import type { BucketSummary } from '../messages/keys.js';

/** The name in the URL. Without one it is `default`, or else the first bucket. */
export const chosenName = (buckets: readonly BucketSummary[], query: URLSearchParams): string =>
  query.get('bucket') ?? (buckets.find(({ name }) => name === 'default') ?? buckets[0])?.name ?? '';

type Props = {
  readonly buckets: readonly BucketSummary[];
  readonly name: string;
  readonly addressOf: (bucket: string) => string;
};

export function BucketChoice({ buckets, name, addressOf }: Props) {
  const names = buckets.map((bucket) => bucket.name);
  return (
    <select
      aria-label="Bucket"
      value={name}
      onChange={({ currentTarget }) => location.assign(addressOf(currentTarget.value))}
    >
      {(names.includes(name) ? names : [name, ...names]).map((each) => (
        <option key={each} value={each}>
          {each}
        </option>
      ))}
    </select>
  );
}
