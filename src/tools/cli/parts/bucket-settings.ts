/** Bucket settings: their command-line options, parsing and display. */
import { formatDuration, RingraftError } from '../../../base/index.js';
import { formatSize, parseCount, parseDuration, parseSize, parseSwitch } from '../../../base/text/index.js';
import {
  type BucketLevel,
  type BucketMode,
  type BucketWish,
  bucketLevels,
  bucketModes,
  defaultEvictionPolicy,
  type MapBucket,
  type MergeKind,
  type Merging,
  mergeKinds,
  type PolicyWord,
  policyWords,
} from '../../../protocol/wire/index.js';
import { type Arguments, optionalFlag, optionalText } from '../frame/command.js';
import type { Argv } from '../frame/yargs.js';

export const nameArgument = (parser: Argv): Argv =>
  parser.positional('name', { type: 'string', describe: 'Bucket name' });

export const settingOptions = (parser: Argv): Argv =>
  parser
    .option('mode', {
      choices: bucketModes,
      requiresArg: true,
      describe: 'Trade-off between consistency and availability during a partition',
    })
    .option('level', { choices: bucketLevels, requiresArg: true, describe: 'Default consistency level of reads' })
    .option('ttl', {
      type: 'string',
      requiresArg: true,
      describe: 'Default TTL for writes without one, such as 1h; 0 for no expiry',
    })
    .option('max-value', {
      type: 'string',
      requiresArg: true,
      describe: "Maximum value size, such as 64KiB; 0 for the node's limit",
    })
    .option('cache-share', {
      type: 'string',
      requiresArg: true,
      describe: "Fraction of each node's cache reserved for this bucket, 0 to 1; 0 for the shared cache",
    })
    .option('cache-evict', { type: 'string', describe: 'Eviction policy for that cache share; same values as --evict' })
    .option('max-bytes', {
      type: 'string',
      requiresArg: true,
      describe: 'Quota for the total size of keys and values, such as 1GiB; 0 for no quota',
    })
    .option('evict', {
      type: 'string',
      describe: `Eviction policy at the quota: ${policyWords.join(', ')}. No value means auto, which is ${defaultEvictionPolicy}; none rejects writes`,
    })
    .option('history', {
      type: 'string',
      requiresArg: true,
      describe: 'Number of versions to keep per key, including the current one: 1 to 64 [default: 1]',
    })
    .option('announce', { type: 'string', describe: 'Publish each change on NATS; off disables it' })
    .option('merge', {
      choices: mergeKinds,
      requiresArg: true,
      describe: 'Leaderless: how concurrent writes are resolved [default: siblings]',
    })
    .option('write-quorum', {
      alias: 'W',
      type: 'string',
      requiresArg: true,
      describe: 'Leaderless: replicas that must acknowledge a write [default: a majority]',
    })
    .option('read-quorum', {
      alias: 'R',
      type: 'string',
      requiresArg: true,
      describe: 'Leaderless: replicas that must respond to a read [default: a majority]',
    })
    .option('strict', {
      type: 'boolean',
      describe: "Leaderless: strict quorum; fail if too few of the key's own replicas respond",
    });

/**
 * These options are never read from the environment, because they mean something else, or nothing, to other commands
 * and buckets.
 */
export const typedSettings = [
  ...['announce', 'history', 'merge', 'write-quorum', 'read-quorum', 'strict'],
  ...['max-bytes', 'evict', 'cache-evict'],
];

function parseShare(text: string): number {
  const share = Number(text);
  if (/^\d*\.?\d+$/.test(text) && share <= 1) return share;
  throw new RingraftError('BAD_REQUEST', `--cache-share is a number from 0 to 1, not ${text}`);
}

/** `--announce` without a value means on. */
function announceGiven(args: Arguments): boolean | undefined {
  const word = optionalText(args, 'announce');
  return word === undefined ? undefined : parseSwitch(word || 'on', '--announce');
}

/** An eviction option without a value means `auto`. */
function policyGiven(args: Arguments, name: string, option: string): PolicyWord | undefined {
  const word = optionalText(args, name);
  if (word === undefined) return undefined;
  const policy = policyWords.find((each) => each === (word || 'auto'));
  if (policy !== undefined) return policy;
  throw new RingraftError('BAD_REQUEST', `${option} is one of ${policyWords.join(', ')}, not ${word}`);
}

function quotaGiven(args: Arguments): BucketWish {
  const maxBytes = optionalText(args, 'maxBytes');
  const evict = policyGiven(args, 'evict', '--evict');
  const cacheEvict = policyGiven(args, 'cacheEvict', '--cache-evict');
  return {
    ...(cacheEvict === undefined ? {} : { cacheEvict }),
    ...(maxBytes === undefined ? {} : { maxBytes: parseSize(maxBytes) }),
    ...(evict === undefined ? {} : { evict }),
  };
}

