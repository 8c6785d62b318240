export { NodeReception } from './node-reception.js';
export { fixedReception, type Reach, type Reception } from './reception.js';
