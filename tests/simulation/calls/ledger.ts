/**
 * Records a program's calls, and compares them with what the cluster applied. Every written text has a marker such as
 * `<17>` that no other write has, by which it is recognized in messages and in stored values.
 */
import { isRingraftError, messageOf } from '../../../src/base/index.js';
import { Violation } from '../checks.js';
import type { Site } from '../store/site.js';
import { BucketTruth, type Version } from '../store/truth.js';
import { firstMisfit, type Step } from './key-model.js';

export type Target = { readonly bucket: string; readonly key: string };

/** One call's access to one key. */
export type Access = Step &
  Target & {
    readonly text: string;
    readonly marker?: string | undefined;
    readonly calledMs: number;
    endedMs?: number;
    response?: string;
  };

export type Intent = Pick<Access, 'text' | 'effect' | 'marker'>;

const shownCalls = 14;

const shortened = (text: string): string => text.replace(/x{8,}/g, '…').replace(/^(.{70}).{9,}(.{90})$/, '$1 … $2');

const lastMarkerOf = (value: string | undefined): string | undefined => value?.match(/<\d+>/g)?.at(-1);

export class Ledger {
  readonly counts = { ok: 0, refused: 0, failed: 0, unknown: 0 };
  private readonly byKey = new Map<string, Access[]>();
  /** A marker has several accesses if its write was repeated under a request id. */
  private readonly byMarker = new Map<string, Access[]>();
  private readonly sent = new Set<string>();
  private readonly acknowledged = new Set<Access>();
  private readonly transactions: (readonly Access[])[] = [];
  private numbers = 0;

  constructor(private readonly site: Site) {}

  nextNumber(): number {
    return ++this.numbers;
  }

  truthOf(name: string): BucketTruth {
    const bucket = this.site.cluster.map.buckets.find((one) => one.name === name);
    return bucket === undefined ? new BucketTruth() : this.site.timeline.bucket(bucket.id);
  }

  begin({ bucket, key }: Target, { text, effect, marker }: Intent): Access {
    const { site, byKey, byMarker } = this;
    const access: Access = { bucket, key, text, effect, marker, outcome: 'unknown', calledMs: site.world.nowMs };
    const name = `${bucket} ${key}`;
    byKey.set(name, [...(byKey.get(name) ?? []), access]);
    if (marker !== undefined) byMarker.set(marker, [...(byMarker.get(marker) ?? []), access]);
    // The model judges removals, so the site's recorder need not.
    site.deletedKeys.add(key);
    site.trace('call', `${name}: ${shortened(text)}`);
    return access;
  }

  /** The writes must take effect together or not at all. */
  expectAtomic(accesses: readonly Access[]): void {
    this.transactions.push(accesses.filter(({ marker }) => marker !== undefined));
  }

  succeed(access: Access, result: unknown, fits: Step['fits']): void {
    this.counts.ok++;
    this.acknowledged.add(access);
    const response = JSON.stringify(result, ['key', 'value', 'revision', 'found', 'bytes', 'number']) ?? 'nothing';
    // A repeat writes only if the first call has not.
    const isRepeat = access.marker !== undefined && this.byMarker.get(access.marker)?.[0] !== access;
    if (isRepeat) this.end(access, 'unknown', response, undefined);
    else this.end(access, 'done', response, fits);
  }

  fail(access: Access, error: unknown, fits?: Step['fits']): void {
    if (!isRingraftError(error)) throw error;
    const outcome = error.happened === 'no' ? 'refused' : 'unknown';
    this.counts[outcome]++;
    this.end(access, outcome, `${error.code}, happened ${error.happened}: ${messageOf(error)}`, fits);
  }

  private end(access: Access, outcome: Step['outcome'], response: string, fits: Step['fits']): void {
    Object.assign(access, { outcome, response: shortened(response), fits, endedMs: this.site.world.nowMs });
    this.site.trace('end', `${access.bucket} ${access.key}: ${shortened(access.text)} -> ${access.response}`);
  }

