/** The grants of an application: access to whole buckets, or to the keys of a bucket that begin with certain tokens. */
import { RingraftError } from '../../base/index.js';
import { bucketNamePattern, bucketNameWords } from '../../protocol/wire/index.js';

export type Grant = {
  readonly bucket: string;
  /** The tokens that a key must begin with; at least one more token must follow. Undefined grants the whole bucket. */
  readonly keyTokens: readonly string[] | undefined;
};

export type Application = { readonly name: string; readonly grants: readonly Grant[] };

const nameRule = /^[a-z0-9][a-z0-9_-]{0,62}$/;
/** Printable ASCII, except NATS wildcards and characters with a meaning on the command line. */
const keyTokenRule = /^[!#-)+\--9;-=?-[\]-~]+$/;
const inWords = 'at most 63 lower-case letters, digits, - and _, beginning with a letter or digit';

const wrong = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

export function parseName(text: string, what: string): string {
  if (nameRule.test(text)) return text;
  throw wrong(`invalid name ${JSON.stringify(text)} for ${what}: use ${inWords}`);
}

/** Parses a grant such as `orders` or `orders.web.>`. */
export function parseGrant(text: string): Grant {
  const [bucket = '', ...rest] = text.split('.');
  if (!bucketNamePattern.test(bucket))
    throw wrong(`invalid bucket name ${JSON.stringify(bucket)} (${bucketNameWords})`);
  if (rest.length === 0) return { bucket, keyTokens: undefined };
  const keyTokens = rest.slice(0, -1);
  const isPrefix = rest.at(-1) === '>' && keyTokens.length > 0 && keyTokens.every((token) => keyTokenRule.test(token));
  if (isPrefix) return { bucket, keyTokens };
  throw wrong(
    `invalid grant ${JSON.stringify(text)}: use BUCKET, or BUCKET.PREFIX.> for the keys that begin with "PREFIX."`,
  );
}

export const grantText = ({ bucket, keyTokens }: Grant): string =>
  keyTokens === undefined ? bucket : [bucket, ...keyTokens, '>'].join('.');

/** Parses a list in which `name:grant` starts an application, and each item without a name adds a grant to it. */
export function parseApplications(items: readonly string[]): readonly Application[] {
  const applications: { name: string; grants: Grant[] }[] = [];
  for (const item of items) {
    const colon = item.indexOf(':');
    if (colon >= 0) applications.push({ name: parseName(item.slice(0, colon), 'an application'), grants: [] });
    const last = applications.at(-1);
    if (last === undefined)
      throw wrong(`the application's name is missing in ${JSON.stringify(item)}: use NAME:BUCKET`);
    last.grants.push(parseGrant(item.slice(colon + 1)));
  }
  const names = applications.map(({ name }) => name);
  const twice = names.find((name, at) => names.indexOf(name) < at);
  if (twice !== undefined)
    throw wrong(`the application ${twice} is named twice. List all its buckets at once, as ${twice}:BUCKET,BUCKET`);
  return applications;
}
