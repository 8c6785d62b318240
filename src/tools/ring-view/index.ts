export { drawRing } from './draw.js';
export { layoutOfConfig, layoutOfMap, type RingLayout } from './layout.js';
export { sharesOf } from './shares.js';
