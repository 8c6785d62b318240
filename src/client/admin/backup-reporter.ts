/**
 * Tells the manager of finished backups and of the points of an archive.
 *
 * Invariants:
 * 1. No method rejects: a backup is good whether or not the cluster records it.
 * 2. One report is under way at a time, and only the newest one waits.
 */
import { type Clock, isRingraftError, messageOf } from '../../base/index.js';
import { type FinishedBackup, maxBackupLocationLength } from '../../protocol/wire/index.js';
import type { RingraftClient } from '../direct/index.js';

const timeoutMs = 5000;
/** Between two reports of points. */
const minPauseMs = 5000;

export type BackupReporterParts = {
  readonly client: Pick<RingraftClient, 'manage' | 'map'>;
  readonly clock: Clock;
  readonly location: string;
  /** Called for the first of a series of reports that fail. */
  readonly onFailure: (reason: string) => void;
};

type Moment = { readonly kind: FinishedBackup['kind']; readonly takenAtMs: number };

/** Below the feature level, or with the manager of an older release, there is no record to keep current. */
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

  /** The manifest of a backup of one moment is stored. */
  onBackup(takenAtMs: number): void {
    this.backup = { kind: 'backup', takenAtMs };
    void this.send();
  }

  onPoint(takenAtMs: number): void {
    this.point = { kind: 'archive', takenAtMs };
    if (this.parts.clock.nowMs() - this.sentMs >= minPauseMs) void this.send();
  }

  /** Sends what waits, unless the last report failed. */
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
        if (await this.havePointsAllBuckets()) await this.report(point);
      }
      if (this.point === point) this.point = undefined;
      this.isFailing = false;
    } catch (error) {
      if (!this.isFailing && !isUnsupported(error)) this.parts.onFailure(messageOf(error));
      this.isFailing = true;
    }
  }

  /** A point leaves out leaderless buckets: they are as old as the backup that it stands on. */
  private async havePointsAllBuckets(): Promise<boolean> {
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
