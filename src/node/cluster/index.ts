export * from './cluster-node.js';
export * from './founding-map.js';
export { decodeSavedMap } from './map-follower.js';
export * from './swim/index.js';
