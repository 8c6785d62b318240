/** Reads the retained versions of an ordered bucket from the leader of its shard. It needs an administrator's permissions. */
import { type Clock, hasCode, noResponseCodes, orderedPrefix, pause, RingraftError } from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { Inbox } from '../../protocol/transport/index.js';
import {
  type AdminRequest,
  adminSubject,
  type ChangeFeedResponse,
  decodeChangesResponse,
  type MapBucket,
  removedBucketsOf,
  type VersionPage,
} from '../../protocol/wire/index.js';
import { type MapSource, parseResponse } from '../cluster-map/map-source.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import type { NodeLink } from '../links/node-link.js';

export type VersionPagesDeps = {
  readonly inbox: Inbox;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly clock: Clock;
  readonly timeoutMs: number;
};

const attemptTimeoutMs = 2000;
const retryMs = 25;
const leftBrace = 0x7b;

/** Undefined if the node does not respond. */
async function requestVersions(
  { inbox, routes }: VersionPagesDeps,
  link: NodeLink,
  request: AdminRequest,
): Promise<ChangeFeedResponse | undefined> {
  const subject = inbox.route(adminSubject(routes.map.cluster, link.id));
  try {
    const message = await inbox.request(subject, Buffer.from(JSON.stringify(request)), attemptTimeoutMs);
    // Only an error is JSON.
    return message.payload[0] === leftBrace ? parseResponse<never>(message) : decodeChangesResponse(message.payload);
  } catch (error) {
    if (hasCode(error, noResponseCodes)) return undefined;
    throw error;
  }
}

/** A linearizable read of the versions above `after`. With `maxCount` 0 the page has only the bucket's head. */
export async function readVersionPage(
  deps: VersionPagesDeps,
  bucket: MapBucket,
  after: number,
  maxCount: number,
): Promise<VersionPage> {
  const { maps, routes, clock, timeoutMs } = deps;
  const { id, name, ringTag } = bucket;
  if (ringTag === undefined) throw new RingraftError('BAD_REQUEST', `bucket ${name} is not ordered`);
  const deadlineMs = clock.nowMs() + timeoutMs;
  let wasBusy = false;
  for (let link: NodeLink | undefined; clock.nowMs() < deadlineMs; await pause(clock, retryMs)) {
    const route = routes.routeAt(ringHash(orderedPrefix(ringTag)));
    link = routes.choose(route, link, clock.nowMs());
    if (link === undefined) continue;
    const response = await requestVersions(deps, link, {
      op: 'versions',
      shardId: route.id,
      bucket: id,
      ringTag,
      after,
      maxCount,
    });
    if (response?.versions) return response.versions;
    if (response === undefined) routes.onSilent(route, link);
    else if (response.notLed.length > 0) routes.onNotLeader(route, link, response.leaders[0] ?? '', clock.nowMs());
    else wasBusy = true;
    // The shard may have been split or moved, or the bucket removed.
    await maps.fetch(timeoutMs);
    if (routes.isLost(bucket) || removedBucketsOf(routes.map).has(id))
      throw new RingraftError('NOT_FOUND', `bucket ${name} was removed`);
  }
  throw wasBusy
    ? new RingraftError('BUSY', `the leader of bucket ${name} has too many reads waiting; retry later`)
    : new RingraftError('NO_LEADER', `no leader of the shard of bucket ${name} responds; retry later`);
}
