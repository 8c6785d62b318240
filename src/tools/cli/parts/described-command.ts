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
} from '../../../client/core/index.js';
import { type OperationDescription, type OperationName, operations } from '../../../protocol/operations/index.js';
import { exitCodes, json, readAll, write } from '../../terminal/index.js';
import { type Arguments, type Command, optionalText, text, texts } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';
import { changesIn } from './edit-changes.js';
import {
  keyFields,
  readOptions,
  reportMissing,
  servedFields,
  ttlOption,
  warnIfStale,
  withReadOptions,
  withRequestId,
  writeOptions,
} from './key-options.js';
import { valueFor } from './key-writes.js';
import { listed, typedMerging, warnIfMissed, withMergingWrites, writtenFields } from './merging-options.js';
import { severalArguments, takingSeveral } from './several-keys.js';
import { writeValue } from './value-output.js';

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

function withWriteOptions(parser: Argv, { hasNoTimeToLive, condition, isOfLeaderless }: OperationDescription): Argv {
  const named = isOfLeaderless === true ? withMergingWrites(parser) : withRequestId(parser);
  const lasting = hasNoTimeToLive === true ? named : named.option('ttl', ttlOption);
  if (condition === 'absent' || isOfLeaderless === true) return lasting;
  return lasting.option('revision', {
    type: 'string',
    requiresArg: true,
    describe: 'Only if the key still has this revision',
  });
}

async function taken(context: Context, args: Arguments, { takes }: OperationDescription): Promise<object> {
  if (takes === 'value') return { value: await valueFor(context, args) };
  if (takes === 'member') return { member: context.value(text(args, 'member')) };
  if (takes === 'changes') {
    const typed = optionalText(args, 'changes');
    return { changes: changesIn(typed === undefined ? await readAll(context.io.in) : Buffer.from(typed)) };
  }
  const amount = optionalText(args, 'value');
  return takes === 'amount' && amount !== undefined ? { by: Number(amount) } : {};
}

type OperationResult = NonNullable<BatchResult['result']>;

async function printMembers(context: Context, key: Buffer, found: MembersResult): Promise<number> {
  const { out } = context.io;
  const { members } = found;
  const lines = members.map((member) => `${context.valueText(member)}\n`);
  const facts = { ...keyFields(key), members: listed(members), ...servedFields(found) };
  await write(out, context.args.output === 'json' ? json(facts) : lines.join(''));
  warnIfStale(context, found);
  return exitCodes.ok;
}

async function printMembership(context: Context, key: Buffer, answer: ContainsResult): Promise<number> {
  const { found } = answer;
  const isJson = context.args.output === 'json';
  await write(context.io.out, isJson ? json({ ...keyFields(key), found, ...servedFields(answer) }) : `${found}\n`);
  warnIfStale(context, answer);
  return found ? exitCodes.ok : exitCodes.notFound;
}

/** Prints the result and returns the exit code. */
async function printResult(
  context: Context,
  key: Buffer,
  result: OperationResult,
  tells: OperationDescription['tells'],
): Promise<number> {
  const { out } = context.io;
  const isJson = context.args.output === 'json';
  if (tells === 'members') return printMembers(context, key, result as MembersResult);
  if (tells === 'membership') return printMembership(context, key, result as ContainsResult);
  if (tells === 'done') {
    if (isJson) await write(out, json({ ...keyFields(key), ...writtenFields(result as DoneResult) }));
    warnIfMissed(context, result as DoneResult, 'stored on');
  } else if ('value' in result && Buffer.isBuffer(result.value)) {
    const { value, ...facts } = result;
    await writeValue(context, key, value, facts);
  } else {
    const facts = Object.entries(result).map(([name, value]) => `${name} ${value}`);
    await write(out, isJson ? json({ ...keyFields(key), ...result }) : `${facts.join(', ')}\n`);
  }
  return exitCodes.ok;
}

const takenArgument = { value: ' [value]', amount: ' [value]', member: ' <member>', changes: ' [changes]' } as const;

function withTaken(parser: Argv, { takes, access }: OperationDescription): Argv {
  if (takes === 'changes') {
    return parser.positional('changes', {
      type: 'string',
      describe: 'The changes as a JSON array [default: standard input]',
    });
  }
  if (takes !== 'member') return parser;
  if (access === 'read') return parser.positional('member', { type: 'string', describe: 'The set member' });
  return takingSeveral(parser).positional('members', { ...severalArguments, describe: 'One or more set members' });
}

/** An `add` or `remove` of several members is sent as one `edit`. */
async function operationOf(
  context: Context,
  args: Arguments,
  description: OperationDescription,
): Promise<{ readonly op: string; readonly [taken: string]: unknown }> {
  const members = texts(args, 'members').map((member) => context.value(member));
  if (members.length === 0) return { op: description.method, ...(await taken(context, args, description)) };
  if (members.length === 1) return { op: description.method, member: members[0] };
  return { op: 'edit', changes: [{ op: description.method, members }] };
}

export function describedCommand(name: OperationName): Command {
  const description: OperationDescription = operations[name];
  const { about, access, takes } = description;
  const isRead = access === 'read';
  const operands = takes === 'member' && !isRead ? ' <members..>' : ((takes && takenArgument[takes]) ?? '');
  return {
    command: `${name} <key>${operands}`,
    describe: about,
    builder(parser) {
      const withKey = parser.positional('key', { type: 'string', describe: 'The key' });
      const withOperands = withTaken(withKey, description);
      const whole = isRead ? withReadOptions(withOperands) : withWriteOptions(withOperands, description);
      return (examples[name] ?? []).reduce((help, [command, what]) => help.example(`$0 ${command}`, what), whole);
    },
    typedOnly: typedMerging,
    async run(context, args) {
      const key = context.key(text(args, 'key'));
      const options = isRead ? readOptions(context, args) : writeOptions(context, args);
      const operation = { ...(await operationOf(context, args, description)), key, options } as BatchOperation;
      const client = await context.connectKeys();
      const { result } = await client.run(context.args.bucket, operation);
      if (result === undefined) return reportMissing(context, text(args, 'key'));
      return printResult(context, key, result, description.tells);
    },
  };
}
