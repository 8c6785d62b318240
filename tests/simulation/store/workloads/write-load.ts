/**
 * Writes of every kind in the shared buckets, each checked against the oracle:
 *
 * 1. An acknowledged write was applied once, with the revision that the client got. A refused write is never applied.
 * 2. A conditional write was applied right after the revision that it named.
 * 3. A transaction is atomic, also over several buckets.
 * 4. A repeated request id gets its first response, for as long as nodes remember it.
 * 5. A key has the TTL of its write, or else that of its bucket. With `keepTtl`, an existing key keeps its expiry time.
 *    With `keepLifetime`, it never expires sooner than before, and later only by its bucket's TTL.
 * 6. In an ordered bucket, a write gets a higher revision than every write that was committed before its request.
 */

import { isRingraftError, messageOf, type RingraftError, supports } from '../../../../src/base/index.js';
import type { WriteOptions } from '../../../../src/protocol/calls/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { wallStartMs } from '../../world/sim-process.js';
import { type CallWindow, CheckedCall, mayHaveExpired } from '../checkers/reads.js';
import { type BucketOracle, describeVersion, formatValue, type OracleVersion } from '../oracle/oracle.js';
import type { ClientProgram } from '../program.js';
import type { StoreRun } from '../run.js';
import type { SimSite } from '../site.js';
import { coldKey, hotKey, isDeletable, memberKeys, orderKey, pairKeys } from './keys.js';

/** This TTL outlasts the run, unless a wrong clock is trusted. */
const longTtlMs = 1_800_000;

/** Values that are written together, and how often each must be applied; without `expectedApplications`, once or never. */
type IssuedWrite = {
  readonly call: CheckedCall;
  readonly values: ReadonlyMap<string, string>;
  /** The revision that the first key must have had. */
  readonly ifRevision?: number | undefined;
  readonly keepTtl?: boolean | undefined;
  expectedApplications?: 0 | 1 | undefined;
  /**
   * A refusal proves nothing about these buckets: the request may have reached them before it went on to their
   * successor.
   */
  replacedBuckets?: readonly BucketOracle[] | undefined;
  /** The bucket that had the name at the response. */
  successor?: BucketOracle | undefined;
  /** For a write with a request id: the site's number of timelines when it was first sent. */
  readonly timelineCount?: number;
  /** In a transaction over several buckets: its write in the bucket that stores the request id, if that is another. */
  primaryWrite?: IssuedWrite;
  /** With `primaryWrite`: the indexes of the timelines in which the transaction was first sent, and in which it last ended. */
  firstTimeline?: number;
  lastTimeline?: number;
};

type PutClient = {
  put(bucket: string, key: string, value: string, options: WriteOptions): Promise<{ readonly revision: number }>;
};

/** A request that any client may repeat. */
type RepeatableRequest = {
  readonly call: CheckedCall;
  readonly send: (program: ClientProgram) => Promise<unknown>;
  response?: string;
};

const timesApplied = (oracle: BucketOracle, key: string, value: string): number =>
  oracle.versionsOf(key).filter((version) => version.value === value && !version.isRestored).length;

/** A rollback or a forced recovery may lose a run's primary write with its request id, and keep the other writes. */
const maxLostRunsOf = ({ firstTimeline = 0, lastTimeline = firstTimeline }: IssuedWrite): number =>
  lastTimeline - firstTimeline;

/** Whether the error is a definite refusal of the write. */
const isRefusal = (error: unknown): boolean =>
  isRingraftError(error) && ['BUCKET_FULL', 'NOT_UNIQUE', 'CONFLICT'].includes(error.code);

const hadUnique = ({ settingsHistory }: BucketOracle): boolean =>
  settingsHistory.some(({ indexes = [] }) => indexes.some(({ unique }) => unique !== undefined));

/** Each restore of a prefix puts a value once, and writes it again to remove the TTL of a bucket that has one. */
function maxCopiesIn({ prefixRestores }: SimSite, { settingsHistory }: BucketOracle): number {
  const restoreCount = prefixRestores.filter(({ bucket }) => bucket === settingsHistory[0]?.name).length;
  return restoreCount === 0 ? 1 : restoreCount * (settingsHistory.some(({ ttlMs }) => ttlMs > 0) ? 2 : 1);
}

