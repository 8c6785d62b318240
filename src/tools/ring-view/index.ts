/** Shows which node holds which part of the ring, as data and as a picture. */
export { drawRing } from './draw.js';
export { layoutOfConfig, layoutOfMap, type RingLayout } from './layout.js';
export { sharesOf } from './shares.js';
