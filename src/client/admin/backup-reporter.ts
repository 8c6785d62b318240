/**
 * Reports finished backups, and the recovery points of an archive, to the manager.
 *
 * Invariants:
 * 1. No method rejects: a backup is valid whether or not the cluster records it.
 * 2. One report is in flight at a time, and only the newest one waits.
 */
import { type Clock, isRingraftError, messageOf } from '../../base/index.js';
import { type FinishedBackup, maxBackupLocationLength } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../core/index.js';

const timeoutMs = 5000;
/** The minimum interval between two reports of recovery points. */
const minPauseMs = 5000;

export type BackupReporterParts = {
  readonly client: Pick<RingraftClient, 'manage' | 'map'>;
  readonly clock: Clock;
  readonly location: string;
  /** Called for the first of a series of failed reports. */
  readonly onFailure: (reason: string) => void;
};

type Moment = { readonly kind: FinishedBackup['kind']; readonly takenAtMs: number };

/**
 * Whether the cluster cannot record backups, because its feature level is too low or its manager runs an older release.
 * Only releases 0.1 and 0.2 lack the operation, and their errors have no field for that.
 */
const isUnsupported = (error: unknown): boolean =>
  isRingraftError(error, 'CONFIG') ||
  (isRingraftError(error, 'BAD_REQUEST') && /unknown operation/.test(error.message));

export class BackupReporter {
  private backup: Moment | undefined;
  private point: Moment | undefined;
  private sending: Promise<void> | undefined;
  private sentMs = Number.NEGATIVE_INFINITY;
  private isFailing = false;

  constructor(private readonly parts: BackupReporterParts) {}

  /** Called once the manifest of a backup is stored. */
  onBackup(takenAtMs: number): void {
    this.backup = { kind: 'backup', takenAtMs };
    void this.send();
  }

  onPoint(takenAtMs: number): void {
    this.point = { kind: 'archive', takenAtMs };
    if (this.parts.clock.nowMs() - this.sentMs >= minPauseMs) void this.send();
  }

  /** Sends the waiting reports, unless the last report failed. */
  async finish(): Promise<void> {
    await this.sending;
    if (!this.isFailing) await this.send();
  }

  private send(): Promise<void> {
    this.sending ??= this.sendWaiting().finally(() => {
      this.sending = undefined;
    });
    return this.sending;
  }

  private async sendWaiting(): Promise<void> {
    const { backup, point } = this;
    try {
      if (backup !== undefined) await this.report(backup);
      if (this.backup === backup) this.backup = undefined;
      if (point !== undefined) {
        this.sentMs = this.parts.clock.nowMs();
        if (await this.doPointsCoverAllBuckets()) await this.report(point);
      }
      if (this.point === point) this.point = undefined;
      this.isFailing = false;
    } catch (error) {
      if (!this.isFailing && !isUnsupported(error)) this.parts.onFailure(messageOf(error));
      this.isFailing = true;
    }
  }

  /** A recovery point omits leaderless buckets, whose data is as old as the base backup. */
  private async doPointsCoverAllBuckets(): Promise<boolean> {
    const { map } = await this.parts.client.map(timeoutMs);
    return map.buckets.every(({ merging, isRemoved }) => merging === undefined || isRemoved);
  }

  private async report({ kind, takenAtMs }: Moment): Promise<void> {
    const { client, clock } = this.parts;
    const location = this.parts.location.slice(0, maxBackupLocationLength);
    const ageMs = Math.max(0, Math.round(clock.wallMs() - takenAtMs));
    await client.manage({ op: 'recordBackup', kind, location, ageMs }, timeoutMs);
  }
}
