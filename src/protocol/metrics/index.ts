export {
  openHttpEndpoint,
  type PageHandlers,
  parseListenAddress,
  type TextPage,
} from './http-endpoint.js';
export { type ClusterMetrics, metricsContentType, metricsText } from './metrics-text.js';
