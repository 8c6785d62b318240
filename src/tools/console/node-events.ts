/**
 * Notices from the console's polls that nodes fail, return and restart. It needs no manager, which records only long
 * absences, and nothing at all while the majority is lost.
 *
 * Invariant: an absence gives one event when it begins and one when it ends, however many polls see it.
 */
import { highest, type NodeId } from '../../base/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';
import { lastContactsOf, type SurveyedNode } from '../health/index.js';
import type { RecentChange } from './messages/cluster.js';
import { hasRestarted } from './rates.js';

const maxEvents = 12;

type Sighting = { readonly atMs: number; readonly status: NodeStatus };

function absenceText({ id, state, isHeardByPeers }: SurveyedNode): string {
  if (isHeardByPeers) return `${id} is running, but out of reach`;
  return state === 'silent' ? `${id} stopped responding` : `${id} went down`;
}

export class NodeEventLog {
  private retainedEvents: readonly RecentChange[] = [];
  private readonly lastSightings = new Map<NodeId, Sighting>();
  /** The event with which each current absence began. */
  private readonly absentNodes = new Map<NodeId, RecentChange>();
  private isClusterUnreachable = false;

  /** The latest events, newest first. */
  get events(): readonly RecentChange[] {
    return this.retainedEvents;
  }

  /** Records a survey of all nodes of the map. `stoppedIds` are those that have told their peers that they shut down. */
  observe(nodes: readonly SurveyedNode[], wallMs: number, stoppedIds: readonly NodeId[] = []): void {
    if (this.isClusterUnreachable) this.add({ atMs: wallMs, text: 'the console reaches the cluster again' });
    this.isClusterUnreachable = false;
    for (const id of [...this.lastSightings.keys(), ...this.absentNodes.keys()]) {
      if (nodes.some((node) => node.id === id)) continue;
      this.lastSightings.delete(id);
      this.absentNodes.delete(id);
    }
    for (const node of nodes) {
      if (node.status === undefined) this.observeAbsence(node, nodes, wallMs);
      else this.observeResponse(node.id, node.status, wallMs);
    }
    for (const id of stoppedIds) this.observeStop(id);
  }

  observeFailedPoll(wallMs: number, lost: 'NATS' | 'the cluster'): void {
    if (!this.isClusterUnreachable)
      this.add({ atMs: wallMs, text: `the console lost contact with ${lost}`, isFailure: true });
    this.isClusterUnreachable = true;
  }

  private observeAbsence(node: SurveyedNode, nodes: readonly SurveyedNode[], wallMs: number): void {
    const { id } = node;
    if (this.absentNodes.has(id)) return;
    const contactsMs = lastContactsOf(id, nodes).flatMap(({ heardAgoMs }) =>
      heardAgoMs === null ? [] : wallMs - heardAgoMs,
    );
    const lastSeenMs = this.lastSightings.get(id)?.atMs;
    // A node that has been added, and has yet to start, has not failed.
    if (lastSeenMs === undefined && contactsMs.length === 0) return;
    // The peers date the failure more exactly than the polls, and also if it happened before the console started.
    const atMs = contactsMs.length === 0 ? wallMs : highest(contactsMs, lastSeenMs ?? 0);
    const event = { atMs, node: id, text: absenceText(node), isFailure: true } as const;
    this.absentNodes.set(id, event);
    this.add(event);
  }

  /** A node that was the manager is known to have been stopped only once it has a successor, so its event is corrected. */
  private observeStop(id: NodeId): void {
    this.retainedEvents = this.retainedEvents.map((event) =>
      event === this.absentNodes.get(id) ? { atMs: event.atMs, node: id, text: `${id} was stopped` } : event,
    );
  }

  private observeResponse(id: NodeId, status: NodeStatus, wallMs: number): void {
    const previous = this.lastSightings.get(id)?.status;
    this.lastSightings.set(id, { atMs: wallMs, status });
    const startedMs = wallMs - status.uptimeMs;
    if (this.absentNodes.delete(id)) this.add({ atMs: wallMs, node: id, text: `${id} is back` });
    else if (previous === undefined) this.add({ atMs: startedMs, node: id, text: `${id} started` });
    else if (hasRestarted(previous, status)) this.add({ atMs: startedMs, node: id, text: `${id} restarted` });
  }

  private add(event: RecentChange): void {
    this.retainedEvents = [event, ...this.retainedEvents].sort((a, b) => b.atMs - a.atMs).slice(0, maxEvents);
  }
}
