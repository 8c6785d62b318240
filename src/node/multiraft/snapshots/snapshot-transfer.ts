/**
 * Sends one snapshot as a sliding window of chunks over a lossy connection (go-back-N), within the node's snapshot
 * bandwidth limit.
 *
 * Wire format: messages go to the transfer's subject with the headers `Snap-Kind` (begin, chunk, end), `Snap-Seq` and
 * `Snap-Crc`. The checksum is the CRC-32 of body, kind and sequence number, and a damaged message counts as lost. The
 * body of `begin` is JSON, and that of a chunk is raw bytes. `begin` has number 0, chunks count from 1, and `end` has
 * the last chunk's number plus one.
 *
 * Responses have kind `response` and number 0. They go to the reply subject as JSON: `{"ack": seq}` (everything up to it
 * is staged) or `{"error": "..."}`. An acknowledgement with `"isBusy": true` answers a repeated step that the receiver
 * has and is still working on. Its `work` is a number that changes while the receiver advances. A message of kind
 * `poll` and number 0 asks for just that.
 */
import { crc32 } from 'node:zlib';
import {
  type BackgroundPacer,
  type Clock,
  emptyBytes,
  RingraftError,
  type ShardId,
  type Timer,
  type TokenBucket,
} from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import type { SnapshotRequest } from '../../../raft/index.js';

export type SnapshotBegin = {
  readonly shardId: ShardId;
  readonly request: SnapshotRequest;
  /** The exclusive end of the snapshot's ring range. Absent if the shard was never split. */
  readonly arcEnd?: number;
};
export type SnapshotResponse =
  { readonly ack: number; readonly isBusy?: true; readonly work?: number } | { readonly error: string };
const snapshotKindHeader = 'Snap-Kind';
const snapshotSequenceHeader = 'Snap-Seq';
const snapshotChecksumHeader = 'Snap-Crc';

type TransferStep = { readonly kind: string; readonly sequence: number; readonly body: Buffer };

const checksum = ({ kind, sequence, body }: TransferStep): string =>
  crc32(`${kind} ${sequence}`, crc32(body)).toString(16);

export const stepHeaders = (step: TransferStep): Readonly<Record<string, string>> => ({
  [snapshotKindHeader]: step.kind,
  [snapshotSequenceHeader]: String(step.sequence),
  [snapshotChecksumHeader]: checksum(step),
});

/** Returns undefined if the checksum does not match. The body shares the message's buffer. */
export function parseTransferStep({ headers, payload }: BusMessage): TransferStep | undefined {
  const kind = headers?.[snapshotKindHeader] ?? '';
  const step = { kind, sequence: Number(headers?.[snapshotSequenceHeader]), body: payload };
  return headers?.[snapshotChecksumHeader] === checksum(step) ? step : undefined;
}

/** Returns undefined unless the message is an intact response. */
export function responseOf(message: BusMessage): SnapshotResponse | undefined {
  const step = parseTransferStep(message);
  return step && (JSON.parse(step.body.toString()) as SnapshotResponse);
}

/** A chunk is small enough not to block the event loop noticeably on either side. */
const chunkBytes = 64 * 1024;
const windowChunks = 8;
const retryMs = 1000;
const maxSilentRetries = 8;
/** How long a receiver that is alive may make no progress at all. */
export const maxStallMs = 300_000;

export class SnapshotTransfer {
  private readonly inbox: string;
  private readonly subscription: BusSubscription;
  private unacknowledgedSteps: TransferStep[] = [];
  private failure: RingraftError | undefined;
  private wake: () => void = () => {};
  private timer: Timer | undefined;
  /** The retransmissions since the last progress, and since the receiver last said that it is busy. */
  private retries = 0;
  private silentRetries = 0;
  /** The last step that the receiver has reported to be waiting for its disk, and its `work` at that time. */
  private busySequence = Number.NEGATIVE_INFINITY;
  private receiverProgressCounter: number | undefined;
  /** Whether `end` was sent. The receiver may then install the snapshot even though the transfer fails. */
  isEndSent = false;
  /** The bytes of the snapshot that were read so far. */
  bytes = 0;

  constructor(
    private readonly deps: {
      readonly bus: Bus;
      readonly clock: Clock;
      readonly subject: string;
      /** Checked before each step. Returns false once the transfer is no longer needed. */
      readonly isStillNeeded: () => boolean;
      readonly onProgress: () => void;
      /** The rate limiter that each chunk waits for. */
      readonly bandwidthLimiter: TokenBucket;
      /** Called with the size of every message sent, including retransmissions. */
      readonly onBytesSent: (bytes: number) => void;
    },
  ) {
    this.inbox = deps.bus.newInbox();
    this.subscription = deps.bus.subscribe('snapshot', this.inbox, (message) => this.receive(message));
  }

  close(): void {
    this.timer?.cancel();
    this.subscription.unsubscribe();
  }

  /** Resolves once the receiver has accepted the snapshot. */
  async offer(begin: SnapshotBegin): Promise<void> {
    this.sendStep('begin', 0, Buffer.from(JSON.stringify(begin)));
    await this.waitForAcks(0);
  }

