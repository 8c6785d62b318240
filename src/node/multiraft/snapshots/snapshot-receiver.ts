/**
 * Receives snapshots: it passes the chunks in order to a sink, and the complete snapshot to the Raft core. An empty
 * replica preloads the snapshot into its engine. Any other replica stages it in a file.
 *
 * Invariants:
 * 1. There is one transfer per shard. A newer offer replaces an older one.
 * 2. A replica's state is not touched until the core has accepted the snapshot. An empty replica has none.
 * 3. The steps of all transfers are sequential, and a chunk is acknowledged after its sink has taken it.
 * 4. A snapshot reaches the core only if its checksum shows it complete and it matches the offer. Any other is refused
 *    and sent again.
 */
import {
  type Clock,
  type Demand,
  ForegroundPacer,
  type Logger,
  messageOf,
  RingraftError,
  type ShardId,
} from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import type { SnapshotRequest } from '../../../raft/index.js';
import {
  minSnapshotShare,
  type ReceivedSnapshot,
  type SnapshotFiles,
  type SnapshotPreload,
} from '../../../storage/state-machine/index.js';
import type { DiskSpaceMonitor } from '../disks/disk-space-monitor.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { fileSink, preloadSink, type SnapshotSink } from './snapshot-sinks.js';
import { type SnapshotAnswer, type SnapshotBegin, stepOf } from './snapshot-transfer.js';

type Incoming = {
  readonly subject: string;
  readonly group: Group;
  readonly request: SnapshotRequest;
  readonly arcEnd: number | undefined;
  readonly sink: SnapshotSink;
  /** The sequence number of the last step that the sink has taken. `begin` is 0. */
  staged: number;
  /** The sequence number of the last step that has arrived in order. */
  arrived: number;
};

export type SnapshotReceiverParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly files: SnapshotFiles;
  readonly diskSpace?: Pick<DiskSpaceMonitor, 'isFull'>;
  readonly groups: RaftGroups;
  readonly demand: Demand;
  /** A counter that rises while this node installs snapshots or clears space for them. */
  readonly installSlices: () => number;
  /** Starts a preload, or returns undefined if the replica's snapshot must be staged. */
  readonly preload: (group: Group) => SnapshotPreload | undefined;
  /** Resolves once a snapshot whose range ends at `arcEnd` may be installed. Rejects if it may not. */
  readonly makeSpace: (group: Group, arcEnd: number | undefined) => Promise<void>;
  /** Called when a complete, verified snapshot is staged. The Raft core decides whether to install it. */
  readonly onStaged: (group: Group, request: SnapshotRequest) => void;
};

const noRoom = 'not enough free disk space to receive a Raft snapshot';

type Answer = (answer: SnapshotAnswer) => void;

export class SnapshotReceiver {
  private readonly incoming = new Map<ShardId, Incoming>();
  private readonly staged = new Map<ShardId, ReceivedSnapshot>();
  /** The subjects of the offers that are not answered yet. */
  private readonly offers = new Set<string>();
  /** Serializes the steps of all transfers. */
  private work: Promise<void> = Promise.resolve();
  private readonly pacer: ForegroundPacer;
  private idleSinceMs: number;
  private stopped = false;
  /** The total bytes staged, including abandoned transfers. */
  bytes = 0;

  constructor(private readonly parts: SnapshotReceiverParts) {
    this.pacer = new ForegroundPacer(parts.clock, parts.demand, minSnapshotShare);
    this.idleSinceMs = parts.clock.nowMs();
  }

  stop(): void {
    this.stopped = true;
  }

  /** Returns the shard's staged snapshot, which the caller then owns. */
  take(shardId: ShardId): ReceivedSnapshot | undefined {
    const staged = this.staged.get(shardId);
    this.staged.delete(shardId);
    return staged;
  }

