export { type HttpEndpoint, openHttpEndpoint, type Page, type Pages, parseWebAddress } from './http-endpoint.js';
export { type ClusterMetrics, metricsContentType, metricsText } from './metrics-text.js';
