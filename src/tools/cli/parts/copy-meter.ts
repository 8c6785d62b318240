/**
 * Measures the snapshots that are copied while a command waits for replica moves: bytes, rate and time left.
 *
 * The bytes come from counters that nodes of every release have. The size of a replica is estimated from the snapshots
 * so far, and newer nodes also report how far a running one is. A node that does not respond is left out of that sample.
 */
import { formatAge, formatBytes } from '../../../base/text/index.js';
import { movesLeft } from '../../../client/admin/index.js';
import type { RingraftClient } from '../../../client/core/index.js';
import type { ClusterView, NodeStatus } from '../../../protocol/wire/index.js';
import { minCopiedPart } from '../../health/index.js';
import type { Context } from '../frame/context.js';
import { statusesOfLiveNodes } from './move-snapshots.js';

export const sampleEveryMs = 1000;
/** A large cluster is sampled less often. */
export const sampleMsPerNode = 100;
/** Without a terminal, every new note is a line of output. */
const lineEveryMs = 5000;
/** The rate is the average over about this time. */
const rateWindowMs = 20_000;

/** What was copied during the whole wait. */
export type Copied = { readonly bytes: number; readonly bytesPerSecond: number; readonly seconds: number };

type Sample = { readonly atMs: number; readonly bytes: number };
type Counts = { readonly startedAtMs: number; readonly bytes: number; readonly snapshots: number };

const rateBetween = (first: Sample, last: Sample): number =>
  Math.round((1000 * (last.bytes - first.bytes)) / Math.max(1, last.atMs - first.atMs));

const copiesLeft = ({ moves, waitingMoves }: ClusterView): number =>
  waitingMoves +
  moves.reduce((sum, { phase, to }) => sum + (phase === 'waiting' || phase === 'copying' ? to.length : 0), 0);

export class CopyMeter {
  /** The text for a progress indicator. Empty until bytes were copied, and with `-o json`. */
  note = '';
  private readonly counts = new Map<string, Counts>();
  private readonly start: Sample;
  private recent: Sample[];
  private bytes = 0;
  private snapshots = 0;
  private sampledMs = Number.NEGATIVE_INFINITY;
  private shownMs = Number.NEGATIVE_INFINITY;
  private sampledMoves = 0;

  /** Everything that `newNode` has received counts, also from before the first sample. */
  constructor(
    private readonly context: Pick<Context, 'clock' | 'io' | 'args'>,
    private readonly client: Pick<RingraftClient, 'nodeStatus'>,
    newNode?: string,
  ) {
    this.start = { atMs: context.clock.nowMs(), bytes: 0 };
    this.recent = [this.start];
    if (newNode !== undefined) this.counts.set(newNode, { startedAtMs: 0, bytes: 0, snapshots: 0 });
  }

  /** Call on every poll, with `isLast` on the final one. */
  async look(view: ClusterView, isLast = false): Promise<void> {
    const nowMs = this.context.clock.nowMs();
    // The line that reports a finished move must not repeat old figures.
    const hasMoved = movesLeft(view) < this.sampledMoves && this.context.args.output !== 'json';
    const everyMs = Math.max(hasMoved ? 0 : sampleEveryMs, sampleMsPerNode * view.nodes.length);
    if (!isLast && nowMs - this.sampledMs < everyMs) return;
    this.sampledMs = nowMs;
    this.sampledMoves = movesLeft(view);
    if (hasMoved) this.shownMs = Number.NEGATIVE_INFINITY;
    const statuses = await statusesOfLiveNodes(this.client, view);
    for (const status of statuses) this.count(status);
    const sample = { atMs: this.context.clock.nowMs(), bytes: this.bytes };
    const [oldest = sample] = this.recent;
    this.recent = [...this.recent.filter(({ atMs }) => sample.atMs - atMs < rateWindowMs), sample];
    if (this.bytes === 0) return;
    if (isLast) this.note = '';
    else this.show(rateBetween(oldest, sample), this.bytesLeft(view, statuses));
  }

  /** The field for the command's JSON result. It is absent if no snapshot was copied. */
  get result(): { readonly copied?: Copied } {
    const last = this.recent.at(-1) ?? this.start;
    if (last.bytes === 0) return {};
    const seconds = Math.round((last.atMs - this.start.atMs) / 100) / 10;
    return { copied: { bytes: last.bytes, bytesPerSecond: rateBetween(this.start, last), seconds } };
  }

  /** Writes the totals to standard error, unless they are part of a JSON result. */
  printTotals(): void {
    const { copied } = this.result;
    if (copied === undefined || this.context.args.output === 'json') return;
    const { bytes, seconds, bytesPerSecond } = copied;
    const rate = `${formatBytes(bytesPerSecond)}/s`;
    this.context.io.err.write(`copied ${formatBytes(bytes)} in ${formatAge(1000 * seconds)}, ${rate}\n`);
  }

  private count({ nodeId, startedAtMs, counters }: NodeStatus): void {
    const { snapshotBytesReceived: bytes = 0, snapshotsInstalled: snapshots = 0 } = counters;
    const before = this.counts.get(nodeId);
    this.counts.set(nodeId, { startedAtMs, bytes, snapshots });
    if (before === undefined) return;
    // A restart resets the counters.
    const isSameRun = before.startedAtMs === startedAtMs;
    this.bytes += bytes - (isSameRun ? before.bytes : 0);
    this.snapshots += snapshots - (isSameRun ? before.snapshots : 0);
  }

  private bytesLeft(view: ClusterView, statuses: readonly NodeStatus[]): number | undefined {
    const running = statuses.flatMap(({ sendingSnapshots = [] }) => sendingSnapshots);
    const parts = running.reduce((sum, { part = 0 }) => sum + part, 0);
    if (this.snapshots + parts < minCopiedPart) return undefined;
    return Math.round((this.bytes / (this.snapshots + parts)) * Math.max(0, copiesLeft(view) - parts));
  }

  private show(bytesPerSecond: number, bytesLeft: number | undefined): void {
    const { io, args } = this.context;
    const isJson = args.output === 'json';
    if ((isJson || io.err.isTTY !== true) && this.sampledMs - this.shownMs < lineEveryMs) return;
    this.shownMs = this.sampledMs;
    const { bytes } = this;
    const secondsLeft = bytesLeft === undefined || bytesPerSecond === 0 ? null : Math.ceil(bytesLeft / bytesPerSecond);
    if (isJson) {
      io.err.write(`${JSON.stringify({ bytes, bytesPerSecond, bytesLeft: bytesLeft ?? null, secondsLeft })}\n`);
      return;
    }
    const left = secondsLeft === null || secondsLeft === 0 ? '' : `, about ${formatAge(1000 * secondsLeft)} left`;
    this.note = `${formatBytes(bytes)} copied, ${formatBytes(bytesPerSecond)}/s${left}`;
  }
}
