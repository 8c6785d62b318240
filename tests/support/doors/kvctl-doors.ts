/** kvctl in the test's process, with `-o json`. A transaction is given as text, or as the JSON of `kv.txn`. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { kvctl, type RunResult } from '../kvctl.js';
import { ignoredListOptions } from './client-doors.js';
import {
  bytesOf,
  type Door,
  hangTimeoutMs,
  isPlainText,
  isPositional,
  normalizeResult,
  type OptionNames,
  sameNames,
  sortByName,
  spellOptions,
} from './door.js';
import { multiKeyOutcomeOf } from './model.js';
import { bodyNames, changesText, isBadAsText, isJsonValue, jsonOf } from './nats-doors.js';
import {
  adminOps,
  type CallOutcome,
  conditions,
  findOps,
  hasOneKind,
  keyOps,
  type ModelCall,
  type ModelFields,
  type ModelOp,
  type OptionName,
  partsOf,
  queryOps,
  withParts,
} from './vocabulary.js';

const commands: Partial<Record<ModelOp, string>> = {
  putIfAbsent: 'cas',
  getMany: 'mget',
  putMany: 'mset',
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
export const commandOf = (op: ModelOp): string[] => (commands[op] ?? op).split(' ');

const flags: OptionNames = {
  ...sameNames('purge', 'lease', 'revision', 'consistency', 'available', 'field', 'strict', 'context', 'prefix'),
  ...sameNames('reverse', 'limit', 'mode', 'evict', 'history', 'announce', 'merge', 'unique'),
  ordered: 'kind',
  inBucket: 'bucket',
  markerTtlMs: 'marker-ttl',
  ifAbsent: 'absent',
  ifRevision: 'revision',
  ttlMs: 'ttl',
  filter: 'filter',
  keepTtl: 'keep-ttl',
  keepLifetime: 'keep-lifetime',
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

const operators: OptionNames = {
  equals: '(=)',
  above: '(>)',
  atLeast: '(>=)',
  below: '(<)',
  atMost: '(<=)',
  startsWith: '(*)',
};

function names(op: ModelOp): OptionNames {
  if (op === 'find.where') return operators;
  if (op === 'txn.when')
    return { inBucket: 'bucket', is: '(is)', hasRevision: '(revision)', hasValue: '(value)', hasNumber: '(number)' };
  if (op === 'grant') return { ...flags, ttlMs: '(ttl)' };
  return { ...flags, by: '(by)', ...(op === 'cas' ? { ifValue: '(value)' } : {}) };
}

/** The model's options for which a command has no flag. */
const unsupportedOptions: Partial<Record<ModelOp, readonly OptionName[]>> = {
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
  changeBucket: ['ordered'],
};

