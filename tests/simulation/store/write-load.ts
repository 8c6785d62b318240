/**
 * Writes of every kind in the shared buckets, each checked against the oracle:
 *
 * 1. An acknowledged write was applied once, with the revision that the client got. A refused write is never applied.
 * 2. A conditional write was applied right after the revision that it named.
 * 3. A transaction is atomic, also over several buckets.
 * 4. A repeated request id gets its first response, for as long as nodes remember it.
 * 5. A key has the TTL of its write, or else that of its bucket. With `keepTtl`, an existing key keeps its expiry time.
 * 6. In an ordered bucket, a write gets a higher revision than every write that was committed before its request.
 */
import { isRingraftError, messageOf, type RingraftError } from '../../../src/base/index.js';
import type { WriteOptions } from '../../../src/client/core/index.js';
import { Violation } from '../checks.js';
import { wallStartMs } from '../life.js';
import { coldKey, hotKey, isDeletable, memberKeys, orderKey, pairKeys } from './keys.js';
import type { Program } from './program.js';
import { Call, type Moment, mayHaveExpired } from './reads.js';
import type { Run } from './run.js';
import { type BucketTruth, describe, shown, type Version } from './truth.js';

/** This TTL outlasts the run, unless a wrong clock is trusted. */
const longTtlMs = 1_800_000;

/** Values that are written together, and how often each must be applied; without `times`, once or never. */
type Write = {
  readonly call: Call;
  readonly values: ReadonlyMap<string, string>;
  /** The revision that the first key must have had. */
  readonly ifRevision?: number | undefined;
  readonly keepTtl?: boolean | undefined;
  times?: 0 | 1 | undefined;
  /**
   * A refusal proves nothing about these buckets: the request may have reached them before it went on to their
   * successor.
   */
  lost?: readonly BucketTruth[] | undefined;
  /** The bucket that had the name at the response. */
  successor?: BucketTruth | undefined;
  /** For a write with a request id: the site's number of timelines when it was first sent. */
  readonly timelines?: number;
  /** In a transaction over several buckets: its write in the bucket that stores the request id, if that is another. */
  first?: Write;
  /** Whether that bucket was replaced before the last attempt ended. A retry is then a new transaction. */
  hasLostId?: boolean;
};

type Writer = {
  put(bucket: string, key: string, value: string, options: WriteOptions): Promise<{ readonly revision: number }>;
};

/** A request that any client may repeat. */
type Request = { readonly call: Call; readonly send: (program: Program) => Promise<unknown>; response?: string };

const timesApplied = (truth: BucketTruth, key: string, value: string): number =>
  truth.versionsOf(key).filter((version) => version.value === value && !version.isRestored).length;

/** Whether the error is a definite refusal of the write. */
const isRefusal = (error: unknown): boolean =>
  isRingraftError(error) && ['BUCKET_FULL', 'NOT_UNIQUE', 'CONFLICT'].includes(error.code);

const hadUnique = ({ settings }: BucketTruth): boolean =>
  settings.some(({ indexes = [] }) => indexes.some(({ unique }) => unique !== undefined));

function wrongRefusal({ code }: RingraftError, truth: BucketTruth): string | undefined {
  const hadQuota = truth.settings.some(({ maxBytes }) => maxBytes !== undefined);
  return (code === 'BUCKET_FULL' && !hadQuota) || (code === 'NOT_UNIQUE' && !hadUnique(truth))
    ? `${code} without a cause`
    : undefined;
}

function wrongCondition({ site, truth }: Moment, { values, ifRevision }: Write): string | undefined {
  const [key = '', value] = [...values][0] ?? [];
  const version = truth.versionsOf(key).find((one) => one.value === value);
  if (ifRevision === undefined || version === undefined) return undefined;
  const before = truth.before(key, version.revision);
  const isAbsent = before.value === undefined || mayHaveExpired(site, before);
  if (before.revision === ifRevision || (ifRevision === 0 && isAbsent)) return undefined;
  return `${key} was to have revision ${ifRevision}, and had ${describe(before)}`;
}