/** Returns only the settings that were given, so that all others stay unchanged. */
export function settingsGiven(args: Arguments): BucketWish {
  const [ttl, maxValue, share] = ['ttl', 'maxValue', 'cacheShare'].map((name) => optionalText(args, name));
  const [writeQuorum, readQuorum] = ['writeQuorum', 'readQuorum'].map((name) => optionalText(args, name));
  const history = optionalText(args, 'history');
  const strict = optionalFlag(args, 'strict');
  const announce = announceGiven(args);
  return {
    ...(args.mode === undefined ? {} : { mode: args.mode as BucketMode }),
    ...(args.level === undefined ? {} : { defaultLevel: args.level as BucketLevel }),
    ...(ttl === undefined ? {} : { ttlMs: parseDuration(ttl, 0) }),
    ...(maxValue === undefined ? {} : { maxValueBytes: parseSize(maxValue) }),
    ...(share === undefined ? {} : { cacheShare: parseShare(share) }),
    ...quotaGiven(args),
    ...(history === undefined ? {} : { history: parseCount(history, '--history', 1) }),
    ...(announce === undefined ? {} : { announce }),
    ...(args.merge === undefined ? {} : { merge: args.merge as MergeKind }),
    ...(writeQuorum === undefined ? {} : { writeQuorum: parseCount(writeQuorum, '--write-quorum', 1) }),
    ...(readQuorum === undefined ? {} : { readQuorum: parseCount(readQuorum, '--read-quorum', 1) }),
    ...(strict === undefined ? {} : { strict }),
  };
}

const ttlText = ({ ttlMs }: MapBucket): string => (ttlMs === 0 ? 'none' : formatDuration(ttlMs));

const maxValueText = ({ maxValueBytes }: MapBucket): string =>
  maxValueBytes === 0 ? "the node's limit" : formatSize(maxValueBytes);

const historyText = ({ merging, history = 1 }: MapBucket): string => (merging === undefined ? String(history) : '-');

const shareText = ({ cacheShare }: MapBucket): string => (cacheShare === 0 ? 'common' : String(cacheShare));

const quotaText = ({ maxBytes }: MapBucket): string => (maxBytes === undefined ? 'none' : formatSize(maxBytes));

const baseColumns = [
  { name: 'ID', right: true },
  { name: 'NAME' },
  { name: 'MODE' },
  { name: 'LEVEL' },
  { name: 'TTL' },
  { name: 'MAX VALUE' },
  { name: 'CACHE' },
];
const mergingColumns = [{ name: 'MERGE' }, { name: 'W', right: true }, { name: 'R', right: true }, { name: 'STRICT' }];

const yesOrNo = (isSo: boolean): string => (isSo ? 'yes' : 'no');

const baseCells = (bucket: MapBucket): readonly (string | number)[] => [
  bucket.id,
  bucket.name,
  bucket.mode,
  bucket.defaultLevel,
  ttlText(bucket),
  maxValueText(bucket),
  shareText(bucket),
];

const mergingCells = ({ merging }: MapBucket): readonly (string | number)[] =>
  merging === undefined
    ? mergingColumns.map(() => '-')
    : [merging.kind, merging.writeQuorum, merging.readQuorum, yesOrNo(merging.isStrict)];

/** Builds the bucket table. Columns for uncommon settings appear only if some bucket uses them. */
export function bucketTable(buckets: readonly MapBucket[]) {
  const hasHistory = buckets.some(({ history }) => history !== undefined);
  const hasMerging = buckets.some(({ merging }) => merging !== undefined);
  const hasAnnounce = buckets.some(({ announce }) => announce === true);
  const hasQuota = buckets.some(({ maxBytes }) => maxBytes !== undefined);
  return {
    columns: [
      ...baseColumns,
      ...(hasQuota ? [{ name: 'MAX BYTES' }, { name: 'EVICT' }] : []),
      ...(hasHistory ? [{ name: 'HISTORY', right: true }] : []),
      ...(hasAnnounce ? [{ name: 'ANNOUNCE' }] : []),
      ...(hasMerging ? mergingColumns : []),
    ],
    rows: buckets.map((bucket) => [
      ...baseCells(bucket),
      ...(hasQuota ? [quotaText(bucket), bucket.evict ?? 'none'] : []),
      ...(hasHistory ? [historyText(bucket)] : []),
      ...(hasAnnounce ? [yesOrNo(bucket.announce === true)] : []),
      ...(hasMerging ? mergingCells(bucket) : []),
    ]),
  };
}

export const bucketLines = (bucket: MapBucket): readonly (readonly [string, string])[] => [
  ['name', bucket.name],
  ['id', String(bucket.id)],
  ['mode', bucket.mode],
  ['level', bucket.defaultLevel],
  ['ttl', ttlText(bucket)],
  ['max-value', maxValueText(bucket)],
  ['cache-share', shareText(bucket)],
  ...(bucket.cacheEvict === undefined ? [] : [['cache-evict', bucket.cacheEvict] as const]),
  ...(bucket.maxBytes === undefined ? [] : quotaLines(bucket)),
  ...(bucket.merging === undefined ? ledLines(bucket) : mergingLines(bucket.merging)),
];

const quotaLines = (bucket: MapBucket): readonly (readonly [string, string])[] => [
  ['max-bytes', quotaText(bucket)],
  ['evict', bucket.evict ?? 'none'],
];

const ledLines = (bucket: MapBucket): readonly (readonly [string, string])[] => [
  ['history', historyText(bucket)],
  ['announce', yesOrNo(bucket.announce === true)],
];

const mergingLines = ({ kind, writeQuorum, readQuorum, isStrict }: Merging): readonly (readonly [string, string])[] => [
  ['merge', kind],
  ['write-quorum', String(writeQuorum)],
  ['read-quorum', String(readQuorum)],
  ['strict', yesOrNo(isStrict)],
];
