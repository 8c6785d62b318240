/** A named client of the cluster. Its calls never throw: each one is recorded as an operation with an outcome. */
import { type Clock, isRingraftError, messageOf } from '../../base/index.js';
import type { KeyClient } from '../../client/core/index.js';
import type { LookUpResult, WriteOptions } from '../../protocol/calls/index.js';
import { checkResponse } from './checkers/responses.js';
import type {
  HistoryViolation,
  MultiKeyCall,
  OkOutcome,
  RecordedOperation,
  RecordedOutcome,
  SingleKeyCall,
  WorkloadName,
} from './operation.js';
import { describeCall, keyName } from './operation-text.js';

export type CallerDeps = {
  readonly clock: Clock;
  readonly bucket: string;
  readonly usesApi: boolean;
  /** The reading of `clock` at the start of the run. */
  readonly startedMs: number;
  readonly shardOf: (key: string) => number;
  readonly record: (operation: RecordedOperation) => void;
  readonly report: (violation: HistoryViolation) => void;
};

/** Milliseconds since the start of the run, rounded to microseconds so that the history file stores them exactly. */
export const runTimestampMs = (clock: Clock, startedMs: number): number =>
  Math.round((clock.nowMs() - startedMs) * 1000) / 1000;

export class Caller {
  constructor(
    readonly name: string,
    readonly host: string,
    readonly client: KeyClient,
    private readonly deps: CallerDeps,
  ) {}

  /** Returns a caller that uses the same client for another bucket. */
  forBucket(bucket: string): Caller {
    return new Caller(this.name, this.host, this.client, { ...this.deps, bucket });
  }

  call(workload: WorkloadName, key: string, call: SingleKeyCall, timeoutMs: number): Promise<RecordedOperation> {
    return this.runAndRecord(workload, key, call, () => this.perform(key, call, timeoutMs));
  }

  /** Runs and records a multi-key call. `key` is one of its keys. */
  callMultiKey(
    workload: WorkloadName,
    key: string,
    call: MultiKeyCall,
    perform: () => Promise<OkOutcome>,
  ): Promise<RecordedOperation> {
    return this.runAndRecord(workload, key, call, perform);
  }

  private async runAndRecord(
    workload: WorkloadName,
    key: string,
    call: SingleKeyCall | MultiKeyCall,
    perform: () => Promise<OkOutcome>,
  ): Promise<RecordedOperation> {
    const { shardOf, record, report, usesApi } = this.deps;
    const startMs = this.nowMs();
    const outcome = await this.outcomeOf(workload, key, call, perform);
    const endMs = this.nowMs();
    const { name: client, host } = this;
    const operation = {
      workload,
      client,
      host,
      shard: shardOf(key),
      key,
      call,
      startMs,
      endMs,
      outcome,
      ...(usesApi && { usesApi }),
    };
    record(operation);
    for (const violation of checkResponse(operation)) report(violation);
    return operation;
  }

  private nowMs(): number {
    return runTimestampMs(this.deps.clock, this.deps.startedMs);
  }

  private async outcomeOf(
    workload: WorkloadName,
    key: string,
    call: SingleKeyCall | MultiKeyCall,
    perform: () => Promise<OkOutcome>,
  ): Promise<RecordedOutcome> {
    try {
      return await perform();
    } catch (error) {
      const isConditional = call.op !== 'transact' && call.op !== 'together';
      if (isConditional && isRingraftError(error, 'CONFLICT'))
        return { kind: 'refused', revision: Number(error.fields.revision ?? 0) };
      if (isRingraftError(error)) return { kind: error.happened === 'no' ? 'failed' : 'unknown', code: error.code };
      const description = `The ${describeCall(call)} on ${keyName(key)} threw an unexpected error: ${messageOf(error)}`;
      this.deps.report({ workload, key, description, operations: [] });
      return { kind: 'unknown', code: 'THROWN' };
    }
  }

  private async perform(key: string, call: SingleKeyCall, timeoutMs: number): Promise<OkOutcome> {
    const { client } = this;
    const { bucket } = this.deps;
    switch (call.op) {
      case 'get': {
        const { level: consistency, available, maxStalenessMs } = call;
        const options = {
          consistency,
          timeoutMs,
          ...(available === undefined ? {} : { available }),
          ...(maxStalenessMs === undefined ? {} : { maxStalenessMs }),
        };
        return readOutcomeOf(await client.lookUp(bucket, key, options));
      }
      case 'put': {
        const { revision } = await client.put(bucket, key, call.value, putOptions(call, timeoutMs));
        return { kind: 'ok', revision };
      }
      case 'delete': {
        const { found, revision } = await client.delete(bucket, key, { timeoutMs });
        return { kind: 'ok', found, revision };
      }
      case 'incr': {
        const { value, revision } = await client.incr(bucket, key, call.by, writeOptions(call, timeoutMs));
        return { kind: 'ok', number: value, revision };
      }
      default: {
        const { bytes, revision } = await client.append(bucket, key, call.value, writeOptions(call, timeoutMs));
        return { kind: 'ok', number: bytes, revision };
      }
    }
  }
}

function readOutcomeOf({ item, consistency, maybeStale, stalenessMs }: LookUpResult): OkOutcome {
  return {
    kind: 'ok',
    value: item === undefined ? null : item.value.toString(),
    revision: item?.revision ?? 0,
    level: consistency,
    maybeStale,
    ...(stalenessMs === undefined ? {} : { stalenessMs }),
  };
}

const writeOptions = ({ requestId }: { readonly requestId?: string }, timeoutMs: number): WriteOptions =>
  requestId === undefined ? { timeoutMs } : { timeoutMs, requestId };

function putOptions(call: Extract<SingleKeyCall, { op: 'put' }>, timeoutMs: number): WriteOptions {
  const { ifAbsent, ifValue, ifRevision, ttlMs } = call;
  return {
    ...writeOptions(call, timeoutMs),
    ...(ifAbsent === undefined ? {} : { ifAbsent }),
    ...(ifValue === undefined ? {} : { ifValue: Buffer.from(ifValue) }),
    ...(ifRevision === undefined ? {} : { ifRevision }),
    ...(ttlMs === undefined ? {} : { ttlMs }),
  };
}
