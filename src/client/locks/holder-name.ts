/**
 * The name by which operators recognize a client in the queue of a lock. It is a field of the JSON in the client's index
 * entry or, once the client holds a semaphore, in its holder key. No client needs it to acquire a lock.
 */
import { hostname } from 'node:os';
import { checkArgument, optionKind } from '../../base/index.js';

const maxNameLength = 200;

const nameKind = optionKind<string>(
  `text of 1 to ${maxNameLength} characters`,
  (value) => typeof value === 'string' && value.length > 0 && value.length <= maxNameLength,
);

export const checkHolderName = (name: string): void => checkArgument('the name of the holder', name, nameKind);

export const processHolderName = (): string => `${hostname().slice(0, maxNameLength / 2)} (pid ${process.pid})`;

/** The field has an unusual name, so that the indexes of a bucket with other keys do not match it. */
export const withHolderName = (json: string, name: string): string =>
  JSON.stringify({ ...JSON.parse(json), lockHolder: name });

/** Returns undefined for a value without a name, and for anything else that a program has written. */
export function holderNameIn(value: Buffer): string | undefined {
  try {
    const { lockHolder } = JSON.parse(value.toString());
    return nameKind.accepts(lockHolder) ? lockHolder : undefined;
  } catch {
    return undefined;
  }
}
