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
} from '../../../../protocol/calls/index.js';
import { type CatalogueEntry, type OperationName, operations } from '../../../../protocol/operations/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { type Argument, type Arguments, operand, operands, optionalOperand } from '../../frame/arguments.js';
import { type CliCommand, type CommandExample, defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';
import { consistencyFields, keyFields, reportKeyNotFound, warnIfStale } from '../../options/key-options.js';
import { encodeValues, warnIfQuorumMissed, writeResultFields } from '../../options/leaderless-options.js';
import { parseReadOptions, requestFlags } from '../../options/request-flags.js';
import { writeValue } from '../../output/value-output.js';
import { parseEditChanges } from './edit-changes.js';
import { prepareWrite, readValue } from './key-writes.js';

/** The examples for the help. The bucket names stand for any bucket of the matching type. */
const examples: Partial<Record<OperationName, readonly CommandExample[]>> = {
  getdel: [['kvctl getdel job/1', 'if several clients race, only one gets the value']],
  add: [
    ['kvctl add -b tags post/17 travel', 'needs a leaderless bucket with --merge set'],
    ['kvctl add -b tags post/17 travel food wine', 'add several members in one write'],
    ['kvctl add -b users anna red --field colours', 'add to a set in a map field'],
  ],
  remove: [['kvctl remove -b tags post/17 travel', 'removes only the additions that the serving node has seen']],
  contains: [['kvctl contains -b tags post/17 travel', 'print true, or false with exit code 3']],
  members: [
    ['kvctl members -b tags post/17', 'print one member per line'],
    ['kvctl members -b tags post/17 -o json', 'include the causal context'],
  ],
  edit: [
    [`kvctl edit -b tags post/17 '[{"op":"add","members":["a","b"]},{"op":"remove","members":["c"]}]'`, 'edit a set'],
    [
      `kvctl edit -b users anna '[{"op":"put","field":"city","value":"Oslo"},{"op":"del","field":"age"}]'`,
      'edit a map',
    ],
    ['kvctl edit -b users anna < changes.json', 'read the changes from standard input'],
  ],
  enable: [['kvctl enable -b features dark-mode', 'enable wins over a concurrent disable']],
  disable: [['kvctl disable -b features dark-mode', 'turn the flag off']],
};

async function readOperands(
  context: Context,
  args: Arguments<OperationOperands>,
  { argument }: CatalogueEntry,
): Promise<object> {
  if (argument === 'value') return { value: await readValue(context, args) };
  if (argument === 'member') return { member: context.parseValue(args.member ?? '') };
  if (argument === 'changes') {
    const changesText = args.changes;
    return {
      changes: parseEditChanges(changesText === undefined ? await context.readInput() : Buffer.from(changesText)),
    };
  }
  const amount = args.value;
  return argument === 'amount' && amount !== undefined ? { by: Number(amount) } : {};
}

type OperationResult = NonNullable<BatchResult['result']>;

async function printMembers(context: Context, key: Buffer, result: MembersResult): Promise<number> {
  const { members } = result;
  const lines = members.map((member) => `${context.valueText(member)}\n`);
  const metadata = { ...keyFields(key), members: encodeValues(members), ...consistencyFields(result) };
  await context.print(metadata, lines.join(''));
  warnIfStale(context, result);
  return exitCodes.ok;
}

async function printMembership(context: Context, key: Buffer, result: ContainsResult): Promise<number> {
  const { found } = result;
  await context.print({ ...keyFields(key), found, ...consistencyFields(result) }, `${found}\n`);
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
  if (resultKind === 'members') return printMembers(context, key, result as MembersResult);
  if (resultKind === 'membership') return printMembership(context, key, result as ContainsResult);
  if (resultKind === 'done') {
    await context.print({ ...keyFields(key), ...writeResultFields(result as DoneResult) }, '');
    warnIfQuorumMissed(context, result as DoneResult, 'stored on');
  } else if ('value' in result && Buffer.isBuffer(result.value)) {
    const { value, ...metadata } = result;
    await writeValue(context, key, value, metadata);
  } else {
    const metadata = Object.entries(result).map(([name, value]) => `${name} ${value}`);
    await context.print({ ...keyFields(key), ...result }, `${metadata.join(', ')}\n`);
  }
  return exitCodes.ok;
}

/** The operands after the key. A command has at most one of them. */
type OperationOperands = {
  readonly value?: Argument<string | undefined>;
  readonly member?: Argument<string>;
  readonly members?: Argument<readonly string[]>;
  readonly changes?: Argument<string | undefined>;
};

function operationOperands({ argument, access }: CatalogueEntry): OperationOperands {
  if (argument === undefined) return {};
  if (argument === 'changes')
    return { changes: optionalOperand('The changes as a JSON array [default: standard input]') };
  if (argument !== 'member') return { value: optionalOperand('The value', { gives: 'value' }) };
  if (access === 'read') return { member: operand('The set member') };
  return { members: operands('One or more set members', { isRequired: true }) };
}

/** An `add` or `remove` of several members is sent as one `edit`. */
async function operationOf(
  context: Context,
  args: Arguments<OperationOperands>,
  description: CatalogueEntry,
): Promise<{ readonly op: string; readonly [readOperands: string]: unknown }> {
  const members = (args.members ?? []).map((member) => context.parseValue(member));
  if (members.length === 0) return { op: description.method, ...(await readOperands(context, args, description)) };
  if (members.length === 1) return { op: description.method, member: members[0] };
  return { op: 'edit', changes: [{ op: description.method, members }] };
}

export function generateCommand(name: OperationName): CliCommand {
  const description: CatalogueEntry = operations[name];
  const { summary, access, argument } = description;
  const isRead = access === 'read';
  return defineCommand({
    name,
    describe: summary,
    takesData: true,
    ...(isRead && argument === undefined && { onlyReads: true }),
    args: {
      key: operand('The key'),
      ...operationOperands(description),
      ...requestFlags(name, { conditions: ['ifRevision'] }),
    },
    examples: examples[name] ?? [],
    async run(context, args) {
      const key = context.parseKey(args.key);
      const operation = await operationOf(context, args, description);
      const { client, options } = isRead
        ? { options: parseReadOptions(context, args), client: await context.connectKeyClient() }
        : await prepareWrite(context, args, [args.key]);
      const { result } = await client.run(context.args.bucket, { ...operation, key, options } as BatchOperation);
      if (result === undefined) return reportKeyNotFound(context, args.key);
      return printResult(context, key, result, description.result);
    },
  });
}
