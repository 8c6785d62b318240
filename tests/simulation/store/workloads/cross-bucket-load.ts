/**
 * Transactions over both shared buckets, by applications whose logins permit only the subjects that name the buckets
 * (`kv.txn.+.a.b`), with or without key prefixes. Each writes or reads one key in both buckets. `WriteLoad` checks the
 * writes. In addition:
 *
 * 1. A transaction that reads both keys shows values of the same transaction.
 * 2. A repeated request id gets its first response, with any login that allows its keys.
 * 3. A subject that names only one of the buckets never gets that response.
 * 4. Nothing that a login allows is denied.
 * 5. A program that repeats its own transaction with another key first is refused.
 */
import { isRingraftError, messageOf } from '../../../../src/base/index.js';
import type { TransactionRequest } from '../../../../src/protocol/calls/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { CheckedCall, validateValue } from '../checkers/reads.js';
import { formatValue } from '../oracle/oracle.js';
import type { ClientProgram } from '../program.js';
import { fieldOf, mainBuckets, type StoreRun } from '../run.js';
import type { WriteLoad } from './write-load.js';

/** The grants of each login. */
export const logins: readonly (readonly string[])[] = [
  ['a', 'b'],
  ['a.web.>', 'b'],
  ['a.web.>', 'b.web.>'],
];

/** One call per bucket. A request id is stored in the bucket of the first. */
type CallPair = readonly [CheckedCall, CheckedCall];

type AcknowledgedTransaction = {
  readonly calls: CallPair;
  readonly key: string;
  readonly requestId: string;
  /** Sends the request again, and resolves with the response as text. */
  readonly repeat: (program: ClientProgram) => Promise<string>;
  readonly response: string;
};

const areCurrent = (calls: CallPair): boolean => calls.every(({ era }) => era !== undefined);

const sharedKey = (program: ClientProgram): string => `web.${program.between(1, 2)}.half`;

function callsOf(program: ClientProgram): CallPair {
  const [first, second] = program.between(0, 1) === 0 ? mainBuckets : mainBuckets.toReversed();
  const call = (bucket = ''): CheckedCall => new CheckedCall(program.site, bucket, program.name);
  return [call(first), call(second)];
}

/** Shared by all applications of a run. */
export class CrossBucketLoad {
  /** The calls of each writing transaction, by the `pair` field of its values. */
  private readonly callsByPair = new Map<unknown, CallPair>();
  private readonly acknowledged: AcknowledgedTransaction[] = [];

  constructor(
    private readonly run: StoreRun,
    private readonly writes: WriteLoad,
  ) {}

  async step(program: ClientProgram): Promise<void> {
    const kinds = [this.write, this.write, this.write, this.read, this.read, this.repeat, this.repeatInOneBucket];
    try {
      await program.pick(kinds).call(this, program);
    } catch (error) {
      if (isRingraftError(error, 'DENIED'))
        throw new Violation('login', `${program.name} is denied: ${messageOf(error)}`);
      throw error;
    }
  }

