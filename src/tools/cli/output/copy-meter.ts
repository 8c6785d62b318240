/**
 * Measures the snapshots that are copied while a command waits for replica moves: bytes, rate and time left.
 *
 * The bytes come from the nodes' counters. The size of a replica is estimated from the snapshots
 * so far, and the nodes also report how far a running one is. A node that does not respond is left out of that sample.
 */
import { formatAge, formatBytes } from '../../../base/text/index.js';
import type { WithAdmin } from '../../../protocol/calls/index.js';
import type { ClusterView, NodeStatus } from '../../../protocol/wire/index.js';
import { remainingMoveCount } from '../../../router/admin-tasks/index.js';
import { minCopiedFraction } from '../../health/index.js';
import type { Context } from '../frame/context.js';
import { statusesOfLiveNodes } from './move-snapshots.js';

export const sampleEveryMs = 1000;
/** A large cluster is sampled less often. */
export const sampleMsPerNode = 100;
/** Without a terminal, every new note is a line of output. */
const progressLineIntervalMs = 5000;
/** The rate is the average over about this time. */
const rateWindowMs = 20_000;

/** What was copied during the whole wait. */
export type CopyTotals = { readonly bytes: number; readonly bytesPerSecond: number; readonly seconds: number };

type CopySample = { readonly atMs: number; readonly bytes: number };
type NodeSnapshotCounts = { readonly startedAtMs: number; readonly bytes: number; readonly snapshots: number };

const rateBetween = (first: CopySample, lastSample: CopySample): number =>
  Math.round((1000 * (lastSample.bytes - first.bytes)) / Math.max(1, lastSample.atMs - first.atMs));

const remainingReplicaCopies = ({ moves, waitingMoves }: ClusterView): number =>
  waitingMoves +
  moves.reduce((sum, { phase, to }) => sum + (phase === 'waiting' || phase === 'copying' ? to.length : 0), 0);

export class CopyMeter {
  /** The text for a progress indicator. Empty until bytes were copied, and with `-o json`. */
  progressText = '';
  private readonly countsByNode = new Map<string, NodeSnapshotCounts>();
  private readonly firstSample: CopySample;
  private recentSamples: CopySample[];
  private bytes = 0;
  private snapshotCount = 0;
  private lastSampledMs = Number.NEGATIVE_INFINITY;
  private lastShownMs = Number.NEGATIVE_INFINITY;
  private movesAtLastSample = 0;

  /** Everything that `newNode` has received counts, also from before the first sample. */
  constructor(
    private readonly context: Pick<Context, 'clock' | 'io' | 'wantsJson' | 'remark'>,
    private readonly client: WithAdmin<'nodeStatus'>,
    newNode?: string,
  ) {
    this.firstSample = { atMs: context.clock.nowMs(), bytes: 0 };
    this.recentSamples = [this.firstSample];
    if (newNode !== undefined) this.countsByNode.set(newNode, { startedAtMs: 0, bytes: 0, snapshots: 0 });
  }

  /** Call on every poll, with `isLast` on the final one. */
  async sample(view: ClusterView, isLast = false): Promise<void> {
    const nowMs = this.context.clock.nowMs();
    // The line that reports a finished move must not repeat old figures.
    const hasMoveFinished = remainingMoveCount(view) < this.movesAtLastSample && !this.context.wantsJson;
    const sampleIntervalMs = Math.max(hasMoveFinished ? 0 : sampleEveryMs, sampleMsPerNode * view.nodes.length);
    if (!isLast && nowMs - this.lastSampledMs < sampleIntervalMs) return;
    this.lastSampledMs = nowMs;
    this.movesAtLastSample = remainingMoveCount(view);
    if (hasMoveFinished) this.lastShownMs = Number.NEGATIVE_INFINITY;
    const statuses = await statusesOfLiveNodes(this.client, view);
    for (const status of statuses) this.recordStatus(status);
    const currentSample = { atMs: this.context.clock.nowMs(), bytes: this.bytes };
    const [oldestSample = currentSample] = this.recentSamples;
    this.recentSamples = [
      ...this.recentSamples.filter(({ atMs }) => currentSample.atMs - atMs < rateWindowMs),
      currentSample,
    ];
    if (this.bytes === 0) return;
    if (isLast) this.progressText = '';
    else this.showProgress(rateBetween(oldestSample, currentSample), this.estimateBytesLeft(view, statuses));
  }

  /** The field for the command's JSON result. It is absent if no snapshot was copied. */
  get jsonFields(): { readonly copied?: CopyTotals } {
    const lastSample = this.recentSamples.at(-1) ?? this.firstSample;
    if (lastSample.bytes === 0) return {};
    const seconds = Math.round((lastSample.atMs - this.firstSample.atMs) / 100) / 10;
    return { copied: { bytes: lastSample.bytes, bytesPerSecond: rateBetween(this.firstSample, lastSample), seconds } };
  }

  /** Writes the totals to standard error, unless they are part of a JSON result. */
  printTotals(): void {
    const { copied } = this.jsonFields;
    if (copied === undefined) return;
    const { bytes, seconds, bytesPerSecond } = copied;
    const rateText = `${formatBytes(bytesPerSecond)}/s`;
    this.context.remark(`copied ${formatBytes(bytes)} in ${formatAge(1000 * seconds)}, ${rateText}\n`);
  }

  private recordStatus({ nodeId, startedAtMs, counters }: NodeStatus): void {
    const { snapshotBytesReceived: bytes = 0, snapshotsInstalled: snapshotCount = 0 } = counters;
    const previous = this.countsByNode.get(nodeId);
    this.countsByNode.set(nodeId, { startedAtMs, bytes, snapshots: snapshotCount });
    if (previous === undefined) return;
    // A restart resets the counters.
    const isSameRun = previous.startedAtMs === startedAtMs;
    this.bytes += bytes - (isSameRun ? previous.bytes : 0);
    this.snapshotCount += snapshotCount - (isSameRun ? previous.snapshots : 0);
  }

  private estimateBytesLeft(view: ClusterView, statuses: readonly NodeStatus[]): number | undefined {
    const runningSnapshots = statuses.flatMap(({ sendingSnapshots = [] }) => sendingSnapshots);
    const copiedFraction = runningSnapshots.reduce((sum, { part = 0 }) => sum + part, 0);
    if (this.snapshotCount + copiedFraction < minCopiedFraction) return undefined;
    return Math.round(
      (this.bytes / (this.snapshotCount + copiedFraction)) * Math.max(0, remainingReplicaCopies(view) - copiedFraction),
    );
  }

  private showProgress(bytesPerSecond: number, bytesLeft: number | undefined): void {
    const { io, wantsJson: isJson } = this.context;
    if ((isJson || io.err.isTTY !== true) && this.lastSampledMs - this.lastShownMs < progressLineIntervalMs) return;
    this.lastShownMs = this.lastSampledMs;
    const { bytes } = this;
    const secondsLeft = bytesLeft === undefined || bytesPerSecond === 0 ? null : Math.ceil(bytesLeft / bytesPerSecond);
    if (isJson) {
      io.err.write(`${JSON.stringify({ bytes, bytesPerSecond, bytesLeft: bytesLeft ?? null, secondsLeft })}\n`);
      return;
    }
    const etaText = secondsLeft === null || secondsLeft === 0 ? '' : `, about ${formatAge(1000 * secondsLeft)} left`;
    this.progressText = `${formatBytes(bytes)} copied, ${formatBytes(bytesPerSecond)}/s${etaText}`;
  }
}
