/**
 * Chooses the node for the requests of one watch. Any node will do until one reports that it has no contact with the
 * leader of a watched shard. Then the next request goes to several nodes at once, and the watch stays with the first
 * that has contact. A watcher that keeps up goes to the node that leads its shards, if the last response names one.
 *
 * Invariant: only one response to each request is used, so its token covers exactly the changes that were returned.
 */
import { isRingraftError, pauseUnlessAborted, RingraftError, randomBetween, type Timer } from '../../../base/index.js';
import { addressingAfterLossMs } from './live-nodes.js';
import type { LongPollCall } from './long-poll-state.js';
import { leaderContactProbeMs } from './long-polls.js';
import { maxPageAgeMs } from './pushed-pages.js';
import type { RetryDeps } from './retry.js';
import type { ChangePage } from './watch-call.js';

const maxProbedNodes = 5;
/** How long a response with the changes of only some shards is held back, in case another node reaches all leaders. */
const partialPageHoldMs = 100;
/**
 * The maximum pause between two failed searches for a node that reaches the leaders. Many watchers must not flood a
 * cluster that has lost a shard.
 */
const maxSearchBackoffMs = 800;
/**
 * The number of failed searches for a node in a row at which `onFailing` is called. A Raft election takes less time
 * than these.
 */
const failuresBeforeReport = 4;

/** A factory, because a request object remembers the form in which it was sent and cannot be shared between nodes. */
type CallFactory = () => LongPollCall<ChangePage> & { readonly sharingKey: string };
type ProbeResponse = { readonly node: string | undefined; readonly page: ChangePage };

export class WatchNodeSelector {
  /** Whether a request was lost or failed, and no node in contact with the leaders has responded since. */
  isLeaderContactUncertain = false;
  private pinnedNode: { readonly node: string; readonly untilMs: number } | undefined;
  /** The number of requests in a row that ended at nodes without contact to a leader. */
  private failedNodeSearches = 0;
  private lastPageHadChanges = false;
  private isCaughtUp = false;
  private lastResponseMs = 0;
  private leader: string | undefined;

  constructor(private readonly deps: RetryDeps) {}

  /** Rejects like `LongPolls.request`. */
  async requestPage(createCall: CallFactory, signal: AbortSignal, timeoutMs: number | undefined): Promise<ChangePage> {
    try {
      const page = await (this.failedNodeSearches > 0
        ? this.searchNodes(createCall, signal)
        : this.requestFromOneNode(createCall, signal, timeoutMs));
      this.lastPageHadChanges = page.changes.length > 0;
      this.isCaughtUp = page.isCaughtUp;
      this.lastResponseMs = this.deps.clock.nowMs();
      this.leader = page.leader;
      this.isLeaderContactUncertain = page.isLeaderUnreachable === true;
      if (this.isLeaderContactUncertain) this.onNoLeaderContact();
      else this.failedNodeSearches = 0;
      return page;
    } catch (error) {
      if (signal.aborted) throw error;
      this.onLost();
      if (isRingraftError(error, 'NO_LEADER')) this.onNoLeaderContact();
      else this.failedNodeSearches = 0;
      throw error;
    }
  }

  private onNoLeaderContact(): void {
    this.pinnedNode = undefined;
    this.deps.longPolls.reviewServer();
    if (++this.failedNodeSearches !== failuresBeforeReport) return;
    this.deps.onFailing?.(
      new RingraftError('NO_LEADER', 'no responding node can reach the leaders of all watched shards'),
    );
  }

  private readonly onLost = (): void => {
    this.isLeaderContactUncertain = true;
    this.pinnedNode = undefined;
  };

