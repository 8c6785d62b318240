export { NodeReception } from './node-reception.js';
export { fixedReception, type Reception, type SubscriptionReach } from './reception.js';
