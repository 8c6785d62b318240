/** kvctl in the test's process, with `-o json`. A transaction is given as text, or as the JSON of `kv.txn`. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { kvctl, type RunResult } from '../kvctl.js';
import { sharedWithLists } from './client-doors.js';
import {
  byName,
  bytesOf,
  type Door,
  hangTimeoutMs,
  isPlainText,
  isPositional,
  type Names,
  plain,
  sameNames,
  spelt,
} from './door.js';
import { ofManyKeys } from './model.js';
import { bodyNames, changesText, isBadAsText, isJsonValue, jsonOf } from './nats-doors.js';
import {
  adminOps,
  type Call,
  conditions,
  type Fields,
  findOps,
  keyOps,
  type Op,
  type Option,
  type Outcome,
  partsOf,
  queryOps,
  withParts,
} from './vocabulary.js';

const commands: Partial<Record<Op, string>> = {
  putIfAbsent: 'cas',
  getMany: 'mget',
  putMany: 'put',
  deleteMany: 'del',
  deletePrefix: 'del',
  grant: 'lease grant',
  renew: 'lease renew',
  revoke: 'lease revoke',
  lease: 'lease show',
  findCount: 'find',
  findRank: 'find',
  buckets: 'bucket ls',
  createBucket: 'bucket create',
  changeBucket: 'bucket config',
  removeBucket: 'bucket rm',
  createIndex: 'bucket index',
  dropIndex: 'bucket index',
};
export const commandOf = (op: Op): string[] => (commands[op] ?? op).split(' ');

const flags: Names = {
  ...sameNames('purge', 'lease', 'revision', 'consistency', 'available', 'field', 'strict', 'context', 'prefix'),
  ...sameNames('reverse', 'limit', 'mode', 'evict', 'history', 'ordered', 'announce', 'merge', 'unique'),
  inBucket: 'bucket',
  markerTtlMs: 'marker-ttl',
  ifAbsent: 'absent',
  ifRevision: 'revision',
  ttlMs: 'ttl',
  filter: 'filter',
  keepTtl: 'keep-ttl',
  ifMissing: 'if-missing',
  requestId: 'request-id',
  timeoutMs: 'timeout',
  readQuorum: 'read-quorum',
  writeQuorum: 'write-quorum',
  maxStalenessMs: 'max-staleness',
  dryRun: 'dry-run',
  gte: 'start',
  lt: 'end',
  afterKey: 'after',
  afterToken: 'after',
  keysOnly: 'keys-only',
  snapshot: 'snapshot',
  defaultLevel: 'level',
  maxValueBytes: 'max-value',
  cacheShare: 'cache-share',
  cacheEvict: 'cache-evict',
  maxBytes: 'max-bytes',
};

const operators: Names = {
  equals: '(=)',
  above: '(>)',
  atLeast: '(>=)',
  below: '(<)',
  atMost: '(<=)',
  startsWith: '(*)',
};

function names(op: Op): Names {
  if (op === 'find.where') return operators;
  if (op === 'txn.when')
    return { inBucket: 'bucket', is: '(is)', hasRevision: '(revision)', hasValue: '(value)', hasNumber: '(number)' };
  if (op === 'grant') return { ...flags, ttlMs: '(ttl)' };
  return { ...flags, by: '(by)', ...(op === 'cas' ? { ifValue: '(value)' } : {}) };
}

/** The model's options for which a command has no flag. */
const lacks: Partial<Record<Op, readonly Option[]>> = {
  put: conditions,
  putIfAbsent: ['lease'],
  cas: ['lease'],
  del: ['ifAbsent'],
  getdel: ['ifAbsent'],
  incr: conditions,
  append: conditions,
  touch: conditions,
  grant: ['requestId'],
  renew: ['ifRevision'],
  revoke: ['ifRevision'],
  lease: ['ifRevision'],
  putMany: [...conditions, 'requestId'],
  deleteMany: [...conditions, 'requestId'],
  count: ['limit'],
};

