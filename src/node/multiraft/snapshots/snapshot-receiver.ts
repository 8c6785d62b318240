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
  BackgroundPacer,
  type ForegroundCounter,
  fileErrorAdvice,
  messageOf,
  type Pacer,
  RingraftError,
  type ShardId,
} from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import type { SnapshotMetadata, SnapshotRequest } from '../../../raft/index.js';
import {
  type ReceivedSnapshot,
  type SnapshotFiles,
  SnapshotParser,
  type SnapshotPreload,
} from '../../../storage/state-machine/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { parseTransferStep, type SnapshotBegin, type SnapshotResponse } from './snapshot-transfer.js';

type IncomingTransfer = {
  readonly subject: string;
  readonly group: RaftGroup;
  readonly request: SnapshotRequest;
  readonly arcEnd: number | undefined;
  readonly sink: SnapshotSink;
  /** The sequence number of the last step that the sink has taken. `handleOffer` is 0. */
  stagedSequence: number;
  /** The sequence number of the last step that has arrived in order. */
  arrivedSequence: number;
};

export type SnapshotReceiverDeps = HostContext & {
  readonly files: SnapshotFiles;
  readonly foregroundActivity: ForegroundCounter;
  /** Starts a preload, or returns undefined if the replica's snapshot must be staged. */
  readonly startPreload: (group: RaftGroup) => SnapshotPreload | undefined;
  /** Resolves once a snapshot whose range ends at `arcEnd` may be installed. Rejects if it may not. */
  readonly prepareRange: (group: RaftGroup, arcEnd: number | undefined) => Promise<void>;
  /** Called when a complete, verified snapshot is staged. The Raft core decides whether to install it. */
  readonly onStaged: (group: RaftGroup, request: SnapshotRequest) => void;
};

const noSpaceMessage = 'not enough free disk space to receive a Raft snapshot';

type RespondToSender = (response: SnapshotResponse) => void;

export class SnapshotReceiver {
  private readonly incomingTransfers = new Map<ShardId, IncomingTransfer>();
  private readonly stagedSnapshots = new Map<ShardId, ReceivedSnapshot>();
  /** The subjects of the offers that are not answered yet. */
  private readonly pendingOffers = new Set<string>();
  /** Serializes the steps of all transfers. */
  private stepQueue: Promise<void> = Promise.resolve();
  private readonly pacer: BackgroundPacer;
  private idleSinceMs: number;
  private isStopped = false;
  /** The total bytes staged, including abandoned transfers. */
  stagedBytes = 0;

  constructor(private readonly deps: SnapshotReceiverDeps) {
    this.pacer = new BackgroundPacer(deps.clock, 'snapshot', deps.foregroundActivity, deps.store.coreGate);
    this.idleSinceMs = deps.clock.nowMs();
  }

  stop(): void {
    this.isStopped = true;
    // Node.js ends the process if an open file is garbage-collected, as it would be after a restart within the process.
    void this.stepQueue.then(() =>
      Promise.allSettled(this.incomingTransfers.values().map(({ sink }) => sink.abandon())),
    );
  }

  /** Returns the shard's staged snapshot, which the caller then owns. */
  takeStaged(shardId: ShardId): ReceivedSnapshot | undefined {
    const stagedSnapshot = this.stagedSnapshots.get(shardId);
    this.stagedSnapshots.delete(shardId);
    return stagedSnapshot;
  }

  receive(message: BusMessage, respond: RespondToSender): void {
    const { subject } = message;
    const step = parseTransferStep(message);
    if (step === undefined) {
      this.deps.logger.warn({ subject }, 'dropped a damaged snapshot message: the leader will send it again');
      return;
    }
    const { kind, sequence } = step;
    // The work slices rise while this node installs snapshots or clears space for them.
    const progressCounter = this.stagedBytes + this.deps.store.stateReplacer.completedWorkSlices;
    if (kind === 'poll' || (kind === 'begin' && this.pendingOffers.has(subject))) {
      respond({ ack: -1, isBusy: true, work: progressCounter });
      return;
    }
    if (kind === 'begin') this.pendingOffers.add(subject);
    const transfer = this.findTransfer(subject);
    if (transfer !== undefined && sequence === transfer.arrivedSequence + 1) transfer.arrivedSequence = sequence;
    else if (transfer !== undefined && sequence > transfer.stagedSequence && sequence <= transfer.arrivedSequence) {
      // The step still waits for its turn, as when the engine stalls writes. The sender must not give up.
      respond({ ack: transfer.stagedSequence, isBusy: true, work: progressCounter });
      return;
    }
    // The payload is valid during this call only.
    const body = Buffer.from(step.body);
    this.stepQueue = this.stepQueue.then(async () => {
      if (this.isStopped) return;
      this.pacer.recordWait(this.deps.clock.nowMs() - this.idleSinceMs);
      try {
        if (kind === 'begin') await this.handleOffer(subject, JSON.parse(body.toString()) as SnapshotBegin, respond);
        else await this.handleStep(subject, kind, sequence, body, respond);
      } catch (error) {
        this.deps.logger.warn(
          { subject, error: messageOf(error) },
          `could not store an incoming Raft snapshot: the leader will retry; ${fileErrorAdvice(error, 'check the disk if this recurs')}`,
        );
        respond({ error: messageOf(error) });
      }
      if (kind === 'begin') this.pendingOffers.delete(subject);
      this.idleSinceMs = this.deps.clock.nowMs();
    });
  }

