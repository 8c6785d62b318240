/**
 * Detects lost long polls. A cohort is the requests sent at about the same time, and each node's heartbeats report how
 * many of them it holds. No request joins later, so both numbers only fall. Once the nodes account for fewer requests
 * than are waiting, one is certainly lost, whatever happens in other cohorts.
 *
 * Time is counted in calls of `tickAndDetectLoss`, not by the clock. So a client that was paused does not mistake the pause for
 * silence: it processes the heartbeats that have arrived between two calls.
 */
import type { StreamReceiver } from '../../../protocol/wire/index.js';

/** At one `tickAndDetectLoss` every 200 ms, this is about 2.5 heartbeat intervals. */
const maxSilentTicks = 6;
const joinWindowTicks = 1;

export type CohortMember = { readonly stream: StreamReceiver };

type HeartbeatReport = { readonly heldRequests: number; silentTicks: number };

export class LongPollCohort<Member extends CohortMember> {
  readonly members = new Set<Member>();
  private readonly heartbeatsByNode = new Map<string, HeartbeatReport>();
  private ticks = 0;
  private hasLostPage = false;

  /** `subject` is where nodes send their heartbeats for this cohort. */
  constructor(readonly subject: string) {}

  get acceptsNewMembers(): boolean {
    return this.ticks < joinWindowTicks;
  }

  /**
   * Records a heartbeat: the node holds `heldRequests` of the cohort's requests, and has pushed them `pushedPages`
   * pages. Those were sent before the heartbeat, so any that has not arrived is lost.
   */
  onHeartbeat(node: string, heldRequests: number, pushedPages = 0): void {
    this.heartbeatsByNode.set(node, { heldRequests, silentTicks: 0 });
    if (pushedPages === 0) return;
    let receivedPages = 0;
    for (const { stream } of this.members)
      if (stream.firstPosition?.node === node) receivedPages += stream.highestNumber;
    this.hasLostPage ||= receivedPages < pushedPages;
  }

  /** Advances time by one tick. Returns true if at least one request is no longer held by any node, or has lost a page. */
  tickAndDetectLoss(): boolean {
    this.ticks++;
    let accountedRequests = 0;
    for (const [node, report] of this.heartbeatsByNode) {
      if (++report.silentTicks > maxSilentTicks) this.heartbeatsByNode.delete(node);
      else accountedRequests += report.heldRequests;
    }
    return this.hasLostPage || (this.ticks > joinWindowTicks + maxSilentTicks && accountedRequests < this.members.size);
  }
}
