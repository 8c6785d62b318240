/** The flags of single-key commands, derived from the table of request options. */
import { parseCount, parseDuration } from '../../../base/text/index.js';
import type { ReadOptions, WriteOptions } from '../../../client/core/index.js';
import {
  type CatalogueEntry,
  type OperationName,
  operations,
  type RequestOption,
  type RequestOptionName,
  requestOptions,
  requestOptionsOf,
} from '../../../protocol/operations/index.js';
import { type Arguments, inCamelCase, optionalFlagArg, optionalStringArg } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';

const leaderlessOptions = requestOptions.filter(({ isLeaderlessOnly }) => isLeaderlessOnly);

/** These flags are never read from the environment, because they apply only to leaderless buckets. */
export const leaderlessFlagNames = leaderlessOptions.flatMap(({ flag }) => flag?.name ?? []);

const isSwitch = ({ type }: RequestOption): boolean => type === 'flag' || type === 'writeFlag' || type === 'boolean';

function withFlag(parser: Argv, option: RequestOption, help?: string): Argv {
  const { flag } = option;
  if (flag === undefined) return parser;
  return parser.option(flag.name, {
    ...(flag.alias !== undefined && { alias: flag.alias }),
    ...(isSwitch(option) ? { type: 'boolean' } : { type: 'string', requiresArg: true }),
    describe: help ?? flag.help,
  });
}

export const withOptionFlag = (parser: Argv, name: RequestOptionName): Argv =>
  withFlag(parser, requestOptions.find((option) => option.name === name) as RequestOption);

/** How the flags of a command differ from the options of its operation. */
type FlagChoices = {
  /** The conditions that have a flag. Default: none. */
  readonly conditions?: readonly RequestOptionName[];
  readonly excludedOptions?: readonly RequestOptionName[];
  /** The command is not for leaderless buckets, although its operation is. */
  readonly needsLeader?: true;
  /** Help texts that replace those of the table. */
  readonly help?: { readonly [Name in RequestOptionName]?: string };
};

/** Declares the flags of an operation's options. A write has none for a kind of bucket that does not support it. */
export function withRequestFlags(parser: Argv, name: OperationName, choices: FlagChoices = {}): Argv {
  const { access, merges, isLeaderlessOnly }: CatalogueEntry = operations[name];
  const { conditions = [], excludedOptions = [], needsLeader = merges?.length === 0, help = {} } = choices;
  const suitsBucketKinds = (option: RequestOption): boolean =>
    option.isLeaderlessOnly ? !needsLeader : !isLeaderlessOnly || option.leaderlessRefusal === undefined;
  return requestOptionsOf(name)
    .filter((option) =>
      option.isCondition ? conditions.includes(option.name) : !excludedOptions.includes(option.name),
    )
    .filter((option) => !option.refusedBy?.includes(name) && (access === 'read' || suitsBucketKinds(option)))
    .reduce((configuredParser, option) => withFlag(configuredParser, option, help[option.name]), parser);
}

function parseFlag(context: Context, args: Arguments, option: RequestOption): unknown {
  const { flag, type } = option;
  if (flag === undefined) return undefined;
  if (isSwitch(option)) {
    const value = optionalFlagArg(args, inCamelCase(flag.name));
    return type === 'boolean' ? value : value || undefined;
  }
  const text = optionalStringArg(args, inCamelCase(flag.name));
  if (text === undefined) return undefined;
  if (type === 'count' || type === 'revision') return parseCount(text, `--${flag.name}`, type === 'count' ? 1 : 0);
  if (type === 'duration') return parseDuration(text);
  if (type === 'bytes') return context.parseValue(text);
  return type === 'name' ? context.parseKey(text) : text;
}

/** Reads and writes are parsed apart, because `--revision` is another option in each. */
function parseFlags(context: Context, args: Arguments, access: CatalogueEntry['access']): object {
  const appliesToAccessKind = ({ operations: scope }: RequestOption): boolean =>
    typeof scope === 'string'
      ? scope === 'all' || scope === `${access}s`
      : scope.some((name) => operations[name].access === access);
  const entries = requestOptions
    .filter(appliesToAccessKind)
    .map((option) => [option.name, parseFlag(context, args, option)]);
  return { timeoutMs: context.timeoutMs, ...Object.fromEntries(entries.filter(([, value]) => value !== undefined)) };
}

export function parseReadOptions(context: Context, args: Arguments): ReadOptions {
  const { consistency } = context.args;
  return { ...parseFlags(context, args, 'read'), ...(consistency !== undefined && { consistency }) };
}

export const parseWriteOptions = (context: Context, args: Arguments): WriteOptions =>
  parseFlags(context, args, 'write');
