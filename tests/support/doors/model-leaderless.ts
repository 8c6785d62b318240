/**
 * The model of leaderless buckets with one replica. A causal context is the model's clock at the time of a read: it
 * covers the writes until then.
 */
import { type LeaderlessCell, type ModelBucket, type ModelState, refuseIf, skipIf } from './state.js';
import {
  type CallOutcome,
  changesOf,
  instantTtlMs,
  type ModelCall,
  type ModelOp,
  type OptionName,
} from './vocabulary.js';

const valueKinds = ['siblings', 'newest'];
/** The merge types (CRDTs) that support each operation. All support `get`, `exists`, `ttl` and `del`. */
const kindsByOp: Partial<Record<ModelOp, readonly string[]>> = {
  put: valueKinds,
  touch: valueKinds,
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
export const fieldFor = (op: ModelOp): string | undefined => kindsByOp[op]?.find((kind) => kind !== 'siblings');

const raftOnlyOptions: readonly OptionName[] = [
  'ifAbsent',
  'ifRevision',
  'ifValue',
  'requestId',
  'revision',
  'purge',
  'keepTtl',
  'maxStalenessMs',
  'lease',
  'leaseRevision',
];

export const malformedContext = '!';
export const contextPrefix = (bucket: string, key: string): string => `context ${bucket} ${key} `;

/** The kind of the key or field. */
function checkedKind(bucket: ModelBucket, { op, options }: ModelCall): string {
  const { merge = 'siblings' } = bucket.settings;
  const { field, consistency, readQuorum = 1, writeQuorum = 1, context } = options;
  refuseIf(raftOnlyOptions.some((option) => options[option] !== undefined && options[option] !== false));
  refuseIf(consistency === 'linearizable' || consistency === 'lease');
  refuseIf(readQuorum > 1 || writeQuorum > 1 || context === malformedContext);
  refuseIf(merge !== 'map' && field !== undefined);
  const kinds = kindsByOp[op];
  if (merge !== 'map') {
    refuseIf(kinds !== undefined && !kinds.includes(merge));
    return merge;
  }
  refuseIf(kinds !== undefined && (kinds.length === 0 || field === undefined));
  skipIf(context !== undefined);
  skipIf(kinds !== undefined && !kinds.includes(field ?? ''));
  return field ?? 'map';
}

const sumOf = ({ items }: LeaderlessCell): number => items.reduce((sum, { value }) => sum + Number(value), 0);
const sortedValues = ({ items }: LeaderlessCell): string[] => [...new Set(items.map(({ value }) => value))].sort();

function read(
  state: ModelState,
  bucket: ModelBucket,
  kind: string,
  cell: LeaderlessCell,
  { op, key, value, options }: ModelCall,
): CallOutcome {
  const distinctValues = sortedValues(cell);
  if (op === 'contains') return { found: distinctValues.includes(value) };
  skipIf(distinctValues.length < cell.items.length && kind === 'siblings');
  const context = `${contextPrefix(bucket.name, key)}${state.clock}`;
  if (op === 'members') return { members: distinctValues, context };
  // A flag that is off reads `false`, but as a field of a map it is absent.
  if (kind === 'flag' && (distinctValues.length > 0 || options.field === undefined)) {
    skipIf(op !== 'get');
    return { value: String(distinctValues.length > 0), context };
  }
  if (distinctValues.length === 0) return { found: false };
  const metadata = distinctValues.length > 1 ? { context } : { ttlMs: cell.ttlMs, context };
  if (op !== 'get' || kind === 'set') return metadata;
  if (kind === 'counter') return { value: String(sumOf(cell)), ...metadata };
  return distinctValues.length > 1
    ? { siblings: distinctValues, ...metadata }
    : { value: distinctValues[0], siblings: undefined, ...metadata };
}

function write(
  state: ModelState,
  kind: string,
  cell: LeaderlessCell,
  { op, value, options }: ModelCall,
): [LeaderlessCell, CallOutcome] {
  const { context, ttlMs, by = 1 } = options;
  const seenClock = context === undefined ? state.clock : Number(context.split(' ').at(-1));
  const event = ++state.clock;
  const unseenItems = cell.items.filter((item) => item.event > seenClock);
  const otherItems = cell.items.filter((item) => item.value !== value || item.event > seenClock);
  const found = unseenItems.length < cell.items.length;
  const addedItems = ttlMs === instantTtlMs ? [] : [{ value, event }];
  // `newest` is last write wins, whatever the writer had seen.
  const survivors = kind === 'newest' ? [] : unseenItems;
  // The model has one TTL per key, not one per sibling.
  skipIf(kind === 'siblings' && unseenItems.length > 0 && (ttlMs ?? cell.ttlMs) !== undefined);
  switch (op) {
    case 'put':
      refuseIf(options.keepLifetime === true && context !== undefined && cell.items.length === 0, 'CONFLICT');
      return [
        { items: [...survivors, ...addedItems], ttlMs: ttlMs ?? (options.keepLifetime ? cell.ttlMs : undefined) },
        {},
      ];
    case 'touch':
      skipIf(cell.items.length > 1 || unseenItems.length > 0);
      return [{ items: cell.items.map((item) => ({ ...item, event })), ttlMs }, { found }];
    case 'incr':
      if (ttlMs === instantTtlMs) return [{ items: [] }, { number: sumOf(cell) + by }];
      return [
        { items: [...cell.items, { value: String(by), event }], ttlMs: ttlMs ?? cell.ttlMs },
        { number: sumOf(cell) + by },
      ];
    case 'add':
      return [{ items: [...otherItems, ...addedItems] }, {}];
    case 'remove':
      return [{ items: otherItems }, {}];
    case 'edit': {
      const [addedMembers = [], removedMembers = []] = changesOf(value, String).map(({ members }) => members);
      const remainingItems = cell.items.filter(
        (item) => item.event > seenClock || ![...addedMembers, ...removedMembers].includes(item.value),
      );
      return [
        {
          items: [
            ...remainingItems,
            ...(ttlMs === instantTtlMs ? [] : addedMembers.map((member) => ({ value: member, event }))),
          ],
        },
        {},
      ];
    }
    case 'enable':
      return [{ items: [...unseenItems, ...addedItems] }, {}];
    default:
      skipIf(kind === 'counter' && context !== undefined);
      return [{ items: survivors }, op === 'del' ? { found } : {}];
  }
}

function applyToWholeMap(bucket: ModelBucket, { op, key }: ModelCall): CallOutcome {
  const names = [...bucket.cells.keys()].filter((name) => name.startsWith(`${key}\0`));
  if (op !== 'del') return names.length > 0 ? {} : { found: false };
  for (const name of names) bucket.cells.delete(name);
  return { found: names.length > 0 };
}

export function applyLeaderless(state: ModelState, bucket: ModelBucket, call: ModelCall, isRead: boolean): CallOutcome {
  const kind = checkedKind(bucket, call);
  if (kind === 'map') return applyToWholeMap(bucket, call);
  const { field } = call.options;
  const name = field === undefined ? call.key : `${call.key}\0${field}`;
  const cell = bucket.cells.get(name) ?? { items: [] };
  if (isRead) return read(state, bucket, kind, cell, call);
  const [newCell, outcome] = write(state, kind, cell, call);
  if (newCell.items.length === 0) bucket.cells.delete(name);
  else bucket.cells.set(name, newCell);
  return outcome;
}
