/** The flags of single-key commands, derived from the table of request options. */
import { parseCount, parseDuration } from '../../../base/text/index.js';
import type { ReadOptions, WriteOptions } from '../../../protocol/calls/index.js';
import {
  type CatalogueEntry,
  type OperationName,
  type OptionValues,
  operations,
  type RequestOption,
  type RequestOptionName,
  requestOptions,
  requestOptionsOf,
} from '../../../protocol/operations/index.js';
import { type Argument, option, optionalFlag } from '../frame/arguments.js';
import type { Context } from '../frame/context.js';

const isSwitch = ({ type }: RequestOption): boolean => type === 'flag' || type === 'writeFlag' || type === 'boolean';

/** The declarations by the names of their request options. A command has only those of its operation. */
type RequestFlags = { readonly [Name in RequestOptionName]?: Argument<string | boolean | undefined> };

/** A variable that is set for other commands must not make a read return an old version, or a delete erase the history. */
const commandLineOnlyOptions: readonly RequestOptionName[] = ['revision', 'purge'];

function declarationsOf(requestOption: RequestOption, help: string | undefined): RequestFlags {
  const { name, flag, type, isLeaderlessOnly = false } = requestOption;
  if (flag === undefined) return {};
  const rules = {
    name: flag.name,
    alias: flag.alias,
    ignoresEnvironment: isLeaderlessOnly || commandLineOnlyOptions.includes(name),
    selects: type === 'name' || flag.name === 'revision',
  };
  const describe = help ?? flag.help;
  return { [name]: isSwitch(requestOption) ? optionalFlag(describe, rules) : option(describe, rules) };
}

export const requestIdOption = option(requestOptions.find(({ name }) => name === 'requestId')?.flag?.help ?? '');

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
export function requestFlags(name: OperationName, choices: FlagChoices = {}): RequestFlags {
  const { access, merges, isLeaderlessOnly }: CatalogueEntry = operations[name];
  const { conditions = [], excludedOptions = [], needsLeader = merges?.length === 0, help = {} } = choices;
  const suitsBucketKinds = (option: RequestOption): boolean =>
    option.isLeaderlessOnly ? !needsLeader : !isLeaderlessOnly || option.leaderlessRefusal === undefined;
  const declarations = requestOptionsOf(name)
    .filter((option) =>
      option.isCondition ? conditions.includes(option.name) : !excludedOptions.includes(option.name),
    )
    .filter((option) => !option.refusedBy?.includes(name) && (access === 'read' || suitsBucketKinds(option)))
    .map((option) => declarationsOf(option, help[option.name]));
  return Object.assign({}, ...declarations);
}

function parseFlag(context: Context, args: OptionValues, option: RequestOption): unknown {
  const { name, flag, type } = option;
  const value = args[name];
  if (flag === undefined || value === undefined) return undefined;
  if (isSwitch(option)) return type === 'boolean' ? value : value || undefined;
  const text = String(value);
  if (type === 'count' || type === 'revision') return parseCount(text, `--${flag.name}`, type === 'count' ? 1 : 0);
  if (type === 'duration') return parseDuration(text);
  if (type === 'bytes') return context.parseValue(text);
  return type === 'name' ? context.parseKey(text) : text;
}

/** Reads and writes are parsed apart, because `kvctl revert`, which writes, has an operand `revision`. */
function parseFlags(context: Context, args: OptionValues, access: CatalogueEntry['access']): object {
  const appliesToAccessKind = ({ operations: scope }: RequestOption): boolean =>
    typeof scope === 'string'
      ? scope === 'all' || scope === `${access}s`
      : scope.some((name) => operations[name].access === access);
  const entries = requestOptions
    .filter(appliesToAccessKind)
    .map((option) => [option.name, parseFlag(context, args, option)]);
  return { timeoutMs: context.timeoutMs, ...Object.fromEntries(entries.filter(([, value]) => value !== undefined)) };
}

export function parseReadOptions(context: Context, args: OptionValues): ReadOptions {
  const { consistency } = context.args;
  return { ...parseFlags(context, args, 'read'), ...(consistency !== undefined && { consistency }) };
}

export const parseWriteOptions = (context: Context, args: OptionValues): WriteOptions =>
  parseFlags(context, args, 'write');
