export { type Delay, delaysByKind, delaysOf } from './delays.js';
export { type WatchedBucket, Watches, type WatchFigures } from './watches.js';
