export { drawRing } from './draw.js';
export { type Layout, layoutOfConfig, layoutOfMap } from './layout.js';
export { sharesOf } from './shares.js';
export { spreadWarnings } from './spread-warnings.js';
