/**
 * Snapshot scans in the shared buckets, while their client writes keys one after the other and pairs in transactions.
 * Each is checked against the oracle:
 *
 * 1. There is one moment between the call and its first result at which every key had what the scan shows. So a write
 *    never shows without one that was acknowledged before it began.
 * 2. Both keys of a pair are from the same transaction (`pairs.ts`).
 * 3. TTLs are judged at that moment, however late a key is read.
 */
import { pause } from '../../../../src/base/index.js';
import type { RoutedClient } from '../../../../src/client/direct/index.js';
import { ignoreFailure, inSnapshot, type ScanItem } from '../../../../src/protocol/calls/index.js';
import { Violation } from '../../checkers/raft-checks.js';
import { wallStartMs } from '../../world/sim-process.js';
import { validatePair } from '../checkers/pairs.js';
import { type CallWindow, CheckedCall } from '../checkers/reads.js';
import { describeVersion, formatValue, type OracleVersion } from '../oracle/oracle.js';
import { type ClientProgram, ignoreClientError } from '../program.js';
import { fieldOf, type StoreRun } from '../run.js';
import { isLockKey } from './keys.js';
import type { WriteLoad } from './write-load.js';

/** What a scan has shown, and the world time and the latest possibly passed expiry at its first result. */
type ScanObservation = {
  readonly items: Map<string, ScanItem>;
  readonly firstResultMs: number;
  readonly expiredUpToMs: number;
};

const writesPerScan = 4;
/** Splits the keys of the workloads into three ranges. */
const rangeBounds = [undefined, Buffer.from('kept-2'), Buffer.from('pair-1-r'), undefined];

export class SnapshotLoad {
  constructor(
    private readonly run: StoreRun,
    private readonly program: ClientProgram,
    private readonly writes: WriteLoad,
  ) {}

  async step(bucket: string): Promise<void> {
    const { program } = this;
    const pendingWrites =
      program.site.source === undefined ? [this.write(bucket, false), this.write(bucket, true)] : [];
    const scanAndCheck = async (): Promise<void> => {
      await pause(program.clock, program.between(0, 15));
      const call = new CheckedCall(program.site, bucket, program.name);
      const observation = await (program.isDirect && program.between(0, 1) === 0
        ? this.scanInRanges(call)
        : this.scanAtOnce(call));
      call.check(
        'snapshot',
        (callWindow) => this.validatePairs(observation) ?? this.validatePointInTime(callWindow, observation),
      );
      this.run.effects.record('snapshot', bucket);
    };
    await Promise.all([scanAndCheck().catch(ignoreClientError), ...pendingWrites]);
  }

  private async write(bucket: string, isPair: boolean): Promise<void> {
    const { program, run } = this;
    for (let count = 0; count < writesPerScan; count++) {
      const call = new CheckedCall(program.site, bucket, program.name);
      const put = (): Promise<void> => this.writes.put(program, call, `kept-${program.between(1, 6)}`, run.newValue());
      const isDone = await (isPair ? this.writes.transact(program, call) : put()).then(() => true, ignoreClientError);
      if (isDone !== true) return;
    }
  }

  private newObservation(): ScanObservation {
    const { site } = this.program;
    return { items: new Map(), firstResultMs: site.world.nowMs, expiredUpToMs: site.expiredUpToMs };
  }

  private async collect(
    items: AsyncIterable<ScanItem>,
    reverse: boolean,
    existing?: ScanObservation,
  ): Promise<ScanObservation> {
    let observation = existing;
    let previousKey: Buffer | undefined;
    for await (const item of items) {
      observation ??= this.newObservation();
      if (previousKey !== undefined && item.key.compare(previousKey) !== (reverse ? -1 : 1))
        throw new Violation('snapshot', `${item.key} is listed after ${previousKey}`);
      previousKey = item.key;
      observation.items.set(item.key.toString(), item);
    }
    return observation ?? this.newObservation();
  }

  private scanAtOnce({ bucket }: CheckedCall): Promise<ScanObservation> {
    const reverse = this.program.between(0, 1) === 0;
    return this.collect(this.program.keyClient.scan(bucket, { snapshot: true, reverse }), reverse);
  }

