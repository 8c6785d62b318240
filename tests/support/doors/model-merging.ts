/**
 * The model of leaderless buckets with one replica. A causal context is the model's clock at the time of a read: it
 * covers the writes until then.
 */
import { type Bucket, type Cell, refuseIf, type State, skipIf } from './state.js';
import { type Call, changesOf, instantMs, type Op, type Option, type Outcome } from './vocabulary.js';

const values = ['siblings', 'newest'];
/** The merge types (CRDTs) that support each operation. All support `get`, `exists`, `ttl` and `del`. */
const kindsOf: Partial<Record<Op, readonly string[]>> = {
  put: values,
  touch: values,
  incr: ['counter'],
  enable: ['flag'],
  disable: ['flag'],
  add: ['set'],
  remove: ['set'],
  edit: ['set'],
  contains: ['set'],
  members: ['set', 'siblings'],
  history: [],
  putIfAbsent: [],
  cas: [],
  getdel: [],
  append: [],
  grant: [],
  renew: [],
  revoke: [],
  lease: [],
};

/** A field of a map has the kind that wrote it first, so the generator names each field after its kind. */
export const fieldFor = (op: Op): string | undefined => kindsOf[op]?.find((kind) => kind !== 'siblings');

const needLeaders: readonly Option[] = [
  'ifAbsent',
  'ifRevision',
  'ifValue',
  'requestId',
  'revision',
  'purge',
  'maxStalenessMs',
  'lease',
  'leaseRevision',
];

export const malformedContext = '!';
export const contextPrefix = (bucket: string, key: string): string => `context ${bucket} ${key} `;

/** The kind of the key or field. */
function checkedKind(bucket: Bucket, { op, options }: Call): string {
  const { merge = 'siblings' } = bucket.settings;
  const { field, consistency, readQuorum = 1, writeQuorum = 1, context } = options;
  skipIf(options.ifAbsent === false || options.purge === false);
  refuseIf(needLeaders.some((option) => options[option] !== undefined));
  refuseIf(consistency === 'linearizable' || consistency === 'lease');
  refuseIf(readQuorum > 1 || writeQuorum > 1 || context === malformedContext);
  refuseIf(merge !== 'map' && field !== undefined);
  const kinds = kindsOf[op];
  if (merge !== 'map') {
    refuseIf(kinds !== undefined && !kinds.includes(merge));
    return merge;
  }
  refuseIf(kinds !== undefined && (kinds.length === 0 || field === undefined));
  skipIf(context !== undefined);
  skipIf(kinds !== undefined && !kinds.includes(field ?? ''));
  return field ?? 'map';
}

const sumOf = ({ items }: Cell): number => items.reduce((sum, { value }) => sum + Number(value), 0);
const sortedValues = ({ items }: Cell): string[] => [...new Set(items.map(({ value }) => value))].sort();

function read(state: State, bucket: Bucket, kind: string, cell: Cell, { op, key, value, options }: Call): Outcome {
  const all = sortedValues(cell);
  if (op === 'contains') return { found: all.includes(value) };
  skipIf(all.length < cell.items.length && kind === 'siblings');
  const context = `${contextPrefix(bucket.name, key)}${state.clock}`;
  if (op === 'members') return { members: all, context };
  // A flag that is off reads `false`, but as a field of a map it is absent.
  if (kind === 'flag' && (all.length > 0 || options.field === undefined)) {
    skipIf(op !== 'get');
    return { value: String(all.length > 0), context };
  }
  if (all.length === 0) return { found: false };
  const facts = all.length > 1 ? { context } : { ttlMs: cell.ttlMs, context };
  if (op !== 'get' || kind === 'set') return facts;
  if (kind === 'counter') return { value: String(sumOf(cell)), ...facts };
  return all.length > 1 ? { siblings: all, ...facts } : { value: all[0], siblings: undefined, ...facts };
}

function write(state: State, kind: string, cell: Cell, { op, value, options }: Call): [Cell, Outcome] {
  const { context, ttlMs, by = 1 } = options;
  const seen = context === undefined ? state.clock : Number(context.split(' ').at(-1));
  const event = ++state.clock;
  const unseen = cell.items.filter((item) => item.event > seen);
  const others = cell.items.filter((item) => item.value !== value || item.event > seen);
  const found = unseen.length < cell.items.length;
  const added = ttlMs === instantMs ? [] : [{ value, event }];
  // `newest` is last write wins, whatever the writer had seen.
  const survivors = kind === 'newest' ? [] : unseen;
  // The model has one TTL per key, not one per sibling.
  skipIf(kind === 'siblings' && unseen.length > 0 && (ttlMs ?? cell.ttlMs) !== undefined);
  switch (op) {
    case 'put':
      return [{ items: [...survivors, ...added], ttlMs }, {}];
    case 'touch':
      skipIf(cell.items.length > 1 || unseen.length > 0);
      return [{ items: cell.items.map((item) => ({ ...item, event })), ttlMs }, { found }];
    case 'incr':
      if (ttlMs === instantMs) return [{ items: [] }, { number: sumOf(cell) + by }];
      return [
        { items: [...cell.items, { value: String(by), event }], ttlMs: ttlMs ?? cell.ttlMs },
        { number: sumOf(cell) + by },
      ];
    case 'add':
      return [{ items: [...others, ...added] }, {}];
    case 'remove':
      return [{ items: others }, {}];
    case 'edit': {
      const [adding = [], removing = []] = changesOf(value, String).map(({ members }) => members);
      const left = cell.items.filter((item) => item.event > seen || ![...adding, ...removing].includes(item.value));
      return [{ items: [...left, ...(ttlMs === instantMs ? [] : adding.map((each) => ({ value: each, event })))] }, {}];
    }
    case 'enable':
      return [{ items: [...unseen, ...added] }, {}];
    default:
      skipIf(kind === 'counter' && context !== undefined);
      return [{ items: survivors }, op === 'del' ? { found } : {}];
  }
}

function onWholeMap(bucket: Bucket, { op, key }: Call): Outcome {
  const names = [...bucket.cells.keys()].filter((name) => name.startsWith(`${key}\0`));
  if (op !== 'del') return names.length > 0 ? {} : { found: false };
  for (const name of names) bucket.cells.delete(name);
  return { found: names.length > 0 };
}

export function merged(state: State, bucket: Bucket, call: Call, isRead: boolean): Outcome {
  const kind = checkedKind(bucket, call);
  if (kind === 'map') return onWholeMap(bucket, call);
  const { field } = call.options;
  const name = field === undefined ? call.key : `${call.key}\0${field}`;
  const cell = bucket.cells.get(name) ?? { items: [] };
  if (isRead) return read(state, bucket, kind, cell, call);
  const [after, outcome] = write(state, kind, cell, call);
  if (after.items.length === 0) bucket.cells.delete(name);
  else bucket.cells.set(name, after);
  return outcome;
}
