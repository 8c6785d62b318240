export { NodeReception } from './node-reception.js';
export { alwaysSubscribedReception, type Reception } from './reception.js';
