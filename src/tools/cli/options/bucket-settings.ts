/** Bucket settings: their command-line options, parsing and display. */

import { formatDuration, hasCode } from '../../../base/index.js';
import { formatExactSize } from '../../../base/text/index.js';
import { parseSetting, type ShownBucket, toBucketDescription } from '../../../client/admin/index.js';
import {
  type BucketSetting,
  bucketKindOf,
  bucketSettingList,
  type MapBucket,
  type RequestedBucketSettings,
  usesSetting,
} from '../../../protocol/wire/index.js';
import {
  type Argument,
  type Arguments,
  choice,
  envVariableOf,
  operand,
  option,
  optionalFlag,
} from '../frame/arguments.js';
import type { Context } from '../frame/context.js';

export const bucketOperand = operand('Bucket name');

/** A bucket as `-o json` shows it. */
export const bucketFields = (bucket: MapBucket) => ({ ...toBucketDescription(bucket), kind: bucketKindOf(bucket) });

/** The help of the settings that `--kind` stands for. */
const kindSettingHelp: { readonly [Name in BucketSetting['name']]?: string } = {
  mode: 'What reads do without a majority: consistent fails, and available returns values that may be stale. leaderless means --kind leaderless',
  ordered: 'The same as --kind ordered',
};

function optionOf(setting: BucketSetting): Argument {
  const { kind, flag: name, alias, words = [], isBasic } = setting;
  const help = kindSettingHelp[setting.name] ?? setting.help;
  // The variable of an uncommon setting means something else, or nothing, to other commands and buckets.
  const rules = { name, alias, ignoresEnvironment: isBasic ? false : ('exceptAlias' as const) };
  if (kind === 'boolean') return optionalFlag(help, rules);
  if (kind === 'choice') return choice(help, words, { ...rules, requiresValue: true });
  // Given without a value, a switch means `on` and a policy means `auto`.
  const impliedValue = kind === 'switch' ? 'on' : kind === 'policy' ? 'auto' : '';
  return option(help, {
    ...rules,
    requiresValue: impliedValue === '',
    isNegatable: kind === 'switch',
    parse: (text, label) => parseSetting(setting, text || impliedValue, label),
  });
}

export const settingOptions: { readonly [Name in BucketSetting['name']]?: Argument } = Object.fromEntries(
  bucketSettingList.map((setting) => [setting.name, optionOf(setting)]),
);

type SettingArguments = Arguments<typeof settingOptions>;

/** `isOnCommandLine` knows no flags. But no variable sets an uncommon setting that has no short option. */
export const isAnySettingTyped = (args: SettingArguments): boolean =>
  bucketSettingList.some(
    ({ name, alias, isBasic }) =>
      args.isOnCommandLine(name) || (!isBasic && alias === undefined && args[name] !== undefined),
  );

/**
 * Calls `apply` with only the settings that were given, so that all others stay unchanged. KVCTL_W and KVCTL_R may be set
 * for other buckets, or for `--watch`, `--reverse` or `--rate`. So a request that is refused with them is repeated without
 * each of them, and then without both.
 */
export async function withBucketSettings<Result>(
  context: Context,
  args: SettingArguments,
  apply: (settings: RequestedBucketSettings) => Promise<Result>,
  { ignoresQuorumVariables = false } = {},
): Promise<Result> {
  if (context.args.consistency !== undefined && context.args.consistency !== context.io.env.KVCTL_CONSISTENCY)
    context.warn(
      "--consistency has no effect on the bucket. To set the default level of the bucket's reads, use --level",
    );
  const variables = bucketSettingList.flatMap(({ name, alias }) =>
    alias !== undefined && context.io.env[envVariableOf(alias)] && !args.isOnCommandLine(name)
      ? [{ name, alias, variable: envVariableOf(alias) }]
      : [],
  );
  const applyWithout = (ignored: typeof variables): Promise<Result> => {
    const settings = bucketSettingList.filter((setting) => !ignored.some(({ name }) => name === setting.name));
    return apply(
      Object.fromEntries(settings.map(({ name }) => [name, args[name]]).filter(([, value]) => value !== undefined)),
    );
  };
  if (ignoresQuorumVariables) {
    for (const { variable, alias } of variables)
      context.warn(
        `ignored ${variable}, because no setting is on the command line. To change the quorum, use -${alias}`,
      );
    return applyWithout(variables);
  }
  const singleVariables = variables.length > 1 ? variables.map((variable) => [variable]).reverse() : [];
  const attempts = [[], ...singleVariables];
  let reason: string | undefined;
  for (;;) {
    const ignored = attempts.shift() ?? variables;
    try {
      const result = await applyWithout(ignored);
      if (reason !== undefined)
        context.warn(`ignored ${ignored.map(({ variable }) => variable).join(' and ')}: ${reason}`);
      return result;
    } catch (error) {
      const isLastAttempt = ignored.length === variables.length;
      if (isLastAttempt || !hasCode(error, ['BAD_REQUEST', 'CONFLICT']) || error.happened !== 'no') throw error;
      reason ??= error.message;
    }
  }
}

