/**
 * Polls the cluster every two seconds, or less often while no page is open. It keeps ten minutes of metrics, so that a
 * new page can draw its charts at once.
 */
import { type Clock, messageOf, type NodeId, pauseUnlessAborted } from '../../base/index.js';
import type { DirectClient } from '../../client/direct/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import type { ClusterMap, ClusterMapAnswer, MapChange } from '../../protocol/wire/index.js';
import { fetchMapHistory, probeKeyPrefix, tryFetchView } from '../../router/admin-tasks/index.js';
import { confirmAbsences, surveyNodes } from '../health/index.js';
import { summarizeCluster } from './cluster-summary.js';
import type { FormatFinding, HotKeysReport } from './deps.js';
import type { ChartSample, ClusterSummary, PollResult } from './messages/cluster.js';
import { NodeEventLog } from './node-events.js';
import {
  addHistograms,
  type CounterSnapshot,
  type NodeTrafficRates,
  quantileMs,
  ratesBetween,
  requestRate,
} from './rates.js';

const pollIntervalMs = 2000;
const idlePollIntervalMs = 10_000;
const retentionMs = 10 * 60_000;
/** The request timeout. It is short so that one unresponsive node or manager does not delay the whole poll. */
const requestTimeoutMs = 1500;
const maxRecentChanges = 8;
/** The poll interval for hot keys. Nodes measure them over half a minute, so they change slowly. */
const hotKeysIntervalMs = 10_000;

const unknownFigures = {
  reads: null,
  writes: null,
  scans: null,
  other: null,
  failed: null,
  refused: null,
  readMs: null,
  writeMs: null,
};

const natsDownMessage = 'kvctl ui has lost its connection to NATS, and keeps trying to reconnect';

export type ClusterPollerDeps = {
  readonly client: ClusterClient & Pick<DirectClient, 'isConnected' | 'exists'>;
  readonly clock: Clock;
  readonly formatFinding: FormatFinding;
  readonly fetchHotKeys: () => Promise<HotKeysReport>;
};

/** Sums the operations per second of all nodes, minus the console's own `probeRate`. Returns null if no rate is known. */
function totalRate(
  rates: ReadonlyMap<string, NodeTrafficRates>,
  kind: 'reads' | 'writes',
  probeRate: number,
): number | null {
  if (rates.size === 0) return null;
  const sum = [...rates.values()].reduce((total, rate) => total + rate[kind], 0);
  return Math.max(0, Math.round(sum - probeRate));
}

const latencyQuantile = 0.99;

const tailLatencyMs = (rates: ReadonlyMap<string, NodeTrafficRates>, kind: 'readTimes' | 'writeTimes'): number | null =>
  quantileMs(addHistograms(Array.from(rates.values(), (rate) => rate[kind])), latencyQuantile);

type PolledState = {
  readonly summary: ClusterSummary;
  readonly rates: ReadonlyMap<string, NodeTrafficRates>;
  readonly counters: CounterSnapshot;
};

