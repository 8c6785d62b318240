export { borrowConnection } from './borrowed-lane.js';
export * from './bus.js';
export { CredentialCheck, tlsServersOf } from './credential-check.js';
export { CredentialWatch } from './credential-watch.js';
export { ackedStreamName, Inbox, isNoResponders, missingPartsMessage, streamCaptureMessage } from './inbox.js';
export { type JetStreamEntry, readJetStreamBucket } from './jetstream-bucket.js';
export { isMarkerMessage, lifetimeMsOf, ownTtlMsOf, type StreamTtl } from './jetstream-messages.js';
export type { StreamMessage } from './jetstream-requests.js';
export {
  type JetStreamInfo,
  type JetStreamStream,
  openJetStreamStream,
  readNextPage,
  type StreamAddress,
  type StreamPage,
} from './jetstream-stream.js';
export * from './large-responses.js';
export { LeafLink, type LeafPort } from './leaf-link.js';
export { LeafPortWatch } from './leaf-port-watch.js';
export type * from './local-channel.js';
export { LoginReloader } from './login-reloader.js';
export type * from './movable-lane.js';
export { connectNats } from './nats-bus.js';
export { connectionOption, type NatsClient } from './nats-client.js';
export { formatHeaders } from './nats-headers.js';
export { type NatsOptions, natsLoginOptions, natsOptionNames } from './nats-options.js';
export { gather, request } from './request-reply.js';
export type { RouteWatch, WatchRoutes } from './route-watch.js';
export { overlapsSubject } from './subject-patterns.js';
export { TrafficMeter } from './traffic-meter.js';
export { connectWire, movableLanesOf, routeWatcherOf } from './wire-bus.js';
