/** Suggestions for unknown commands: a similar command name, or the kvctl equivalent of another tool's command. */
import { closestName } from '../../../base/index.js';
import { type CliCommand, namesOf } from './command.js';
import { matchCommand } from './command-tree.js';
import { UsageError } from './failure.js';

/** Maps commands of etcdctl, redis-cli, `nats kv` and similar tools to their kvctl equivalents. */
export const foreignCommandEquivalents: Readonly<Record<string, string>> = {
  alarm: 'status',
  auth: 'init --secure DIRECTORY',
  benchmark: 'bench',
  buckets: 'bucket ls',
  bgsave: 'backup create',
  create: 'bucket create NAME, or cas KEY VALUE --absent',
  config: 'cluster settings',
  'config set': 'cluster set',
  dbsize: 'count',
  decr: 'incr KEY -- -1',
  decrby: 'incr KEY -- -1',
  dump: 'export',
  endpoint: 'status',
  expire: 'touch KEY --ttl SECONDS',
  flushdb: 'bucket rm',
  flushall: 'bucket rm',
  getset: 'txn',
  health: 'status',
  hdel: 'del KEY --field FIELD, in a leaderless bucket of maps',
  hget: 'get KEY --field FIELD, in a leaderless bucket of maps',
  hgetall: 'get KEY, in a leaderless bucket of maps',
  hincrby: 'incr KEY N --field FIELD, in a leaderless bucket of maps',
  hset: 'put KEY VALUE --field FIELD, in a leaderless bucket of maps',
  incrby: 'incr',
  info: 'bucket info NAME, or status',
  list: 'keys',
  log: 'logs',
  'make-mirror': 'mirror create',
  member: 'node ls',
  monitor: 'watch',
  multi: 'txn',
  'member add': 'node add',
  'member remove': 'node decommission',
  'move-leader': 'shard transfer-leader',
  nodes: 'node ls',
  persist: 'touch KEY --forever',
  pexpire: 'touch KEY --ttl 500ms',
  ping: 'status',
  psetex: 'put KEY VALUE --ttl 500ms',
  psubscribe: 'watch PREFIX',
  pttl: 'ttl KEY -o raw',
  purge: 'del KEY --purge',
  rename: 'txn',
  restore: 'backup restore',
  sadd: 'add KEY MEMBER, in a leaderless bucket of sets',
  save: 'backup create',
  rollback: 'revert KEY REVISION',
  setex: 'put KEY VALUE --ttl SECONDS',
  setnx: 'cas KEY VALUE --absent',
  shards: 'shard ls',
  shutdown: 'down',
  sismember: 'contains KEY MEMBER',
  slowlog: 'slow',
  smembers: 'members KEY',
  snapshot: 'backup create',
  'snapshot status': 'backup verify',
  srem: 'remove KEY MEMBER',
  subscribe: 'watch PREFIX',
  'snapshot restore': 'backup restore',
  start: 'up',
  stop: 'down',
  uncordon: 'node recommission',
  undrain: 'node recommission',
  unlink: 'del',
  update: 'cas KEY VALUE --revision N',
  user: 'init --secure DIRECTORY',
  'bucket add': 'bucket create',
  'bucket status': 'bucket info',
  'cluster info': 'cluster status',
  'cluster nodes': 'node ls',
  'cluster shards': 'shard ls',
  'node remove': 'node decommission',
  'node rm': 'node decommission',
  'node status': 'node ls',
  'node uncordon': 'node recommission',
  'node undrain': 'node recommission',
  'shard status': 'shard ls',
};

const noCompactionReason = 'each key keeps a fixed number of versions, which bucket config --history sets';

/** Commands of other tools that have no equivalent, and why none is needed. */
const unneededCommandReasons: Readonly<Record<string, string>> = {
  compact: noCompactionReason,
  compaction: noCompactionReason,
  defrag: 'nodes reclaim disk space by themselves',
  kv: 'leave out "kv", and name the bucket with -b: kvctl get -b BUCKET KEY',
  select: 'every command names its bucket, with -b BUCKET or KVCTL_BUCKET',
  version: 'use kvctl --version, without other options',
};

/** The minimum length for a prefix match. A shorter prefix matches too many commands. */
const minPrefixLength = 2;

/** Finds the command whose name is similar to `word` or starts with it. */
function findSimilarCommand(word: string, commands: readonly CliCommand[]): string | undefined {
  const suggestion = closestName(word, commands.flatMap(namesOf));
  const isMatch = (command: CliCommand): boolean =>
    suggestion === undefined
      ? word.length >= minPrefixLength && namesOf(command).some((name) => name.startsWith(word))
      : namesOf(command).includes(suggestion);
  return commands.find(isMatch)?.name;
}

/** Finds subcommands with this name, such as `node drain` for `drain`. */
const findAsSubcommand = (word: string, commands: readonly CliCommand[]): readonly string[] =>
  commands.flatMap(({ name, subcommands = [] }) =>
    subcommands
      .filter((subcommand) => namesOf(subcommand).includes(word))
      .map((subcommand) => `${name} ${subcommand.name}`),
  );

function unknownCommandMessage(operands: readonly string[], index: number, commands: readonly CliCommand[]): string {
  const parentWords = operands.slice(0, index);
  const word = operands[index] as string;
  const fullName = (name: string): string => [...parentWords, name].join(' ');
  const foreignCommand = [operands.slice(0, index + 2), operands.slice(0, index + 1)]
    .map((phrase) => phrase.join(' ').toLowerCase())
    .find((phrase) => Object.hasOwn(foreignCommandEquivalents, phrase));
  const name = word.toLowerCase();
  const suggestion = foreignCommand === undefined ? findSimilarCommand(name, commands) : undefined;
  const subcommandMatches = findAsSubcommand(name, commands);
  const prefix = `unknown command "${fullName(word)}"`;
  if (index === 0 && Object.hasOwn(unneededCommandReasons, name)) return `${prefix}; ${unneededCommandReasons[name]}`;
  if (foreignCommand !== undefined) return `${prefix}; did you mean ${foreignCommandEquivalents[foreignCommand]}?`;
  if (suggestion !== undefined) return `${prefix}; did you mean ${fullName(suggestion)}?`;
  if (subcommandMatches.length > 0) return `${prefix}; did you mean ${subcommandMatches.join(' or ')}?`;
  if (index === 0) return `${prefix}; kvctl --help lists the commands`;
  return `${prefix}; ${parentWords.join(' ')} has these commands: ${commands.map((command) => command.name).join(', ')}`;
}

/** Throws a UsageError for the first unknown command name. `operands` is the command line without its options. */
export function refuseUnknownCommand(operands: readonly string[], commands: readonly CliCommand[]): void {
  const { path, remainingArgs, candidates } = matchCommand(operands, commands);
  if (remainingArgs.length > 0 && candidates.length > 0)
    throw new UsageError(unknownCommandMessage(operands, path.length, candidates));
}
