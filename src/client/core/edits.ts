/** Validates the changes of an `edit` and encodes them for the wire. */
import {
  described,
  emptyBytes,
  isRecord,
  type KnownOptions,
  knownOptions,
  optionKinds,
  RingraftError,
  unknownName,
  wrongOption,
} from '../../base/index.js';
import { checkEditItems, type EditPart, encodeEdit, OperationKind } from '../../protocol/wire/index.js';
import { checkList } from './accepted-options.js';
import { amountOf, checkedTtlMs, toBytes } from './operation-builder.js';
import type { Change, Key } from './types.js';

const { anything, number } = optionKinds;

const taking = (kind: OperationKind, fields = {}): { readonly kind: OperationKind; readonly fields: KnownOptions } => ({
  kind,
  fields: knownOptions({ op: anything, field: anything, ...fields }, 'field'),
});

const changeKinds = new Map<string, ReturnType<typeof taking>>([
  ['add', taking(OperationKind.Add, { members: anything, ttlMs: number })],
  ['remove', taking(OperationKind.Remove, { members: anything })],
  ['put', taking(OperationKind.Put, { value: anything, ttlMs: number })],
  ['incr', taking(OperationKind.Increment, { by: number, ttlMs: number })],
  ['enable', taking(OperationKind.Enable, { ttlMs: number })],
  ['disable', taking(OperationKind.Disable)],
  ['delete', taking(OperationKind.Delete)],
  ['del', taking(OperationKind.Delete)],
]);

function valuesOf(change: Change): readonly Buffer[] {
  switch (change.op) {
    case 'add':
    case 'remove':
      checkList(change.members, 'members');
      checkEditItems(change.members.length);
      return Array.from(change.members, (member: Key) => toBytes(member, 'member'));
    case 'put':
      return [toBytes(change.value, 'value')];
    case 'incr':
      return [Buffer.from(amountOf(change.by ?? 1))];
    default:
      return [];
  }
}

function partOf(change: Change): EditPart {
  if (!isRecord(change as unknown)) {
    throw new RingraftError('BAD_REQUEST', `each change must be an object, not ${described(change)}`);
  }
  const known = changeKinds.get(change.op);
  if (known === undefined) {
    throw new RingraftError('BAD_REQUEST', unknownName('change', String(change.op), [...changeKinds.keys()]));
  }
  const wrong = wrongOption(change, known.fields);
  if (wrong !== undefined) throw wrong;
  const field = change.field === undefined ? emptyBytes : toBytes(change.field, 'field');
  // On the wire, an empty field means the field from the edit's options.
  if (change.field !== undefined && field.length === 0) {
    throw new RingraftError('BAD_REQUEST', 'the field name must not be empty');
  }
  const ttlMs = checkedTtlMs('ttlMs' in change ? change.ttlMs : undefined);
  return { kind: known.kind, field, values: valuesOf(change), ttlMs };
}

/** Throws BAD_REQUEST or TOO_LARGE. */
export function encodeChanges(changes: readonly Change[]): Buffer {
  checkList(changes, 'changes');
  checkEditItems(changes.length);
  return encodeEdit(Array.from(changes, partOf));
}
