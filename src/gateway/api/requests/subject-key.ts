/** Parses a key or prefix from the end of a subject. Not every key can be written there. */
import { validateSubjectSuffix } from '../../../protocol/wire/index.js';
import { badRequest } from './fields.js';

/** `subject` ends with the key. Throws BAD_REQUEST for a key that is not allowed in a subject. */
export function keyInSubject(key: string, subject: string, label: 'key' | 'prefix' = 'key'): Buffer {
  const problem = validateSubjectSuffix(key);
  if (problem === undefined) return Buffer.from(key);
  const bucketSubject = subject.slice(0, subject.length - key.length - 1);
  throw badRequest(
    `a ${label} with ${problem} cannot be part of a subject; send it in the body of a request to ${bucketSubject}`,
  );
}

/**
 * `a.b.>` stands for all keys that begin with `a.b.`, and `>` for all keys. These are whole tokens, which NATS
 * permissions can match.
 */
export function prefixInSubject(prefix: string, subject: string): Buffer {
  if (prefix === '>') return Buffer.alloc(0);
  if (!prefix.endsWith('.>')) return keyInSubject(prefix, subject, 'prefix');
  keyInSubject(prefix.slice(0, -2), subject, 'prefix');
  return Buffer.from(prefix.slice(0, -1));
}
