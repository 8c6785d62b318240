/**
 * Records a program's calls, and compares them with what the cluster applied. Every written text has a marker such as
 * `<17>` that no other write has, by which it is recognized in messages and in stored values.
 */
import { isRingraftError, messageOf } from '../../../src/base/index.js';
import { Violation } from '../checkers/raft-checks.js';
import { BucketOracle, type OracleVersion } from '../store/oracle/oracle.js';
import type { SimSite } from '../store/site.js';
import { firstMismatch, type ModelStep } from './key-model.js';

export type CallTarget = { readonly bucket: string; readonly key: string };

/** One call's access to one key. */
export type LedgerAccess = ModelStep &
  CallTarget & {
    readonly text: string;
    readonly marker?: string | undefined;
    readonly calledMs: number;
    endedMs?: number;
    response?: string;
  };

export type CallIntent = Pick<LedgerAccess, 'text' | 'effect' | 'marker'>;

const maxReportedCalls = 14;

const abbreviate = (text: string): string => text.replace(/x{8,}/g, '…').replace(/^(.{70}).{9,}(.{90})$/, '$1 … $2');

const lastMarkerOf = (value: string | undefined): string | undefined => value?.match(/<\d+>/g)?.at(-1);

export class CallLedger {
  readonly counts = { ok: 0, refused: 0, failed: 0, unknown: 0 };
  private readonly byKey = new Map<string, LedgerAccess[]>();
  /** A marker has several accesses if its write was repeated under a request id. */
  private readonly byMarker = new Map<string, LedgerAccess[]>();
  private readonly sentMarkers = new Set<string>();
  private readonly acknowledged = new Set<LedgerAccess>();
  private readonly transactions: (readonly LedgerAccess[])[] = [];
  private lastSerial = 0;

  constructor(private readonly site: SimSite) {}

  nextSerial(): number {
    return ++this.lastSerial;
  }

  oracleOf(name: string): BucketOracle {
    const bucket = this.site.cluster.map.buckets.find((candidate) => candidate.name === name);
    return bucket === undefined ? new BucketOracle() : this.site.timeline.bucket(bucket.id);
  }

  begin({ bucket, key }: CallTarget, { text, effect, marker }: CallIntent): LedgerAccess {
    const { site, byKey, byMarker } = this;
    const access: LedgerAccess = { bucket, key, text, effect, marker, outcome: 'unknown', calledMs: site.world.nowMs };
    const qualifiedKey = `${bucket} ${key}`;
    byKey.set(qualifiedKey, [...(byKey.get(qualifiedKey) ?? []), access]);
    if (marker !== undefined) byMarker.set(marker, [...(byMarker.get(marker) ?? []), access]);
    // The model judges removals, so the site's recorder need not.
    site.deletedKeys.add(key);
    site.trace('call', `${qualifiedKey}: ${abbreviate(text)}`);
    return access;
  }

  /** The writes must take effect together or not at all. */
  expectAtomic(accesses: readonly LedgerAccess[]): void {
    this.transactions.push(accesses.filter(({ marker }) => marker !== undefined));
  }

  recordSuccess(access: LedgerAccess, result: unknown, matches: ModelStep['matches']): void {
    this.counts.ok++;
    this.acknowledged.add(access);
    const response = JSON.stringify(result, ['key', 'value', 'revision', 'found', 'bytes', 'number']) ?? 'nothing';
    // A repeat writes only if the first call has not.
    const isRepeat = access.marker !== undefined && this.byMarker.get(access.marker)?.[0] !== access;
    if (isRepeat) this.recordEnd(access, 'unknown', response, undefined);
    else this.recordEnd(access, 'done', response, matches);
  }

  recordError(access: LedgerAccess, error: unknown, matches?: ModelStep['matches']): void {
    if (!isRingraftError(error)) throw error;
    const outcome = error.happened === 'no' ? 'refused' : 'unknown';
    this.counts[outcome]++;
    this.recordEnd(access, outcome, `${error.code}, happened ${error.happened}: ${messageOf(error)}`, matches);
  }

  private recordEnd(
    access: LedgerAccess,
    outcome: ModelStep['outcome'],
    response: string,
    matches: ModelStep['matches'],
  ): void {
    Object.assign(access, { outcome, response: abbreviate(response), matches, endedMs: this.site.world.nowMs });
    this.site.trace('end', `${access.bucket} ${access.key}: ${abbreviate(access.text)} -> ${access.response}`);
  }