function validateRefusal({ code }: RingraftError, oracle: BucketOracle): string | undefined {
  const hadQuota = oracle.settingsHistory.some(({ maxBytes }) => maxBytes !== undefined);
  return (code === 'BUCKET_FULL' && !hadQuota) || (code === 'NOT_UNIQUE' && !hadUnique(oracle))
    ? `${code} without a cause`
    : undefined;
}

function validateCondition({ site, oracle }: CallWindow, { values, ifRevision }: IssuedWrite): string | undefined {
  const [key = '', value] = [...values][0] ?? [];
  const version = oracle.versionsOf(key).find((candidate) => candidate.value === value);
  if (ifRevision === undefined || version === undefined) return undefined;
  const before = oracle.versionBefore(key, version.revision);
  const isAbsent = before.value === undefined || mayHaveExpired(site, before);
  if (before.revision === ifRevision || (ifRevision === 0 && isAbsent)) return undefined;
  return `${key} was to have revision ${ifRevision}, and had ${describeVersion(before)}`;
}

function validateKeptTtl({ site, oracle }: CallWindow, { values, keepTtl }: IssuedWrite): string | undefined {
  for (const [key, value] of keepTtl === true ? values : []) {
    const version = oracle.versionsOf(key).find((candidate) => candidate.value === value && !candidate.isRestored);
    if (version === undefined) continue;
    const before = oracle.versionBefore(key, version.revision);
    if (before.value === undefined || mayHaveExpired(site, before) || before.expiresAtMs === version.expiresAtMs)
      continue;
    return `${key} was to keep the expiry time ${before.expiresAtMs}, and got ${version.expiresAtMs}`;
  }
  return undefined;
}

function validateAtomicity({ oracle }: CallWindow, write: IssuedWrite): string | undefined {
  const { primaryWrite } = write;
  const primaryOracle = primaryWrite?.call.era?.oracle;
  if (primaryWrite === undefined || primaryOracle === undefined) return undefined;
  const isApplied = (bucketOracle: BucketOracle, { values }: IssuedWrite): boolean =>
    [...values].every(([key, value]) => timesApplied(bucketOracle, key, value) > 0);
  if (isApplied(oracle, write) === isApplied(primaryOracle, primaryWrite)) return undefined;
  return `the transaction of ${[...write.values.values()].map(formatValue)} was applied in only one of its buckets`;
}

/** The TTL runs from the stamp of the log entry, which is between the request and the response. */
function validateExpiry(
  { site, oracle, fromMs }: CallWindow,
  { expiresAtMs }: OracleVersion,
  ttlMs: number | undefined,
): string | undefined {
  const ttls = ttlMs === undefined ? oracle.settingsHistory.map((bucket) => bucket.ttlMs) : [ttlMs];
  const explains = (ttl: number): boolean => {
    if (ttl === 0 || expiresAtMs === 0) return ttl === expiresAtMs;
    const stampMs = expiresAtMs - ttl - wallStartMs;
    return site.hasClockJumped || (stampMs >= fromMs - 1 && stampMs <= site.world.nowMs);
  };
  return ttls.some(explains) ? undefined : `it expires at ${expiresAtMs}, with a TTL of ${ttls}`;
}

/** Shared by all clients of a run. */
export class WriteLoad {
  private readonly writes: IssuedWrite[] = [];
  private readonly requests: RepeatableRequest[] = [];

  constructor(private readonly run: StoreRun) {}

  async step(program: ClientProgram, bucket: string): Promise<void> {
    const { run } = this;
    const actions = [
      this.putHot,
      this.putHot,
      this.putCold,
      this.putCold,
      this.putOrder,
      this.compareAndSwap,
      this.delete,
    ];
    if (run.has('unique')) actions.push(this.putMember, this.putMember);
    if (run.has('transaction')) actions.push(this.transact);
    if (run.has('request-id')) actions.push(this.sendWithRequestId, this.repeatRequest);
    const call = new CheckedCall(program.site, bucket, program.name);
    try {
      await program.pick(actions).call(this, program, call);
      run.counts.ok++;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (error.code === 'BUCKET_FULL') run.effects.record('quota', bucket);
      if (error.code === 'NOT_UNIQUE') run.effects.record('unique', bucket);
      run.counts[isRefusal(error) ? 'refused' : error.happened === 'no' ? 'failed' : 'unknown']++;
      program.site.trace(program.name, 'a write failed', { bucket, code: error.code, message: error.message });
      throw error;
    }
  }