  /** Sends the accepted snapshot. Resolves with its size once the receiver has staged and verified all of it. */
  async stream(nextChunk: (maxBytes: number) => Promise<Buffer | undefined>, pacer: BackgroundPacer): Promise<number> {
    let sequence = 0;
    const { clock, bandwidthLimiter } = this.deps;
    for (;;) {
      const maxBytes = Math.min(chunkBytes, Math.floor(this.deps.bus.maxPayloadBytes / 2));
      const sourceChunk = await nextChunk(maxBytes);
      if (sourceChunk === undefined) break;
      this.bytes += sourceChunk.length;
      // A single record may exceed a chunk. The stored responses to a shard's clients can take many megabytes.
      for (let offset = 0; offset < sourceChunk.length; offset += maxBytes) {
        const chunk = sourceChunk.subarray(offset, offset + maxBytes);
        const waitStartMs = clock.nowMs();
        await bandwidthLimiter.acquire(chunk.length);
        await this.waitForAcks(windowChunks - 1);
        pacer.recordWait(clock.nowMs() - waitStartMs);
        this.sendStep('chunk', ++sequence, chunk);
        // The pause comes before the next read, which would otherwise compete with the receiver on a shared machine.
        await pacer.pace();
      }
    }
    await this.waitForAcks(0);
    this.isEndSent = true;
    this.sendStep('end', ++sequence, emptyBytes);
    await this.waitForAcks(0);
    return this.bytes;
  }

  private sendStep(kind: string, sequence: number, body: Buffer): void {
    const message = { kind, sequence, body };
    this.unacknowledgedSteps.push(message);
    this.publish(message);
    this.scheduleRetry();
  }

  private publish(step: TransferStep): void {
    // The body is copied, because it may be resent and the bus takes ownership of what it is given.
    const body = Buffer.from(step.body);
    this.deps.bus.publish('snapshot', this.deps.subject, body, { replyTo: this.inbox, headers: stepHeaders(step) });
    this.deps.onBytesSent(body.length);
  }

  private scheduleRetry(): void {
    this.timer?.cancel();
    if (this.unacknowledgedSteps.length === 0) return;
    this.timer = this.deps.clock.after(retryMs, () => this.retry());
  }

  private retry(): void {
    const { bandwidthLimiter } = this.deps;
    // The stream checks whether it is still wanted.
    this.wake();
    if (++this.silentRetries >= maxSilentRetries) {
      this.fail(new RingraftError('TIMEOUT', 'the node that receives the Raft snapshot is not responding'));
    } else if (++this.retries * retryMs >= maxStallMs) {
      this.fail(
        new RingraftError(
          'TIMEOUT',
          `the node that receives the Raft snapshot has made no progress for ${maxStallMs / 1000} s`,
        ),
      );
    } else {
      for (const step of this.stepsToResend()) {
        bandwidthLimiter.charge(step.body.length);
        this.publish(step);
      }
      this.scheduleRetry();
    }
  }

  /** Resending the whole window to a receiver that is only slow would use up the bandwidth of all transfers. */
  private stepsToResend(): readonly TransferStep[] {
    const [oldestStep] = this.unacknowledgedSteps;
    if (oldestStep?.kind !== 'chunk') return this.unacknowledgedSteps;
    // The receiver ignores the body of a chunk that it already has.
    if (oldestStep.sequence <= this.busySequence) return [{ ...oldestStep, body: emptyBytes }];
    const wasJustBusy = oldestStep.sequence === this.busySequence + 1;
    return wasJustBusy ? [oldestStep] : this.unacknowledgedSteps;
  }

  private receive(message: BusMessage): void {
    if (message.noResponders) {
      this.fail(new RingraftError('UNREACHABLE', 'the node that should receive the Raft snapshot is not connected'));
      return;
    }
    const response = responseOf(message);
    if (response === undefined) return;
    if ('error' in response) {
      this.fail(new RingraftError('CONFLICT', response.error));
      return;
    }
    if (response.isBusy === true) this.onReceiverBusy(response.ack + 1, response.work);
    const previousCount = this.unacknowledgedSteps.length;
    this.unacknowledgedSteps = this.unacknowledgedSteps.filter(({ sequence }) => sequence > response.ack);
    if (this.unacknowledgedSteps.length === previousCount) return;
    // An accepted offer is no progress yet, because the receiver may refuse every first chunk.
    if (response.ack > 0) this.deps.onProgress();
    this.retries = 0;
    this.silentRetries = 0;
    this.scheduleRetry();
    this.wake();
  }

  private onReceiverBusy(sequence: number, receiverProgressCounter: number | undefined): void {
    this.silentRetries = 0;
    this.busySequence = Math.max(this.busySequence, sequence);
    if (receiverProgressCounter === this.receiverProgressCounter) return;
    this.receiverProgressCounter = receiverProgressCounter;
    this.retries = 0;
    this.deps.onProgress();
  }

  private fail(error: RingraftError): void {
    this.failure ??= error;
    this.wake();
  }

  private async waitForAcks(maxUnacknowledged: number): Promise<void> {
    for (;;) {
      if (!this.deps.isStillNeeded())
        this.failure ??= new RingraftError('NOT_LEADER', 'leadership was lost, or the replica has left the shard');
      if (this.failure !== undefined) throw this.failure;
      if (this.unacknowledgedSteps.length <= maxUnacknowledged) return;
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
    }
  }
}