  /** Sees each message that the client hands to its connection. */
  onPublish(payload: Buffer): void {
    for (const marker of payload.toString('latin1').match(/<\d+>/g) ?? []) {
      if (this.sentMarkers.has(marker)) continue;
      this.sentMarkers.add(marker);
      const accesses = this.byMarker.get(marker) ?? [];
      const [firstAccess] = accesses;
      if (firstAccess === undefined || accesses.some(({ endedMs }) => endedMs === undefined)) continue;
      if (this.writesOf(firstAccess).length === 0)
        this.site.world.fail(this.violation('sent late', firstAccess, 'was first sent after it had ended'));
    }
  }

  /** The versions that introduced the marker of the access. */
  private writesOf({ bucket, key, marker }: LedgerAccess): readonly OracleVersion[] {
    const versions = this.oracleOf(bucket).versionsOf(key);
    return versions.filter(
      ({ value }, index) => lastMarkerOf(value) === marker && value !== versions[index - 1]?.value,
    );
  }

  /** Call when nothing is in flight any more. */
  check(): void {
    for (const accesses of this.byMarker.values()) {
      const lastAccess = accesses.at(-1) as LedgerAccess;
      const writeCount = this.writesOf(lastAccess).length;
      if (writeCount > 1) throw this.violation('once', lastAccess, `took effect ${writeCount} times`);
      if (writeCount > 0 && accesses.every(({ outcome }) => outcome === 'refused'))
        throw this.violation('happened', lastAccess, 'took effect');
      if (
        lastAccess.outcome === 'refused' &&
        this.writesOf(lastAccess).some(({ appliedMs }) => appliedMs > (lastAccess.endedMs as number))
      )
        throw this.violation(
          'happened',
          lastAccess,
          'was refused, and an earlier call with its request id took effect later',
        );
      if (writeCount === 0 && accesses.some((access) => this.acknowledged.has(access)))
        throw this.violation('result', lastAccess, 'was acknowledged, and its value was never stored');
    }
    for (const accesses of this.transactions) {
      const missing = accesses.filter((access) => this.writesOf(access).length === 0);
      if (missing[0] !== undefined && missing.length < accesses.length)
        throw this.violation('atomicity', missing[0], 'did not take effect, unlike the rest of its transaction');
    }
    for (const accesses of this.byKey.values()) {
      const lastAccess = accesses.at(-1) as LedgerAccess;
      const index = firstMismatch(accesses, this.oracleOf(lastAccess.bucket).versionsOf(lastAccess.key));
      if (index === accesses.length)
        throw this.violation('order', lastAccess, 'is followed by a version that no call explains');
      if (index !== undefined)
        throw this.violation('order', accesses[index] as LedgerAccess, 'does not fit the calls before it');
      this.site.checkedCount += accesses.length;
    }
  }

  /** An error with the calls on the key around `access`, and the versions of that time. */
  violation(check: string, access: LedgerAccess, description: string): Violation {
    const { bucket, key } = access;
    const keyAccesses = this.byKey.get(`${bucket} ${key}`) ?? [];
    const endIndex = keyAccesses.indexOf(access) + 4;
    const calls = keyAccesses.slice(Math.max(0, endIndex - maxReportedCalls), endIndex);
    const callLines = calls.map((call) => {
      const times = `${call.calledMs.toFixed(1)} to ${call.endedMs?.toFixed(1) ?? 'now'}`;
      return `  ${call === access ? '>' : ' '} ${times}: ${abbreviate(call.text)} -> ${call.response ?? 'pending'}`;
    });
    const versions = this.oracleOf(bucket).versionsSince(key, calls[0]?.calledMs ?? 0);
    const versionEnd = versions.filter(({ appliedMs }) => appliedMs <= (access.endedMs ?? access.calledMs)).length + 4;
    const versionLines = versions
      .slice(Math.max(0, versionEnd - 2 * maxReportedCalls), versionEnd)
      .map(
        (version) =>
          `    ${version.appliedMs.toFixed(1)}: revision ${version.revision}, ${abbreviate(version.value ?? 'nothing')}`,
      );
    const heading = `${key} in ${bucket}: ${abbreviate(access.text)} ${description}`;
    return new Violation(check, [heading, '  calls (ms):', ...callLines, '  applied:', ...versionLines].join('\n'));
  }
}
