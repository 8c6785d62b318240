/** The result of a search by prefix or substring that found no key, with links to the other substring searches. */
import { type KeyBrowserLocation, keyLocationUrl } from './key-location.js';

const widerSearches = [
  { by: 'keys', text: 'Search anywhere in keys' },
  { by: 'values', text: 'Search in values' },
];

export function NothingFound({ keyLocation }: { readonly keyLocation: KeyBrowserLocation }) {
  const { bucket, by, text } = keyLocation;
  if (text === '') return <p class="quiet">Bucket {bucket} is empty.</p>;
  return (
    <div class="nothing-found">
      <p class="quiet">
        No {by === 'values' ? 'value' : 'key'} in bucket {bucket} {by === '' ? 'begins with' : 'contains'} "{text}".
      </p>
      {widerSearches
        .filter((search) => search.by !== by)
        .map((search) => (
          <a key={search.by} class="button" href={keyLocationUrl({ ...keyLocation, by: search.by })}>
            {search.text}
          </a>
        ))}
    </div>
  );
}
