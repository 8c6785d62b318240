/** The state of the key browser that is kept in the URL. */
import { viewUrlOf } from '../address.js';

export type KeyBrowserLocation = {
  readonly bucket: string;
  /** What the search text is compared with: empty for the start of the key, `keys`, `values`, or `index:NAME`. */
  readonly by: string;
  readonly text: string;
  /** The separators of the tree. Empty for the flat list. */
  readonly tree: string;
  readonly key: string;
  readonly isNew: boolean;
};

export const indexPrefix = 'index:';

export function parseKeyLocation(query: URLSearchParams, bucket: string): KeyBrowserLocation {
  const parameter = (name: string): string => query.get(name) ?? '';
  const by = parameter('by');
  return {
    bucket,
    by,
    text: parameter(by === '' ? 'prefix' : 'text'),
    tree: parameter('tree'),
    key: parameter('key'),
    isNew: query.has('new'),
  };
}

export const keyLocationUrl = ({ bucket, by, text, tree, key, isNew }: KeyBrowserLocation): string =>
  viewUrlOf('keys', { bucket, by, [by === '' ? 'prefix' : 'text']: text, tree, key, new: isNew ? 'yes' : undefined });