/** Flags with which the adapter picks what a command does. */
const ownFlags: Readonly<Record<string, readonly string[]>> = {
  put: ['from-file'],
  append: ['from-file'],
  cas: ['absent', 'revision'],
  del: ['prefix', 'yes', 'dry-run'],
  touch: ['forever'],
  scan: ['after-encoding'],
  keys: ['after-encoding'],
  find: ['count', 'rank'],
  'bucket create': ['description', 'metadata'],
  'bucket config': ['description', 'metadata'],
  'bucket rm': ['yes'],
  'bucket index': ['drop'],
};

/** Every command has these, in addition to `timeout` and `consistency`. */
const globalFlags = [
  'help',
  'version',
  'output',
  'bucket',
  'server',
  'cluster',
  'config',
  'key-encoding',
  'value-encoding',
  'state-dir',
  'timeout',
  'consistency',
];

const helps = new Map<string, readonly string[]>();

/** The flags in the help of a command, without the global ones. */
export async function flagsOf(command: readonly string[]): Promise<readonly string[]> {
  const known = helps.get(command.join(' '));
  if (known !== undefined) return known;
  const help = (await kvctl([...command, '--help'])).stdout.toString();
  const listed = [...help.matchAll(/^ {2}(?:-\w, | {4})?--([\w-]+)/gm)].map(([, name]) => name as string);
  helps.set(
    command.join(' '),
    listed.filter((name) => !globalFlags.includes(name)),
  );
  return flagsOf(command);
}

const exitCodes: Readonly<Record<string, number>> = {
  TOO_LARGE: 1,
  BAD_REQUEST: 2,
  NOT_FOUND: 3,
  CONFLICT: 4,
  LEASE_OVER: 4,
  NOT_UNIQUE: 4,
};

const hexOf = (text: unknown): string => bytesOf(text).toString('hex');
const needsHex = (call: Call): boolean =>
  withParts(call).some(
    ({ value, options }) => !isPlainText(value + (options.ifValue ?? '') + (options.hasValue ?? '')),
  );

/** The flags and the positional arguments of a call. */
function wordsOf(call: Call, isHex: boolean): [string[], Fields] {
  const fields = spelt(call, names(call.op), (value, type, option) => {
    if (type === 'duration' || option === 'markerTtlMs') return `${value}ms`;
    return isHex && (option === 'ifValue' || option === 'hasValue') ? hexOf(value) : value;
  });
  const words = Object.entries(fields)
    .filter(([name]) => !isPositional(name))
    .map(([name, value]) => (value === true && name !== 'announce' ? `--${name}` : `--${name}=${value}`));
  return [words, fields];
}

function conditionsOf({ parts: [where] = [] }: Call): string[] {
  const all = Object.entries(where === undefined ? {} : spelt(where, operators)).map(([operator, operand]) =>
    operator === '(*)' ? `=${operand}*` : `${operator.slice(1, -1)}${JSON.stringify(operand)}`,
  );
  return (all.length === 0 ? [''] : all).map((condition) => `${where?.key}${condition}`);
}

function lineOf(part: Call, isHex: boolean): string {
  const [words, fields] = wordsOf(part, isHex);
  const verb = part.op.slice('txn.'.length);
  if (verb === 'when') {
    const { '(is)': is = '=', bucket: _, ...compared } = fields;
    const [name = '', operand] = Object.entries(compared)[0] ?? [];
    return `${name.slice(1, -1)}(${part.key}) ${is} ${name === '(value)' ? JSON.stringify(operand) : operand} ${words.join(' ')}`;
  }
  const value = verb === 'put' || verb === 'append' ? [JSON.stringify(isHex ? hexOf(part.value) : part.value)] : [];
  return [verb, part.key, ...value, ...('(by)' in fields ? [String(fields['(by)'])] : []), ...words].join(' ');
}

function textOf({ parts = [] }: Call, isHex: boolean): string {
  const section = (belongs: (part: Call) => boolean): string =>
    parts
      .filter(belongs)
      .map((part) => `${lineOf(part, isHex)}\n`)
      .join('');
  const comparisons = section(({ op }) => op === 'txn.when');
  const first = section(({ op, isElse }) => op !== 'txn.when' && isElse !== true);
  const second = section(({ isElse }) => isElse === true);
  return `${comparisons}\n${first}${second === '' ? '' : first === '' ? 'else\n' : '\n'}${second}`;
}

