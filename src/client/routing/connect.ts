/** Creates the routing layer on a bus and fetches its first cluster map. */
import { systemClock, systemRandom } from '../../base/index.js';
import { initHash } from '../../protocol/ring/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import { Inbox, rejectWhenClosed } from '../../protocol/transport/index.js';
import { type ClusterMapAnswer, clusterIdHeader } from '../../protocol/wire/index.js';
import type { ConnectOptions } from '../core/index.js';
import { ClosableClock, defaultTimeoutMs, wrongConnectOption } from '../core/index.js';
import type { RoutingDeps } from './client.js';
import { MapSource } from './map-source.js';
import { RollbackCheck } from './rollback-check.js';
import { RoutingTable } from './routing-table.js';
import { ServingCluster } from './serving-cluster.js';

const maxScopeAgeMs = 1000;

/** Returns the client that `create` builds. On failure it closes the bus if the client owns it. */
export async function connectRouting<Client>(
  bus: Bus,
  options: ConnectOptions,
  create: (deps: RoutingDeps) => Client,
): Promise<Client> {
  const wrong = wrongConnectOption(options);
  if (wrong !== undefined) {
    if (options?.ownsBus) await bus.close();
    throw wrong;
  }
  const clock = new ClosableClock(options.clock ?? systemClock);
  const closed = rejectWhenClosed(bus);
  await initHash();
  const inbox = new Inbox(bus, clock);
  let onAnswer: (answer: ClusterMapAnswer) => void = () => {};
  const serving = new ServingCluster(inbox, options.door?.map);
  const maps = new MapSource(
    options.cluster,
    inbox,
    clock,
    (answer) => onAnswer(answer),
    (answer, leftMs) => serving.select(answer, leftMs),
  );
  // A request that names this cluster would never reach its successor. Only a map request finds one.
  const refreshMap = (): void => {
    if (maps.ageMs() > maxScopeAgeMs) maps.fetch(defaultTimeoutMs, true).catch(() => {});
  };
  inbox.route = (subject) => {
    const routed = serving.route(subject);
    if (routed !== subject) refreshMap();
    return routed;
  };
  inbox.commandHeaders = () => {
    const id = serving.clusterId;
    if (id === undefined) return undefined;
    refreshMap();
    return { [clusterIdHeader]: id };
  };
  try {
    const answer = await Promise.race([maps.fetch(options.timeoutMs ?? defaultTimeoutMs), closed]);
    const routes = new RoutingTable(
      answer,
      (token) => inbox.subjectOf(token),
      (subject) => serving.route(subject),
    );
    const rollback = new RollbackCheck(inbox, routes);
    routes.onOlderMap = () => void rollback.run();
    onAnswer = (newer) => routes.update(newer, clock.nowMs());
    options.door?.followBuckets?.((map) => onAnswer({ map, leaders: [] }));
    return create({ bus, inbox, maps, routes, clock, random: options.random ?? systemRandom });
  } catch (error) {
    inbox.close();
    if (options.ownsBus) await bus.close();
    throw error;
  }
}
