export { type HttpEndpoint, openHttpEndpoint, type Page, type Pages, parseWebAddress } from './http-endpoint.js';
export { type ClusterFigures, metricsContentType, metricsText } from './metrics-text.js';