  private requestFromOneNode(
    createCall: CallFactory,
    signal: AbortSignal,
    timeoutMs: number | undefined,
  ): Promise<ChangePage> {
    const { clock, longPolls } = this.deps;
    const node =
      this.pinnedNode !== undefined && clock.nowMs() < this.pinnedNode.untilMs ? this.pinnedNode.node : undefined;
    // Use a short timeout. Otherwise a caught-up watcher would get no response, and stay in doubt, until something
    // changes.
    const defaultTimeoutMs = this.isLeaderContactUncertain && this.isCaughtUp ? leaderContactProbeMs : undefined;
    const call = createCall();
    // Caught-up watchers of the same keys get the same token from a node, and share one request from then on.
    const isShared = this.isCaughtUp && !this.isLeaderContactUncertain && timeoutMs === undefined && node === undefined;
    const sharingKey = isShared ? call.sharingKey : undefined;
    const isReaderKeepingUp = isShared && clock.nowMs() - this.lastResponseMs <= maxPageAgeMs;
    const isReferred = isReaderKeepingUp && this.leader !== undefined && longPolls.nodes.mayFollowReferral(this.leader);
    const leader = isReferred ? this.leader : undefined;
    const { onLost } = this;
    return longPolls.request(call, signal, {
      timeoutMs: timeoutMs ?? defaultTimeoutMs,
      node: node ?? leader,
      onLost,
      sharingKey,
      isReaderKeepingUp,
    });
  }

  private async searchNodes(createCall: CallFactory, signal: AbortSignal): Promise<ChangePage> {
    const { clock, random, longPolls } = this.deps;
    if (this.failedNodeSearches > 1 && !this.lastPageHadChanges) {
      await pauseUnlessAborted(clock, randomBetween(random, maxSearchBackoffMs / 2, maxSearchBackoffMs), signal);
    }
    signal.throwIfAborted();
    const nodes = (longPolls.isClosed ? [] : await longPolls.nodes.discoverAll()).slice(0, maxProbedNodes);
    signal.throwIfAborted();
    const abortController = new AbortController();
    const abort = (): void => abortController.abort(signal.reason);
    signal.addEventListener('abort', abort);
    const probe = async (node: string | undefined): Promise<ProbeResponse> => {
      let respondingNode = node;
      const onLost = (): void => {
        respondingNode = undefined;
      };
      const page = await longPolls.request(createCall(), abortController.signal, {
        timeoutMs: leaderContactProbeMs,
        node,
        onLost,
      });
      return { node: respondingNode, page };
    };
    try {
      const { node, page } = await this.bestResponse((nodes.length > 0 ? nodes : [undefined]).map(probe));
      if (node !== undefined) this.pinnedNode = { node, untilMs: clock.nowMs() + addressingAfterLossMs };
      return page;
    } finally {
      signal.removeEventListener('abort', abort);
      abortController.abort();
    }
  }

  /**
   * The first response of a node in contact with the leaders, or else the one with the most changes. Rejects if all
   * probes do.
   */
  private bestResponse(probes: readonly Promise<ProbeResponse>[]): Promise<ProbeResponse> {
    return new Promise((resolve, reject) => {
      let pendingProbes = probes.length;
      let bestSoFar: ProbeResponse | undefined;
      let lastError: unknown;
      let timer: Timer | undefined;
      const settle = (): void => {
        timer?.cancel();
        if (bestSoFar === undefined) reject(lastError);
        else resolve(bestSoFar);
      };
      const onResponse = (response: ProbeResponse): void => {
        const { isLeaderUnreachable = false, changes, isCaughtUp } = response.page;
        // A page that has no changes and is not caught up proves no contact.
        const hasLeaderContact = !isLeaderUnreachable && (isCaughtUp || changes.length > 0);
        if (hasLeaderContact || bestSoFar === undefined || changes.length > bestSoFar.page.changes.length)
          bestSoFar = response;
        if (hasLeaderContact) settle();
        else if (changes.length > 0) timer ??= this.deps.clock.after(partialPageHoldMs, settle);
      };
      const onError = (error: unknown): void => {
        lastError = error;
      };
      for (const probe of probes) void probe.then(onResponse, onError).then(() => --pendingProbes === 0 && settle());
    });
  }
}