function wrongKeptTtl({ site, truth }: Moment, { values, keepTtl }: Write): string | undefined {
  for (const [key, value] of keepTtl === true ? values : []) {
    const version = truth.versionsOf(key).find((one) => one.value === value && !one.isRestored);
    if (version === undefined) continue;
    const before = truth.before(key, version.revision);
    if (before.value === undefined || mayHaveExpired(site, before) || before.expiresAtMs === version.expiresAtMs)
      continue;
    return `${key} was to keep the expiry time ${before.expiresAtMs}, and got ${version.expiresAtMs}`;
  }
  return undefined;
}

function wrongHalves({ truth }: Moment, write: Write): string | undefined {
  const { first } = write;
  const firstTruth = first?.call.era?.truth;
  if (first === undefined || firstTruth === undefined) return undefined;
  const isApplied = (where: BucketTruth, { values }: Write): boolean =>
    [...values].every(([key, value]) => timesApplied(where, key, value) > 0);
  if (isApplied(truth, write) === isApplied(firstTruth, first)) return undefined;
  return `the transaction of ${[...write.values.values()].map(shown)} was applied in only one of its buckets`;
}

/** The TTL runs from the stamp of the log entry, which is between the request and the response. */
function wrongExpiry(
  { site, truth, fromMs }: Moment,
  { expiresAtMs }: Version,
  ttlMs: number | undefined,
): string | undefined {
  const ttls = ttlMs === undefined ? truth.settings.map((bucket) => bucket.ttlMs) : [ttlMs];
  const explains = (ttl: number): boolean => {
    if (ttl === 0 || expiresAtMs === 0) return ttl === expiresAtMs;
    const stampMs = expiresAtMs - ttl - wallStartMs;
    return site.hasClockJumped || (stampMs >= fromMs - 1 && stampMs <= site.world.nowMs);
  };
  return ttls.some(explains) ? undefined : `it expires at ${expiresAtMs}, with a TTL of ${ttls}`;
}

/** Shared by all clients of a run. */
export class WriteLoad {
  private readonly writes: Write[] = [];
  private readonly requests: Request[] = [];

  constructor(private readonly run: Run) {}

  async step(program: Program, bucket: string): Promise<void> {
    const { run } = this;
    const kinds = [this.putHot, this.putHot, this.putCold, this.putCold, this.putOrder, this.swap, this.delete];
    if (run.has('unique')) kinds.push(this.putMember, this.putMember);
    if (run.has('transaction')) kinds.push(this.transact);
    if (run.has('request-id')) kinds.push(this.request, this.repeat);
    const call = new Call(program.site, bucket, program.name);
    try {
      await program.pick(kinds).call(this, program, call);
      run.counts.ok++;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (error.code === 'BUCKET_FULL') run.effects.note('quota', bucket);
      if (error.code === 'NOT_UNIQUE') run.effects.note('unique', bucket);
      run.counts[isRefusal(error) ? 'refused' : error.happened === 'no' ? 'failed' : 'unknown']++;
      program.site.trace(program.name, 'a write failed', { bucket, code: error.code, message: error.message });
      throw error;
    }
  }

  /** `writes` are those of one request, one per bucket. `send` resolves with whether the values were written. */
  async track({ isDirect }: Program, writes: readonly Write[], send: () => Promise<boolean>): Promise<void> {
    const reachable = writes.map(({ call }) => call.site.eras.reachable(call.bucket));
    const [first, ...others] = writes as readonly [Write, ...Write[]];
    for (const write of others) write.first = first;
    this.writes.push(...writes);
    let times: Write['times'];
    try {
      times = (await send()) ? 1 : 0;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (error.happened === 'no') times = 0;
      if (others.every(({ call: { era } }) => era !== undefined && wrongRefusal(error, era.truth) !== undefined))
        first.call.judge('write', ({ truth }) => wrongRefusal(error, truth));
      throw error;
    } finally {
      for (const [at, write] of writes.entries()) {
        const { site, bucket } = write.call;
        write.times = times;
        // An application names a bucket by its name alone, also when it repeats a request.
        if (!isDirect) write.lost = reachable[at]?.filter((era) => !site.eras.isCurrent(era)).map(({ truth }) => truth);
        write.successor = site.eras.of(bucket)?.truth;
      }
      this.noteAttempt(writes);
    }
  }

  /** Call whenever the request for these writes has ended. */
  noteAttempt(writes: readonly Write[]): void {
    for (const write of writes) if (write.first !== undefined) write.hasLostId = write.first.call.era === undefined;
  }

