/**
 * The last successful backup, stored as one record of the system shard. It is not part of the cluster map, so writing
 * it creates no new epoch. Every node with a replica of the system shard reports its local value, even without a
 * quorum.
 */
import { messageOf, type Runtime } from '../../base/index.js';
import type { FinishedBackup, LastBackup, NodeStatus } from '../../protocol/wire/index.js';
import type { Host } from '../multiraft/index.js';

const recordKey = 'backup';

type StoredBackup = Omit<LastBackup, 'ageMs'>;

export type BackupRecordDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly host: Pick<Host, 'systemShard'>;
};

export class BackupRecord {
  /** Null if there is no record, and undefined if this node does not know. */
  private storedBackup: StoredBackup | null | undefined;
  private lastReadIndex: number | undefined;
  /** Serializes reads and writes, so that an older value never replaces a newer one. */
  private pendingWork: Promise<unknown> = Promise.resolve();
  private isRefreshing = false;

  constructor(private readonly deps: BackupRecordDeps) {}

  get status(): Pick<NodeStatus, 'lastBackup'> {
    const storedBackup = this.storedBackup;
    if (storedBackup === undefined) return {};
    return {
      lastBackup: storedBackup && {
        ...storedBackup,
        ageMs: Math.max(0, this.deps.clock.wallMs() - storedBackup.takenAtMs),
      },
    };
  }

  /** Reads the local replica if it has applied entries since the last read. Never rejects. */
  async refresh(): Promise<void> {
    const { appliedIndex } = this.deps.host.systemShard;
    if (this.isRefreshing || appliedIndex === this.lastReadIndex) return;
    this.isRefreshing = true;
    this.lastReadIndex = appliedIndex;
    try {
      await this.runSerially(async () => {
        this.storedBackup = appliedIndex === undefined ? undefined : await this.read();
      });
    } catch (error) {
      // The replica is damaged or closing. Other nodes report the record.
      this.deps.logger.info({ error: messageOf(error) }, 'could not read the record of the last backup');
    } finally {
      this.isRefreshing = false;
    }
  }

  /** Called by the manager of `term`. A backup that is older than the recorded one changes nothing. */
  async record({ kind, location, ageMs }: FinishedBackup, term: number): Promise<void> {
    const { clock, host } = this.deps;
    const newBackup: StoredBackup = { kind, location, takenAtMs: Math.max(1, clock.wallMs() - ageMs) };
    await this.runSerially(async () => {
      await host.systemShard.confirmLeadership(term);
      const previousTakenAtMs = (await this.read())?.takenAtMs ?? 0;
      // A time in the future came from a wrong clock, and would hide every later backup.
      if (previousTakenAtMs >= newBackup.takenAtMs && previousTakenAtMs <= clock.wallMs()) return;
      await host.systemShard.write([{ key: recordKey, value: JSON.stringify(newBackup) }], term);
      this.storedBackup = newBackup;
    });
  }

  private async read(): Promise<StoredBackup | null> {
    const text = await this.deps.host.systemShard.readLocal(recordKey);
    return text === undefined ? null : (JSON.parse(text) as StoredBackup);
  }

  private runSerially(step: () => Promise<void>): Promise<void> {
    const result = this.pendingWork.then(step);
    this.pendingWork = result.catch(() => {});
    return result;
  }
}