  /** Sees each message that the client hands to its connection. */
  onPublish(payload: Buffer): void {
    for (const marker of payload.toString('latin1').match(/<\d+>/g) ?? []) {
      if (this.sent.has(marker)) continue;
      this.sent.add(marker);
      const accesses = this.byMarker.get(marker) ?? [];
      const [first] = accesses;
      if (first === undefined || accesses.some(({ endedMs }) => endedMs === undefined)) continue;
      if (this.writesOf(first).length === 0)
        this.site.world.fail(this.violation('sent late', first, 'was first sent after it had ended'));
    }
  }

  /** The versions that introduced the marker of the access. */
  private writesOf({ bucket, key, marker }: Access): readonly Version[] {
    const versions = this.truthOf(bucket).versionsOf(key);
    return versions.filter(({ value }, at) => lastMarkerOf(value) === marker && value !== versions[at - 1]?.value);
  }

  /** Call when nothing is in flight any more. */
  judge(): void {
    for (const accesses of this.byMarker.values()) {
      const last = accesses.at(-1) as Access;
      const writes = this.writesOf(last).length;
      if (writes > 1) throw this.violation('once', last, `took effect ${writes} times`);
      if (writes > 0 && accesses.every(({ outcome }) => outcome === 'refused'))
        throw this.violation('happened', last, 'took effect');
      if (
        last.outcome === 'refused' &&
        this.writesOf(last).some(({ appliedMs }) => appliedMs > (last.endedMs as number))
      )
        throw this.violation(
          'happened',
          last,
          'was refused, and an earlier call with its request id took effect later',
        );
      if (writes === 0 && accesses.some((access) => this.acknowledged.has(access)))
        throw this.violation('result', last, 'was acknowledged, and its value was never stored');
    }
    for (const accesses of this.transactions) {
      const missing = accesses.filter((access) => this.writesOf(access).length === 0);
      if (missing[0] !== undefined && missing.length < accesses.length)
        throw this.violation('atomicity', missing[0], 'did not take effect, unlike the rest of its transaction');
    }
    for (const accesses of this.byKey.values()) {
      const last = accesses.at(-1) as Access;
      const at = firstMisfit(accesses, this.truthOf(last.bucket).versionsOf(last.key));
      if (at === accesses.length) throw this.violation('order', last, 'is followed by a version that no call explains');
      if (at !== undefined) throw this.violation('order', accesses[at] as Access, 'does not fit the calls before it');
      this.site.judged += accesses.length;
    }
  }

  /** An error with the calls on the key around `access`, and the versions of that time. */
  violation(check: string, access: Access, what: string): Violation {
    const { bucket, key } = access;
    const all = this.byKey.get(`${bucket} ${key}`) ?? [];
    const end = all.indexOf(access) + 4;
    const calls = all.slice(Math.max(0, end - shownCalls), end);
    const callLines = calls.map((one) => {
      const times = `${one.calledMs.toFixed(1)} to ${one.endedMs?.toFixed(1) ?? 'now'}`;
      return `  ${one === access ? '>' : ' '} ${times}: ${shortened(one.text)} -> ${one.response ?? 'pending'}`;
    });
    const versions = this.truthOf(bucket).since(key, calls[0]?.calledMs ?? 0);
    const later = versions.filter(({ appliedMs }) => appliedMs <= (access.endedMs ?? access.calledMs)).length + 4;
    const versionLines = versions
      .slice(Math.max(0, later - 2 * shownCalls), later)
      .map((one) => `    ${one.appliedMs.toFixed(1)}: revision ${one.revision}, ${shortened(one.value ?? 'nothing')}`);
    const heading = `${key} in ${bucket}: ${shortened(access.text)} ${what}`;
    return new Violation(check, [heading, '  calls (ms):', ...callLines, '  applied:', ...versionLines].join('\n'));
  }
}
