export { type JetStreamDoor, startJetStream } from './service.js';
