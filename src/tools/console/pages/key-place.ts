/** The state of the key browser that is kept in the URL. */
import { addressOf } from './address.js';

export type Place = {
  readonly bucket: string;
  /** What the search text is compared with: empty for the start of the key, `keys`, `values`, or `index:NAME`. */
  readonly by: string;
  readonly text: string;
  /** The separators of the tree. Empty for the flat list. */
  readonly tree: string;
  readonly key: string;
  readonly isNew: boolean;
};

export const indexMark = 'index:';

export function placeIn(query: URLSearchParams, bucket: string): Place {
  const field = (name: string): string => query.get(name) ?? '';
  const by = field('by');
  return {
    bucket,
    by,
    text: field(by === '' ? 'prefix' : 'text'),
    tree: field('tree'),
    key: field('key'),
    isNew: query.has('new'),
  };
}

export const addressIn = ({ bucket, by, text, tree, key, isNew }: Place): string =>
  addressOf('keys', { bucket, by, [by === '' ? 'prefix' : 'text']: text, tree, key, new: isNew ? 'yes' : undefined });