  put(
    program: Program,
    call: Call,
    key: string,
    value: string,
    options: WriteOptions = {},
    client: Writer = program.keys,
  ): Promise<void> {
    const { ifRevision, keepTtl } = options;
    return this.track(program, [{ call, values: new Map([[key, value]]), ifRevision, keepTtl }], async () => {
      const { revision } = await client.put(call.bucket, key, value, options);
      call.judge('write', (moment) => {
        const { truth } = moment;
        const version = truth.versionsOf(key).find((one) => one.value === value);
        if (version?.revision !== revision)
          return `${key} got ${shown(value)} at ${revision}, but had ${truth.versionsOf(key).map(describe)}`;
        if (revision <= call.revision) return `${key} got revision ${revision}, after a write at ${call.revision}`;
        const before = truth.before(key, revision);
        if (keepTtl === true && before.value !== undefined && before.expiresAtMs === version.expiresAtMs)
          return undefined;
        return wrongExpiry(moment, version, options.ttlMs);
      });
      return true;
    });
  }

  private putHot(program: Program, call: Call): Promise<void> {
    const options = program.between(0, 2) === 0 ? { ttlMs: program.pick([program.between(20, 1500), longTtlMs]) } : {};
    return this.put(program, call, hotKey(program), this.run.newValue(), options);
  }

  private putOrder(program: Program, call: Call): Promise<void> {
    const ttl = program.pick([{}, { ttlMs: program.between(200, 4000) }, { ttlMs: longTtlMs }]);
    return this.put(program, call, orderKey(program), this.run.newValue(), {
      ...ttl,
      keepTtl: program.between(0, 2) > 0,
    });
  }

  private putCold(program: Program, call: Call): Promise<void> {
    return this.put(program, call, coldKey(program), this.run.newValue());
  }

  private putMember(program: Program, call: Call): Promise<void> {
    const value = this.run.newValue({ email: program.pick(['a@x', 'b@x', 'c@x', 'd@x', 'e@x']) });
    return this.put(program, call, program.pick(memberKeys), value);
  }

  private async swap(program: Program, call: Call): Promise<void> {
    const key = hotKey(program);
    const found = await program.keys.get(call.bucket, key);
    await this.put(program, call, key, this.run.newValue(), { ifRevision: found?.revision ?? 0 });
  }

  private async delete(program: Program, call: Call): Promise<void> {
    const key = program.between(0, 3) === 0 ? program.pick(memberKeys) : hotKey(program);
    if (!isDeletable(key)) return;
    program.site.deletedKeys.add(key);
    await program.keys.delete(call.bucket, key, { purge: program.between(0, 3) === 0 });
    call.judge('write', ({ site, truth, fromMs }) => {
      const versions = truth.since(key, fromMs);
      const isGone = versions.some((version) => version.value === undefined || mayHaveExpired(site, version));
      return isGone ? undefined : `${key} was deleted, but had ${versions.map(describe)}`;
    });
  }

  async transact(program: Program, call: Call): Promise<void> {
    const keys = pairKeys(program);
    const pair = this.run.issuedMs.size;
    const values = new Map(keys.map((key) => [key, this.run.newValue({ pair })]));
    const [left] = keys;
    const isConditional = program.between(0, 1) === 0;
    const revision = isConditional ? ((await program.keys.get(call.bucket, left))?.revision ?? 0) : undefined;
    // An ordered bucket is in one shard, so only a key of another bucket makes the transaction take two phases.
    const isWide =
      call.era?.bucket.ordered === true && program.site.source === undefined && program.between(0, 1) === 0;
    const elsewhere = isWide ? [{ op: 'get', bucket: call.bucket === 'a' ? 'b' : 'a', key: left } as const] : [];
    const keepTtl = program.between(0, 3) === 0;
    const request = {
      if: revision === undefined ? [] : [{ key: left, revision }],
      do: [...[...values].map(([key, value]) => ({ op: 'put', key, value, keepTtl }) as const), ...elsewhere],
    };
    await this.track(program, [{ call, values, ifRevision: revision, keepTtl }], async () => {
      const requestId = `transaction ${shown(values.get(left))}`;
      const { succeeded } = await program.keys.transact(call.bucket, request, { requestId });
      if (succeeded) this.run.effects.note('transaction', call.bucket);
      return succeeded;
    });
  }

