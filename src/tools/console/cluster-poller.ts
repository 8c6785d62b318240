/**
 * Looks at the cluster every other second, less often while no page is open, and keeps the figures of the last ten minutes: whoever opens one
 * sees them at once.
 */
import { type Clock, messageOf, pauseUnlessAborted } from '../../base/index.js';
import { askHistory, viewIfManaged } from '../../client/admin/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { ClusterMap, ClusterMapAnswer, MapChange } from '../../protocol/wire/index.js';
import { survey } from '../health/index.js';
import { clusterNews, type Words } from './cluster-news.js';
import type { ClusterNews, Look, Sample } from './messages/cluster.js';
import type { BusyKeys } from './parts.js';
import { addCounts, type Counted, msWithin, type Rate, ratesBetween } from './rates.js';

const everyMs = 2000;
const unseenEveryMs = 10_000;
const keptMs = 10 * 60_000;
/** A node or manager that does not answer should not keep the others waiting. */
const maxAnswerMs = 1500;
const shownChanges = 8;
/** They are measured over half a minute. */
const busyEveryMs = 10_000;

export type ClusterPollerParts = {
  readonly client: RingraftClient;
  readonly clock: Clock;
  readonly words: Words;
  readonly busyKeys: () => Promise<BusyKeys>;
};

/** Over all nodes, a second, without so many that the console did itself; null: not known. */
function sumOf(rates: ReadonlyMap<string, Rate>, kind: 'reads' | 'writes', ownRate: number): number | null {
  if (rates.size === 0) return null;
  const sum = [...rates.values()].reduce((all, rate) => all + rate[kind], 0);
  return Math.max(0, Math.round(sum - ownRate));
}

const shownPart = 0.99;

const timeOf = (rates: ReadonlyMap<string, Rate>, kind: 'readTimes' | 'writeTimes'): number | null =>
  msWithin(addCounts(Array.from(rates.values(), (rate) => rate[kind])), shownPart);

type Seen = {
  readonly news: ClusterNews;
  readonly rates: ReadonlyMap<string, Rate>;
  readonly counted: Counted;
};

export class ClusterPoller {
  private readonly kept: Sample[] = [];
  private readonly listeners = new Set<(look: Look) => void>();
  private last: Look | undefined;
  private counted: Counted | undefined;
  private probes = 0;
  /** Aborted when somebody comes. */
  private wake = new AbortController();
  private changes: readonly MapChange[] = [];
  private busy: BusyKeys = { keys: [], advice: [] };
  private busyAskedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly parts: ClusterPollerParts) {}

  /** The newest last. */
  get samples(): readonly Sample[] {
    return this.kept;
  }

  /** Told at once what was seen last, and then all that is seen; the function that it gives back ends that. */
  listen(listener: (look: Look) => void): () => void {
    this.listeners.add(listener);
    this.wake.abort();
    if (this.last !== undefined) listener(this.last);
    return () => this.listeners.delete(listener);
  }

  /** Until the signal is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      this.tell(await this.look());
      await pauseUnlessAborted(this.parts.clock, everyMs, signal);
      if (this.listeners.size > 0) continue;
      this.wake = new AbortController();
      await pauseUnlessAborted(this.parts.clock, unseenEveryMs - everyMs, AbortSignal.any([signal, this.wake.signal]));
    }
  }

  private tell(look: Look): void {
    this.last = look;
    this.kept.push(look.sample);
    while ((this.kept[0] as Sample).atMs < look.sample.atMs - keptMs) this.kept.shift();
    for (const listener of this.listeners) listener(look);
  }

  private async look(): Promise<Look> {
    const atMs = Date.now();
    try {
      const answer = await this.parts.client.map(maxAnswerMs);
      const ownReadMs = await this.timeRead(answer.map);
      const lastMs = this.counted?.atMs ?? 0;
      const { news, rates, counted } = await this.newsOf(answer);
      // Between two looks there is one read of its own.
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
    const [view, nodes] = await Promise.all([viewIfManaged(client, maxAnswerMs), survey(client, ids, maxAnswerMs)]);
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
      // They are asked for again.
    }
  }

  /** They stand in the map's history, which is asked for when the map is another one. */
  private async askChanges(epoch: number): Promise<void> {
    if (epoch === this.changes[0]?.epoch) return;
    try {
      this.changes = await askHistory(this.parts.client, shownChanges, undefined, maxAnswerMs);
    } catch {
      // There is no manager at the moment: they are asked for again.
    }
  }

  /** Of a key that is not there, each time in another shard. null: there is no bucket to ask, or no answer. */
  private async timeRead({ buckets }: ClusterMap): Promise<number | null> {
    const { client, clock } = this.parts;
    const bucket = buckets.find(({ isRemoved, mode }) => !isRemoved && mode !== 'leaderless');
    if (bucket === undefined) return null;
    const startedMs = clock.nowMs();
    try {
      const options = { consistency: 'linearizable', available: false, timeoutMs: maxAnswerMs } as const;
      await client.exists(bucket.name, `console-probe-${this.probes++}`, options);
      // The first one waits for the client to find its way.
      return this.probes === 1 ? null : clock.nowMs() - startedMs;
    } catch {
      return null;
    }
  }
}
