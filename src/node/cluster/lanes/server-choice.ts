/** What a node remembers of each nats-server that a lane has left, and where a lane should be. Pure. */
import { Backoff } from '../../../base/index.js';
import type { Lane, Spare } from '../../../protocol/transport/index.js';

/** How long a server that was left for its silence is avoided, so that a struggling one does not make a lane flap. */
const avoidServerMs = 5000;
/** How long a lane's own server must be free of faults before the lane returns. The node's own load may be the fault. */
const returnBackoff = new Backoff(60_000, 3_600_000);
/**
 * How long the Raft lane does not meet at a server that it has left. A server that is too slow for that lane may be fast
 * enough for the anchor's client lane, and so stays announced.
 */
const meetingBackoff = new Backoff(avoidServerMs, 300_000);
/** A server that has caused no trouble for this long starts again with the shortest time. */
const meetingBackoffResetMs = 60_000;

export type ServerRecord = {
  /** When the server last failed the probes, or was silent. */
  readonly unusableAtMs: number;
  /** No lane goes there until then. With `hadRequests`, the server may still hold the client lane's subscriptions. */
  readonly avoidedUntilMs: number;
  readonly hadRequests: boolean;
  /** The Raft lanes do not meet there until then, after so many stalls in a row. */
  readonly noMeetingUntilMs: number;
  readonly stalls: number;
  /** How often lanes have left it again after they had returned. */
  readonly relapses: number;
  readonly hasLaneReturned: boolean;
};

export const cleanRecord: ServerRecord = {
  unusableAtMs: Number.NEGATIVE_INFINITY,
  avoidedUntilMs: Number.NEGATIVE_INFINITY,
  hadRequests: false,
  noMeetingUntilMs: Number.NEGATIVE_INFINITY,
  stalls: 0,
  relapses: 0,
  hasLaneReturned: false,
};

export const isAvoided = ({ avoidedUntilMs }: ServerRecord, nowMs: number): boolean => nowMs < avoidedUntilMs;

export function afterSilence(record: ServerRecord, lane: LaneView['name'], nowMs: number): ServerRecord {
  const hadRequests = lane === 'client' || (record.hadRequests && isAvoided(record, nowMs));
  const avoided = { ...record, hadRequests, avoidedUntilMs: nowMs + avoidServerMs };
  if (lane !== 'raft') return avoided;
  const earlierStalls = nowMs < record.noMeetingUntilMs + meetingBackoffResetMs ? record.stalls : 0;
  return { ...avoided, stalls: earlierStalls + 1, noMeetingUntilMs: nowMs + meetingBackoff.delayMs(earlierStalls) };
}

export const afterDeparture = (record: ServerRecord): ServerRecord =>
  record.hasLaneReturned ? { ...record, relapses: record.relapses + 1, hasLaneReturned: false } : record;

export type LaneView = {
  readonly name: Lane | 'leaf';
  readonly server: string;
  /** Whether the probes show that its server is slow or cut off. */
  readonly hasFault: boolean;
  /** The name of the server to which the lane may return, and when it left. */
  readonly home: { readonly name: string | undefined; readonly leftAtMs: number } | undefined;
};

export type ServersView = {
  /** The servers that have passed the probes, and are not avoided. */
  readonly targets: readonly Spare[];
  readonly recordOf: (name: string) => ServerRecord;
  readonly doLanesMeet: boolean;
  /** The id of the anchor's server. */
  readonly announced: string | undefined;
  readonly nowMs: number;
};

export const preferConfigured = (spares: readonly Spare[]): readonly Spare[] =>
  spares.some(({ isConfigured }) => isConfigured) ? spares.filter(({ isConfigured }) => isConfigured) : spares;

/** Lanes return, so that one server does not keep the traffic of a large cluster. In a small one it has most of it anyway. */
function preferredServerOf({ name, server, home }: LaneView, servers: ServersView): Spare | undefined {
  const { targets, recordOf, doLanesMeet, announced, nowMs } = servers;
  const configured = targets.filter(({ isConfigured }) => isConfigured);
  const meetingPlace = configured.find(
    (target) => target.server === announced && nowMs >= recordOf(target.name).noMeetingUntilMs,
  );
  if (doLanesMeet && name === 'raft' && meetingPlace !== undefined) return meetingPlace;
  const homeTarget = configured.find((target) => target.name === home?.name);
  const isAtAdvertisedServer = targets.some((target) => target.server === server && !target.isConfigured);
  if (home === undefined || homeTarget === undefined || (doLanesMeet && !isAtAdvertisedServer)) return undefined;
  const { unusableAtMs, relapses } = recordOf(homeTarget.name);
  return nowMs - Math.max(home.leftAtMs, unusableAtMs) >= returnBackoff.delayMs(relapses) ? homeTarget : undefined;
}

/** The servers to which the lane should move. Empty if it should stay. */
export function chooseServers(lane: LaneView, servers: ServersView): readonly Spare[] {
  const preferred = preferredServerOf(lane, servers);
  const choices = preferred ? [preferred] : lane.hasFault ? preferConfigured(servers.targets) : [];
  return choices.filter(({ server }) => server !== lane.server);
}
