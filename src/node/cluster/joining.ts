/** Joining an existing cluster: a new node repeats its request to the manager until it is in the map. */
import {
  type Clock,
  isRingraftError,
  type Logger,
  type NodeId,
  noMajorityCodes,
  pause,
  RingraftError,
  waitLogLevel,
} from '../../base/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';
import {
  type ClusterMap,
  clusterIdHeader,
  type ErrorBody,
  isForeignMap,
  joiningParts,
  type ManagerRequest,
  type MapNode,
  managerSubject,
  withWholeBuckets,
} from '../../protocol/wire/index.js';
import { type DirectoryMarks, ownSubject, scopeOf } from './directory-marks.js';
import type { NameClaim } from './name-claim.js';

const askEveryMs = 250;
const firstLogMs = 2000;
const logEveryMs = 10_000;

/** The attributes that a node reports when it joins. */
export type NodeAttributes = Pick<MapNode, 'zone' | 'weight' | 'host' | 'region'>;

export type JoiningParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly cluster: string;
  readonly node: { readonly id: NodeId; readonly level: number } & NodeAttributes;
  readonly name: Pick<NameClaim, 'acquire' | 'release'>;
  /** A directory with a cluster id joins only that cluster. */
  readonly directory?: DirectoryMarks;
  /** The id of the fenced cluster that an empty node has chosen. */
  readonly scope?: string | undefined;
  readonly stopping?: AbortSignal;
};

/**
 * Resolves with a map that includes the node, waiting for a manager as long as it takes. Rejects if the node is
 * refused, and with CLOSED if `stopping` is aborted.
 */
export async function joinCluster({
  bus,
  clock,
  logger,
  cluster,
  node,
  name,
  directory,
  scope = scopeOf(directory),
  stopping,
}: JoiningParts): Promise<ClusterMap> {
  const inbox = bus.newInbox();
  let outcome: ClusterMap | RingraftError | undefined;
  const ownId = directory?.clusterId;
  const subject = ownSubject(managerSubject(cluster), scope);
  const options = ownId === undefined ? {} : { headers: { [clusterIdHeader]: ownId } };
  const silence = ownId === undefined ? noManager : noOwnManager(ownId);
  let obstacle = silence;
  const isOwn = (map: ClusterMap): boolean => ownId === undefined || !isForeignMap(map, ownId);
  const hear = ({ payload, noResponders }: BusMessage): void => {
    const answer = noResponders ? silence : answerOf(payload);
    if (typeof answer === 'string') obstacle = answer;
    else if (isRingraftError(answer) || isOwn(answer)) outcome ??= answer;
  };
  const subscription = bus.subscribe('client', inbox, joiningParts(hear));
  let current: ClusterMap | undefined;
  const hearCurrent = ({ payload }: BusMessage): void => {
    const answer = answerOf(payload);
    if (typeof answer !== 'string' && !isRingraftError(answer) && isOwn(answer)) current = answer;
  };
  const mapSubscription = bus.subscribe('client', `${inbox}.map`, joiningParts(hearCurrent));
  const send = (request: ManagerRequest, replyTo: string): void =>
    bus.publish('client', subject, Buffer.from(JSON.stringify(request)), { ...options, replyTo });
  const startedMs = clock.nowMs();
  try {
    for (let nextLogMs = startedMs + firstLogMs; outcome === undefined; ) {
      // The manager defers a name until gossip declares its node dead. If that node still runs, waiting is pointless.
      if (current !== undefined) {
        await name.acquire(current);
        name.release();
      } else if (obstacle !== silence) send({ op: 'map' }, `${inbox}.map`);
      send({ op: 'join', node }, inbox);
      await pause(clock, askEveryMs);
      if (stopping?.aborted === true)
        throw new RingraftError('CLOSED', 'stopped before the node had joined the cluster');
      if (outcome === undefined && clock.nowMs() >= nextLogMs) {
        nextLogMs += logEveryMs;
        logger[waitLogLevel(clock.nowMs() - startedMs)](
          { cluster, obstacle },
          'not admitted to the cluster yet: retrying',
        );
      }
    }
  } finally {
    subscription.unsubscribe();
    mapSubscription.unsubscribe();
  }
  if (isRingraftError(outcome)) throw outcome;
  const { host, region } = outcome.nodes.find(({ id }) => id === node.id) ?? node;
  if ((node.host !== undefined && host === undefined) || (node.region !== undefined && region === undefined)) {
    logger.warn(
      { cluster },
      'the cluster has not recorded the host or region of this node: set it with `kvctl node set` once all nodes are upgraded',
    );
  }
  return outcome;
}

export const noManager = 'the cluster has no manager at the moment, or no cluster has that name';
const noOwnManager = (id: string): string =>
  `the data directory belongs to the cluster with id ${id}, which has no manager: to join another one, start the node empty`;

/** Parses the manager's response. A string describes a transient obstacle, so the request should be repeated. */
function answerOf(payload: Buffer): ClusterMap | RingraftError | string {
  let answer: Partial<Record<'map' | 'error', unknown>>;
  try {
    answer = JSON.parse(payload.toString()) as typeof answer;
  } catch {
    return 'the response of the manager is not valid JSON';
  }
  if (answer?.map !== undefined) return withWholeBuckets(answer.map as ClusterMap);
  if (answer?.error === undefined) return 'the response of the manager contains no cluster map';
  const { code, message } = answer.error as ErrorBody;
  const isTransient = [...noMajorityCodes, 'NOT_LEADER', 'BUSY'].includes(code);
  return isTransient ? message : new RingraftError(code, `the cluster refuses this node: ${message}`);
}
