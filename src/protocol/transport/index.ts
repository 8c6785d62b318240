/** The messaging interface and its NATS implementations. */
export * from './bus.js';
export { formatHeaders } from './connections/nats-headers.js';
export { CredentialExpiryCheck, tlsServersOf } from './credentials/credential-check.js';
export { CredentialExpiryMonitor } from './credentials/credential-watch.js';
export { LoginReloader } from './credentials/login-reloader.js';
export type { Secret } from './credentials/secret-values.js';
export { ackedStreamName, Inbox, isNoResponders, missingPartsMessage, streamCaptureMessage } from './inbox.js';
export { isMarkerMessage, lifetimeMsOf, ownTtlMsOf, type StreamTtl } from './jetstream/jetstream-messages.js';
export type { StreamMessage } from './jetstream/jetstream-requests.js';
export {
  type JetStreamInfo,
  type JetStreamStream,
  openJetStreamStream,
  readNextPage,
  type StreamAddress,
  type StreamPage,
} from './jetstream/jetstream-stream.js';
export { borrowConnection, borrowedBus } from './lanes/borrowed-lane.js';
export { hasMovedBy } from './lanes/client-placer.js';
export type * from './lanes/movable-lane.js';
export * from './lanes/server-ranking.js';
export { TrafficMeter } from './lanes/traffic-meter.js';
export * from './large-responses.js';
export { LeafLink, type LeafPort } from './leaf/leaf-link.js';
export { OpenLeafPortMonitor } from './leaf/leaf-port-watch.js';
export type * from './local-channel.js';
export { connectNats } from './nats-bus.js';
export { connectionOption, type NatsClient } from './nats-js/nats-client.js';
export { type NatsOptions, natsLoginOptions } from './nats-options.js';
export { NodeCalls } from './node-calls.js';
export { gather, request } from './request-reply.js';
export { overlapsSubject } from './subject-patterns.js';
export { connectWire, movableLanesOf } from './wire-client/wire-bus.js';