  private async write(program: ClientProgram): Promise<void> {
    const calls = callsOf(program);
    const [{ bucket }] = calls;
    const key = sharedKey(program);
    const isConditional = program.between(0, 1) === 0;
    const ifRevision = isConditional ? ((await program.keyClient.get(bucket, key))?.revision ?? 0) : undefined;
    const pair = `across ${this.callsByPair.size}`;
    this.callsByPair.set(pair, calls);
    const keepTtl = program.between(0, 3) === 0;
    const bucketWrites = calls.map((call) => ({ call, value: this.run.newValue({ pair }) }));
    const request: TransactionRequest = {
      if: ifRevision === undefined ? [] : [{ key, revision: ifRevision }],
      do: bucketWrites.map(({ call, value }) => ({ op: 'put', bucket: call.bucket, key, value, keepTtl })),
    };
    const writes = bucketWrites.map(({ call, value }, index) => ({
      call,
      values: new Map([[key, value]]),
      keepTtl,
      ifRevision: index === 0 ? ifRevision : undefined,
    }));
    // Without a request id, the transaction has a place in the application's session.
    const requestId = program.pick([undefined, pair, pair]);
    const send = ({ keyClient }: ClientProgram) => keyClient.transact(bucket, request, { requestId });
    await this.writes.track(program, writes, async () => {
      const result = await send(program);
      if (!result.succeeded) return false;
      const sendReversed = async () => {
        const reversed = { ...request, do: (request.do ?? []).toReversed() };
        return program.keyClient.transact(bucket, reversed, { requestId }).catch((error: unknown) => {
          if (isRingraftError(error, 'BAD_REQUEST') && error.happened === 'unknown') return result;
          throw error;
        });
      };
      const repeat = async (otherProgram: ClientProgram): Promise<string> => {
        const response = otherProgram === program ? sendReversed() : send(otherProgram);
        return JSON.stringify(await response.finally(() => this.writes.recordAttempt(writes)));
      };
      if (requestId !== undefined)
        this.acknowledged.push({ calls, key, requestId, repeat, response: JSON.stringify(result) });
      for (const call of calls) this.run.effects.record('cross-bucket', call.bucket);
      return true;
    });
  }

  private async read(program: ClientProgram): Promise<void> {
    const calls = callsOf(program);
    const key = sharedKey(program);
    const gets = calls.map(({ bucket }) => ({ op: 'get', bucket, key }) as const);
    const { results } = await program.keyClient.transact(calls[0].bucket, { do: gets });
    const values = results.map(({ found, value }) => (found ? value?.toString() : undefined));
    for (const [index, call] of calls.entries())
      call.check('read', (callWindow) => validateValue(callWindow, key, values[index]));
    const [firstCalls, secondCalls] = values.map((value) => this.callsByPair.get(fieldOf(value, 'pair')));
    // A bucket that was restored or recreated has lost its halves of some transactions.
    if (firstCalls === undefined || secondCalls === undefined || !areCurrent(firstCalls) || !areCurrent(secondCalls))
      return;
    calls[0].check('transaction', () =>
      firstCalls === secondCalls ? undefined : `${key} has the halves ${values.map(formatValue)}`,
    );
  }

  private isRemembered({ calls }: AcknowledgedTransaction, laterMs: number): boolean {
    return areCurrent(calls) && this.writes.isRemembered(calls[0], laterMs);
  }

  /** The final check shows whether a repeat ran again after one of its buckets was replaced. */
  private pickRemembered(program: ClientProgram): AcknowledgedTransaction | undefined {
    const remembered = this.acknowledged.filter(
      ({ calls }) => calls.some(({ era }) => era !== undefined) && this.writes.isRemembered(calls[0], 5000),
    );
    return remembered.length > 0 ? program.pick(remembered) : undefined;
  }

  private async repeat(program: ClientProgram): Promise<void> {
    const original = this.pickRemembered(program);
    const response = await original?.repeat(program);
    if (original === undefined || !this.isRemembered(original, 0)) return;
    original.calls[0].check('request id', () =>
      response === original.response ? undefined : `a repeat got ${response} after ${original.response}`,
    );
  }

  private async repeatInOneBucket(program: ClientProgram): Promise<void> {
    const original = this.pickRemembered(program);
    if (original === undefined) return;
    const { calls, key, requestId } = original;
    // The comparison always fails, so nothing is written even if the request id is forgotten.
    const request: TransactionRequest = { if: [{ key, is: '<', revision: 0 }], do: [{ op: 'delete', key }] };
    try {
      await program.keyClient.transact(calls[0].bucket, request, { requestId });
    } catch (error) {
      if (isRingraftError(error, 'DENIED') && error.fields.scope !== undefined) return;
      throw error;
    }
    if (this.isRemembered(original, 0))
      calls[0].check('login', () => `one bucket's subject got a response to ${requestId}`);
  }
}
