/** Serves buckets to JetStream key-value clients. */
export { startJetStream } from './service.js';
