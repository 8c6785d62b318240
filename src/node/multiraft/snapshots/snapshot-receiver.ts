/**
 * Receives snapshots: it stages the chunks in order and passes the complete snapshot to the Raft core.
 *
 * Invariants:
 * 1. There is one transfer per shard. A newer offer replaces an older one.
 * 2. Staging does not touch the live state.
 * 3. The writes of a transfer are sequential, and a chunk is acknowledged after it is written.
 * 4. A snapshot reaches the core only if its checksum shows it complete and it matches the offer. Any other is refused
 *    and sent again.
 */
import { type Clock, type Logger, messageOf, type ShardId } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import type { SnapshotRequest } from '../../../raft/index.js';
import {
  SnapshotCheck,
  type SnapshotFiles,
  type StagedSnapshot,
  type StagingFile,
} from '../../../storage/state-machine/index.js';
import type { DiskSpaceMonitor } from '../disks/disk-space-monitor.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { type SnapshotAnswer, type SnapshotBegin, stepOf } from './snapshot-transfer.js';

type Incoming = {
  readonly subject: string;
  readonly group: Group;
  readonly request: SnapshotRequest;
  readonly arcEnd: number | undefined;
  readonly file: StagingFile;
  readonly check: SnapshotCheck;
  /** The sequence number of the last staged step. `begin` is 0. */
  staged: number;
};

export type SnapshotReceiverParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly files: SnapshotFiles;
  readonly diskSpace?: Pick<DiskSpaceMonitor, 'isFull'>;
  readonly groups: RaftGroups;
  /** Resolves once a snapshot whose range ends at `arcEnd` may be installed. Rejects if it may not. */
  readonly makeSpace: (group: Group, arcEnd: number | undefined) => Promise<void>;
  /** Called when a complete, verified snapshot is staged. The Raft core decides whether to install it. */
  readonly onStaged: (group: Group, request: SnapshotRequest) => void;
};

type Answer = (answer: SnapshotAnswer) => void;

export class SnapshotReceiver {
  private readonly incoming = new Map<ShardId, Incoming>();
  private readonly staged = new Map<ShardId, StagedSnapshot>();
  /** Serializes the steps of all transfers. */
  private work: Promise<void> = Promise.resolve();
  private stopped = false;
  /** The total bytes staged, including abandoned transfers. */
  bytes = 0;

  constructor(private readonly parts: SnapshotReceiverParts) {}

  stop(): void {
    this.stopped = true;
  }

  /** Returns the shard's staged snapshot, which the caller then owns. */
  take(shardId: ShardId): StagedSnapshot | undefined {
    const staged = this.staged.get(shardId);
    this.staged.delete(shardId);
    return staged;
  }

  receive(message: BusMessage, answer: Answer): void {
    const { subject } = message;
    const step = stepOf(message);
    if (step === undefined) {
      this.parts.logger.warn({ subject }, 'dropped a damaged snapshot message');
      return;
    }
    const { kind, sequence } = step;
    // The payload is valid during this call only.
    const body = Buffer.from(step.body);
    this.work = this.work.then(async () => {
      if (this.stopped) return;
      try {
        if (kind === 'begin') await this.begin(subject, JSON.parse(body.toString()) as SnapshotBegin, answer);
        else await this.continue(subject, kind, sequence, body, answer);
      } catch (error) {
        this.parts.logger.warn({ subject, error: messageOf(error) }, 'a snapshot could not be staged');
        answer({ error: messageOf(error) });
      }
    });
  }

  private async begin(subject: string, { shardId, request, arcEnd }: SnapshotBegin, answer: Answer): Promise<void> {
    const group = this.parts.groups.get(shardId);
    if (group === undefined || group.isRemoved || request.to !== group.replicaId) {
      answer({ error: `no replica ${request.to} of shard ${shardId} on this node` });
      return;
    }
    if (this.parts.diskSpace?.isFull === true) {
      answer({ error: 'the disk has no room for a snapshot' });
      return;
    }
    if (group.installing) {
      answer({ error: 'a snapshot is being installed' });
      return;
    }
    const current = this.incoming.get(shardId);
    if (current?.subject === subject) {
      answer({ ack: current.staged });
      return;
    }
    await this.parts.makeSpace(group, arcEnd);
    if (current !== undefined) await current.file.abandon();
    const earlier = this.take(shardId);
    if (earlier !== undefined) await this.parts.files.remove(earlier.path);
    const file = await this.parts.files.create(shardId);
    this.incoming.set(shardId, { subject, group, request, arcEnd, file, check: new SnapshotCheck(), staged: 0 });
    answer({ ack: 0 });
  }

  private async continue(subject: string, kind: string, sequence: number, body: Buffer, answer: Answer): Promise<void> {
    const incoming = [...this.incoming.values()].find((transfer) => transfer.subject === subject);
    if (incoming === undefined) {
      answer({ error: 'this transfer is not known here' });
      return;
    }
    // For a duplicate step, or one whose predecessor was lost, the last staged step is acknowledged again.
    if (sequence !== incoming.staged + 1) {
      answer({ ack: incoming.staged });
      return;
    }
    if (kind === 'chunk') {
      await this.orGiveUp(incoming, () => incoming.check.add(body));
      // A failed append may have written part of the chunk, so the transfer cannot continue.
      await this.orGiveUp(incoming, () => incoming.file.append(body));
      this.bytes += body.length;
      incoming.staged = sequence;
    } else if (kind === 'end') {
      const { group, request } = incoming;
      await this.orGiveUp(incoming, () => incoming.check.end(group.shardId, request.snapshot));
      // The range is checked again, because other local replicas may have been created or removed meanwhile.
      await this.orGiveUp(incoming, () => this.parts.makeSpace(group, incoming.arcEnd));
      await this.orGiveUp(incoming, async () => {
        this.staged.set(group.shardId, await incoming.file.finish());
      });
      this.incoming.delete(group.shardId);
      incoming.staged = sequence;
      this.parts.onStaged(group, request);
    }
    answer({ ack: incoming.staged });
  }

  private async orGiveUp(incoming: Incoming, step: () => void | Promise<void>): Promise<void> {
    try {
      await step();
    } catch (error) {
      this.incoming.delete(incoming.group.shardId);
      await incoming.file.abandon();
      throw error;
    }
  }
}