  /** `writes` are those of one request, one per bucket. `send` resolves with whether the values were written. */
  async track(
    { isDirect }: ClientProgram,
    writes: readonly IssuedWrite[],
    send: () => Promise<boolean>,
  ): Promise<void> {
    const reachable = writes.map(({ call }) => call.site.eras.reachableOf(call.bucket));
    const [primaryWrite, ...otherWrites] = writes as readonly [IssuedWrite, ...IssuedWrite[]];
    for (const write of otherWrites) {
      write.primaryWrite = primaryWrite;
      write.firstTimeline = write.call.site.timelines.length - 1;
    }
    this.writes.push(...writes);
    let expectedApplications: IssuedWrite['expectedApplications'];
    try {
      expectedApplications = (await send()) ? 1 : 0;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (error.happened === 'no') expectedApplications = 0;
      if (
        otherWrites.every(({ call: { era } }) => era !== undefined && validateRefusal(error, era.oracle) !== undefined)
      )
        primaryWrite.call.check('write', ({ oracle }) => validateRefusal(error, oracle));
      throw error;
    } finally {
      for (const [index, write] of writes.entries()) {
        const { site, bucket } = write.call;
        write.expectedApplications = expectedApplications;
        // An application names a bucket by its name alone, also when it repeats a request.
        if (!isDirect)
          write.replacedBuckets = reachable[index]
            ?.filter((era) => !site.eras.isCurrent(era))
            .map(({ oracle }) => oracle);
        write.successor = site.eras.currentOf(bucket)?.oracle;
      }
      this.recordAttempt(writes);
    }
  }

  /** Call whenever the request for these writes has ended. */
  recordAttempt(writes: readonly IssuedWrite[]): void {
    for (const write of writes)
      if (write.primaryWrite !== undefined) write.lastTimeline = write.call.site.timelines.length - 1;
  }

  put(
    program: ClientProgram,
    call: CheckedCall,
    key: string,
    value: string,
    options: WriteOptions = {},
    client: PutClient = program.keyClient,
  ): Promise<void> {
    const { ifRevision, keepTtl } = options;
    return this.track(program, [{ call, values: new Map([[key, value]]), ifRevision, keepTtl }], async () => {
      const { revision } = await client.put(call.bucket, key, value, options);
      call.check('write', (callWindow) => {
        const { oracle } = callWindow;
        const version = oracle.versionsOf(key).find((candidate) => candidate.value === value);
        if (version?.revision !== revision)
          return `${key} got ${formatValue(value)} at ${revision}, but had ${oracle.versionsOf(key).map(describeVersion)}`;
        if (revision <= call.startRevision)
          return `${key} got revision ${revision}, after a write at ${call.startRevision}`;
        const before = oracle.versionBefore(key, revision);
        if (keepTtl === true && before.value !== undefined && before.expiresAtMs === version.expiresAtMs)
          return undefined;
        if (options.keepLifetime === true && before.value !== undefined) {
          if (before.expiresAtMs === version.expiresAtMs) return undefined;
          const isLater = before.expiresAtMs > 0 && version.expiresAtMs > before.expiresAtMs;
          if (!isLater && !mayHaveExpired(callWindow.site, before))
            return `${key} was to keep the expiry time ${before.expiresAtMs}, and got ${version.expiresAtMs}`;
        }
        return validateExpiry(callWindow, version, options.ttlMs);
      });
      return true;
    });
  }

  private putHot(program: ClientProgram, call: CheckedCall): Promise<void> {
    const options = program.between(0, 2) === 0 ? { ttlMs: program.pick([program.between(20, 1500), longTtlMs]) } : {};
    return this.put(program, call, hotKey(program), this.run.newValue(), options);
  }

  private putOrder(program: ClientProgram, call: CheckedCall): Promise<void> {
    const ttl = program.pick([{}, { ttlMs: program.between(200, 4000) }, { ttlMs: longTtlMs }]);
    return this.put(program, call, orderKey(program), this.run.newValue(), {
      ...ttl,
      keepTtl: program.between(0, 2) > 0,
    });
  }

