export { type ClusterFigures, metricsContentType, metricsText } from './metrics-text.js';
export { openWebDoor, type Page, type Pages, parseWebAddress, type WebDoor } from './web-door.js';
