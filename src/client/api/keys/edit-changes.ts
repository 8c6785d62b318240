/**
 * Encodes the changes of an `edit` for the NATS API: as protobuf messages, or as a JSON body if the key is in the
 * subject.
 */
import { toJsonBytes } from '../../../base/index.js';
import { operationNameOf } from '../../../protocol/operations/index.js';
import { decodeEdit, type EditPart, OperationKind } from '../../../protocol/wire/index.js';

type PublicChange = { op: string; field?: Buffer; members?: Buffer[]; value?: Buffer; by?: number; ttlMs?: number };

function toPublicChange({ kind, field, values, ttlMs }: EditPart): PublicChange {
  const change: PublicChange = { op: operationNameOf(kind) };
  const [value] = values;
  if (field.length > 0) change.field = field;
  if (ttlMs) change.ttlMs = ttlMs;
  if (kind === OperationKind.Add || kind === OperationKind.Remove) change.members = [...values];
  else if (kind === OperationKind.Increment) change.by = Number(value?.toString('latin1'));
  else if (value !== undefined) change.value = value;
  return change;
}

export const toPublicChanges = (edit: Buffer): PublicChange[] => decodeEdit(edit).map(toPublicChange);

export function encodeChangesBody(edit: Buffer): Buffer {
  const changes = toPublicChanges(edit).map(({ op, field, members, value, by, ttlMs }) => ({
    op,
    fieldB64: field?.toString('base64'),
    members: members?.map(toJsonBytes),
    valueB64: value?.toString('base64'),
    by,
    ttlMs,
  }));
  return Buffer.from(JSON.stringify(changes));
}
