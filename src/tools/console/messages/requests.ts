/** The fields of every request that a page sends. The server's checks and the types on both sides come from these descriptions. */

import {
  type ExactOptionsOf,
  isRecord,
  type OptionDescription,
  type OptionKind,
  type OptionsOf,
  oneOf,
  optionKind,
  optionKinds,
} from '../../../base/index.js';
import { tryDecodeText } from '../../../base/text/index.js';
import { type BucketSettingName, bucketSettingList } from '../../../protocol/wire/index.js';
import type { BucketSummary } from './keys.js';

export type RequestDescription = {
  readonly required?: OptionDescription;
  readonly optional?: OptionDescription;
};

const textKind = (description: string, accepts: (text: string) => boolean): OptionKind<string> =>
  optionKind(description, (value) => typeof value === 'string' && accepts(value));

/** A lone surrogate would be stored as U+FFFD. */
const text = textKind('well-formed text', (value) => !/\p{Surrogate}/u.test(value));
const name = textKind('non-empty text', (value) => value !== '' && text.accepts(value));
const base64 = textKind('base64', (value) => tryDecodeText(value, 'base64') !== undefined);
/** The bytes of a key, encoded like `KeyRow.id`. */
const keyIdKind = textKind(
  'a key in base64url',
  (value) => value !== '' && tryDecodeText(value, 'base64url') !== undefined,
);
const digitsKind = textKind('a non-negative integer', (value) => /^\d+$/.test(value) && Number.isSafeInteger(+value));
const separators = textKind('one or more of the characters / . :', (value) => /^[/.:]+$/.test(value));
const integer = optionKind<number>('an integer', Number.isSafeInteger);
const count = optionKind<number>('a non-negative integer', (value) => integer.accepts(value) && Number(value) >= 0);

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
  file: { required: storedKeyFields, optional: { revision: digitsKind, value: digitsKind, field: name } },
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

const settingTexts = optionKind<Readonly<Record<string, string>>>(
  'an object of texts',
  (value) => isRecord(value) && Object.values(value).every((item) => text.accepts(item)),
);

/** POST requests, by path. Their fields are a JSON object. */
export const commandDescriptions = {
  lead: { required: { shard: count, to: name } },
  drain: { required: { ...node, ...typed } },
  recommission: { required: node },
  decommission: { required: { ...node, ...typed } },
  'create-bucket': {
    required: { ...bucket, mode: bucketMode },
    optional: { merge: mergeKind, ordered: optionKinds.flag },
  },
  'remove-bucket': { required: { ...bucket, ...typed } },
  /** `shown` has the values that the page showed when the user began to change them. */
  'configure-bucket': { required: bucket, optional: { ...settings, ...typed, shown: settingTexts } },
  'create-index': { required: { ...bucket, index: name, on: name }, optional: { unique: optionKinds.flag } },
  'drop-index': { required: { ...bucket, index: name, ...typed } },
  /** `revision` is that of the grant, so that a newer lease of the same name is not revoked. */
  revoke: { required: { ...bucket, lease: keyIdKind, revision: count, ...typed } },
} as const satisfies Record<string, RequestDescription>;

/** A field of a map. */
const field = { field: name };

/** The variants of the POST request `write`, by its field `op`. Each also has the fields of `commonWriteFields`. */
export const writeDescriptions = {
  /** `ttl` is a duration such as `90s`, or blank for the bucket's. Without it, the key keeps its TTL. */
  put: { required: { base64 }, optional: { ttl: text } },
  /** `from` is the revision whose value is written again. */
  restore: { required: { from: count } },
  delete: { required: typed },
  /** Deletes one field, which needs no typed confirmation. */
  drop: { required: field },
  incr: { required: { by: integer } },
  add: { required: { base64 } },
  remove: { required: { base64 } },
  enable: {},
  disable: {},
} as const satisfies Record<string, RequestDescription>;

type WriteOperation = keyof typeof writeDescriptions;

/** `version` is that of the key or field as the page showed it. A page repeats `requestId` if it got no response. */
export const commonWriteFields = {
  required: {
    ...storedKeyFields,
    op: oneOf(Object.keys(writeDescriptions) as WriteOperation[]),
    version: name,
    requestId: name,
  },
  optional: field,
} as const satisfies RequestDescription;

type AllOf<Group> = Required<ExactOptionsOf<Group>>;

type FieldsOf<Description> = (Description extends { required: infer Group } ? AllOf<Group> : unknown) &
  (Description extends { optional: infer Group } ? OptionsOf<Group> : unknown);

export type ConsoleQueryFields = {
  readonly [Path in keyof typeof queryDescriptions]: FieldsOf<(typeof queryDescriptions)[Path]>;
};

export type KeyChange = {
  [Op in WriteOperation]: { readonly op: Op } & FieldsOf<(typeof writeDescriptions)[Op]>;
}[WriteOperation];

export type ConsoleCommandFields = {
  readonly [Path in keyof typeof commandDescriptions]: FieldsOf<(typeof commandDescriptions)[Path]>;
} & { readonly write: FieldsOf<typeof commonWriteFields> & KeyChange };
