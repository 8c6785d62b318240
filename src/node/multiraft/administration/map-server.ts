/**
 * Answers requests for the cluster map, which may go to any node. The response includes the leaders known to this node.
 */
import type { Bus, BusSubscription } from '../../../protocol/transport/index.js';
import { type ClusterMapAnswer, encodeAnswer, mapSubject, queueGroup } from '../../../protocol/wire/index.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { LocalMap } from '../map/local-map.js';

export type MapServerParts = {
  readonly bus: Bus;
  readonly options: Pick<HostOptions, 'cluster'>;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  readonly hasStrays: () => boolean;
};

export class MapServer {
  private subscription: BusSubscription | undefined;

  constructor(private readonly parts: MapServerParts) {}

  start(): void {
    const { bus, options } = this.parts;
    this.subscription = bus.subscribe(
      'client',
      mapSubject(options.cluster),
      ({ replyTo }) => {
        if (replyTo !== undefined) for (const part of this.answer()) bus.publish('client', replyTo, part);
      },
      { queue: queueGroup },
    );
  }

  stop(): void {
    this.subscription?.unsubscribe();
  }

  private answer(): readonly Buffer[] {
    const { bus, maps, groups } = this.parts;
    const map = maps.current;
    const leaders = map.shards.map((shard) => groups.get(shard.id)?.leaderNode ?? null);
    const found: ClusterMapAnswer = { map, leaders, ...(this.parts.hasStrays() && { hasStrays: true }) };
    return encodeAnswer(found, bus.maxPayloadBytes, 'raise max_payload on every nats-server');
  }
}
