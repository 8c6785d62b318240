/** The result of a search by prefix or substring that found no key, with links to the other substring searches. */
import { addressIn, type Place } from './key-place.js';

const widerSearches = [
  { by: 'keys', text: 'Search anywhere in keys' },
  { by: 'values', text: 'Search in values' },
];

export function NothingFound({ place }: { readonly place: Place }) {
  const { bucket, by, text } = place;
  if (text === '') return <p class="quiet">Bucket {bucket} is empty.</p>;
  return (
    <div class="nothing-found">
      <p class="quiet">
        No {by === 'values' ? 'value' : 'key'} in bucket {bucket} {by === '' ? 'begins with' : 'contains'} "{text}".
      </p>
      {widerSearches
        .filter((wider) => wider.by !== by)
        .map((wider) => (
          <a key={wider.by} class="button" href={addressIn({ ...place, by: wider.by })}>
            {wider.text}
          </a>
        ))}
    </div>
  );
}
