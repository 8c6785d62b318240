export { fixedReception, type Reach, type Reception } from './reception.js';
