/**
 * Transactions over both shared buckets, by applications whose logins permit only the subjects that name the buckets
 * (`kv.txn.+.a.b`), with or without key prefixes. Each writes or reads one key in both buckets. `WriteLoad` checks the
 * writes. In addition:
 *
 * 1. A transaction that reads both keys shows values of the same transaction.
 * 2. A repeated request id gets its first response, with any login that allows its keys.
 * 3. A subject that names only one of the buckets never gets that response.
 * 4. Nothing that a login allows is denied.
 */
import { isRingraftError, messageOf } from '../../../src/base/index.js';
import type { TransactionRequest } from '../../../src/client/core/index.js';
import { Violation } from '../checks.js';
import type { Program } from './program.js';
import { Call, wrongValue } from './reads.js';
import { fieldOf, mainBuckets, type Run } from './run.js';
import { shown } from './truth.js';
import type { WriteLoad } from './write-load.js';

/** The grants of each login. */
export const logins: readonly (readonly string[])[] = [
  ['a', 'b'],
  ['a.web.>', 'b'],
  ['a.web.>', 'b.web.>'],
];

/** One call per bucket. A request id is stored in the bucket of the first. */
type Calls = readonly [Call, Call];

type Acknowledged = {
  readonly calls: Calls;
  readonly key: string;
  readonly requestId: string;
  /** Sends the request again, and resolves with the response as text. */
  readonly repeat: (program: Program) => Promise<string>;
  readonly response: string;
};

const isCurrent = (calls: Calls): boolean => calls.every(({ era }) => era !== undefined);

const sharedKey = (program: Program): string => `web.${program.between(1, 2)}.half`;

function callsOf(program: Program): Calls {
  const [first, second] = program.between(0, 1) === 0 ? mainBuckets : mainBuckets.toReversed();
  const call = (bucket = ''): Call => new Call(program.site, bucket, program.name);
  return [call(first), call(second)];
}

/** Shared by all applications of a run. */
export class CrossBucketLoad {
  /** The calls of each writing transaction, by the `pair` field of its values. */
  private readonly written = new Map<unknown, Calls>();
  private readonly acknowledged: Acknowledged[] = [];

  constructor(
    private readonly run: Run,
    private readonly writes: WriteLoad,
  ) {}

  async step(program: Program): Promise<void> {
    const kinds = [this.write, this.write, this.write, this.read, this.read, this.repeat, this.repeatInOneBucket];
    try {
      await program.pick(kinds).call(this, program);
    } catch (error) {
      if (isRingraftError(error, 'DENIED'))
        throw new Violation('login', `${program.name} is denied: ${messageOf(error)}`);
      throw error;
    }
  }

  private async write(program: Program): Promise<void> {
    const calls = callsOf(program);
    const [{ bucket }] = calls;
    const key = sharedKey(program);
    const isConditional = program.between(0, 1) === 0;
    const ifRevision = isConditional ? ((await program.keys.get(bucket, key))?.revision ?? 0) : undefined;
    const pair = `across ${this.written.size}`;
    this.written.set(pair, calls);
    const keepTtl = program.between(0, 3) === 0;
    const halves = calls.map((call) => ({ call, value: this.run.newValue({ pair }) }));
    const request: TransactionRequest = {
      if: ifRevision === undefined ? [] : [{ key, revision: ifRevision }],
      do: halves.map(({ call, value }) => ({ op: 'put', bucket: call.bucket, key, value, keepTtl })),
    };
    const writes = halves.map(({ call, value }, at) => ({
      call,
      values: new Map([[key, value]]),
      keepTtl,
      ifRevision: at === 0 ? ifRevision : undefined,
    }));
    const send = ({ keys }: Program) => keys.transact(bucket, request, { requestId: pair });
    await this.writes.track(program, writes, async () => {
      const result = await send(program);
      if (!result.succeeded) return false;
      const repeat = async (other: Program): Promise<string> =>
        JSON.stringify(await send(other).finally(() => this.writes.noteAttempt(writes)));
      this.acknowledged.push({ calls, key, requestId: pair, repeat, response: JSON.stringify(result) });
      for (const call of calls) this.run.effects.note('cross-bucket', call.bucket);
      return true;
    });
  }

  private async read(program: Program): Promise<void> {
    const calls = callsOf(program);
    const key = sharedKey(program);
    const gets = calls.map(({ bucket }) => ({ op: 'get', bucket, key }) as const);
    const { results } = await program.keys.transact(calls[0].bucket, { do: gets });
    const values = results.map(({ found, value }) => (found ? value?.toString() : undefined));
    for (const [at, call] of calls.entries()) call.judge('read', (moment) => wrongValue(moment, key, values[at]));
    const [one, other] = values.map((value) => this.written.get(fieldOf(value, 'pair')));
    // A bucket that was restored or recreated has lost its halves of some transactions.
    if (one === undefined || other === undefined || !isCurrent(one) || !isCurrent(other)) return;
    calls[0].judge('transaction', () => (one === other ? undefined : `${key} has the halves ${values.map(shown)}`));
  }

  private isRemembered({ calls }: Acknowledged, laterMs: number): boolean {
    return isCurrent(calls) && this.writes.isRemembered(calls[0], laterMs);
  }

  private pickRemembered(program: Program): Acknowledged | undefined {
    const known = this.acknowledged.filter((one) => this.isRemembered(one, 5000));
    return known.length > 0 ? program.pick(known) : undefined;
  }

  private async repeat(program: Program): Promise<void> {
    const first = this.pickRemembered(program);
    const response = await first?.repeat(program);
    if (first === undefined || !this.isRemembered(first, 0)) return;
    first.calls[0].judge('request id', () =>
      response === first.response ? undefined : `a repeat got ${response} after ${first.response}`,
    );
  }

  private async repeatInOneBucket(program: Program): Promise<void> {
    const first = this.pickRemembered(program);
    if (first === undefined) return;
    const { calls, key, requestId } = first;
    // The comparison always fails, so nothing is written even if the request id is forgotten.
    const request: TransactionRequest = { if: [{ key, is: '<', revision: 0 }], do: [{ op: 'delete', key }] };
    try {
      await program.keys.transact(calls[0].bucket, request, { requestId });
    } catch (error) {
      if (isRingraftError(error, 'DENIED') && error.fields.scope !== undefined) return;
      throw error;
    }
    if (this.isRemembered(first, 0))
      calls[0].judge('login', () => `one bucket's subject got a response to ${requestId}`);
  }
}
