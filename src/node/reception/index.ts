export { NodeReception } from './node-reception.js';
export { fixedReception, type Reception } from './reception.js';