export class ClusterPoller {
  private readonly retainedSamples: ChartSample[] = [];
  private readonly listeners = new Set<(result: PollResult) => void>();
  private lastResult: PollResult | undefined;
  private counters: CounterSnapshot | undefined;
  private probeCount = 0;
  /** Aborted when a listener is added, which ends the longer idle pause. */
  private wakeController = new AbortController();
  private changes: readonly MapChange[] = [];
  private readonly nodeEvents = new NodeEventLog();
  private hotKeys: HotKeysReport = { keys: [], advice: [] };
  private hotKeysFetchedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: ClusterPollerDeps) {}

  /** The retained samples, oldest first. */
  get samples(): readonly ChartSample[] {
    return this.retainedSamples;
  }

  /**
   * Calls the listener with the last poll result at once, then with each new one. Returns a function that unsubscribes.
   */
  listen(listener: (result: PollResult) => void): () => void {
    this.listeners.add(listener);
    this.wakeController.abort();
    if (this.lastResult !== undefined) listener(this.lastResult);
    return () => this.listeners.delete(listener);
  }

  /** Polls until the signal is aborted. */
  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      this.publish(await this.poll());
      await pauseUnlessAborted(this.deps.clock, pollIntervalMs, signal);
      if (this.listeners.size > 0) continue;
      this.wakeController = new AbortController();
      await pauseUnlessAborted(
        this.deps.clock,
        idlePollIntervalMs - pollIntervalMs,
        AbortSignal.any([signal, this.wakeController.signal]),
      );
    }
  }

  private publish(result: PollResult): void {
    this.lastResult = result;
    this.retainedSamples.push(result.sample);
    while ((this.retainedSamples[0] as ChartSample).atMs < result.sample.atMs - retentionMs)
      this.retainedSamples.shift();
    for (const listener of this.listeners) listener(result);
  }

  private async poll(): Promise<PollResult> {
    const atMs = Date.now();
    try {
      const mapResponse = await this.deps.client.map(requestTimeoutMs);
      const previousPollMs = this.counters?.atMs ?? 0;
      const { summary, rates, counters } = await this.summarize(mapResponse);
      // A probe that fails would count among the cluster's failed requests.
      const probeReadMs = summary.health === 'down' ? null : await this.measureProbeRead(mapResponse.map);
      // The console issues one probe read per poll.
      const probeRate = 1000 / (counters.atMs - previousPollMs);
      const sample = {
        atMs,
        reads: totalRate(rates, 'reads', probeRate),
        writes: totalRate(rates, 'writes', 0),
        scans: requestRate(rates, 'scans'),
        other: requestRate(rates, 'other'),
        failed: requestRate(rates, 'failed'),
        refused: requestRate(rates, 'refused'),
        readMs: tailLatencyMs(rates, 'readTimes') ?? probeReadMs,
        writeMs: tailLatencyMs(rates, 'writeTimes'),
      };
      return { cluster: summary, sample };
    } catch (error) {
      this.counters = undefined;
      const hasLostNats = !this.deps.client.isConnected();
      this.nodeEvents.observeFailedPoll(this.deps.clock.wallMs(), hasLostNats ? 'NATS' : 'the cluster');
      return { failure: hasLostNats ? natsDownMessage : messageOf(error), sample: { atMs, ...unknownFigures } };
    }
  }

  private async summarize(mapResponse: ClusterMapAnswer): Promise<PolledState> {
    const { client, clock, formatFinding } = this.deps;
    const ids = mapResponse.map.nodes.map(({ id }) => id);
    const [view, counters] = await Promise.all([tryFetchView(client, requestTimeoutMs), this.survey(ids)]);
    const { nodes } = counters;
    const stoppedIds = view?.nodes.filter(({ liveness }) => liveness === 'left').map(({ id }) => id);
    this.nodeEvents.observe(nodes, clock.wallMs(), stoppedIds);
    const rates =
      this.counters === undefined ? new Map<string, NodeTrafficRates>() : ratesBetween(this.counters, counters);
    this.counters = counters;
    await this.refreshChanges(mapResponse.map.epoch);
    await this.refreshHotKeys();
    const observation = {
      ...mapResponse,
      nodes,
      view,
      rates,
      changes: this.changes,
      nodeEvents: this.nodeEvents.events,
      hotKeys: this.hotKeys,
      wallMs: clock.wallMs(),
    };
    return {
      summary: summarizeCluster(observation, formatFinding),
      rates,
      counters,
    };
  }

  private async survey(ids: readonly NodeId[]): Promise<CounterSnapshot> {
    const { client, clock } = this.deps;
    const nodes = await confirmAbsences(
      client,
      clock,
      await surveyNodes(client, ids, requestTimeoutMs),
      requestTimeoutMs,
    );
    // Without NATS every node is silent, which says nothing about the nodes.
    if (!client.isConnected()) throw new Error(natsDownMessage);
    return { atMs: clock.nowMs(), nodes };
  }

  private async refreshHotKeys(): Promise<void> {
    const nowMs = this.deps.clock.nowMs();
    if (nowMs - this.hotKeysFetchedMs < hotKeysIntervalMs) return;
    this.hotKeys = await this.deps.fetchHotKeys();
    this.hotKeysFetchedMs = nowMs;
  }

  /** Fetches the recent changes from the map's history, but only if the epoch has changed. */
  private async refreshChanges(epoch: number): Promise<void> {
    if (epoch === this.changes[0]?.epoch) return;
    try {
      this.changes = await fetchMapHistory(this.deps.client, maxRecentChanges, undefined, requestTimeoutMs);
    } catch {
      // There is no manager at the moment. The next poll retries.
    }
  }

  /**
   * Measures the latency of a probe read. Each probe uses a new nonexistent key, so that probes spread over the shards.
   * Returns null if there is no suitable bucket or no response.
   */
  private async measureProbeRead({ buckets }: ClusterMap): Promise<number | null> {
    const { client, clock } = this.deps;
    const bucket = buckets.find(({ isRemoved, mode }) => !isRemoved && mode !== 'leaderless');
    if (bucket === undefined) return null;
    const startedMs = clock.nowMs();
    try {
      const options = { consistency: 'linearizable', available: false, timeoutMs: requestTimeoutMs } as const;
      await client.exists(bucket.name, `${probeKeyPrefix}${this.probeCount++}`, options);
      // Discard the first probe, which includes the client's discovery of the route.
      return this.probeCount === 1 ? null : clock.nowMs() - startedMs;
    } catch {
      return null;
    }
  }
}
