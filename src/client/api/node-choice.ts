/**
 * Chooses the node for the requests of one watch. Any node will do until one reports that it has no contact with the
 * leader of a watched shard. Then the next request goes to several nodes at once, and the watch stays with the first
 * that has contact. A watcher that keeps up goes to the node that leads its shards, if the last response names one.
 *
 * Invariant: only one response to each request is used, so its token covers exactly the changes that were returned.
 */
import { isRingraftError, pauseUnlessAborted, RingraftError, randomBetween, type Timer } from '../../base/index.js';
import { doubtMs } from './live-nodes.js';
import type { LongPollCall } from './long-poll-state.js';
import { probeTimeoutMs } from './long-polls.js';
import { maxPageAgeMs } from './pushed-pages.js';
import type { RetryParts } from './retry.js';
import type { ChangePage } from './watch-call.js';

const maxProbedNodes = 5;
/** How long a response with the changes of only some shards is held back, in case another node reaches all leaders. */
const partialTimeoutMs = 100;
/**
 * The maximum pause between two failed searches for a node that reaches the leaders. Many watchers must not flood a
 * cluster that has lost a shard.
 */
const maxRestMs = 800;
/**
 * The number of failed searches for a node in a row at which `onFailing` is called. A Raft election takes less time
 * than these.
 */
const worthTelling = 4;

/** A factory, because a request object remembers the form in which it was sent and cannot be shared between nodes. */
type CallFactory = () => LongPollCall<ChangePage> & { readonly identity: string };
type Response = { readonly node: string | undefined; readonly page: ChangePage };

export class NodeChoice {
  /** Whether a request was lost or failed, and no node in contact with the leaders has responded since. */
  isInDoubt = false;
  private chosen: { readonly node: string; readonly untilMs: number } | undefined;
  /** The number of requests in a row that ended at nodes without contact to a leader. */
  private givenUp = 0;
  private hadChanges = false;
  private isCaughtUp = false;
  private answeredMs = 0;
  private leader: string | undefined;

  constructor(private readonly parts: RetryParts) {}

  /** Rejects like `LongPolls.ask`. */
  async ask(apiCall: CallFactory, signal: AbortSignal, timeoutMs: number | undefined): Promise<ChangePage> {
    try {
      const page = await (this.givenUp > 0 ? this.search(apiCall, signal) : this.askOne(apiCall, signal, timeoutMs));
      this.hadChanges = page.changes.length > 0;
      this.isCaughtUp = page.isCaughtUp;
      this.answeredMs = this.parts.clock.nowMs();
      this.leader = page.leader;
      this.isInDoubt = page.lacksLeader === true;
      if (this.isInDoubt) this.onGivenUp();
      else this.givenUp = 0;
      return page;
    } catch (error) {
      if (signal.aborted) throw error;
      this.onLost();
      if (isRingraftError(error, 'NO_LEADER')) this.onGivenUp();
      else this.givenUp = 0;
      throw error;
    }
  }

  private onGivenUp(): void {
    this.chosen = undefined;
    if (++this.givenUp !== worthTelling) return;
    this.parts.onFailing?.(
      new RingraftError('NO_LEADER', 'no responding node can reach the leaders of all watched shards'),
    );
  }

  private readonly onLost = (): void => {
    this.isInDoubt = true;
    this.chosen = undefined;
  };

  private askOne(apiCall: CallFactory, signal: AbortSignal, timeoutMs: number | undefined): Promise<ChangePage> {
    const { clock, waiting } = this.parts;
    const node = this.chosen !== undefined && clock.nowMs() < this.chosen.untilMs ? this.chosen.node : undefined;
    // Use a short timeout. Otherwise a caught-up watcher would get no response, and stay in doubt, until something
    // changes.
    const usualMs = this.isInDoubt && this.isCaughtUp ? probeTimeoutMs : undefined;
    const call = apiCall();
    // Caught-up watchers of the same keys get the same token from a node, and share one request from then on.
    const isShared = this.isCaughtUp && !this.isInDoubt && timeoutMs === undefined && node === undefined;
    const identity = isShared ? call.identity : undefined;
    const keepsUp = isShared && clock.nowMs() - this.answeredMs <= maxPageAgeMs;
    const isReferred = keepsUp && this.leader !== undefined && waiting.nodes.mayFollowReferral(this.leader);
    const leader = isReferred ? this.leader : undefined;
    const { onLost } = this;
    return waiting.ask(call, signal, {
      timeoutMs: timeoutMs ?? usualMs,
      node: node ?? leader,
      onLost,
      identity,
      keepsUp,
    });
  }

  private async search(apiCall: CallFactory, signal: AbortSignal): Promise<ChangePage> {
    const { clock, random, waiting } = this.parts;
    if (this.givenUp > 1 && !this.hadChanges) {
      await pauseUnlessAborted(clock, randomBetween(random, maxRestMs / 2, maxRestMs), signal);
    }
    signal.throwIfAborted();
    const nodes = (waiting.isClosed ? [] : await waiting.nodes.all()).slice(0, maxProbedNodes);
    signal.throwIfAborted();
    const control = new AbortController();
    const abort = (): void => control.abort(signal.reason);
    signal.addEventListener('abort', abort);
    const probe = async (node: string | undefined): Promise<Response> => {
      let answering = node;
      const onLost = (): void => {
        answering = undefined;
      };
      const page = await waiting.ask(apiCall(), control.signal, { timeoutMs: probeTimeoutMs, node, onLost });
      return { node: answering, page };
    };
    try {
      const { node, page } = await this.best((nodes.length > 0 ? nodes : [undefined]).map(probe));
      if (node !== undefined) this.chosen = { node, untilMs: clock.nowMs() + doubtMs };
      return page;
    } finally {
      signal.removeEventListener('abort', abort);
      control.abort();
    }
  }

  /**
   * The first response of a node in contact with the leaders, or else the one with the most changes. Rejects if all
   * probes do.
   */
  private best(probes: readonly Promise<Response>[]): Promise<Response> {
    return new Promise((resolve, reject) => {
      let open = probes.length;
      let best: Response | undefined;
      let failure: unknown;
      let timer: Timer | undefined;
      const end = (): void => {
        timer?.cancel();
        if (best === undefined) reject(failure);
        else resolve(best);
      };
      const take = (response: Response): void => {
        const { lacksLeader = false, changes, isCaughtUp } = response.page;
        // A node of release 0.2 does not report a missing leader. It returns no changes and is not caught up.
        const isGood = !lacksLeader && (isCaughtUp || changes.length > 0);
        if (isGood || best === undefined || changes.length > best.page.changes.length) best = response;
        if (isGood) end();
        else if (changes.length > 0) timer ??= this.parts.clock.after(partialTimeoutMs, end);
      };
      const fail = (error: unknown): void => {
        failure = error;
      };
      for (const probe of probes) void probe.then(take, fail).then(() => --open === 0 && end());
    });
  }
}
