/**
 * Maps the store's errors to JetStream API errors. Clients recognise these by `err_code`, and several show only the
 * description. Where nats-server has a fixed description for a number, that text is kept, because some clients compare
 * it.
 */
import type { ErrorCode, RingraftError } from '../../../base/index.js';

/**
 * `code` is an HTTP-style status. It is never 503: clients take that to mean a server without JetStream, and drop the
 * description.
 */
export type JetStreamError = {
  readonly code: number;
  readonly err_code: number;
  readonly description: string;
  /** `no`, or `unknown` where the operation may have taken effect. */
  readonly happened?: string;
};

/** The status for transient errors: JetStream's number for "system temporarily unavailable". */
const transientStatus = [500, 10008] as const;
const statusByCode: Partial<Readonly<Record<ErrorCode, readonly [code: number, errCode: number]>>> = {
  BAD_REQUEST: [400, 10003],
  TOO_LARGE: [400, 10054],
  DENIED: [400, 10003],
};

/** A failed condition and a missing bucket get the exact descriptions by which clients recognise them. */
export function jetStreamErrorOf({ code, message, happened, fields }: RingraftError): JetStreamError {
  if (code === 'CONFLICT') {
    return { code: 400, err_code: 10071, description: `wrong last sequence: ${fields.revision ?? 0}`, happened };
  }
  if (code === 'NOT_FOUND') return { code: 404, err_code: 10059, description: 'stream not found', happened };
  const [status, errCode] = statusByCode[code] ?? transientStatus;
  const uncertaintyNote = happened === 'unknown' ? ' (it may have happened)' : '';
  return { code: status, err_code: errCode, description: `${code}: ${message}${uncertaintyNote}`, happened };
}
