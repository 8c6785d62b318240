/** The grants of an application: access to whole buckets, or to the keys of a bucket that begin with certain tokens. */
import { RingraftError } from '../../base/index.js';
import { bucketNamePattern, bucketNameRule } from '../../protocol/wire/index.js';

export type Grant = {
  readonly bucket: string;
  /** The tokens that a key must begin with; at least one more token must follow. Undefined grants the whole bucket. */
  readonly keyTokens: readonly string[] | undefined;
};

export type Application = {
  readonly name: string;
  readonly grants: readonly Grant[];
  /** Its former grants that the current ones do not include. */
  readonly lostGrants?: readonly Grant[];
};

const namePattern = /^[a-z0-9][a-z0-9_-]{0,62}$/;
/** Printable ASCII, except NATS wildcards and characters with a meaning on the command line. */
const keyTokenPattern = /^[!#-)+\--9;-=?-[\]-~]+$/;
const nameRuleText = 'at most 63 lower-case letters, digits, - and _, beginning with a letter or digit';

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);

export function parseName(text: string, purpose: string): string {
  if (namePattern.test(text)) return text;
  throw badRequest(`invalid name ${JSON.stringify(text)} for ${purpose}: use ${nameRuleText}`);
}

/** Parses a grant such as `orders` or `orders.web.>`. */
export function parseGrant(text: string): Grant {
  const [bucket = '', ...tokens] = text.split('.');
  if (!bucketNamePattern.test(bucket))
    throw badRequest(`invalid bucket name ${JSON.stringify(bucket)} (${bucketNameRule})`);
  if (tokens.length === 0) return { bucket, keyTokens: undefined };
  const keyTokens = tokens.slice(0, -1);
  const isPrefix =
    tokens.at(-1) === '>' && keyTokens.length > 0 && keyTokens.every((token) => keyTokenPattern.test(token));
  if (isPrefix) return { bucket, keyTokens };
  throw badRequest(
    `invalid grant ${JSON.stringify(text)}: use BUCKET, or BUCKET.PREFIX.> for the keys that begin with "PREFIX."`,
  );
}

export const grantText = ({ bucket, keyTokens }: Grant): string =>
  keyTokens === undefined ? bucket : [bucket, ...keyTokens, '>'].join('.');

/** Whether one of the grants includes every key of `grant`. */
export const isGranted = (grant: Grant, grants: readonly Grant[]): boolean =>
  grants.some(
    ({ bucket, keyTokens = [] }) =>
      bucket === grant.bucket && keyTokens.every((token, index) => token === grant.keyTokens?.[index]),
  );

/**
 * The buckets in which the application has lost some keys and has others. A pull request names no keys, so NATS must deny it
 * there, or the application could go on pulling from its consumers of the lost ones.
 */
export const bucketsWithoutPulls = ({ grants, lostGrants = [] }: Application): readonly string[] =>
  [...new Set(lostGrants.map(({ bucket }) => bucket))].filter((name) => grants.some(({ bucket }) => bucket === name));

/** Parses a list in which `name:grant` starts an application, and each item without a name adds a grant to it. */
export function parseApplications(items: readonly string[]): readonly Application[] {
  const applications: { name: string; grants: Grant[] }[] = [];
  for (const item of items) {
    const colon = item.indexOf(':');
    if (colon >= 0) applications.push({ name: parseName(item.slice(0, colon), 'an application'), grants: [] });
    const currentApplication = applications.at(-1);
    if (currentApplication === undefined)
      throw badRequest(`the application's name is missing in ${JSON.stringify(item)}: use NAME:BUCKET`);
    const grant = parseGrant(item.slice(colon + 1));
    // Nodes let a key use any lease that agrees with it up to such a tag.
    if (/^[^{]*\{[^}]+\}[^.]/.test(grantText(grant)))
      throw badRequest(
        `invalid grant ${JSON.stringify(grantText(grant))}: a {tag} in a key prefix must be followed by a dot`,
      );
    currentApplication.grants.push(grant);
  }
  const names = applications.map(({ name }) => name);
  const duplicateName = names.find((name, index) => names.indexOf(name) < index);
  if (duplicateName !== undefined)
    throw badRequest(
      `the application ${duplicateName} is named twice. List all its buckets at once, as ${duplicateName}:BUCKET,BUCKET`,
    );
  return applications;
}
