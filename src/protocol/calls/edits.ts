/** Validates the changes of an `edit` and encodes them for the wire. */
import {
  describeValue,
  emptyBytes,
  isRecord,
  type KnownOptions,
  knownOptions,
  optionKinds,
  RingraftError,
  unknownNameMessage,
  validateOptions,
} from '../../base/index.js';
import { checkEditItems, type EditPart, encodeEdit, OperationKind } from '../wire/index.js';
import { checkedTtlMs, encodeAmount, toBytes } from './operation-builder.js';
import { checkList } from './options/accepted-options.js';
import type { Change, Key } from './types.js';

const { anything, number } = optionKinds;

const changeSpec = (
  kind: OperationKind,
  fields = {},
): { readonly kind: OperationKind; readonly fields: KnownOptions } => ({
  kind,
  fields: knownOptions({ op: anything, field: anything, ...fields }, 'field'),
});

const changeSpecs = new Map<string, ReturnType<typeof changeSpec>>([
  ['add', changeSpec(OperationKind.Add, { members: anything, ttlMs: number })],
  ['remove', changeSpec(OperationKind.Remove, { members: anything })],
  ['put', changeSpec(OperationKind.Put, { value: anything, ttlMs: number })],
  ['incr', changeSpec(OperationKind.Increment, { by: number, ttlMs: number })],
  ['enable', changeSpec(OperationKind.Enable, { ttlMs: number })],
  ['disable', changeSpec(OperationKind.Disable)],
  ['delete', changeSpec(OperationKind.Delete)],
  ['del', changeSpec(OperationKind.Delete)],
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
      return [Buffer.from(encodeAmount(change.by ?? 1))];
    default:
      return [];
  }
}

function toEditPart(change: Change): EditPart {
  if (!isRecord(change as unknown)) {
    throw new RingraftError('BAD_REQUEST', `each change must be an object, not ${describeValue(change)}`);
  }
  const spec = changeSpecs.get(change.op);
  if (spec === undefined) {
    throw new RingraftError('BAD_REQUEST', unknownNameMessage('change', String(change.op), [...changeSpecs.keys()]));
  }
  const validationError = validateOptions(change, spec.fields);
  if (validationError !== undefined) throw validationError;
  const field = change.field === undefined ? emptyBytes : toBytes(change.field, 'field');
  // On the wire, an empty field means the field from the edit's options.
  if (change.field !== undefined && field.length === 0) {
    throw new RingraftError('BAD_REQUEST', 'the field name must not be empty');
  }
  const ttlMs = checkedTtlMs('ttlMs' in change ? change.ttlMs : undefined);
  return { kind: spec.kind, field, values: valuesOf(change), ttlMs };
}

/** Throws BAD_REQUEST or TOO_LARGE. */
export function encodeChanges(changes: readonly Change[]): Buffer {
  checkList(changes, 'changes');
  checkEditItems(changes.length);
  return encodeEdit(Array.from(changes, toEditPart));
}
