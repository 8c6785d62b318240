/**
 * Detects lost long polls. A cohort is the requests sent at about the same time, and each node's heartbeats report how
 * many of them it holds. No request joins later, so both numbers only fall. Once the nodes account for fewer requests
 * than are waiting, one is certainly lost, whatever happens in other cohorts.
 *
 * Time is counted in calls of `look`, not by the clock. So a client that was paused does not mistake the pause for
 * silence: it processes the heartbeats that have arrived between two calls.
 */
import type { StreamReceiver } from '../../protocol/wire/index.js';

/** At one `look` every 200 ms, this is about 2.5 heartbeat intervals. */
const maxSilentLooks = 6;
const joiningLooks = 1;

export type CohortMember = { readonly stream: StreamReceiver };

type Report = { readonly waiting: number; looks: number };

export class Cohort<Member extends CohortMember> {
  readonly members = new Set<Member>();
  private readonly reports = new Map<string, Report>();
  private looks = 0;
  private hasLostPage = false;

  /** `subject` is where nodes send their heartbeats for this cohort. */
  constructor(readonly subject: string) {}

  get isOpen(): boolean {
    return this.looks < joiningLooks;
  }

  /**
   * Records a heartbeat: the node holds `waiting` of the cohort's requests, and has pushed them `pushed` pages. Those were
   * sent before the heartbeat, so any that has not arrived is lost.
   */
  hear(node: string, waiting: number, pushed = 0): void {
    this.reports.set(node, { waiting, looks: 0 });
    if (pushed === 0) return;
    let received = 0;
    for (const { stream } of this.members) if (stream.first?.node === node) received += stream.pushed;
    this.hasLostPage ||= received < pushed;
  }

  /** Advances time by one tick. Returns true if at least one request is no longer held by any node, or has lost a page. */
  look(): boolean {
    this.looks++;
    let accounted = 0;
    for (const [node, report] of this.reports) {
      if (++report.looks > maxSilentLooks) this.reports.delete(node);
      else accounted += report.waiting;
    }
    return this.hasLostPage || (this.looks > joiningLooks + maxSilentLooks && accounted < this.members.size);
  }
}
