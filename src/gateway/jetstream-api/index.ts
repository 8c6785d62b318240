/** Serves buckets to JetStream key-value clients. */
export { type JetStreamApi, startJetStream } from './service.js';
