/** A named client of the cluster. Its calls never throw: each one is recorded as an operation with an outcome. */
import { type Clock, isRingraftError, messageOf } from '../../../src/base/index.js';
import type { KeyClient, LookUpResult, WriteOptions } from '../../../src/client/core/index.js';
import { judgeAnswer } from './judges/index.js';
import type { Answer, Call, Joint, Operation, Outcome, Violation, WorkloadName } from './operation.js';
import { callInWords, keyName } from './operation-text.js';

export type CallerParts = {
  readonly clock: Clock;
  readonly bucket: string;
  readonly usesApi: boolean;
  /** The reading of `clock` at the start of the run. */
  readonly startedMs: number;
  readonly shardOf: (key: string) => number;
  readonly record: (operation: Operation) => void;
  readonly report: (violation: Violation) => void;
};

/** Milliseconds since the start of the run, rounded to microseconds so that the history file stores them exactly. */
export const stampOf = (clock: Clock, startedMs: number): number =>
  Math.round((clock.nowMs() - startedMs) * 1000) / 1000;

export class Caller {
  constructor(
    readonly name: string,
    readonly host: string,
    readonly client: KeyClient,
    private readonly parts: CallerParts,
  ) {}

  /** Returns a caller that uses the same client for another bucket. */
  on(bucket: string): Caller {
    return new Caller(this.name, this.host, this.client, { ...this.parts, bucket });
  }

  call(workload: WorkloadName, key: string, call: Call, timeoutMs: number): Promise<Operation> {
    return this.record(workload, key, call, () => this.perform(key, call, timeoutMs));
  }

  /** Runs and records a multi-key call. `key` is one of its keys. */
  do(workload: WorkloadName, key: string, call: Joint, act: () => Promise<Answer>): Promise<Operation> {
    return this.record(workload, key, call, act);
  }

  private async record(
    workload: WorkloadName,
    key: string,
    call: Call | Joint,
    act: () => Promise<Answer>,
  ): Promise<Operation> {
    const { shardOf, record, report, usesApi } = this.parts;
    const startMs = this.nowMs();
    const outcome = await this.outcomeOf(workload, key, call, act);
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
    for (const violation of judgeAnswer(operation)) report(violation);
    return operation;
  }

  private nowMs(): number {
    return stampOf(this.parts.clock, this.parts.startedMs);
  }

  private async outcomeOf(
    workload: WorkloadName,
    key: string,
    call: Call | Joint,
    act: () => Promise<Answer>,
  ): Promise<Outcome> {
    try {
      return await act();
    } catch (error) {
      const isConditional = call.op !== 'transact' && call.op !== 'together';
      if (isConditional && isRingraftError(error, 'CONFLICT'))
        return { kind: 'refused', revision: Number(error.fields.revision ?? 0) };
      if (isRingraftError(error)) return { kind: error.happened === 'no' ? 'failed' : 'unknown', code: error.code };
      const what = `The ${callInWords(call)} on ${keyName(key)} threw what is no operating error: ${messageOf(error)}`;
      this.parts.report({ workload, key, what, operations: [] });
      return { kind: 'unknown', code: 'THROWN' };
    }
  }

  private async perform(key: string, call: Call, timeoutMs: number): Promise<Answer> {
    const { client } = this;
    const { bucket } = this.parts;
    switch (call.op) {
      case 'get': {
        const { level: consistency, available, maxStalenessMs } = call;
        const options = {
          consistency,
          timeoutMs,
          ...(available === undefined ? {} : { available }),
          ...(maxStalenessMs === undefined ? {} : { maxStalenessMs }),
        };
        return answerOf(await client.lookUp(bucket, key, options));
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
        const { value, revision } = await client.incr(bucket, key, call.by, identified(call, timeoutMs));
        return { kind: 'ok', number: value, revision };
      }
      default: {
        const { bytes, revision } = await client.append(bucket, key, call.value, identified(call, timeoutMs));
        return { kind: 'ok', number: bytes, revision };
      }
    }
  }
}

function answerOf({ item, consistency, maybeStale, stalenessMs }: LookUpResult): Answer {
  return {
    kind: 'ok',
    value: item === undefined ? null : item.value.toString(),
    revision: item?.revision ?? 0,
    level: consistency,
    maybeStale,
    ...(stalenessMs === undefined ? {} : { stalenessMs }),
  };
}

const identified = ({ requestId }: { readonly requestId?: string }, timeoutMs: number): WriteOptions =>
  requestId === undefined ? { timeoutMs } : { timeoutMs, requestId };

function putOptions(call: Extract<Call, { op: 'put' }>, timeoutMs: number): WriteOptions {
  const { ifAbsent, ifValue, ifRevision, ttlMs } = call;
  return {
    ...identified(call, timeoutMs),
    ...(ifAbsent === undefined ? {} : { ifAbsent }),
    ...(ifValue === undefined ? {} : { ifValue: Buffer.from(ifValue) }),
    ...(ifRevision === undefined ? {} : { ifRevision }),
    ...(ttlMs === undefined ? {} : { ttlMs }),
  };
}
