/** The fields of every request that a page sends. The server's checks and the types on both sides come from these descriptions. */
import {
  type ExactOptionsOf,
  type OptionDescription,
  type OptionKind,
  type OptionsOf,
  oneOf,
  optionKind,
  orNull,
} from '../../../base/index.js';
import type { BucketNews } from './keys.js';

export type RequestDescription = {
  readonly required?: OptionDescription;
  readonly optional?: OptionDescription;
  /** Of each group exactly one field is given. */
  readonly alternatives?: readonly OptionDescription[];
};

const textThat = (is: string, accepts: (text: string) => boolean): OptionKind<string> =>
  optionKind(is, (value) => typeof value === 'string' && accepts(value));

/** Node's decoders skip what they cannot read, so the text must survive a round trip. */
const isEncoded = (text: string, encoding: 'base64' | 'base64url'): boolean => {
  const canonical = Buffer.from(text, encoding).toString(encoding);
  return text === canonical || text === canonical.replace(/={1,2}$/, '');
};

/** A lone surrogate would be stored as U+FFFD. */
const text = textThat('well-formed text', (value) => !/\p{Surrogate}/u.test(value));
const name = textThat('text of one character or more', (value) => value !== '' && text.accepts(value));
const base64 = textThat('base64', (value) => isEncoded(value, 'base64'));
/** The bytes of a key, as `KeyRow.id` has them. */
const keyId = textThat('a key in base64url', (value) => value !== '' && isEncoded(value, 'base64url'));
const digits = textThat('a whole number from 0 on', (value) => /^\d+$/.test(value) && Number.isSafeInteger(+value));
const integer = optionKind<number>('a whole number', Number.isSafeInteger);
const count = optionKind<number>('a whole number from 0 on', (value) => integer.accepts(value) && Number(value) >= 0);

/** For fields that a page copies from a response, where null means none. */
const nullable = <Value>(kind: OptionKind<Value>): OptionKind<Value | null> => orNull(kind);

const bucket = { bucket: name };
const storedKey = { ...bucket, key: keyId };

/** GET requests, by path. Their fields are query parameters, so all are text. */
export const queryDescriptions = {
  keys: { required: bucket, optional: { prefix: text, after: keyId } },
  value: { required: storedKey, optional: { revision: digits } },
  /** `value`: the index of a sibling. */
  file: { required: storedKey, optional: { revision: digits, value: digits } },
  versions: { required: storedKey },
  looks: {},
  /** `until`: the last key on the page, where others follow that it does not show. */
  changes: { required: bucket, optional: { prefix: text, until: keyId } },
} as const satisfies Record<string, RequestDescription>;

/** A new key comes as `name`, as it was typed. */
const anyKey = { key: keyId, name };
/** What the page showed. `revision` 0: there was no such key, or the bucket is leaderless and has a `context` instead. */
const shown = { revision: count, context: nullable(text) };
/** `ttl` is a duration as people write it; a blank one is none. */
const expiry = { ttl: text, expiresAtMs: nullable(count) };
/** The name of what is removed, typed as confirmation. */
const typed = { typed: text };
const node = { node: name };
const bucketMode = oneOf<BucketNews['mode']>(['consistent', 'available', 'leaderless']);
const mergeKind = oneOf<NonNullable<BucketNews['merge']>>(['siblings', 'newest', 'counter', 'set', 'flag', 'map']);

/** POST requests, by path. Their fields are a JSON object. */
export const orderDescriptions = {
  put: { required: bucket, optional: { ...shown, ...expiry }, alternatives: [anyKey, { text, base64 }] },
  'put-back': { required: { ...bucket, from: count }, optional: { ...shown, ...expiry }, alternatives: [anyKey] },
  delete: { required: { ...bucket, ...typed }, optional: shown, alternatives: [anyKey] },
  lead: { required: { shard: count, to: name } },
  drain: { required: { ...node, ...typed } },
  recommission: { required: node },
  decommission: { required: { ...node, ...typed } },
  'create-bucket': { required: { ...bucket, mode: bucketMode }, optional: { merge: mergeKind } },
  'remove-bucket': { required: { ...bucket, ...typed } },
} as const satisfies Record<string, RequestDescription>;

/** Of a map. Without it `put` and `drop` would change the whole key, whose name was not typed. */
const field = { field: name };
const member = { member: text, memberBase64: base64 };

/** The POST request `merge`, by its field `op`. It has the fields of `mergeTarget` besides. */
export const mergeDescriptions = {
  incr: { optional: { ...field, by: integer } },
  add: { optional: field, alternatives: [member] },
  remove: { optional: field, alternatives: [member] },
  put: { required: { ...field, text } },
  drop: { required: field },
  enable: { optional: field },
  disable: { optional: field },
} as const satisfies Record<string, RequestDescription>;

type MergeOp = keyof typeof mergeDescriptions;

export const mergeTarget = {
  required: { ...bucket, op: oneOf(Object.keys(mergeDescriptions) as MergeOp[]) },
  alternatives: [anyKey],
} as const satisfies RequestDescription;

type AllOf<Group> = Required<ExactOptionsOf<Group>>;

type OneOf<Group> = {
  [Name in keyof Group]: AllOf<Pick<Group, Name>> & { readonly [Other in Exclude<keyof Group, Name>]?: undefined };
}[keyof Group];

type OneOfEach<Groups> = Groups extends readonly [infer First, ...infer Rest]
  ? OneOf<First> & OneOfEach<Rest>
  : unknown;

type FieldsOf<Description> = (Description extends { required: infer Group } ? AllOf<Group> : unknown) &
  (Description extends { optional: infer Group } ? OptionsOf<Group> : unknown) &
  (Description extends { alternatives: infer Groups } ? OneOfEach<Groups> : unknown);

export type Queries = {
  readonly [Path in keyof typeof queryDescriptions]: FieldsOf<(typeof queryDescriptions)[Path]>;
};

export type MergeChange = {
  [Op in MergeOp]: { readonly op: Op } & FieldsOf<(typeof mergeDescriptions)[Op]>;
}[MergeOp];

export type Orders = {
  readonly [Path in keyof typeof orderDescriptions]: FieldsOf<(typeof orderDescriptions)[Path]>;
} & { readonly merge: FieldsOf<typeof mergeTarget> & MergeChange };
