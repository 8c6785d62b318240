/**
 * Reports finished backups, and the recovery points of an archive, to the manager.
 *
 * Invariants:
 * 1. No method rejects: a backup is valid whether or not the cluster records it.
 * 2. One report is in flight at a time, and only the newest one waits.
 */
import { type Clock, messageOf } from '../../base/index.js';
import type { ClusterMaps, WithAdmin } from '../../protocol/calls/index.js';
import { type FinishedBackup, maxBackupLocationLength } from '../../protocol/wire/index.js';

const timeoutMs = 5000;
/** The minimum interval between two reports of recovery points. */
const minRestorePointIntervalMs = 5000;

export type BackupReporterDeps = {
  readonly client: Pick<ClusterMaps, 'map'> & WithAdmin<'manage'>;
  readonly clock: Clock;
  readonly location: string;
  /** Called for the first of a series of failed reports. */
  readonly onFailure: (reason: string) => void;
};

type PendingBackupReport = { readonly kind: FinishedBackup['kind']; readonly takenAtMs: number };

export class BackupReporter {
  private pendingBackup: PendingBackupReport | undefined;
  private pendingRestorePoint: PendingBackupReport | undefined;
  private inFlightSend: Promise<void> | undefined;
  private lastRestorePointSentMs = Number.NEGATIVE_INFINITY;
  private isFailing = false;

  constructor(private readonly deps: BackupReporterDeps) {}

  /** Called once the manifest of a backup is stored. */
  onBackup(takenAtMs: number): void {
    this.pendingBackup = { kind: 'backup', takenAtMs };
    void this.send();
  }

  onRestorePoint(takenAtMs: number): void {
    this.pendingRestorePoint = { kind: 'archive', takenAtMs };
    if (this.deps.clock.nowMs() - this.lastRestorePointSentMs >= minRestorePointIntervalMs) void this.send();
  }

  /** Sends the waiting reports, unless the last report failed. */
  async finish(): Promise<void> {
    await this.inFlightSend;
    if (!this.isFailing) await this.send();
  }

  private send(): Promise<void> {
    this.inFlightSend ??= this.sendPending().finally(() => {
      this.inFlightSend = undefined;
    });
    return this.inFlightSend;
  }

  private async sendPending(): Promise<void> {
    const { pendingBackup, pendingRestorePoint } = this;
    try {
      if (pendingBackup !== undefined) await this.report(pendingBackup);
      if (this.pendingBackup === pendingBackup) this.pendingBackup = undefined;
      if (pendingRestorePoint !== undefined) {
        this.lastRestorePointSentMs = this.deps.clock.nowMs();
        if (await this.doPointsCoverAllBuckets()) await this.report(pendingRestorePoint);
      }
      if (this.pendingRestorePoint === pendingRestorePoint) this.pendingRestorePoint = undefined;
      this.isFailing = false;
    } catch (error) {
      if (!this.isFailing) this.deps.onFailure(messageOf(error));
      this.isFailing = true;
    }
  }

  /** A recovery point omits leaderless buckets, whose data is as old as the base backup. */
  private async doPointsCoverAllBuckets(): Promise<boolean> {
    const { map } = await this.deps.client.map(timeoutMs);
    return map.buckets.every(({ merging, isRemoved }) => merging === undefined || isRemoved);
  }

  private async report({ kind, takenAtMs }: PendingBackupReport): Promise<void> {
    const { client, clock } = this.deps;
    const location = this.deps.location.slice(0, maxBackupLocationLength);
    const ageMs = Math.max(0, Math.round(clock.wallMs() - takenAtMs));
    await client.admin.manage({ op: 'recordBackup', kind, location, ageMs }, timeoutMs);
  }
}
