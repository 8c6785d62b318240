export { startJetStream } from './service.js';