/** Flags with which the adapter picks what a command does. */
const adapterFlags: Readonly<Record<string, readonly string[]>> = {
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

const flagsByCommand = new Map<string, readonly string[]>();

/** The flags in the help of a command, without the global ones. */
export async function flagsOf(command: readonly string[]): Promise<readonly string[]> {
  const cachedFlags = flagsByCommand.get(command.join(' '));
  if (cachedFlags !== undefined) return cachedFlags;
  const help = (await kvctl([...command, '--help'])).stdout.toString();
  const listedFlags = [...help.matchAll(/^ {2}(?:-\w, | {4})?--([\w-]+)/gm)].map(([, name]) => name as string);
  flagsByCommand.set(
    command.join(' '),
    listedFlags.filter((name) => !globalFlags.includes(name)),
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
const needsHex = (call: ModelCall): boolean =>
  withParts(call).some(
    ({ value, options }) => !isPlainText(value + (options.ifValue ?? '') + (options.hasValue ?? '')),
  );

/** The flags and the positional arguments of a call. */
function argumentsOf(call: ModelCall, isHex: boolean): [string[], ModelFields] {
  const fields = spellOptions(call, names(call.op), (value, type, option) => {
    if (type === 'duration' || option === 'markerTtlMs') return `${value}ms`;
    if (option === 'ordered') return 'ordered';
    return isHex && (option === 'ifValue' || option === 'hasValue') ? hexOf(value) : value;
  });
  const flagArgs = Object.entries(fields)
    .filter(([name]) => !isPositional(name))
    .map(([name, value]) => (value === true && name !== 'announce' ? `--${name}` : `--${name}=${value}`));
  return [flagArgs, fields];
}

function conditionsOf({ parts: [where] = [] }: ModelCall): string[] {
  const conditionTexts = Object.entries(where === undefined ? {} : spellOptions(where, operators)).map(
    ([operator, operand]) =>
      operator === '(*)' ? `=${operand}*` : `${operator.slice(1, -1)}${JSON.stringify(operand)}`,
  );
  return (conditionTexts.length === 0 ? [''] : conditionTexts).map((condition) => `${where?.key}${condition}`);
}

function lineOf(part: ModelCall, isHex: boolean): string {
  const [flagArgs, fields] = argumentsOf(part, isHex);
  const verb = part.op.slice('txn.'.length);
  if (verb === 'when') {
    const { '(is)': is = '=', bucket: _, ...comparedFields } = fields;
    const [name = '', operand] = Object.entries(comparedFields)[0] ?? [];
    return `${name.slice(1, -1)}(${part.key}) ${is} ${name === '(value)' ? JSON.stringify(operand) : operand} ${flagArgs.join(' ')}`;
  }
  const value = verb === 'put' || verb === 'append' ? [JSON.stringify(isHex ? hexOf(part.value) : part.value)] : [];
  return [verb, part.key, ...value, ...('(by)' in fields ? [String(fields['(by)'])] : []), ...flagArgs].join(' ');
}

function textOf({ parts = [] }: ModelCall, isHex: boolean): string {
  const linesWhere = (isInSection: (part: ModelCall) => boolean): string =>
    parts
      .filter(isInSection)
      .map((part) => `${lineOf(part, isHex)}\n`)
      .join('');
  const comparisons = linesWhere(({ op }) => op === 'txn.when');
  const thenLines = linesWhere(({ op, isElse }) => op !== 'txn.when' && isElse !== true);
  const elseLines = linesWhere(({ isElse }) => isElse === true);
  return `${comparisons}\n${thenLines}${elseLines === '' ? '' : thenLines === '' ? 'else\n' : '\n'}${elseLines}`;
}

/** Further flags, and the operands. */
function operandsOf(call: ModelCall, fields: ModelFields, value: string): [string[], readonly unknown[]] {
  const { op, bucket, key, keys = [] } = call;
  const fieldAsList = (name: string): unknown[] => (name in fields ? [fields[name]] : []);
  const argumentsByOp: Partial<Record<ModelOp, [string[], unknown[]]>> = {
    putIfAbsent: [['--absent'], [key, value]],
    cas: [[], [key, ...fieldAsList('(value)'), value]],
    edit: [[], [key, changesText(call.value)]],
    incr: [[], [key, ...fieldAsList('(by)')]],
    touch: [call.options.ttlMs === undefined ? ['--forever'] : [], [key]],
    grant: [[], [key, ...fieldAsList('(ttl)')]],
    putMany: [[], keys.flatMap((itemKey) => [itemKey, value])],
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
  return argumentsByOp[op] ?? [[], call.keys ?? (takesValue ? [key, value] : [key])];
}

function failureIn({ code: exitCode, stderr }: RunResult): CallOutcome {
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

function outcomeIn(call: ModelCall, run: RunResult): CallOutcome {
  if (run.stdout.length === 0) return failureIn(run);
  const { op, parts = [] } = call;
  const printed = JSON.parse(run.stdout.toString());
  if (op === 'buckets') return { buckets: sortByName(printed.buckets) };
  if (adminOps.includes(op)) return run.code === 0 ? (printed.bucket ?? {}) : failureIn(run);
  const result = normalizeResult(printed) as CallOutcome & CallOutcome[];
  if (call.keys !== undefined) {
    const isMissing = ({ error }: CallOutcome): boolean =>
      op === 'getMany' && /^no such key/.test(String(error?.message));
    return multiKeyOutcomeOf(result.map((item) => (isMissing(item) ? { found: false } : item)));
  }
  const hasNoElseBranch = result.succeeded === false && !parts.some(({ isElse }) => isElse === true);
  if (run.code !== (result.found === false ? 3 : hasNoElseBranch ? 4 : 0))
    return { error: { code: `exit code ${run.code}` } };
  if (!Array.isArray(result)) return result;
  const next = /^there are more: --after[ =]'?([\w-]+)/m.exec(run.stderr)?.[1];
  return { items: result, more: run.stderr.includes('there are more keys'), next };
}

const omittedFields = (op: ModelOp): readonly string[] => [
  'error.revision',
  ...(queryOps.includes(op) ? ['consistency'] : []),
];

/** With an application's login kvctl has the same commands on keys, and no admin commands. */
export function applicationKvctlDoor(config: string, directory: string, reference: Door): Door {
  const { kvctl: door } = kvctlDoors(config, directory, reference);
  return { ...door, name: "application's kvctl", ops: door.ops.filter((op) => !adminOps.includes(op)) };
}

export function kvctlDoors(config: string, directory: string, reference: Door): Record<'kvctl' | 'kvctlJson', Door> {
  const run = (
    call: ModelCall,
    flagArgs: readonly string[],
    operands: readonly unknown[],
    input = '',
  ): Promise<RunResult> => {
    const commonArgs = ['-c', config, '-o', 'json', ...(adminOps.includes(call.op) ? [] : ['-b', call.bucket])];
    const timeout = flagArgs.some((word) => word.startsWith('--timeout=')) ? [] : [`--timeout=${hangTimeoutMs}ms`];
    const operandArgs = operands.length === 0 ? [] : ['--', ...operands.map(String)];
    return kvctl([...commandOf(call.op), ...commonArgs, ...timeout, ...flagArgs, ...operandArgs], { input });
  };
  async function send(call: ModelCall): Promise<CallOutcome> {
    const isHex = needsHex(call);
    const [flagArgs, fields] = argumentsOf(call, isHex);
    if (isHex && (call.op === 'put' || call.op === 'append')) {
      writeFileSync(join(directory, 'value'), bytesOf(call.value));
      return outcomeIn(call, await run(call, [...flagArgs, `--from-file=${join(directory, 'value')}`], [call.key]));
    }
    const [extraFlags, operands] = operandsOf(call, fields, isHex ? hexOf(call.value) : call.value);
    const allFlags = [...flagArgs, ...extraFlags, ...(isHex ? ['--value-encoding=hex'] : [])];
    return outcomeIn(call, await run(call, allFlags, operands, call.op === 'txn' ? textOf(call, isHex) : ''));
  }
  const acceptedNames = async (op: ModelOp): Promise<readonly string[]> =>
    op.includes('.') ? [] : flagsOf(commandOf(op));
  const multiKeyOps = ['getMany', 'putMany', 'deleteMany', 'deletePrefix', 'scan', 'keys', 'count'] as const;
  return {
    kvctl: {
      name: 'kvctl',
      ops: [...keyOps, ...multiKeyOps, ...findOps, 'find.where', 'txn', ...partsOf('txn'), ...adminOps],
      names,
      unsupportedOptions,
      omittedFields,
      acceptedNames,
      send: withCheckedTypeRefusals(send, reference),
      ignoredOptions: (op) => ignoredOptionsByOp[op] ?? [],
      adapterNames: (op) => adapterFlags[commandOf(op).join(' ')] ?? [],
      canExpress: (call) =>
        hasOneKind(call) && withParts(call).every(hasCommandLineForm) && !hasElseWithoutCondition(call),
      // A size may have a fraction, as in 1.5GiB, and so may a duration in seconds.
      canMistype: (_op, option, value) =>
        isBadAsText(option, value) && !((option.endsWith('Bytes') || option === 'markerTtlMs') && value === 1.5),
    },
    kvctlJson: {
      name: 'kvctl txn with JSON',
      ops: ['txn', ...partsOf('txn')],
      names: bodyNames,
      omittedFields,
      unsupportedOptions: { txn: ['timeoutMs'] },
      adapterNames: () => ['op', 'key', 'value', 'if', 'then', 'else'],
      // A program may give all parts the same fields. It gets a warning.
      ignoredOptions: (op) => (/^txn\.(when|get|del)$/.test(op) ? ['ttlMs'] : []),
      // A null stands for an absent field.
      canMistype: (_op, _option, value) => value !== null && isJsonValue(value),
      send: async (call) => outcomeIn(call, await run(call, [], [], jsonOf(call))),
    },
  };
}

const ignoredOptionsByOp: typeof ignoredListOptions = {
  ...ignoredListOptions,
  // These two options apply to the deletions, and a dry run or an unused prefix has none.
  deletePrefix: ['strict', 'writeQuorum'],
  // `cas` has these flags, and an absent key has no TTL to keep.
  putIfAbsent: ['keepTtl', 'keepLifetime'],
};

/**
 * One of the ages is the text "18", so kvctl may refuse to compare that index with a number, or to list it. Such a
 * refusal is right only if the queried keys have that text. The call then goes to `reference`, for the model's sake.
 */
function withCheckedTypeRefusals(send: Door['send'], reference: Door): Door['send'] {
  return async (call) => {
    const outcome = await send(call);
    if (!/^index age holds numbers as text/.test(String(outcome.error?.message))) return outcome;
    const { bucket } = call;
    const { prefix } = call.options;
    const { count } = await send({
      op: 'findCount',
      bucket,
      key: '',
      value: '',
      options: prefix === undefined ? {} : { prefix },
      parts: [{ op: 'find.where', bucket, key: 'age', value: '', options: { equals: '18' } }],
    });
    return Number(count) > 0 && !withParts(call).some(({ mistake }) => mistake) ? reference.send(call) : outcome;
  };
}

/** A text without comparisons has no else part. */
const hasElseWithoutCondition = ({ parts = [] }: ModelCall): boolean =>
  parts.some(({ isElse }) => isElse === true) && !parts.some(({ op }) => op === 'txn.when');

/** The text of a comparison has one operand, and a condition of `find` is not a list of names. */
function hasCommandLineForm({ op, options, mistake }: ModelCall): boolean {
  const operands = [options.hasRevision, options.hasValue, options.hasNumber].filter(
    (operand) => operand !== undefined,
  );
  if (op === 'txn.when' || op === 'find.where') {
    return mistake?.type !== 'unknown' && (op === 'find.where' || operands.length === 1);
  }
  return (
    options.ifAbsent !== false &&
    !(op.startsWith('txn.') && (options.keepTtl === false || options.keepLifetime === false))
  );
}
