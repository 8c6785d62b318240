/** The fields of every request that a page sends. The server's checks and the types on both sides come from these descriptions. */
import {
  type ExactOptionsOf,
  type OptionDescription,
  type OptionKind,
  type OptionsOf,
  oneOf,
  optionKind,
  optionKinds,
  orNull,
} from '../../../base/index.js';
import { type BucketSettingName, bucketSettingList } from '../../../protocol/wire/index.js';
import type { BucketSummary } from './keys.js';

export type RequestDescription = {
  readonly required?: OptionDescription;
  readonly optional?: OptionDescription;
  /** Groups of mutually exclusive fields. Exactly one field of each group must be given. */
  readonly alternatives?: readonly OptionDescription[];
};

const textKind = (description: string, accepts: (text: string) => boolean): OptionKind<string> =>
  optionKind(description, (value) => typeof value === 'string' && accepts(value));

/** Node's decoders skip invalid characters, so validate by decoding and encoding again. */
const isEncoded = (text: string, encoding: 'base64' | 'base64url'): boolean => {
  const canonical = Buffer.from(text, encoding).toString(encoding);
  return text === canonical || text === canonical.replace(/={1,2}$/, '');
};

/** A lone surrogate would be stored as U+FFFD. */
const text = textKind('well-formed text', (value) => !/\p{Surrogate}/u.test(value));
const name = textKind('non-empty text', (value) => value !== '' && text.accepts(value));
const base64 = textKind('base64', (value) => isEncoded(value, 'base64'));
/** The bytes of a key, encoded like `KeyRow.id`. */
const keyIdKind = textKind('a key in base64url', (value) => value !== '' && isEncoded(value, 'base64url'));
const digitsKind = textKind('a non-negative integer', (value) => /^\d+$/.test(value) && Number.isSafeInteger(+value));
const separators = textKind('one or more of the characters / . :', (value) => /^[/.:]+$/.test(value));
const integer = optionKind<number>('an integer', Number.isSafeInteger);
const count = optionKind<number>('a non-negative integer', (value) => integer.accepts(value) && Number(value) >= 0);

/** For fields that a page copies from a response, where null means none. */
const nullable = <Value>(kind: OptionKind<Value>): OptionKind<Value | null> => orNull(kind);

const bucket = { bucket: name };
const storedKeyFields = { ...bucket, key: keyIdKind };

/** GET requests, by path. Their fields are query parameters, so all are text. */
export const queryDescriptions = {
  keys: { required: bucket, optional: { prefix: text, after: keyIdKind } },
  /** The root has a `prefix`, and the other levels a `folder`. */
  tree: { required: bucket, optional: { prefix: text, folder: keyIdKind, from: keyIdKind, separators } },
  search: { required: { ...bucket, text: name }, optional: { in: oneOf(['keys', 'values']), after: keyIdKind } },
  /** `where` is a condition of `kvctl find` without the name of the index. */
  find: { required: { ...bucket, index: name }, optional: { where: text, after: keyIdKind } },
  value: { required: storedKeyFields, optional: { revision: digitsKind } },
  /** `value` is the index of a sibling. */
  file: { required: storedKeyFields, optional: { revision: digitsKind, value: digitsKind } },
  versions: { required: storedKeyFields },
  bucket: { required: bucket },
  size: { required: bucket, optional: { all: oneOf(['yes']) } },
  /** `text` selects the leases whose names contain it. Without `bucket`, those of all buckets are listed. */
  leases: { required: {}, optional: { ...bucket, text } },
  lease: { required: { ...bucket, lease: keyIdKind } },
  mirrors: {},
  slow: {},
  looks: {},
  /** `until` is the last key that the page shows, if more keys follow it. */
  changes: { required: bucket, optional: { prefix: text, until: keyIdKind } },
} as const satisfies Record<string, RequestDescription>;