  receive(message: BusMessage, answer: Answer): void {
    const { subject } = message;
    const step = stepOf(message);
    if (step === undefined) {
      this.parts.logger.warn({ subject }, 'dropped a damaged snapshot message: the leader will send it again');
      return;
    }
    const { kind, sequence } = step;
    const work = this.bytes + this.parts.installSlices();
    if (kind === 'poll' || (kind === 'begin' && this.offers.has(subject))) {
      answer({ ack: -1, isBusy: true, work });
      return;
    }
    if (kind === 'begin') this.offers.add(subject);
    const incoming = this.incomingOn(subject);
    if (incoming !== undefined && sequence === incoming.arrived + 1) incoming.arrived = sequence;
    else if (incoming !== undefined && sequence > incoming.staged && sequence <= incoming.arrived) {
      // The step still waits for its turn, as when the engine stalls writes. The sender must not give up.
      answer({ ack: incoming.staged, isBusy: true, work });
      return;
    }
    // The payload is valid during this call only.
    const body = Buffer.from(step.body);
    this.work = this.work.then(async () => {
      if (this.stopped) return;
      this.pacer.noteWait(this.parts.clock.nowMs() - this.idleSinceMs);
      try {
        if (kind === 'begin') await this.begin(subject, JSON.parse(body.toString()) as SnapshotBegin, answer);
        else await this.continue(subject, kind, sequence, body, answer);
      } catch (error) {
        this.parts.logger.warn(
          { subject, error: messageOf(error) },
          'could not store an incoming Raft snapshot: the leader will retry; check the disk if this recurs',
        );
        answer({ error: messageOf(error) });
      }
      if (kind === 'begin') this.offers.delete(subject);
      this.idleSinceMs = this.parts.clock.nowMs();
    });
  }

  private incomingOn(subject: string): Incoming | undefined {
    return [...this.incoming.values()].find((transfer) => transfer.subject === subject);
  }

  private async begin(subject: string, { shardId, request, arcEnd }: SnapshotBegin, answer: Answer): Promise<void> {
    const group = this.parts.groups.get(shardId);
    if (group === undefined || group.isRemoved || request.to !== group.replicaId) {
      answer({ error: `no replica ${request.to} of shard ${shardId} on this node` });
      return;
    }
    if (this.parts.diskSpace?.isFull === true) {
      answer({ error: noRoom });
      return;
    }
    if (group.installing || group.raft.isRestoring) {
      answer({ error: 'another Raft snapshot is being installed' });
      return;
    }
    const current = this.incoming.get(shardId);
    if (current?.subject === subject) {
      answer({ ack: current.staged });
      return;
    }
    await this.parts.makeSpace(group, arcEnd);
    this.incoming.delete(shardId);
    await current?.sink.abandon();
    const earlier = this.take(shardId);
    if (typeof earlier === 'string') await this.parts.files.remove(earlier);
    const preload = this.parts.preload(group);
    const sink = preload === undefined ? await fileSink(this.parts.files, shardId) : preloadSink(preload);
    this.incoming.set(shardId, { subject, group, request, arcEnd, sink, staged: 0, arrived: 0 });
    answer({ ack: 0 });
  }

  private async continue(subject: string, kind: string, sequence: number, body: Buffer, answer: Answer): Promise<void> {
    const incoming = this.incomingOn(subject);
    if (incoming === undefined) {
      answer({ error: 'the receiving node does not know this snapshot transfer' });
      return;
    }
    // For a duplicate step, or one whose predecessor was lost, the last staged step is acknowledged again.
    if (sequence !== incoming.staged + 1) {
      answer({ ack: incoming.staged });
      return;
    }
    try {
      if (kind === 'chunk') await this.add(incoming, body);
      else if (kind === 'end') await this.end(incoming);
    } catch (error) {
      // The sink may have taken a part of the step, so the transfer cannot continue.
      this.incoming.delete(incoming.group.shardId);
      await incoming.sink.abandon();
      throw error;
    }
    incoming.staged = sequence;
    answer({ ack: sequence });
  }

  private async add({ sink }: Incoming, chunk: Buffer): Promise<void> {
    if (this.parts.diskSpace?.isFull === true) throw new RingraftError('DISK_FULL', noRoom);
    await sink.add(chunk, this.pacer);
    this.bytes += chunk.length;
  }

  private async end({ group, request, arcEnd, sink }: Incoming): Promise<void> {
    sink.verify(request.snapshot);
    // The range is checked again, because other local replicas may have been created or removed meanwhile.
    await this.parts.makeSpace(group, arcEnd);
    const received = await sink.finish();
    // A preload may have been aborted during those waits. Nothing aborts it once the core has accepted the snapshot.
    sink.verify(request.snapshot);
    this.incoming.delete(group.shardId);
    this.staged.set(group.shardId, received);
    this.parts.onStaged(group, request);
    if (typeof received === 'string' || (group.raft.isRestoring && !group.isRemoved)) return;
    this.staged.delete(group.shardId);
    received.abort();
  }
}
