/**
 * Snapshot scans in the shared buckets, while their client writes keys one after the other and pairs in transactions.
 * Each is checked against the oracle:
 *
 * 1. There is one moment between the call and its first result at which every key had what the scan shows. So a write
 *    never shows without one that was acknowledged before it began.
 * 2. Both keys of a pair are from the same transaction (`pairs.ts`).
 * 3. TTLs are judged at that moment, however late a key is read.
 */
import { pause } from '../../../src/base/index.js';
import { ignoreFailure, inSnapshot, type ScanItem } from '../../../src/client/core/index.js';
import { snapshotsOf } from '../../../src/client/routing/index.js';
import { Violation } from '../checks.js';
import { wallStartMs } from '../life.js';
import { wrongPair } from './pairs.js';
import { expected, type Program } from './program.js';
import { Call, type Moment } from './reads.js';
import { fieldOf, type Run } from './run.js';
import { describe, shown, type Version } from './truth.js';
import type { WriteLoad } from './write-load.js';

/** What a scan has shown, and the world time and the latest possibly passed expiry at its first result. */
type Seen = { readonly items: Map<string, ScanItem>; readonly byMs: number; readonly expiredUpToMs: number };

const writesPerScan = 4;
/** Splits the keys of the workloads into three ranges. */
const bounds = [undefined, Buffer.from('kept-2'), Buffer.from('pair-1-r'), undefined];

export class SnapshotLoad {
  constructor(
    private readonly run: Run,
    private readonly program: Program,
    private readonly writes: WriteLoad,
  ) {}

  async step(bucket: string): Promise<void> {
    const { program } = this;
    const writing = program.site.source === undefined ? [this.write(bucket, false), this.write(bucket, true)] : [];
    const reading = async (): Promise<void> => {
      await pause(program.clock, program.between(0, 15));
      const call = new Call(program.site, bucket, program.name);
      const seen = await (program.isDirect && program.between(0, 1) === 0 ? this.slowly(call) : this.atOnce(call));
      call.judge('snapshot', (moment) => this.wrongPair(seen) ?? this.wrongMoment(moment, seen));
      this.run.effects.note('snapshot', bucket);
    };
    await Promise.all([reading().catch(expected), ...writing]);
  }

  private async write(bucket: string, isPair: boolean): Promise<void> {
    const { program, run } = this;
    for (let count = 0; count < writesPerScan; count++) {
      const call = new Call(program.site, bucket, program.name);
      const put = (): Promise<void> => this.writes.put(program, call, `kept-${program.between(1, 6)}`, run.newValue());
      const isDone = await (isPair ? this.writes.transact(program, call) : put()).then(() => true, expected);
      if (isDone !== true) return;
    }
  }

  private begin(): Seen {
    const { site } = this.program;
    return { items: new Map(), byMs: site.world.nowMs, expiredUpToMs: site.expiredUpToMs };
  }

  private async collect(items: AsyncIterable<ScanItem>, reverse: boolean, begun?: Seen): Promise<Seen> {
    let seen = begun;
    let last: Buffer | undefined;
    for await (const item of items) {
      seen ??= this.begin();
      if (last !== undefined && item.key.compare(last) !== (reverse ? -1 : 1))
        throw new Violation('snapshot', `${item.key} is listed after ${last}`);
      last = item.key;
      seen.items.set(item.key.toString(), item);
    }
    return seen ?? this.begin();
  }

  private atOnce({ bucket }: Call): Promise<Seen> {
    const reverse = this.program.between(0, 1) === 0;
    return this.collect(this.program.keys.scan(bucket, { snapshot: true, reverse }), reverse);
  }

  /** Reads range by range, as the NATS API reads pages, so that faults, splits and expiries come in between. */
  private async slowly({ bucket }: Call): Promise<Seen> {
    const { program } = this;
    const snapshot = await snapshotsOf(program.keys).take(bucket, { leftMs: () => 1000, retryForMs: 1000 });
    const seen = this.begin();
    try {
      for (let at = 1; at < bounds.length; at++) {
        await pause(program.clock, program.between(0, 1000));
        const [gte, lt, reverse] = [bounds[at - 1], bounds[at], program.between(0, 1) === 0];
        const options = { ...(gte && { gte }), ...(lt && { lt }), reverse, snapshot: true, [inSnapshot]: snapshot };
        await this.collect(program.keys.scan(bucket, options), reverse, seen);
      }
    } finally {
      await snapshot.tell('release').catch(ignoreFailure);
    }
    return seen;
  }

  private wrongPair({ items }: Seen): string | undefined {
    // A mirror applies the changes of a transaction one by one.
    if (this.program.site.source !== undefined) return undefined;
    for (const pair of ['pair-1', 'pair-2']) {
      const values = ['left', 'right'].map((half) => items.get(`${pair}-${half}`)?.value.toString());
      const wrong = wrongPair(values, this.program.site.recoveries, this.run.issuedMs);
      if (wrong !== undefined) return wrong;
    }
    return undefined;
  }

  private wrongMoment({ site, truth, fromMs }: Moment, { items, byMs, expiredUpToMs }: Seen): string | undefined {
    const histories = [...new Set([...items.keys(), ...truth.keys.keys()])].map((key) => ({
      key,
      found: items.get(key)?.value.toString(),
      versions: truth.since(key, fromMs),
    }));
    const fits = ({ value, expiresAtMs }: Version, found: string | undefined): boolean =>
      found === undefined
        ? value === undefined || (expiresAtMs > 0 && expiresAtMs <= expiredUpToMs)
        : found === value && (expiresAtMs === 0 || site.hasClockJumped || expiresAtMs >= wallStartMs + fromMs - 1);
    const hadAt = (atMs: number, { found, versions }: (typeof histories)[number]): boolean => {
      // Several changes may be applied at one time of the world, before or after the capture.
      const first = Math.max(
        0,
        versions.findLastIndex(({ appliedMs }) => appliedMs < atMs),
      );
      const last = versions.findLastIndex(({ appliedMs }) => appliedMs <= atMs);
      if (versions.slice(first, last + 1).some((version) => fits(version, found))) return true;
      // A write of two phases is committed before the key's own shard applies it, as that key's next version.
      const hasTwoPhases = fieldOf(found, 'pair') !== undefined || fieldOf(found, 'email') !== undefined;
      const isNext =
        (versions[last + 1]?.value ?? found) === found &&
        versions.slice(0, last + 1).every(({ value }) => value !== found);
      return hasTwoPhases && isNext && (this.run.issuedMs.get(found as string) ?? atMs) <= atMs;
    };
    const changes = histories.flatMap(({ versions }) => versions.map(({ appliedMs }) => appliedMs));
    const moments = [fromMs, ...new Set(changes.filter((atMs) => atMs > fromMs && atMs <= byMs)), byMs];
    if (moments.some((atMs) => histories.every((history) => hadAt(atMs, history)))) return undefined;
    const disputed = histories.filter((history) => moments.some((atMs) => !hadAt(atMs, history)));
    const lines = disputed.map(
      ({ key, found, versions }) => `${key} shows ${shown(found)} of ${versions.map(describe).join(', ')}`,
    );
    return `no moment from ${fromMs.toFixed(1)} to ${byMs.toFixed(1)} ms fits: ${lines.slice(0, 6).join('; ')}`;
  }
}
