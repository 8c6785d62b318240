/** How a request of the NATS API names its client's session (docs/client-authors.md, "Sessions"). */
import { RingraftError } from '../../../base/index.js';

/** In the response to `exists`: the bucket supports sessions. */
export const sessionsHeader = 'Ringraft-Sessions';

/**
 * Shards add this to the numbers of an application's session, and so tell it from the session of a node or a direct
 * client, whose counters never get that far.
 */
export const applicationSequenceBase = 2 ** 47;

export const isApplicationSession = ({ ackedBelow }: { readonly ackedBelow: number }): boolean =>
  ackedBelow >= applicationSequenceBase;

export type RequestSession = {
  readonly id: string;
  /** The client sends no lower sequence again. */
  readonly ackedBelow: number;
  /** One for each operation of the request. 0: the operation is not part of the session. */
  readonly sequences: readonly number[];
};

export const formatSession = ({ id, ackedBelow, sequences }: RequestSession): string =>
  `${id} ${ackedBelow} ${sequences.join(' ')}`;

/** 128 bits take 22 characters in base64url. 14 digits stay below `applicationSequenceBase`. */
const sessionPattern = /^[\w-]{22,64}(?: \d{1,14})+$/;

/** Throws BAD_REQUEST unless the text describes `count` operations. */
export function parseSession(text: string, count: number): RequestSession {
  const tokens = sessionPattern.test(text) ? text.split(' ') : [];
  const ackedBelow = Number(tokens[1]);
  const sequences = tokens.slice(2).map(Number);
  const isOpen = (sequence: number): boolean => sequence === 0 || sequence >= ackedBelow;
  if (ackedBelow > 0 && sequences.length === count && sequences.every(isOpen))
    return { id: tokens[0] as string, ackedBelow, sequences };
  throw new RingraftError(
    'BAD_REQUEST',
    'a session must be "<id> <lowest> <sequence>": a random id of 22 to 64 letters, digits, - or _, the lowest sequence that awaits a response (1 or more), and for each operation a sequence that is not below it',
  );
}

/** The field `option` tells a client that it may send the request without its session. */
export const leaderlessSessionError = (bucket: string): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `bucket ${bucket} is leaderless and does not support sessions; omit the session, or use a sharded or ordered bucket`,
    { fields: { option: 'session' } },
  );

/** Whether a node has refused a request only for its session. A node of release 0.6 says CONFIG until its own map has level 18. */
export const isSessionRefusal = ({ code, fields }: RingraftError): boolean =>
  (code === 'BAD_REQUEST' || code === 'CONFIG') && fields.option === 'session';
