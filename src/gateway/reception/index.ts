/** Decides which requests a node subscribes to, and with what weight. */
export { lacksMajority, NodeReception } from './node-reception.js';
export { alwaysSubscribedReception, type Reception } from './reception.js';
