/**
 * Command lines as users of etcdctl, redis-cli and `nats kv` type them. A line is rewritten only if it would be a usage error
 * as it stands and its meaning is certain. Otherwise the usage error gets a hint.
 */
import { isOption } from './arguments.js';
import { argumentsOf } from './command.js';
import { type LocatedCommand, operandIndexesOf } from './command-line.js';

/** The commands that only read, and take a prefix as their argument. */
const listingCommands = ['scan', 'ls', 'keys', 'count', 'watch'];

/** In etcdctl `--prefix` is a switch that makes the argument a prefix, which it is anyway in the commands that list. */
function withoutPrefixSwitch(
  argv: readonly string[],
  index: number,
  { path }: LocatedCommand,
): readonly string[] | undefined {
  const nextWord = argv[index + 1] ?? '--';
  const withoutSwitch = argv.toSpliced(index, 1);
  const hasArgument = operandIndexesOf(withoutSwitch, argumentsOf(path.at(-1))).length > path.length;
  return (nextWord === '--' || isOption(nextWord)) && hasArgument ? withoutSwitch : undefined;
}

/** Rewrites one thing in kvctl's own terms, after which the command may be another. Returns undefined if nothing is left. */
export function translateForeignSyntax(
  argv: readonly string[],
  located: LocatedCommand,
): readonly string[] | undefined {
  const { commandIndex, path } = located;
  const [leadingArgs, typedCommand = '', trailingArgs] = [
    argv.slice(0, commandIndex),
    argv[commandIndex],
    argv.slice(commandIndex + 1),
  ];
  const commandName = typedCommand.toLowerCase();
  if (commandName === 'version' && trailingArgs.length === 0) return [...leadingArgs, '--version'];
  if (commandName === 'help') return [...leadingArgs, ...trailingArgs.slice(0, 2), '--help'];
  if (path.length === 0) return undefined;
  const options = trailingArgs.includes('--') ? trailingArgs.slice(0, trailingArgs.indexOf('--')) : trailingArgs;
  const hasPrefix = options.some((option) => /^--prefix($|=(?!true$|false$))/.test(option));
  const name = commandName === 'get' && hasPrefix ? 'scan' : commandName;
  if (name !== typedCommand) return argv.with(commandIndex, name);
  const hasSwitch = listingCommands.includes(name) && options.includes('--prefix');
  return hasSwitch ? withoutPrefixSwitch(argv, argv.indexOf('--prefix', commandIndex), located) : undefined;
}

const serverHint = 'To name a server, use --server nats://HOST:PORT';
const loginHint = 'The login and the certificates are in the file that --config names';
const jsonHint = 'Use -o json';
const keysHint = 'To list keys, use kvctl keys PREFIX';

/** What replaces the options of other tools. */
const foreignOptionHints: Readonly<Record<string, string>> = {
  '--cacert': loginHint,
  '--count-only': 'To count keys, use kvctl count PREFIX',
  '--creds': loginHint,
  '--endpoints': serverHint,
  '--from-key': 'To list the keys from a key on, use kvctl scan --start KEY',
  '--host': serverHint,
  '--json': jsonHint,
  '--keys-only': 'To list keys without their values, use kvctl keys PREFIX',
  '--password': loginHint,
  '--pattern': keysHint,
  '--port': serverHint,
  '--prev-kv': 'kvctl getdel KEY deletes a key and prints its value, and kvctl txn can read before it writes',
  '--print-value-only': 'Leave it out: kvctl get prints only the value',
  '--raw': 'Use -o raw',
  '--rev': 'kvctl get --revision N reads an older value, and kvctl watch --since-file FILE resumes a watch',
  '--scan': keysHint,
  '--user': loginHint,
  '--write-out': jsonHint,
  '-a': loginHint,
  '-p': serverHint,
  '-u': serverHint,
  '-w': jsonHint,
};

const lookUpHint = (hints: Readonly<Record<string, string>>, name: string): string | undefined =>
  Object.hasOwn(hints, name) ? hints[name] : undefined;

