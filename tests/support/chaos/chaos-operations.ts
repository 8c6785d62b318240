/** Shorthand constructors for the operations of a recorded history. */
import type {
  OkOutcome,
  RecordedOperation,
  RecordedOutcome,
  SingleKeyCall,
  WorkloadName,
} from '../../../src/tools/checker/index.js';

/** The operations on one key of one workload. Timestamps are small integers. */
export function operationsOf(workload: WorkloadName, key = 'k') {
  const make = (
    client: string,
    startMs: number,
    endMs: number,
    call: SingleKeyCall,
    outcome: RecordedOutcome,
  ): RecordedOperation => ({
    workload,
    client,
    host: client,
    shard: 1,
    key,
    call,
    startMs,
    endMs,
    outcome,
  });
  return {
    make,
    /** A linearizable read that returned the given value. */
    read: (
      client: string,
      startMs: number,
      endMs: number,
      value: string | null,
      overrides: Partial<OkOutcome> = {},
    ): RecordedOperation =>
      make(client, startMs, endMs, { op: 'get', level: 'linearizable' }, readOutcome(value, overrides)),
    put: (
      client: string,
      startMs: number,
      endMs: number,
      value: string,
      outcome: RecordedOutcome = okOutcome(),
    ): RecordedOperation => make(client, startMs, endMs, { op: 'put', value }, outcome),
    incr: (client: string, startMs: number, endMs: number, number: number, requestId?: string): RecordedOperation =>
      make(client, startMs, endMs, { op: 'incr', by: 1, ...requestIdField(requestId) }, okOutcome({ number })),
    append: (
      client: string,
      startMs: number,
      endMs: number,
      value: string,
      outcome: RecordedOutcome,
      requestId?: string,
    ) => make(client, startMs, endMs, { op: 'append', value, ...requestIdField(requestId) }, outcome),
  };
}

const requestIdField = (requestId: string | undefined) => (requestId === undefined ? {} : { requestId });

export const okOutcome = (overrides: Partial<OkOutcome> = {}): OkOutcome => ({ kind: 'ok', revision: 1, ...overrides });
export const readOutcome = (value: string | null, overrides: Partial<OkOutcome> = {}): OkOutcome =>
  okOutcome({ value, revision: value === null ? 0 : 1, level: 'linearizable', maybeStale: false, ...overrides });
export const failedOutcome: RecordedOutcome = { kind: 'failed', code: 'NO_LEADER' };
export const unknownOutcome: RecordedOutcome = { kind: 'unknown', code: 'TIMEOUT' };
export const refusedOutcome: RecordedOutcome = { kind: 'refused', revision: 1 };