  private putCold(program: ClientProgram, call: CheckedCall): Promise<void> {
    return this.put(program, call, coldKey(program), this.run.newValue());
  }

  private putMember(program: ClientProgram, call: CheckedCall): Promise<void> {
    const value = this.run.newValue({ email: program.pick(['a@x', 'b@x', 'c@x', 'd@x', 'e@x']) });
    return this.put(program, call, program.pick(memberKeys), value);
  }

  private async compareAndSwap(program: ClientProgram, call: CheckedCall): Promise<void> {
    const key = hotKey(program);
    const entry = await program.keyClient.get(call.bucket, key);
    const ifRevision = entry?.revision ?? 0;
    const keepLifetime = supports(this.run.firstLevel, 'keptLifetimes') && ifRevision % 2 === 1;
    await this.put(program, call, key, this.run.newValue(), { ifRevision, keepLifetime });
  }

  private async delete(program: ClientProgram, call: CheckedCall): Promise<void> {
    const key = program.between(0, 3) === 0 ? program.pick(memberKeys) : hotKey(program);
    if (!isDeletable(key)) return;
    program.site.deletedKeys.add(key);
    await program.keyClient.delete(call.bucket, key, { purge: program.between(0, 3) === 0 });
    call.check('write', ({ site, oracle, fromMs }) => {
      const versions = oracle.versionsSince(key, fromMs);
      const isGone = versions.some((version) => version.value === undefined || mayHaveExpired(site, version));
      return isGone ? undefined : `${key} was deleted, but had ${versions.map(describeVersion)}`;
    });
  }

  async transact(program: ClientProgram, call: CheckedCall): Promise<void> {
    const keys = pairKeys(program);
    const pair = this.run.issuedAtMs.size;
    const values = new Map(keys.map((key) => [key, this.run.newValue({ pair })]));
    const [leftKey] = keys;
    const isConditional = program.between(0, 1) === 0;
    const revision = isConditional ? ((await program.keyClient.get(call.bucket, leftKey))?.revision ?? 0) : undefined;
    // An ordered bucket is in one shard, so only a key of another bucket makes the transaction take two phases.
    const spansBuckets =
      call.era?.bucket.ordered === true && program.site.source === undefined && program.between(0, 1) === 0;
    const otherBucketReads = spansBuckets
      ? [{ op: 'get', bucket: call.bucket === 'a' ? 'b' : 'a', key: leftKey } as const]
      : [];
    const keepTtl = program.between(0, 3) === 0;
    const request = {
      if: revision === undefined ? [] : [{ key: leftKey, revision }],
      do: [...[...values].map(([key, value]) => ({ op: 'put', key, value, keepTtl }) as const), ...otherBucketReads],
    };
    await this.track(program, [{ call, values, ifRevision: revision, keepTtl }], async () => {
      const requestId = program.pick([undefined, `transaction ${formatValue(values.get(leftKey))}`]);
      const { succeeded } = await program.keyClient.transact(call.bucket, request, { requestId });
      if (succeeded) this.run.effects.record('transaction', call.bucket);
      return succeeded;
    });
  }

  /** Such transactions seldom wait for each other, so an application's client lets them share messages. */
  transactOnColdKeys(program: ClientProgram, call: CheckedCall): Promise<void> {
    const values = new Map([coldKey(program), coldKey(program)].map((key) => [key, this.run.newValue()]));
    for (const value of values.values()) this.run.transactedValues.add(value);
    const request = { do: [...values].map(([key, value]) => ({ op: 'put', key, value }) as const) };
    return this.track(
      program,
      [{ call, values }],
      async () => (await program.keyClient.transact(call.bucket, request)).succeeded,
    );
  }

  private sendWithRequestId(program: ClientProgram, call: CheckedCall): Promise<void> {
    const { bucket, site } = call;
    const options = { requestId: `request ${this.requests.length}` };
    const key = program.pick([`hot-${program.between(1, 3)}`, program.pick(memberKeys)]);
    const value = this.run.newValue({ email: `${program.between(1, 9)}@x` });
    const kind = program.between(0, 2);
    if (kind === 0) this.writes.push({ call, values: new Map([[key, value]]), timelineCount: site.timelines.length });
    if (kind === 1) site.deletedKeys.add(key);
    const send: RepeatableRequest['send'] = ({ keyClient }) => {
      if (kind === 0) return keyClient.put(bucket, key, value, options);
      return kind === 1 ? keyClient.delete(bucket, key, options) : keyClient.incr(bucket, 'counter', 1, options);
    };
    const request = { call, send };
    this.requests.push(request);
    return this.send(program, request);
  }

