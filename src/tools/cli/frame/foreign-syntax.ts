/**
 * Command lines as users of etcdctl, redis-cli and `nats kv` type them. Such a line is accepted only if it would
 * otherwise be a usage error and its meaning is certain. Otherwise the usage error gets a hint.
 */
import type { CliCommand } from './command.js';
import { lacksValue, type OptionWord } from './option-words.js';

/** The commands that only read, and take a prefix as their argument. */
const listingCommands = ['scan', 'keys', 'count', 'watch'];

/** In etcdctl `--prefix` is a switch that makes the argument a prefix, which it is anyway in the commands that list. */
export const isPrefixSwitch = (option: OptionWord, [command]: readonly CliCommand[]): boolean =>
  option.word === '--prefix' && lacksValue(option) && listingCommands.includes(command?.name ?? '');

/** etcdctl's `get --prefix` is `scan`. */
export const commandMeantBy = (name: string, laterWords: readonly string[]): string =>
  name === 'get' && laterWords.some((word) => /^--prefix($|=(?!true$|false$))/.test(word)) ? 'scan' : name;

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
