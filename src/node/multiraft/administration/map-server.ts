/**
 * Answers requests for the cluster map, which may go to any node. The response includes the leaders known to this node.
 * The reports of direct clients arrive on the same subject.
 */
import type { BusSubscription } from '../../../protocol/transport/index.js';
import {
  type CallReport,
  type ClusterMapAnswer,
  decodeCallReport,
  encodeJsonResponse,
  mapSubject,
  queueGroup,
} from '../../../protocol/wire/index.js';
import type { HostContext } from '../context.js';

export type MapServerDeps = HostContext & {
  readonly hasStrays: () => boolean;
};

export class MapServer {
  onCallReport: (report: CallReport) => void = () => {};
  private subscription: BusSubscription | undefined;

  constructor(private readonly deps: MapServerDeps) {}

  start(): void {
    const { bus, options } = this.deps;
    this.subscription = bus.subscribe(
      'client',
      mapSubject(options.cluster),
      ({ replyTo, payload }) => {
        const report = replyTo === undefined ? decodeCallReport(payload) : undefined;
        if (report !== undefined) this.onCallReport(report);
        if (replyTo !== undefined) for (const chunk of this.encodeResponse()) bus.publish('client', replyTo, chunk);
      },
      { queue: queueGroup },
    );
  }

  stop(): void {
    this.subscription?.unsubscribe();
  }

  private encodeResponse(): readonly Buffer[] {
    const { bus, localMap, groups } = this.deps;
    const map = localMap.current;
    const leaders = map.shards.map((shard) => groups.get(shard.id)?.leaderNode ?? null);
    const response: ClusterMapAnswer = { map, leaders, ...(this.deps.hasStrays() && { hasStrays: true }) };
    return encodeJsonResponse(response, bus.maxPayloadBytes, 'raise max_payload on every nats-server');
  }
}
