/** Creates a router on a bus and fetches its first cluster map. */
import { systemClock, systemRandom } from '../base/index.js';
import type { ConnectOptions } from '../protocol/calls/index.js';
import { ClosableClock, defaultTimeoutMs, validateConnectOptions } from '../protocol/calls/index.js';
import { initHash } from '../protocol/ring/index.js';
import type { Bus } from '../protocol/transport/index.js';
import { Inbox, rejectWhenClosed } from '../protocol/transport/index.js';
import { type ClusterMapAnswer, clusterIdHeader } from '../protocol/wire/index.js';
import { ManagerMap } from './cluster-map/manager-map.js';
import { MapSource } from './cluster-map/map-source.js';
import { RoutingTable } from './cluster-map/routing-table.js';
import { ServingCluster } from './cluster-map/serving-cluster.js';
import { Router } from './router.js';
import type { RoutingDeps } from './wiring.js';

const maxScopedMapAgeMs = 1000;

/** Runs a step of connecting, and decides the number and the timeouts of its attempts. */
export type ConnectStepRunner = <T>(attempt: (timeoutMs: number) => Promise<T>) => Promise<T>;

/** Returns the client that `create` builds. On failure it closes the bus if the client owns it. */
export async function connectRouting<Client>(
  bus: Bus,
  options: ConnectOptions,
  create: (deps: RoutingDeps) => Client,
  runStep: ConnectStepRunner = (attempt) => attempt(options.timeoutMs ?? defaultTimeoutMs),
): Promise<Client> {
  const validationError = validateConnectOptions(options);
  if (validationError !== undefined) {
    if (options?.ownsBus) await bus.close();
    throw validationError;
  }
  const clock = new ClosableClock(options.clock ?? systemClock);
  const closedRejection = rejectWhenClosed(bus);
  await initHash();
  if (bus.placer) bus.placer.cluster = options.cluster;
  const inbox = new Inbox(bus, clock);
  let onMapResponse: (response: ClusterMapAnswer) => void = () => {};
  const servingCluster = new ServingCluster(inbox, options.door?.map);
  const maps = new MapSource(
    options.cluster,
    inbox,
    clock,
    (response) => onMapResponse(response),
    (response, remainingMs) => servingCluster.select(response, remainingMs),
  );
  // A request that names this cluster would never reach its successor. Only a map request finds one.
  const refreshMap = (): void => {
    if (maps.ageMs() > maxScopedMapAgeMs) maps.fetch(defaultTimeoutMs, true).catch(() => {});
  };
  inbox.route = (subject) => {
    const routedSubject = servingCluster.scopeSubject(subject);
    if (routedSubject !== subject) refreshMap();
    return routedSubject;
  };
  inbox.commandHeaders = () => {
    const id = servingCluster.clusterId;
    if (id === undefined) return undefined;
    refreshMap();
    return { [clusterIdHeader]: id };
  };
  try {
    const response = await runStep((timeoutMs) => Promise.race([maps.fetch(timeoutMs), closedRejection]));
    const routes = new RoutingTable(
      response,
      (token) => inbox.subjectOf(token),
      (subject) => servingCluster.scopeSubject(subject),
    );
    const managerMap = new ManagerMap(inbox, routes, clock);
    routes.onOlderMap = () => managerMap.checkForRollback();
    onMapResponse = (newerMap) => routes.update(newerMap, clock.nowMs());
    options.door?.followBuckets?.((map) => onMapResponse({ map, leaders: [] }));
    return create({ bus, inbox, maps, managerMap, routes, clock, random: options.random ?? systemRandom });
  } catch (error) {
    inbox.close();
    if (options.ownsBus) await bus.close();
    throw error;
  }
}

/** Connects the router of a node. */
export const connectRouter = (bus: Bus, options: ConnectOptions): Promise<Router> =>
  connectRouting(bus, options, (deps) => new Router(deps, options));
