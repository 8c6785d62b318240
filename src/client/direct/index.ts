export { connectClient } from '../routing/index.js';