  private findTransfer(subject: string): IncomingTransfer | undefined {
    return [...this.incomingTransfers.values()].find((transfer) => transfer.subject === subject);
  }

  private async handleOffer(
    subject: string,
    { shardId, request, arcEnd }: SnapshotBegin,
    respond: RespondToSender,
  ): Promise<void> {
    const group = this.deps.groups.get(shardId);
    if (group === undefined || group.isRemoved || request.to !== group.replicaId) {
      respond({ error: `no replica ${request.to} of shard ${shardId} on this node` });
      return;
    }
    if (this.deps.diskSpace?.isFull === true) {
      respond({ error: noSpaceMessage });
      return;
    }
    if (group.isInstallingSnapshot || group.raft.isInstallingSnapshot) {
      respond({ error: 'another Raft snapshot is being installed' });
      return;
    }
    const currentTransfer = this.incomingTransfers.get(shardId);
    if (currentTransfer?.subject === subject) {
      respond({ ack: currentTransfer.stagedSequence });
      return;
    }
    await this.deps.prepareRange(group, arcEnd);
    this.incomingTransfers.delete(shardId);
    await currentTransfer?.sink.abandon();
    const previousSnapshot = this.takeStaged(shardId);
    if (typeof previousSnapshot === 'string') await this.deps.files.remove(previousSnapshot);
    const preload = this.deps.startPreload(group);
    const sink = preload === undefined ? await fileSink(this.deps.files, shardId) : preloadSink(preload);
    this.incomingTransfers.set(shardId, {
      subject,
      group,
      request,
      arcEnd,
      sink,
      stagedSequence: 0,
      arrivedSequence: 0,
    });
    respond({ ack: 0 });
  }

  private async handleStep(
    subject: string,
    kind: string,
    sequence: number,
    body: Buffer,
    respond: RespondToSender,
  ): Promise<void> {
    const transfer = this.findTransfer(subject);
    if (transfer === undefined) {
      respond({ error: 'the receiving node does not know this snapshot transfer' });
      return;
    }
    // For a duplicate step, or one whose predecessor was lost, the last staged step is acknowledged again.
    if (sequence !== transfer.stagedSequence + 1) {
      respond({ ack: transfer.stagedSequence });
      return;
    }
    try {
      if (kind === 'chunk') await this.stageChunk(transfer, body);
      else if (kind === 'end') await this.completeTransfer(transfer);
    } catch (error) {
      // The sink may have taken a part of the step, so the transfer cannot continue.
      this.incomingTransfers.delete(transfer.group.shardId);
      await transfer.sink.abandon();
      throw error;
    }
    transfer.stagedSequence = sequence;
    respond({ ack: sequence });
  }

  private async stageChunk({ sink }: IncomingTransfer, chunk: Buffer): Promise<void> {
    if (this.deps.diskSpace?.isFull === true) throw new RingraftError('DISK_FULL', noSpaceMessage);
    await sink.add(chunk, this.pacer);
    this.stagedBytes += chunk.length;
  }

  private async completeTransfer({ group, request, arcEnd, sink }: IncomingTransfer): Promise<void> {
    sink.verify(request.snapshot);
    // The range is checked again, because other local replicas may have been created or removed meanwhile.
    await this.deps.prepareRange(group, arcEnd);
    const receivedSnapshot = await sink.finish();
    // A preload may have been aborted during those waits. Nothing aborts it once the core has accepted the snapshot.
    sink.verify(request.snapshot);
    this.incomingTransfers.delete(group.shardId);
    this.stagedSnapshots.set(group.shardId, receivedSnapshot);
    this.deps.onStaged(group, request);
    if (typeof receivedSnapshot === 'string' || (group.raft.isInstallingSnapshot && !group.isRemoved)) return;
    this.stagedSnapshots.delete(group.shardId);
    receivedSnapshot.abort();
  }
}

/**
 * The two places where an arriving snapshot can go: a staging file, or the engine of an empty replica. After a failure
 * of `add` or `finish`, only `abandon` may be called.
 */
type SnapshotSink = {
  add(bytes: Buffer, pacer: Pacer): Promise<void>;
  /** Throws unless the expected snapshot is complete and can be installed. */
  verify(expected: SnapshotMetadata): void;
  /** Prepares a verified snapshot for its installation. */
  finish(): Promise<ReceivedSnapshot>;
  abandon(): Promise<void>;
};

async function fileSink(files: SnapshotFiles, shardId: ShardId): Promise<SnapshotSink> {
  const file = await files.create(shardId);
  const parser = new SnapshotParser();
  return {
    async add(bytes, pacer) {
      parser.add(bytes);
      await file.append(bytes);
      await pacer.pace();
    },
    verify: (expected) => parser.end(shardId, expected),
    finish: async () => (await file.finish()).path,
    abandon: () => file.abandon(),
  };
}

const preloadSink = (preload: SnapshotPreload): SnapshotSink => ({
  add: (bytes, pacer) => preload.add(bytes, pacer),
  verify: (expected) => preload.verify(expected),
  finish: async () => preload,
  abandon: async () => preload.abort(),
});
