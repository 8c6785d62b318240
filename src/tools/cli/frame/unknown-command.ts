/** Suggestions for unknown commands: a similar command name, or the kvctl equivalent of another tool's command. */
import { closest } from '../../../base/index.js';
import type { Command, Group } from './command.js';
import { type CommandWord, follow } from './command-words.js';
import { UsageError } from './failure.js';

/** Maps commands of etcdctl, redis-cli, `nats kv` and similar tools to their kvctl equivalents. */
export const otherTools: Readonly<Record<string, string>> = {
  alarm: 'status',
  auth: 'init --secure DIRECTORY',
  benchmark: 'bench',
  buckets: 'bucket ls',
  check: 'bench',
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
  'make-mirror': 'mirror create',
  member: 'node ls',
  monitor: 'watch',
  multi: 'txn',
  'member add': 'node add',
  'member remove': 'node decommission',
  'move-leader': 'shard transfer-leader',
  mset: 'put',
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
  'shard status': 'shard ls',
};

const noCompaction = 'each key keeps a fixed number of versions, which bucket config --history sets';

/** Commands of other tools that have no equivalent, and why none is needed. */
const notNeeded: Readonly<Record<string, string>> = {
  compact: noCompaction,
  compaction: noCompaction,
  defrag: 'nodes reclaim disk space by themselves',
  kv: 'leave out "kv", and name the bucket with -b: kvctl get -b BUCKET KEY',
  select: 'every command names its bucket, with -b BUCKET or KVCTL_BUCKET',
  version: 'use kvctl --version, without other options',
};

/** The minimum length for a prefix match. A shorter prefix matches too many commands. */
const minPrefixLength = 2;

/** Finds the command whose name is similar to `word` or starts with it. */
function near(word: string, known: readonly CommandWord[]): string | undefined {
  const found = closest(
    word,
    known.flatMap(({ names }) => names),
  );
  const isMeant = ({ names }: CommandWord): boolean =>
    found === undefined
      ? word.length >= minPrefixLength && names.some((name) => name.startsWith(word))
      : names.includes(found);
  return known.find(isMeant)?.names[0];
}

/** Finds subcommands with this name, such as `node drain` for `drain`. */
const elsewhere = (word: string, known: readonly CommandWord[]): readonly string[] =>
  known.flatMap(({ names, below }) =>
    below.filter((each) => each.names.includes(word)).map((each) => `${names[0]} ${each.names[0]}`),
  );

function refusal(words: readonly string[], at: number, known: readonly CommandWord[]): string {
  const before = words.slice(0, at);
  const word = words[at] as string;
  const path = (name: string): string => [...before, name].join(' ');
  const ofOthers = [words.slice(0, at + 2), words.slice(0, at + 1)]
    .map((some) => some.join(' ').toLowerCase())
    .find((some) => Object.hasOwn(otherTools, some));
  const name = word.toLowerCase();
  const guess = ofOthers === undefined ? near(name, known) : undefined;
  const places = elsewhere(name, known);
  const unknown = `unknown command "${path(word)}"`;
  if (at === 0 && Object.hasOwn(notNeeded, name)) return `${unknown}; ${notNeeded[name]}`;
  if (ofOthers !== undefined) return `${unknown}; did you mean ${otherTools[ofOthers]}?`;
  if (guess !== undefined) return `${unknown}; did you mean ${path(guess)}?`;
  if (places.length > 0) return `${unknown}; did you mean ${places.join(' or ')}?`;
  if (at === 0) return `${unknown}; kvctl --help lists the commands`;
  return `${unknown}; ${before.join(' ')} has these commands: ${known.map(({ names }) => names[0]).join(', ')}`;
}

/** Throws a UsageError for the first unknown command name. `words` is the command line without its options. */
export function refuseUnknown(words: readonly string[], commands: readonly (Command | Group)[]): void {
  const { path, rest, next } = follow(words, commands);
  if (rest.length > 0 && next.length > 0) throw new UsageError(refusal(words, path.length, next));
}
