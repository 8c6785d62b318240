export { type JetStreamApi, startJetStream } from './service.js';