  private request(program: Program, call: Call): Promise<void> {
    const { bucket, site } = call;
    const options = { requestId: `request ${this.requests.length}` };
    const key = program.pick([`hot-${program.between(1, 3)}`, program.pick(memberKeys)]);
    const value = this.run.newValue({ email: `${program.between(1, 9)}@x` });
    const kind = program.between(0, 2);
    if (kind === 0) this.writes.push({ call, values: new Map([[key, value]]), timelines: site.timelines.length });
    if (kind === 1) site.deletedKeys.add(key);
    const send: Request['send'] = ({ keys }) => {
      if (kind === 0) return keys.put(bucket, key, value, options);
      return kind === 1 ? keys.delete(bucket, key, options) : keys.incr(bucket, 'counter', 1, options);
    };
    const request = { call, send };
    this.requests.push(request);
    return this.send(program, request);
  }

  private async repeat(program: Program): Promise<void> {
    const { site } = program;
    const known = this.requests.filter(({ call }) => call.site === site && this.isRemembered(call, 5000));
    if (known.length > 0) await this.send(program, program.pick(known));
  }

  /** A clock that jumps ages request ids by up to 10 s with each entry. */
  isRemembered({ site, fromMs }: Call, laterMs: number): boolean {
    const jumpedMs = site.mayClocksJump ? 600_000 : 0;
    return site.world.nowMs + laterMs + jumpedMs < fromMs + this.run.rememberedMs;
  }

  private async send(program: Program, request: Request): Promise<void> {
    const { call } = request;
    const earlier = request.response;
    const outcome = await request.send(program).catch((error: unknown) => {
      if (earlier === undefined || !isRefusal(error) || !this.isRemembered(call, 0)) throw error;
      call.judge('request id', () => `a repeat got ${messageOf(error)} after ${earlier}`);
      throw error;
    });
    const response = JSON.stringify(outcome);
    const first = request.response;
    request.response ??= response;
    if (first === undefined || !this.isRemembered(call, 0)) return;
    call.judge('request id', () => (first === response ? undefined : `a repeat got ${response} after ${first}`));
    this.run.effects.note('request-id', call.bucket);
  }

  /**
   * Call when no write is in flight. A bucket or timeline that is gone may have lost a write, but never applied it too
   * often.
   */
  judgeAtRest(): void {
    for (const write of this.writes.filter(({ hasLostId }) => hasLostId !== true)) {
      const { call, values, times, first, lost = [], successor, timelines = Number.POSITIVE_INFINITY } = write;
      const appliedIn = (truth: BucketTruth): readonly number[] =>
        [...values].map(([key, value]) => timesApplied(truth, key, value));
      const words = (applied: readonly number[]): string => {
        const outcome = ['refused', 'acknowledged'][times ?? 2] ?? 'without a response';
        return `${[...values].map(([key, value]) => `${key} = ${shown(value)}`)} was ${outcome}, and applied ${applied} times`;
      };
      // Timelines share the settings of their common past.
      const isLost = (truth: BucketTruth): boolean =>
        truth !== successor && lost.some(({ settings }) => settings[0] === truth.settings[0]);
      const check = values.size > 1 || first !== undefined ? 'transaction' : 'write';
      for (const [at, { buckets }] of call.site.timelines.entries()) {
        // A unique write has two steps. If the first is lost with its history, a repeat does not find the second.
        const most = (truth: BucketTruth): number =>
          at >= timelines && hadUnique(truth) ? 2 : isLost(truth) ? 1 : (times ?? 1);
        const tooOften = [...buckets.values()].find((truth) => appliedIn(truth).some((count) => count > most(truth)));
        if (tooOften !== undefined)
          throw new Violation(check, `in ${call.site.name}/${call.bucket}: ${words(appliedIn(tooOften))}`);
      }
      call.judge(check, (moment) => {
        const applied = appliedIn(moment.truth);
        return applied.every((count) => count === (times ?? applied[0]))
          ? (wrongCondition(moment, write) ?? wrongKeptTtl(moment, write) ?? wrongHalves(moment, write))
          : words(applied);
      });
    }
  }
}
