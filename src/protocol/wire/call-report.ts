/** What counts as a failed request, and the report with which a direct client has its calls counted. */
import type { ErrorCode, RingraftError } from '../../base/index.js';

/** These errors report the state of the data. */
const outcomeCodes: readonly ErrorCode[] = ['CONFLICT', 'NOT_UNIQUE', 'LEASE_OVER'];
const missingData: readonly unknown[] = ['key', 'lease', 'version'];

/** A missing key is the result of a request, whereas a missing bucket or index is its failure. */
export function isRequestFailure({ code, fields }: RingraftError): boolean {
  // Clients find out by trying whether they can use a session.
  if (fields.option === 'session') return false;
  return code === 'NOT_FOUND' ? !missingData.includes(fields.missing) : !outcomeCodes.includes(code);
}

/** The calls of a direct client since its last report. It is JSON on `mapSubject`, without a reply subject. */
export type CallReport = {
  /** Scans, counts and finds. */
  readonly rangeReads: number;
  readonly failures: number;
};

const isCount = (value: unknown): boolean => Number.isSafeInteger(value) && (value as number) >= 0;

/** Returns undefined for any other message. */
export function decodeCallReport(payload: Buffer): CallReport | undefined {
  try {
    const { rangeReads, failures } = JSON.parse(payload.toString());
    return isCount(rangeReads) && isCount(failures) ? { rangeReads, failures } : undefined;
  } catch {
    return undefined;
  }
}
