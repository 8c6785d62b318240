/** Copies a call's arguments, because the caller may reuse its buffers and objects as soon as the call has returned. */
import { asBuffer, copyOfBytes, emptyBytes, withOwnProperties } from '../../../base/index.js';
import { toBytes } from '../operation-builder.js';
import type { TransactionRequest } from '../transactions/types.js';
import type { Key } from '../types.js';

/**
 * What a client copies. With `allButBytes`, callers leave the keys and values of single and bulk calls, and the bounds of a
 * scan, unchanged until the call has ended. With `nothing`, they never modify what they have passed.
 */
export type CaptureMode = 'all' | 'allButBytes' | 'nothing';

export function captureBytes(input: Key, argumentName: string): Buffer {
  if (input === '') return emptyBytes;
  const bytes = toBytes(input, argumentName);
  return typeof input === 'string' ? bytes : copyOfBytes(bytes);
}

/** Copies an object and the byte arrays among its properties. */
export function captureFields<Fields extends object>(fields: Fields): Fields {
  const copy = { ...withOwnProperties(fields) } as Record<string, unknown>;
  for (const name in copy) copy[name] = copyIfBytes(copy[name]);
  return copy as Fields;
}

export const captureTransaction = (request: TransactionRequest): TransactionRequest => ({
  if: request.if?.map(captureFields),
  do: request.do?.map(captureFields),
  else: request.else?.map(captureFields),
  receipt: request.receipt && captureFields(request.receipt),
});

/** Copies bytes, and returns anything else as it is. */
export const copyIfBytes = <Value>(value: Value): Value | Buffer =>
  ArrayBuffer.isView(value) ? copyOfBytes(asBuffer(value as unknown as Uint8Array)) : value;