/** Further flags, and the operands. */
function operandsOf(call: Call, fields: Fields, value: string): [string[], readonly unknown[]] {
  const { op, bucket, key, keys = [] } = call;
  const given = (name: string): unknown[] => (name in fields ? [fields[name]] : []);
  const byOp: Partial<Record<Op, [string[], unknown[]]>> = {
    putIfAbsent: [['--absent'], [key, value]],
    cas: [[], [key, ...given('(value)'), value]],
    edit: [[], [key, changesText(call.value)]],
    incr: [[], [key, ...given('(by)')]],
    touch: [call.options.ttlMs === undefined ? ['--forever'] : [], [key]],
    grant: [[], [key, ...given('(ttl)')]],
    putMany: [[], keys.flatMap((each) => [each, value])],
    deletePrefix: [[`--prefix=${key}`, '--yes'], []],
    find: [[], conditionsOf(call)],
    findCount: [['--count'], conditionsOf(call)],
    findRank: [[`--rank=${key}`], conditionsOf(call)],
    removeBucket: [['--yes'], [bucket]],
    createIndex: [[], [bucket, key, call.value]],
    dropIndex: [['--drop'], [bucket, key]],
  };
  if (op === 'createBucket' || op === 'changeBucket') return [[], [bucket]];
  if (['scan', 'keys', 'count', 'txn', 'buckets'].includes(op)) return [[], []];
  const takesValue = ['put', 'append', 'add', 'remove', 'contains'].includes(op);
  return byOp[op] ?? [[], call.keys ?? (takesValue ? [key, value] : [key])];
}