/** An existing key is sent as `key`. A new key is sent as `name`, as the user typed it. */
const keyAlternatives = { key: keyIdKind, name };
/**
 * The version that the page showed. `revision` is 0 if the key did not exist, or if the bucket is leaderless and uses
 * `context` instead.
 */
const expectedVersion = { revision: count, context: nullable(text) };
/** `ttl` is a duration such as `90s`. A blank one counts as absent. */
const expiryFields = { ttl: text, expiresAtMs: nullable(count) };
/** The name of the thing to remove, typed by the user as confirmation. */
const typed = { typed: text };
const node = { node: name };
const bucketMode = oneOf<BucketSummary['mode']>(['consistent', 'available', 'leaderless']);
const mergeKind = oneOf<NonNullable<BucketSummary['merge']>>(['siblings', 'newest', 'counter', 'set', 'flag', 'map']);
/** Each setting is sent as the user typed it, such as `1h` for `ttlMs`. */
const settings = Object.fromEntries(bucketSettingList.map((setting) => [setting.name, text])) as Record<
  BucketSettingName,
  typeof text
>;

/** POST requests, by path. Their fields are a JSON object. */
export const commandDescriptions = {
  put: {
    required: bucket,
    optional: { ...expectedVersion, ...expiryFields },
    alternatives: [keyAlternatives, { text, base64 }],
  },
  'put-back': {
    required: { ...bucket, from: count },
    optional: { ...expectedVersion, ...expiryFields },
    alternatives: [keyAlternatives],
  },
  delete: { required: { ...bucket, ...typed }, optional: expectedVersion, alternatives: [keyAlternatives] },
  lead: { required: { shard: count, to: name } },
  drain: { required: { ...node, ...typed } },
  recommission: { required: node },
  decommission: { required: { ...node, ...typed } },
  'create-bucket': {
    required: { ...bucket, mode: bucketMode },
    optional: { merge: mergeKind, ordered: optionKinds.flag },
  },
  'remove-bucket': { required: { ...bucket, ...typed } },
  'configure-bucket': { required: bucket, optional: { ...settings, ...typed } },
  'create-index': { required: { ...bucket, index: name, on: name }, optional: { unique: optionKinds.flag } },
  'drop-index': { required: { ...bucket, index: name, ...typed } },
  /** `revision` is that of the grant, so that a newer lease of the same name is not revoked. */
  revoke: { required: { ...bucket, lease: keyIdKind, revision: count, ...typed } },
} as const satisfies Record<string, RequestDescription>;

/**
 * A field of a CRDT map. `put` and `drop` require it, because they would otherwise change the whole key without the
 * user typing its name to confirm.
 */
const field = { field: name };
const member = { member: text, memberBase64: base64 };

/** The variants of the POST request `merge`, by its field `op`. Each also has the fields of `crdtCommonFields`. */
export const crdtDescriptions = {
  incr: { optional: { ...field, by: integer } },
  add: { optional: field, alternatives: [member] },
  remove: { optional: field, alternatives: [member] },
  put: { required: { ...field, text } },
  drop: { required: field },
  enable: { optional: field },
  disable: { optional: field },
} as const satisfies Record<string, RequestDescription>;

type CrdtOperation = keyof typeof crdtDescriptions;

export const crdtCommonFields = {
  required: { ...bucket, op: oneOf(Object.keys(crdtDescriptions) as CrdtOperation[]) },
  alternatives: [keyAlternatives],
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

export type ConsoleQueryFields = {
  readonly [Path in keyof typeof queryDescriptions]: FieldsOf<(typeof queryDescriptions)[Path]>;
};

export type CrdtChange = {
  [Op in CrdtOperation]: { readonly op: Op } & FieldsOf<(typeof crdtDescriptions)[Op]>;
}[CrdtOperation];

export type ConsoleCommandFields = {
  readonly [Path in keyof typeof commandDescriptions]: FieldsOf<(typeof commandDescriptions)[Path]>;
} & { readonly merge: FieldsOf<typeof crdtCommonFields> & CrdtChange };