  private async repeatRequest(program: ClientProgram): Promise<void> {
    const { site } = program;
    const remembered = this.requests.filter(({ call }) => call.site === site && this.isRemembered(call, 5000));
    if (remembered.length > 0) await this.send(program, program.pick(remembered));
  }

  /** A clock that jumps ages request ids by up to 10 s with each entry. */
  isRemembered({ site, fromMs }: CheckedCall, laterMs: number): boolean {
    const jumpedMs = site.mayClocksJump ? 600_000 : 0;
    return site.world.nowMs + laterMs + jumpedMs < fromMs + this.run.retentionMs;
  }

  private async send(program: ClientProgram, request: RepeatableRequest): Promise<void> {
    const { call } = request;
    const earlierResponse = request.response;
    const outcome = await request.send(program).catch((error: unknown) => {
      if (earlierResponse === undefined || !isRefusal(error) || !this.isRemembered(call, 0)) throw error;
      call.check('request id', () => `a repeat got ${messageOf(error)} after ${earlierResponse}`);
      throw error;
    });
    const response = JSON.stringify(outcome);
    const firstResponse = request.response;
    request.response ??= response;
    if (firstResponse === undefined || !this.isRemembered(call, 0)) return;
    call.check('request id', () =>
      firstResponse === response ? undefined : `a repeat got ${response} after ${firstResponse}`,
    );
    this.run.effects.record('request-id', call.bucket);
  }

  /**
   * Call when no write is in flight. A bucket or timeline that is gone may have lost a write, but never applied it too
   * often.
   */
  checkFinalState(): void {
    for (const write of this.writes) {
      const {
        call,
        values,
        expectedApplications,
        primaryWrite,
        replacedBuckets = [],
        successor,
        timelineCount = Number.POSITIVE_INFINITY,
      } = write;
      const appliedIn = (oracle: BucketOracle): readonly number[] =>
        [...values].map(([key, value]) => timesApplied(oracle, key, value));
      const describeOutcome = (appliedCounts: readonly number[]): string => {
        const outcome = ['refused', 'acknowledged'][expectedApplications ?? 2] ?? 'without a response';
        return `${[...values].map(([key, value]) => `${key} = ${formatValue(value)}`)} was ${outcome}, and applied ${appliedCounts} times`;
      };
      // Timelines share the settings of their common past.
      const isLost = (oracle: BucketOracle): boolean =>
        oracle !== successor &&
        replacedBuckets.some(({ settingsHistory }) => settingsHistory[0] === oracle.settingsHistory[0]);
      const check = values.size > 1 || primaryWrite !== undefined ? 'transaction' : 'write';
      for (const [index, { buckets }] of call.site.timelines.entries()) {
        // A unique write has two steps. If the first is lost with its history, a repeat does not find the second.
        const maxApplications = (oracle: BucketOracle): number =>
          index >= timelineCount && hadUnique(oracle) ? 2 : isLost(oracle) ? 1 : (expectedApplications ?? 1);
        const overappliedBucket = [...buckets.values()].find((oracle) =>
          appliedIn(oracle).some(
            (count) => count > maxApplications(oracle) * maxCopiesIn(call.site, oracle) + maxLostRunsOf(write),
          ),
        );
        if (overappliedBucket !== undefined)
          throw new Violation(
            check,
            `in ${call.site.name}/${call.bucket}: ${describeOutcome(appliedIn(overappliedBucket))}`,
          );
      }
      call.check(check, (callWindow) => {
        const appliedCounts = appliedIn(callWindow.oracle);
        const expectedCount = expectedApplications ?? appliedCounts[0];
        return appliedCounts.every((count) => count === expectedCount)
          ? (validateCondition(callWindow, write) ??
              validateKeptTtl(callWindow, write) ??
              validateAtomicity(callWindow, write))
          : describeOutcome(appliedCounts);
      });
    }
  }
}
