/**
 * Polls the cluster every two seconds, or less often while no page is open. It keeps ten minutes of metrics, so that a
 * new page can draw its charts at once.
 */
import { type Clock, messageOf, pauseUnlessAborted } from '../../base/index.js';
import { fetchMapHistory, viewIfManaged } from '../../client/admin/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import type { ClusterMap, ClusterMapAnswer, MapChange } from '../../protocol/wire/index.js';
import { survey } from '../health/index.js';
import { clusterNews } from './cluster-summary.js';
import type { ClusterSummary, PollResult, Sample } from './messages/cluster.js';
import type { BusyKeys, FormatFinding } from './parts.js';
import { addCounts, type Counted, msWithin, type Rate, ratesBetween } from './rates.js';

const everyMs = 2000;
const idleEveryMs = 10_000;
const keptMs = 10 * 60_000;
/** The request timeout. It is short so that one unresponsive node or manager does not delay the whole poll. */
const requestTimeoutMs = 1500;
const shownChanges = 8;
/** The poll interval for hot keys. Nodes measure them over half a minute, so they change slowly. */
const busyEveryMs = 10_000;

export type ClusterPollerParts = {
  readonly client: RingraftClient;
  readonly clock: Clock;
  readonly words: FormatFinding;
  readonly busyKeys: () => Promise<BusyKeys>;
};

/** Sums the operations per second of all nodes, minus the console's own `ownRate`. Returns null if no rate is known. */
function sumOf(rates: ReadonlyMap<string, Rate>, kind: 'reads' | 'writes', ownRate: number): number | null {
  if (rates.size === 0) return null;
  const sum = [...rates.values()].reduce((all, rate) => all + rate[kind], 0);
  return Math.max(0, Math.round(sum - ownRate));
}

const latencyQuantile = 0.99;

const timeOf = (rates: ReadonlyMap<string, Rate>, kind: 'readTimes' | 'writeTimes'): number | null =>
  msWithin(addCounts(Array.from(rates.values(), (rate) => rate[kind])), latencyQuantile);

type Seen = {
  readonly news: ClusterSummary;
  readonly rates: ReadonlyMap<string, Rate>;
  readonly counted: Counted;
};

export class ClusterPoller {
  private readonly kept: Sample[] = [];
  private readonly listeners = new Set<(look: PollResult) => void>();
  private last: PollResult | undefined;
  private counted: Counted | undefined;
  private probes = 0;
  /** Aborted when a listener is added, which ends the longer idle pause. */
  private wake = new AbortController();
  private changes: readonly MapChange[] = [];
  private busy: BusyKeys = { keys: [], advice: [] };
  private busyAskedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly parts: ClusterPollerParts) {}

  /** The retained samples, oldest first. */
  get samples(): readonly Sample[] {
    return this.kept;
  }

  /**
   * Calls the listener with the last poll result at once, then with each new one. Returns a function that unsubscribes.
   */
  listen(listener: (look: PollResult) => void): () => void {
    this.listeners.add(listener);
    this.wake.abort();
    if (this.last !== undefined) listener(this.last);
    return () => this.listeners.delete(listener);
  }

  /** Polls until the signal is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      this.tell(await this.look());
      await pauseUnlessAborted(this.parts.clock, everyMs, signal);
      if (this.listeners.size > 0) continue;
      this.wake = new AbortController();
      await pauseUnlessAborted(this.parts.clock, idleEveryMs - everyMs, AbortSignal.any([signal, this.wake.signal]));
    }
  }

  private tell(look: PollResult): void {
    this.last = look;
    this.kept.push(look.sample);
    while ((this.kept[0] as Sample).atMs < look.sample.atMs - keptMs) this.kept.shift();
    for (const listener of this.listeners) listener(look);
  }

  private async look(): Promise<PollResult> {
    const atMs = Date.now();
    try {
      const answer = await this.parts.client.map(requestTimeoutMs);
      const ownReadMs = await this.timeRead(answer.map);
      const lastMs = this.counted?.atMs ?? 0;
      const { news, rates, counted } = await this.newsOf(answer);
      // The console issues one probe read per poll.
      const ownRate = 1000 / (counted.atMs - lastMs);
      const sample = {
        atMs,
        reads: sumOf(rates, 'reads', ownRate),
        writes: sumOf(rates, 'writes', 0),
        readMs: timeOf(rates, 'readTimes') ?? ownReadMs,
        writeMs: timeOf(rates, 'writeTimes'),
      };
      return { cluster: news, sample };
    } catch (error) {
      this.counted = undefined;
      return { failure: messageOf(error), sample: { atMs, reads: null, writes: null, readMs: null, writeMs: null } };
    }
  }

  private async newsOf(answer: ClusterMapAnswer): Promise<Seen> {
    const { client, clock, words } = this.parts;
    const ids = answer.map.nodes.map(({ id }) => id);
    const [view, nodes] = await Promise.all([
      viewIfManaged(client, requestTimeoutMs),
      survey(client, ids, requestTimeoutMs),
    ]);
    const counted = { atMs: clock.nowMs(), nodes };
    const rates = this.counted === undefined ? new Map<string, Rate>() : ratesBetween(this.counted, counted);
    this.counted = counted;
    await this.askChanges(answer.map.epoch);
    await this.askBusy();
    const seen = { ...answer, nodes, view, rates, changes: this.changes, busy: this.busy, wallMs: clock.wallMs() };
    return {
      news: clusterNews(seen, words),
      rates,
      counted,
    };
  }

  private async askBusy(): Promise<void> {
    const nowMs = this.parts.clock.nowMs();
    if (nowMs - this.busyAskedMs < busyEveryMs) return;
    this.busyAskedMs = nowMs;
    try {
      this.busy = await this.parts.busyKeys();
    } catch {
      // Keep the previous hot keys. A later poll retries.
    }
  }

  /** Fetches the recent changes from the map's history, but only if the epoch has changed. */
  private async askChanges(epoch: number): Promise<void> {
    if (epoch === this.changes[0]?.epoch) return;
    try {
      this.changes = await fetchMapHistory(this.parts.client, shownChanges, undefined, requestTimeoutMs);
    } catch {
      // There is no manager at the moment. The next poll retries.
    }
  }

  /**
   * Measures the latency of a probe read. Each probe uses a new nonexistent key, so that probes spread over the shards.
   * Returns null if there is no suitable bucket or no response.
   */
  private async timeRead({ buckets }: ClusterMap): Promise<number | null> {
    const { client, clock } = this.parts;
    const bucket = buckets.find(({ isRemoved, mode }) => !isRemoved && mode !== 'leaderless');
    if (bucket === undefined) return null;
    const startedMs = clock.nowMs();
    try {
      const options = { consistency: 'linearizable', available: false, timeoutMs: requestTimeoutMs } as const;
      await client.exists(bucket.name, `console-probe-${this.probes++}`, options);
      // Discard the first probe, which includes the client's discovery of the route.
      return this.probes === 1 ? null : clock.nowMs() - startedMs;
    } catch {
      return null;
    }
  }
}
