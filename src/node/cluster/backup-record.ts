/**
 * The last successful backup, stored as one record of the system shard. It is not part of the cluster map, so writing
 * it creates no new epoch. Every node with a replica of the system shard reports its local value, even without a
 * quorum.
 */
import { type Clock, type Logger, levelFor, messageOf, RingraftError, supports } from '../../base/index.js';
import { type FinishedBackup, type LastBackup, levelOf, type NodeStatus } from '../../protocol/wire/index.js';
import type { Host } from '../multiraft/index.js';

const recordKey = 'backup';

type Recorded = Omit<LastBackup, 'ageMs'>;

export type BackupRecordParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly host: Pick<Host, 'system' | 'maps'>;
};

export class BackupRecord {
  /** Null if there is no record, and undefined if this node does not know. */
  private known: Recorded | null | undefined;
  private readIndex: number | undefined;
  /** Serializes reads and writes, so that an older value never replaces a newer one. */
  private work: Promise<unknown> = Promise.resolve();
  private isFollowing = false;

  constructor(private readonly parts: BackupRecordParts) {}

  get status(): Pick<NodeStatus, 'lastBackup'> {
    const known = this.known;
    if (known === undefined) return {};
    return { lastBackup: known && { ...known, ageMs: Math.max(0, this.parts.clock.wallMs() - known.takenAtMs) } };
  }

  private get isSupported(): boolean {
    return supports(levelOf(this.parts.host.maps.current), 'lastBackup');
  }

  /** Reads the local replica if it has applied entries since the last read. Never rejects. */
  async follow(): Promise<void> {
    const { appliedIndex } = this.parts.host.system;
    if (this.isFollowing || appliedIndex === this.readIndex || !this.isSupported) return;
    this.isFollowing = true;
    this.readIndex = appliedIndex;
    try {
      await this.inTurn(async () => {
        this.known = appliedIndex === undefined ? undefined : await this.read();
      });
    } catch (error) {
      // The replica is damaged or closing. Other nodes report the record.
      this.parts.logger.info({ error: messageOf(error) }, 'could not read the record of the last backup');
    } finally {
      this.isFollowing = false;
    }
  }

  /** Called by the manager of `term`. A backup that is older than the recorded one changes nothing. */
  async record({ kind, location, ageMs }: FinishedBackup, term: number): Promise<void> {
    const { clock, host } = this.parts;
    if (!this.isSupported) {
      throw new RingraftError(
        'CONFIG',
        `recording a backup requires feature level ${levelFor('lastBackup')}: finish upgrading the nodes`,
      );
    }
    const recorded: Recorded = { kind, location, takenAtMs: Math.max(1, clock.wallMs() - ageMs) };
    await this.inTurn(async () => {
      await host.system.confirm(term);
      const formerMs = (await this.read())?.takenAtMs ?? 0;
      // A time in the future came from a wrong clock, and would hide every later backup.
      if (formerMs >= recorded.takenAtMs && formerMs <= clock.wallMs()) return;
      await host.system.write([{ key: recordKey, value: JSON.stringify(recorded) }], term);
      this.known = recorded;
    });
  }

  private async read(): Promise<Recorded | null> {
    const text = await this.parts.host.system.readLocal(recordKey);
    return text === undefined ? null : (JSON.parse(text) as Recorded);
  }

  private inTurn(step: () => Promise<void>): Promise<void> {
    const done = this.work.then(step);
    this.work = done.catch(() => {});
    return done;
  }
}
