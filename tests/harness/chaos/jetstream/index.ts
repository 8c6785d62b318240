export { connectJetStream } from './nats-client.js';
export type { JetStreamBucket, JetStreamConnection, JetStreamKvBucket, KvEvent } from './ports.js';
export { type JetStreamStatistics, JetStreamWorkload } from './workload.js';
