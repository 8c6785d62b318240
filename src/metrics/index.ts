export { type ClusterFigures, metricsContentType, metricsText } from './metrics-text.js';
export { openWebDoor, type Page, parseWebAddress, type WebDoor } from './web-door.js';
