/** Node metrics as Prometheus text, and the HTTP endpoint that serves them. */
export {
  openHttpEndpoint,
  type PageHandlers,
  parseListenAddress,
  type TextPage,
} from './http-endpoint.js';
export { type ClusterMetrics, metricsContentType, metricsText } from './metrics-text.js';