const addBucketHint = 'To add a bucket, use kvctl bucket create NAME';
const lockHint = 'Put the command after --, as in kvctl lock NAME -- ls -l';
const replicasHint =
  'All buckets have the replication factor of the cluster. To change it, use kvctl cluster set replication=N';
const fixedKindHint = 'The kind of a bucket is chosen once, with kvctl bucket create NAME --kind KIND';

/** Returns what to type instead of an option that `command` does not have, or undefined if nothing is known. */
export function hintForOption(option: string, command: string): string | undefined {
  if (command === 'lock' && !option.startsWith('--')) return lockHint;
  if (command === 'add' && ['--history', '--replicas', '--storage'].includes(option)) return addBucketHint;
  if (command.startsWith('bucket ') && ['--replicas', '--replication'].includes(option)) return replicasHint;
  if (command === 'bucket config' && option === '--kind') return fixedKindHint;
  if (command === 'bucket create' && option === '--ordered') return 'Use --kind ordered';
  if (command === 'del' && ['-f', '--force'].includes(option)) return 'Leave it out, or use --yes with --prefix';
  // These commands listen on a port of their own.
  if (['ui', 'exporter', 'up', 'init'].includes(command) && lookUpHint(foreignOptionHints, option) === serverHint)
    return undefined;
  return lookUpHint(foreignOptionHints, option);
}

const bucketHint = 'Name a bucket with -b BUCKET';

const extraArgumentHints: Readonly<Record<string, string>> = {
  exists: 'exists takes one key. To read several, use mget',
  get: `get takes one key. ${bucketHint}, read several keys with mget, and a range with scan --start A --end B`,
  history: `history takes one key. ${bucketHint}`,
  import: `import takes one file. ${bucketHint}`,
  revert: `revert takes a key and a revision. ${bucketHint}`,
  scan: `scan takes one prefix, and needs no cursor or MATCH. ${bucketHint}`,
  status: 'status describes the cluster. For a bucket, use kvctl bucket info NAME',
  watch: `watch takes one prefix. ${bucketHint}, and a command to run with --exec`,
};

/** For a command that got more arguments than it takes. */
export const hintForExtraArgument = (command: string): string | undefined => lookUpHint(extraArgumentHints, command);

export const hintForMissingArgument = (command: string): readonly string[] =>
  command === 'add' ? [addBucketHint] : [];

/** For a word that is none of an option's choices. */
export const hintForInvalidChoice = (option: string, word: string): string =>
  option === 'mode' && ['ordered', 'sharded'].includes(word)
    ? `. For that kind of bucket, use kvctl bucket create NAME --kind ${word}`
    : '';

export const hintForMissingValue = (option: string, command: string): string =>
  option === 'prefix' ? `, as in kvctl ${command} --prefix PREFIX` : '';

/** Options of redis-cli that mean something else in kvctl. In redis-cli they precede the command. */
const redisOptionDoubts: Readonly<Record<string, string>> = {
  '-p': `-p is read as --prefix, not as a port. ${serverHint}; for a prefix, write --prefix`,
  '-n': `-n is read as --limit, not as a database. ${bucketHint}; for a limit, write --limit`,
};

/** Says how the user may have meant a valid line differently. `program` is the one that `lock` runs. */
export function foreignOptionDoubts(
  argv: readonly string[],
  commandIndex: number,
  program: string | undefined,
): readonly string[] {
  const redisDoubts = argv
    .slice(0, commandIndex)
    .flatMap((word, index) => (/^\d+$/.test(argv[index + 1] ?? '') ? (lookUpHint(redisOptionDoubts, word) ?? []) : []));
  if (program === undefined || argv.includes('--')) return redisDoubts;
  const option = argv.slice(argv.indexOf(program, commandIndex + 2)).find((word) => /^--?[A-Za-z]\S*$/.test(word));
  if (option === undefined) return redisDoubts;
  return [...redisDoubts, `${option} is read as an option of kvctl, and is not passed to ${program}. ${lockHint}`];
}