function failureIn({ code: exitCode, stderr }: RunResult): Outcome {
  const json = /^\{\s*"error".*/ms.exec(stderr)?.[0];
  if (json === undefined && /^kvctl: NOT_FOUND: no such (key|lease)/m.test(stderr) && exitCode === 3) {
    return { found: false };
  }
  // A wrong command line is reported before `-o json` is known.
  const { error } =
    json === undefined ? { error: { code: 'BAD_REQUEST', happened: 'no', message: stderr } } : JSON.parse(json);
  return exitCode === (exitCodes[error.code] ?? exitCode)
    ? { error }
    : { error: { ...error, code: `exit code ${exitCode}` } };
}

function outcomeIn(call: Call, run: RunResult): Outcome {
  if (run.stdout.length === 0) return failureIn(run);
  const { op, parts = [] } = call;
  const printed = JSON.parse(run.stdout.toString());
  if (op === 'buckets') return { buckets: byName(printed.buckets) };
  if (adminOps.includes(op)) return run.code === 0 ? (printed.bucket ?? {}) : failureIn(run);
  const result = plain(printed) as Outcome & Outcome[];
  if (call.keys !== undefined) {
    const isMissing = ({ error }: Outcome): boolean => op === 'getMany' && /^no such key/.test(String(error?.message));
    return ofManyKeys(result.map((item) => (isMissing(item) ? { found: false } : item)));
  }
  const hasNothingElse = result.succeeded === false && !parts.some(({ isElse }) => isElse === true);
  if (run.code !== (result.found === false ? 3 : hasNothingElse ? 4 : 0))
    return { error: { code: `exit code ${run.code}` } };
  if (!Array.isArray(result)) return result;
  const next = /^there are more: --after[ =]'?([\w-]+)/m.exec(run.stderr)?.[1];
  return { items: result, more: run.stderr.includes('there are more keys'), next };
}

const omits = (op: Op): readonly string[] => ['error.revision', ...(queryOps.includes(op) ? ['consistency'] : [])];

/** With an application's login kvctl has the same commands on keys, and no admin commands. */
export function applicationKvctlDoor(config: string, directory: string): Door {
  const { kvctl: door } = kvctlDoors(config, directory);
  return { ...door, name: "application's kvctl", ops: door.ops.filter((op) => !adminOps.includes(op)) };
}

export function kvctlDoors(config: string, directory: string): Record<'kvctl' | 'kvctlJson', Door> {
  const run = (call: Call, words: readonly string[], operands: readonly unknown[], input = ''): Promise<RunResult> => {
    const always = ['-c', config, '-o', 'json', ...(adminOps.includes(call.op) ? [] : ['-b', call.bucket])];
    const timeout = words.some((word) => word.startsWith('--timeout=')) ? [] : [`--timeout=${hangTimeoutMs}ms`];
    const last = operands.length === 0 ? [] : ['--', ...operands.map(String)];
    return kvctl([...commandOf(call.op), ...always, ...timeout, ...words, ...last], { input });
  };
  async function send(call: Call): Promise<Outcome> {
    const isHex = needsHex(call);
    const [words, fields] = wordsOf(call, isHex);
    if (isHex && (call.op === 'put' || call.op === 'append')) {
      writeFileSync(join(directory, 'value'), bytesOf(call.value));
      return outcomeIn(call, await run(call, [...words, `--from-file=${join(directory, 'value')}`], [call.key]));
    }
    const [more, operands] = operandsOf(call, fields, isHex ? hexOf(call.value) : call.value);
    const all = [...words, ...more, ...(isHex ? ['--value-encoding=hex'] : [])];
    return outcomeIn(call, await run(call, all, operands, call.op === 'txn' ? textOf(call, isHex) : ''));
  }
  const accepted = async (op: Op): Promise<readonly string[]> => (op.includes('.') ? [] : flagsOf(commandOf(op)));
  const several = ['getMany', 'putMany', 'deleteMany', 'deletePrefix', 'scan', 'keys', 'count'] as const;
  return {
    kvctl: {
      name: 'kvctl',
      ops: [...keyOps, ...several, ...findOps, 'find.where', 'txn', ...partsOf('txn'), ...adminOps],
      names,
      lacks,
      omits,
      accepted,
      send,
      ignores: (op) => ignored[op] ?? [],
      ownNames: (op) => ownFlags[commandOf(op).join(' ')] ?? [],
      canSay: (call) => withParts(call).every(canBeTyped) && !hasElseAlone(call),
      // A size may have a fraction, as in 1.5GiB, and so may a duration in seconds.
      canMistype: (_op, option, value) =>
        isBadAsText(option, value) && !((option.endsWith('Bytes') || option === 'markerTtlMs') && value === 1.5),
    },
    kvctlJson: {
      name: 'kvctl txn with JSON',
      ops: ['txn', ...partsOf('txn')],
      names: bodyNames,
      omits,
      lacks: { txn: ['timeoutMs'] },
      ownNames: () => ['op', 'key', 'value', 'if', 'then', 'else'],
      // As in release 0.2, a program may give all parts the same fields. It gets a warning.
      ignores: (op) => (/^txn\.(when|get|del)$/.test(op) ? ['ttlMs'] : []),
      // As in every release, null stands for an absent field.
      canMistype: (_op, _option, value) => value !== null && isJsonValue(value),
      send: async (call) => outcomeIn(call, await run(call, [], [], jsonOf(call))),
    },
  };
}

const ignored: typeof sharedWithLists = {
  ...sharedWithLists,
  // These two options apply to the deletions, and a dry run or an unused prefix has none.
  deletePrefix: ['strict', 'writeQuorum'],
  // `cas` has this flag, and an absent key has no TTL to keep.
  putIfAbsent: ['keepTtl'],
};

/** A text without comparisons has no else part. */
const hasElseAlone = ({ parts = [] }: Call): boolean =>
  parts.some(({ isElse }) => isElse === true) && !parts.some(({ op }) => op === 'txn.when');

/** The text of a comparison has one operand, and a condition of `find` is not a list of names. */
function canBeTyped({ op, options, mistake }: Call): boolean {
  const operands = [options.hasRevision, options.hasValue, options.hasNumber].filter((each) => each !== undefined);
  if (op === 'txn.when' || op === 'find.where') {
    return mistake?.type !== 'unknown' && (op === 'find.where' || operands.length === 1);
  }
  return options.ifAbsent !== false && !(op.startsWith('txn.') && options.keepTtl === false);
}
