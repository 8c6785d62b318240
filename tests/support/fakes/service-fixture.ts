/** A service with a real client against fake nodes, and requests as any NATS client would make them. */
import { nodeId, RingraftError } from '../../../src/base/index.js';
import { type Service, type ServiceOptions, startService } from '../../../src/gateway/api/index.js';
import type { WatchQuery } from '../../../src/node/watch/index.js';
import type { BusMessage } from '../../../src/protocol/transport/index.js';
import { type ClientFixture, type ClientFixtureOptions, startFixture } from './client-fixture.js';

export type ServiceFixture = ClientFixture & {
  readonly service: Service;
  /** Sends a request and returns the response: its body as text, and its headers. */
  readonly request: (
    subject: string,
    body?: string | Buffer | object,
    headers?: Record<string, string>,
  ) => Promise<ServiceResponse>;
};
export type ServiceResponse = {
  readonly body: string;
  readonly headers: Record<string, string>;
  readonly message: BusMessage;
};

type ServiceFixtureOptions = ClientFixtureOptions &
  Pick<ServiceOptions, 'limits' | 'maxQueuedBytes' | 'logger' | 'tracer'> & {
    readonly hasMap?: boolean;
    /** Watch requests get no response. */
    readonly ignoresWatches?: boolean;
    readonly onWatch?: (query: WatchQuery) => void;
  };

export async function startServiceFixture(options: ServiceFixtureOptions = {}): Promise<ServiceFixture> {
  const { limits, maxQueuedBytes, logger, tracer, hasMap, ignoresWatches, onWatch, ...fixtureOptions } = options;
  const fixture = await startFixture({ ...fixtureOptions, isNodeClient: true });
  const { bus, clock } = fixture;
  const identity = { prefix: 'kv', cluster: 'test', version: '1.2.3', nodeId: nodeId('n1') };
  const service = startService(bus, fixture.client.transport, {
    ...identity,
    watches: {
      shardCount: 1,
      watch: (query, caller) => {
        onWatch?.(query);
        if (!ignoresWatches) caller.fail(new RingraftError('NO_LEADER', 'these nodes are not there'));
      },
      stop: () => {},
    },
    clock,
    tracer,
    ...(hasMap && { map: () => fixture.cluster.map }),
    ...(limits === undefined ? {} : { limits }),
    ...(maxQueuedBytes !== undefined && { maxQueuedBytes }),
    ...(logger && { logger }),
  });
  const sendRequest: ServiceFixture['request'] = async (subject, body = '', headers) => {
    const payload =
      typeof body === 'string' ? Buffer.from(body) : Buffer.isBuffer(body) ? body : Buffer.from(JSON.stringify(body));
    const message = await clock.until(bus.request(subject, payload, headers));
    return { body: message.payload.toString(), headers: { ...message.headers }, message };
  };
  return { ...fixture, service, request: sendRequest };
}