  /** Reads range by range, as the NATS API reads pages, so that faults, splits and expiries come in between. */
  private async scanInRanges({ bucket }: CheckedCall): Promise<ScanObservation> {
    const { program } = this;
    const snapshot = await (program.keyClient as RoutedClient).transport.snapshots.take(bucket, {
      leftMs: () => 1000,
      retryForMs: 1000,
    });
    const observation = this.newObservation();
    try {
      for (let index = 1; index < rangeBounds.length; index++) {
        await pause(program.clock, program.between(0, 1000));
        const [gte, lt, reverse] = [rangeBounds[index - 1], rangeBounds[index], program.between(0, 1) === 0];
        const options = { ...(gte && { gte }), ...(lt && { lt }), reverse, snapshot: true, [inSnapshot]: snapshot };
        await this.collect(program.keyClient.scan(bucket, options), reverse, observation);
      }
    } finally {
      await snapshot.tell('release').catch(ignoreFailure);
    }
    return observation;
  }

  private validatePairs({ items }: ScanObservation): string | undefined {
    // A mirror applies the changes of a transaction one by one.
    if (this.program.site.source !== undefined) return undefined;
    for (const pair of ['pair-1', 'pair-2']) {
      const values = ['left', 'right'].map((side) => items.get(`${pair}-${side}`)?.value.toString());
      const problem = validatePair(values, this.program.site.recoveries, this.run.issuedAtMs);
      if (problem !== undefined) return problem;
    }
    return undefined;
  }

  private validatePointInTime(
    { site, oracle, fromMs }: CallWindow,
    { items, firstResultMs, expiredUpToMs }: ScanObservation,
  ): string | undefined {
    const histories = [...new Set([...items.keys(), ...oracle.keys.keys().filter((key) => !isLockKey(key))])].map(
      (key) => ({
        key,
        scannedValue: items.get(key)?.value.toString(),
        versions: oracle.versionsSince(key, fromMs),
      }),
    );
    const matches = ({ value, expiresAtMs }: OracleVersion, scannedValue: string | undefined): boolean =>
      scannedValue === undefined
        ? value === undefined || (expiresAtMs > 0 && expiresAtMs <= expiredUpToMs)
        : scannedValue === value &&
          (expiresAtMs === 0 || site.hasClockJumped || expiresAtMs >= wallStartMs + fromMs - 1);
    const matchesAt = (atMs: number, { scannedValue, versions }: (typeof histories)[number]): boolean => {
      // Several changes may be applied at one time of the world, before or after the capture.
      const firstIndex = Math.max(
        0,
        versions.findLastIndex(({ appliedMs }) => appliedMs < atMs),
      );
      const lastIndex = versions.findLastIndex(({ appliedMs }) => appliedMs <= atMs);
      if (versions.slice(firstIndex, lastIndex + 1).some((version) => matches(version, scannedValue))) return true;
      // A write of two phases is committed before the key's own shard applies it, as that key's next version.
      const hasTwoPhases =
        this.run.transactedValues.has(scannedValue) ||
        fieldOf(scannedValue, 'pair') !== undefined ||
        fieldOf(scannedValue, 'email') !== undefined;
      const isNext =
        (versions[lastIndex + 1]?.value ?? scannedValue) === scannedValue &&
        versions.slice(0, lastIndex + 1).every(({ value }) => value !== scannedValue);
      return hasTwoPhases && isNext && (this.run.issuedAtMs.get(scannedValue as string) ?? atMs) <= atMs;
    };
    const changeTimesMs = histories.flatMap(({ versions }) => versions.map(({ appliedMs }) => appliedMs));
    const candidateTimesMs = [
      fromMs,
      ...new Set(changeTimesMs.filter((atMs) => atMs > fromMs && atMs <= firstResultMs)),
      firstResultMs,
    ];
    if (candidateTimesMs.some((atMs) => histories.every((history) => matchesAt(atMs, history)))) return undefined;
    const disputedKeysAt = (atMs: number) => histories.filter((history) => !matchesAt(atMs, history));
    const [bestMs = fromMs] = candidateTimesMs.toSorted((a, b) => disputedKeysAt(a).length - disputedKeysAt(b).length);
    const disputedKeys = disputedKeysAt(bestMs);
    const lines = disputedKeys.map(
      ({ key, scannedValue, versions }) =>
        `${key} shows ${formatValue(scannedValue)} of ${versions.map(describeVersion).join(', ')}`,
    );
    return `no moment from ${fromMs.toFixed(1)} to ${firstResultMs.toFixed(1)} ms fits; at ${bestMs.toFixed(1)} ms, ${lines.slice(0, 6).join('; ')}`;
  }
}
