/**
 * Generates the command for a single-key operation from the operation's description, which specifies its arguments and
 * result.
 */

import type {
  BatchOperation,
  BatchResult,
  ContainsResult,
  DoneResult,
  MembersResult,
} from '../../../../client/core/index.js';
import { type CatalogueEntry, type OperationName, operations } from '../../../../protocol/operations/index.js';
import { exitCodes, json, readAll, write } from '../../../terminal/index.js';
import { type Arguments, type CliCommand, optionalStringArg, stringArg, stringListArg } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import type { Argv } from '../../frame/yargs.js';
import { consistencyFields, keyFields, reportKeyNotFound, warnIfStale } from '../../options/key-options.js';
import { encodeValues, warnIfQuorumMissed, writeResultFields } from '../../options/leaderless-options.js';
import {
  leaderlessFlagNames,
  parseReadOptions,
  parseWriteOptions,
  withRequestFlags,
} from '../../options/request-flags.js';
import { allowVariadic, variadicPositional } from '../../options/several-keys.js';
import { writeValue } from '../../output/value-output.js';
import { parseEditChanges } from './edit-changes.js';
import { readValue } from './key-writes.js';

/** The examples for the help. The bucket names stand for any bucket of the matching type. */
const examples: Partial<Record<OperationName, readonly (readonly [command: string, what: string])[]>> = {
  getdel: [['getdel job/1', 'if several clients race, only one gets the value']],
  add: [
    ['add -b tags post/17 travel', 'needs a leaderless bucket with --merge set'],
    ['add -b tags post/17 travel food wine', 'add several members in one write'],
    ['add -b users anna red --field colours', 'add to a set in a map field'],
  ],
  remove: [['remove -b tags post/17 travel', 'removes only the additions that the serving node has seen']],
  contains: [['contains -b tags post/17 travel', 'print true, or false with exit code 3']],
  members: [
    ['members -b tags post/17', 'print one member per line'],
    ['members -b tags post/17 -o json', 'include the causal context'],
  ],
  edit: [
    [`edit -b tags post/17 '[{"op":"add","members":["a","b"]},{"op":"remove","members":["c"]}]'`, 'edit a set'],
    [`edit -b users anna '[{"op":"put","field":"city","value":"Oslo"},{"op":"del","field":"age"}]'`, 'edit a map'],
    ['edit -b users anna < changes.json', 'read the changes from standard input'],
  ],
  enable: [['enable -b features dark-mode', 'enable wins over a concurrent disable']],
  disable: [['disable -b features dark-mode', 'turn the flag off']],
};

async function readOperands(context: Context, args: Arguments, { argument }: CatalogueEntry): Promise<object> {
  if (argument === 'value') return { value: await readValue(context, args) };
  if (argument === 'member') return { member: context.parseValue(stringArg(args, 'member')) };
  if (argument === 'changes') {
    const changesText = optionalStringArg(args, 'changes');
    return {
      changes: parseEditChanges(changesText === undefined ? await readAll(context.io.in) : Buffer.from(changesText)),
    };
  }
  const amount = optionalStringArg(args, 'value');
  return argument === 'amount' && amount !== undefined ? { by: Number(amount) } : {};
}

type OperationResult = NonNullable<BatchResult['result']>;

async function printMembers(context: Context, key: Buffer, result: MembersResult): Promise<number> {
  const { out } = context.io;
  const { members } = result;
  const lines = members.map((member) => `${context.valueText(member)}\n`);
  const metadata = { ...keyFields(key), members: encodeValues(members), ...consistencyFields(result) };
  await write(out, context.args.output === 'json' ? json(metadata) : lines.join(''));
  warnIfStale(context, result);
  return exitCodes.ok;
}

async function printMembership(context: Context, key: Buffer, result: ContainsResult): Promise<number> {
  const { found } = result;
  const isJson = context.args.output === 'json';
  await write(context.io.out, isJson ? json({ ...keyFields(key), found, ...consistencyFields(result) }) : `${found}\n`);
  warnIfStale(context, result);
  return found ? exitCodes.ok : exitCodes.notFound;
}

/** Prints the result and returns the exit code. */
async function printResult(
  context: Context,
  key: Buffer,
  result: OperationResult,
  resultKind: CatalogueEntry['result'],
): Promise<number> {
  const { out } = context.io;
  const isJson = context.args.output === 'json';
  if (resultKind === 'members') return printMembers(context, key, result as MembersResult);
  if (resultKind === 'membership') return printMembership(context, key, result as ContainsResult);
  if (resultKind === 'done') {
    if (isJson) await write(out, json({ ...keyFields(key), ...writeResultFields(result as DoneResult) }));
    warnIfQuorumMissed(context, result as DoneResult, 'stored on');
  } else if ('value' in result && Buffer.isBuffer(result.value)) {
    const { value, ...metadata } = result;
    await writeValue(context, key, value, metadata);
  } else {
    const metadata = Object.entries(result).map(([name, value]) => `${name} ${value}`);
    await write(out, isJson ? json({ ...keyFields(key), ...result }) : `${metadata.join(', ')}\n`);
  }
  return exitCodes.ok;
}

const operandUsage = { value: ' [value]', amount: ' [value]', member: ' <member>', changes: ' [changes]' } as const;

function withOperands(parser: Argv, { argument, access }: CatalogueEntry): Argv {
  if (argument === 'changes') {
    return parser.positional('changes', {
      type: 'string',
      describe: 'The changes as a JSON array [default: standard input]',
    });
  }
  if (argument !== 'member') return parser;
  if (access === 'read') return parser.positional('member', { type: 'string', describe: 'The set member' });
  return allowVariadic(parser).positional('members', { ...variadicPositional, describe: 'One or more set members' });
}

/** An `add` or `remove` of several members is sent as one `edit`. */
async function operationOf(
  context: Context,
  args: Arguments,
  description: CatalogueEntry,
): Promise<{ readonly op: string; readonly [readOperands: string]: unknown }> {
  const members = stringListArg(args, 'members').map((member) => context.parseValue(member));
  if (members.length === 0) return { op: description.method, ...(await readOperands(context, args, description)) };
  if (members.length === 1) return { op: description.method, member: members[0] };
  return { op: 'edit', changes: [{ op: description.method, members }] };
}

export function generateCommand(name: OperationName): CliCommand {
  const description: CatalogueEntry = operations[name];
  const { summary, access, argument } = description;
  const isRead = access === 'read';
  const operands = argument === 'member' && !isRead ? ' <members..>' : ((argument && operandUsage[argument]) ?? '');
  return {
    command: `${name} <key>${operands}`,
    describe: summary,
    takesData: true,
    ...(isRead && argument === undefined && { readsHelpAsData: true }),
    builder(parser) {
      const withKey = parser.positional('key', { type: 'string', describe: 'The key' });
      const withPositionals = withOperands(withKey, description);
      const withOptions = withRequestFlags(withPositionals, name, { conditions: ['ifRevision'] });
      return (examples[name] ?? []).reduce(
        (help, [command, description]) => help.example(`$0 ${command}`, description),
        withOptions,
      );
    },
    commandLineOnly: leaderlessFlagNames,
    async run(context, args) {
      const key = context.parseKey(stringArg(args, 'key'));
      const options = isRead ? parseReadOptions(context, args) : parseWriteOptions(context, args);
      const operation = { ...(await operationOf(context, args, description)), key, options } as BatchOperation;
      const client = await context.connectKeyClient();
      const { result } = await client.run(context.args.bucket, operation);
      if (result === undefined) return reportKeyNotFound(context, stringArg(args, 'key'));
      return printResult(context, key, result, description.result);
    },
  };
}