function settingText(bucket: ShownBucket, { name, kind, unsetText = '-' }: BucketSetting): string {
  const value = bucket[name];
  if (typeof value === 'boolean') return value ? 'yes' : 'no';
  if (!value) return unsetText;
  if (kind === 'text' || kind === 'labels') return JSON.stringify(value);
  if (kind === 'duration') return formatDuration(Number(value));
  return kind === 'size' ? formatExactSize(Number(value)) : String(value);
}

/** Whether the setting is worth showing for this bucket. A quota is always shown with its policy, even `none`. */
function isSettingRelevant(bucket: ShownBucket, setting: BucketSetting): boolean {
  if (setting.isLeaderless) return bucket.mode === 'leaderless';
  if (setting.name === 'evict') return bucket.maxBytes !== undefined;
  return setting.isBasic ?? usesSetting(bucket, setting);
}

/** Whether the setting says no more than the bucket's kind. Only a pipe gets it then, because scripts may look for it. */
const repeatsKind = ({ mode }: ShownBucket, { name }: BucketSetting): boolean =>
  name === 'ordered' || (name === 'mode' && mode === 'leaderless');

/** Builds the bucket table. Columns for uncommon settings appear only if some bucket uses them. */
export function bucketTable(buckets: readonly MapBucket[], isAtTerminal: boolean) {
  const bucketViews = buckets.map(toBucketDescription);
  const isShown = (bucket: ShownBucket, setting: BucketSetting): boolean =>
    !isAtTerminal || !repeatsKind(bucket, setting);
  const settings = bucketSettingList.filter(
    (setting) =>
      setting.column &&
      (setting.isBasic || bucketViews.some((bucket) => isSettingRelevant(bucket, setting) && isShown(bucket, setting))),
  );
  // In a pipe the kind comes last, because scripts may count the columns.
  const kindIndex = isAtTerminal ? 0 : settings.length;
  const settingColumns = settings.map(({ column = '', kind }) => ({ name: column, right: kind === 'count' }));
  return {
    columns: [
      { name: 'ID', right: true },
      { name: 'NAME' },
      ...settingColumns.toSpliced(kindIndex, 0, { name: 'KIND', right: false }),
    ],
    rows: bucketViews.map((bucket) => [
      bucket.id,
      bucket.name,
      ...settings
        .map((setting) => (isShown(bucket, setting) ? settingText(bucket, setting) : '-'))
        .toSpliced(kindIndex, 0, bucketKindOf(bucket)),
    ]),
  };
}

/**
 * Returns the name and value of each setting to show. Unless the bucket is leaderless, that includes the settings at
 * their defaults.
 */
export function bucketSettingRows(bucket: MapBucket, isAtTerminal: boolean): readonly (readonly [string, string])[] {
  const bucketView = toBucketDescription(bucket);
  const settings = bucketSettingList.filter(
    (setting) =>
      isSettingRelevant(bucketView, setting) || (bucket.mode !== 'leaderless' && setting.default !== undefined),
  );
  return [
    ['name', bucket.name],
    ['id', String(bucket.id)],
    ['kind', bucketKindOf(bucket)],
    ...settings
      .filter((setting) => !isAtTerminal || !repeatsKind(bucketView, setting))
      .map((setting) => [setting.flag, settingText(bucketView, setting)] as const),
  ];
}
