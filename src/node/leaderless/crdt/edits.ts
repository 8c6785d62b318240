/**
 * Groups the parts of an edit by field. One dot can write a slot only once, so an edit must not change a slot twice.
 */
import { emptyBytes, RingraftError } from '../../../base/index.js';
import { type EditPart, type MergeKind, OperationKind } from '../../../protocol/wire/index.js';

export type FieldEdit = {
  /** For a set: `Add` if any member is added, otherwise `Remove`. */
  readonly kind: OperationKind;
  /** The field name as Latin-1, one character per byte. It is empty in a bucket of sets. */
  readonly field: string;
  readonly value: Buffer;
  /** For a set: true for each member that is added, false for each that is removed. */
  readonly members: Map<string, boolean> | undefined;
  /** The TTLs that the parts specify, by member. A field that is not a set uses the empty name. */
  readonly ttlsMs: Map<string, number> | undefined;
};

const { Add, Remove, Increment } = OperationKind;

const badRequest = (message: string): RingraftError => new RingraftError('BAD_REQUEST', message);
const quoted = (name: string): string => JSON.stringify(Buffer.from(name.slice(0, 80), 'latin1').toString());
const isValidIncrement = (text: string): boolean => /^-?\d{1,16}$/.test(text) && Number.isSafeInteger(Number(text));

function mergeEditPart(
  previousEdit: FieldEdit | undefined,
  field: string,
  { kind, values, ttlMs }: EditPart,
): FieldEdit {
  const isSetOperation = kind === Add || kind === Remove;
  if (previousEdit !== undefined && (!isSetOperation || previousEdit.members === undefined)) {
    throw badRequest(`an edit cannot change field ${quoted(field)} twice`);
  }
  if (!isSetOperation) {
    const [value = emptyBytes] = values;
    if (kind === Increment && !isValidIncrement(value.toString('latin1'))) {
      throw badRequest('the increment must be an integer between -2^53 and 2^53');
    }
    return { kind, field, value, members: undefined, ttlsMs: ttlMs ? new Map([['', ttlMs]]) : undefined };
  }
  const members = previousEdit?.members ?? new Map<string, boolean>();
  const ttlsMs = previousEdit?.ttlsMs ?? (ttlMs ? new Map<string, number>() : undefined);
  const isAdded = kind === Add;
  for (const value of values) {
    const member = value.toString('latin1');
    if (members.get(member) === !isAdded)
      throw badRequest(`an edit cannot both add and remove member ${quoted(member)}`);
    members.set(member, isAdded);
    if (ttlMs) ttlsMs?.set(member, ttlMs);
    else ttlsMs?.delete(member);
  }
  const addsMembers = previousEdit?.kind === Add || (isAdded && values.length > 0);
  return { kind: addsMembers ? Add : Remove, field, value: emptyBytes, members, ttlsMs };
}

/** `defaultField` is the default for parts that name no field. Throws BAD_REQUEST. */
export function groupEditsByField(
  parts: readonly EditPart[],
  mergeKind: MergeKind,
  defaultField: Buffer,
): readonly FieldEdit[] {
  if (mergeKind !== 'set' && mergeKind !== 'map')
    throw badRequest(`edit requires a bucket of sets or maps, but the merge setting of this bucket is ${mergeKind}`);
  const defaultFieldName = defaultField.toString('latin1');
  const edits = new Map<string, FieldEdit>();
  for (const part of parts) {
    const field = part.field.length > 0 ? part.field.toString('latin1') : defaultFieldName;
    if (mergeKind === 'map' && field === '') throw badRequest('each change of a map requires a field');
    if (mergeKind === 'set' && part.kind !== Add && part.kind !== Remove) {
      throw badRequest('an edit of a set supports only add and remove');
    }
    edits.set(field, mergeEditPart(edits.get(field), field, part));
  }
  return [...edits.values()];
}
